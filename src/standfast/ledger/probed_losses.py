"""Corrects the time of a node's failure if the power probe has detected it.

Each node writes a loss as if corosync's timers had expired. Only the probing node knows better, and its event arrives later.
"""

from bisect import bisect_right
from collections.abc import Sequence

from msgspec.structs import replace

from standfast.wire.ledger import FOUND_OFF, MISSED, LedgerLine

UNSURE_MS = 300  # a node fails up to one ping after its last packet, and the counters are polled
CLOCK_SLACK_MS = 1_000  # by which the probe's event can appear to follow the loss


def correct_probed_losses(lines: list[LedgerLine]) -> list[LedgerLine]:
    """Return the lines, with the silence that the probe has measured in each loss that it has detected."""
    probes: dict[str, list[LedgerLine]] = {}
    for line in lines:
        if line.event == FOUND_OFF:
            probes.setdefault(line.subject, []).append(line)
    if not probes:
        return lines
    return [
        _correct_loss(line, probes[line.subject])
        if line.event in ("member.lost", MISSED) and line.subject in probes
        else line
        for line in lines
    ]


def _correct_loss(loss: LedgerLine, probes: Sequence[LedgerLine]) -> LedgerLine:
    found = bisect_right(probes, loss.at_ms + CLOCK_SLACK_MS, key=lambda line: line.at_ms)
    silent_ms = loss.at_ms - probes[found - 1].at_ms + probes[found - 1].unsure_ms if found else -1
    if not 0 <= silent_ms < loss.silent_ms:
        return loss
    return replace(loss, silent_ms=max(0, silent_ms - UNSURE_MS), unsure_ms=min(silent_ms, UNSURE_MS))
