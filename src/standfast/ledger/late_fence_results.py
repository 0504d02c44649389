"""Corrects the outcome of a fencing whose node had rebooted and rejoined before the result was delivered."""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.wire.ledger import LedgerLine


def apply_late_fence_results(lines: Iterable[LedgerLine]) -> list[LedgerLine]:
    """Return the lines, with the result of each `fence.learned` line in the `fence.done` line that it corrects."""
    corrected = list(lines)
    rejoined: dict[str, int] = {}
    for index, line in enumerate(corrected):
        if line.event == "fence.done" and line.outcome == "member":
            rejoined[line.subject] = index
        elif line.event == "fence.learned" and (done := rejoined.pop(line.subject, None)) is not None:
            corrected[done] = replace(
                corrected[done],
                outcome=line.outcome,
                detail=line.detail,
                node=line.node,
                words=line.words,
                took_ms=line.took_ms,
            )
    return corrected
