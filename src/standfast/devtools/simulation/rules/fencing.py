"""Checks that a fenced node was really off, that its power returns to what it was, and that the nodes take turns.

Pure. Source: docs/reference/guarantees.md.
"""

from collections.abc import Iterator, Sequence

from msgspec import Struct

from standfast.devtools.simulation import chronicle
from standfast.devtools.simulation.rules import verdict
from standfast.ids import NodeId

IN_A_ROW = 3  # failed attempts of one node on one victim, after which another must have had its turn


class _ReportedFenceSuccess(Struct, frozen=True):
    """A fencing reported as successful. `was_off` is None if its start is unknown."""

    place: int
    at_ms: int
    victim: NodeId
    was_off: bool | None
    false_report: chronicle.FalseFenceReport | None  # the last one during the attempt


def check_fenced_node_was_off(history: Sequence[chronicle.Step]) -> verdict.Verdict:
    """F1: between the beginning of an attempt and its success, the victim was without power, or without its disks."""
    for success in _find_fence_successes(history):
        if success.was_off is None:
            text = f"node {success.victim} counts as fenced, and no attempt had begun"
            return verdict.make_unknown_verdict("F1", success.at_ms, text)
        if not success.was_off:
            text = f"node {success.victim} counts as fenced, and was never off"
            return verdict.make_broken_verdict("F1", success.at_ms, text)
    return verdict.make_held_verdict("F1")


def check_evidence_counts(history: Sequence[chronicle.Step]) -> verdict.Verdict:
    """S10: no running node counts as fenced by devices that were known to report it as off."""
    for success in _find_fence_successes(history):
        if success.was_off is False and success.false_report and success.false_report.is_known:
            text = f"node {success.victim} counts as fenced by a device that was known to be wrong"
            return verdict.make_broken_verdict("S10", success.at_ms, text)
    return verdict.make_held_verdict("S10")


def check_power_is_restored(history: Sequence[chronicle.Step]) -> verdict.Verdict:
    """S19: fence agents switch on only what they have switched off, and leave no running machine without an outlet."""
    switched_off: set[tuple[NodeId, str]] = set()
    powered: set[NodeId] = set()
    for step in history:
        match step:
            case chronicle.OutletSwitched(is_on=False):
                switched_off.add((step.nodeid, step.device))
            case chronicle.OutletSwitched() if (step.nodeid, step.device) not in switched_off:
                text = (
                    f"{step.device} switched node {step.nodeid} on, although no fencing had switched it off"
                )
                return verdict.make_broken_verdict("S19", step.at_ms, text)
            case chronicle.OutletSwitched() | chronicle.OutletReset():
                switched_off.discard((step.nodeid, step.device))
            case chronicle.PowerOn():
                powered.add(step.nodeid)
            case chronicle.PowerOff():
                powered.discard(step.nodeid)
            case chronicle.RecoveryPeriodEnded():
                for nodeid, device in sorted(switched_off):
                    if nodeid in powered:
                        text = f"node {nodeid} runs, but a fencing has left its outlet of {device} off"
                        return verdict.make_broken_verdict("S19", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("S19")


def truncate_at_false_fencing(history: Sequence[chronicle.Step]) -> Sequence[chronicle.Step]:
    """Return the history before a false fencing by a device that was not known to be wrong. No rule holds after it."""
    for success in _find_fence_successes(history) if chronicle.FalseFenceReport in map(type, history) else ():
        if success.was_off is False and success.false_report and not success.false_report.is_known:
            return history[: success.place]
    return history


def _find_fence_successes(history: Sequence[chronicle.Step]) -> Iterator[_ReportedFenceSuccess]:
    powered: set[NodeId] = set()
    was_off: dict[tuple[NodeId, NodeId], bool] = {}
    misled: dict[tuple[NodeId, NodeId], chronicle.FalseFenceReport] = {}
    for place, step in enumerate(history):
        match step:
            case chronicle.PowerOn() | chronicle.StorageAccessRestored() | chronicle.NodeCameOnline():
                powered.add(step.nodeid)
            case chronicle.PowerOff() | chronicle.StorageAccessLost() | chronicle.NodeHoldsNothing():
                powered.discard(step.nodeid)
                was_off.update({pair: True for pair in was_off if pair[1] == step.nodeid})
            case chronicle.FenceBegan():
                was_off[step.nodeid, step.victim] = step.victim not in powered
                misled.pop((step.nodeid, step.victim), None)
            case chronicle.FalseFenceReport():
                misled[step.nodeid, step.victim] = step
            case chronicle.FenceEnded(ok=True):
                pair = (step.nodeid, step.victim)
                yield _ReportedFenceSuccess(
                    place, step.at_ms, step.victim, was_off.get(pair), misled.get(pair)
                )
            case _:
                pass


class _FailureStreak:
    """One node's consecutive failures to fence a victim, and the members present throughout."""

    def __init__(self, by: NodeId) -> None:
        self.by = by
        self.failures = 0
        self.read: dict[
            NodeId, set[chronicle.Point]
        ] = {}  # what each node has read of the log since the first failure


def check_fencer_rotation(history: Sequence[chronicle.Step]) -> verdict.Verdict:
    """F2: no node repeatedly fails to fence a victim while another active member could try."""
    rows: dict[NodeId, _FailureStreak] = {}
    unfenced: set[NodeId] = set()  # such a node may read the log again before it is an active member
    for step in history:
        if isinstance(step, chronicle.FenceEnded) and not step.ok:
            unfenced.add(step.victim)
        elif isinstance(step, chronicle.PowerOff | chronicle.FenceBegan):
            unfenced.discard(step.nodeid)
        match step:
            case chronicle.StateAtPosition():
                for tries in rows.values():
                    if tries.failures:
                        tries.read.setdefault(step.nodeid, set()).add(step.point)
            case chronicle.FenceEnded(ok=False):
                row = rows.get(step.victim)
                if row is None or row.by != step.nodeid:
                    row = rows[step.victim] = _FailureStreak(step.nodeid)
                row.failures += 1
                idle = _find_idle_fencer(row, rows, step.victim)
                if row.failures >= IN_A_ROW and idle is not None and idle not in unfenced:
                    who = f"node {step.nodeid} failed {row.failures} times on node {step.victim}"
                    text = f"{who}, and node {idle} never tried"
                    return verdict.make_broken_verdict("F2", step.at_ms, text)
            case chronicle.FenceEnded(ok=True) | chronicle.FencingOverridden():
                rows.pop(step.victim, None)
            case (
                chronicle.LinksChanged()
                | chronicle.PowerOn()
                | chronicle.PowerOff()
                | chronicle.DaemonUp()
                | chronicle.DaemonDown()
                | chronicle.MachineSuspended()
            ):
                rows.clear()  # the eligible nodes change
            case _:
                pass
    return verdict.make_held_verdict("F2")


def _find_idle_fencer(
    row: _FailureStreak, rows: dict[NodeId, _FailureStreak], victim: NodeId
) -> NodeId | None:
    """Return a node that is not a victim and has read the same log as the failing node."""
    same = row.read.get(row.by, set())
    return next(
        (n for n, read in row.read.items() if n not in rows and n not in (row.by, victim) and read & same),
        None,
    )
