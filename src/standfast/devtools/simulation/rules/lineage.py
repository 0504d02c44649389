"""Checks that nodes have equal state at equal log positions, share one history, and have monotonic time.

Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId

Epoch = tuple[int, int]
"""An epoch's number and the view in which it began."""


def check_states_agree(history: Sequence[Step]) -> Verdict:
    """S3: all nodes have the same state at the same log position, unless a state was deliberately corrupted.

    Partitions may end their common view with different entries; numbers then do not identify log positions until the
    next epoch. No node may be active with a state that differs from that of the deciding nodes.
    """
    seen: dict[steps.Point, int] = {}
    parted: dict[Epoch, int] = {}
    for step in history:
        match step:
            case steps.StateAtPosition():
                is_place = step.point[2] < parted.get(step.point[:2], step.point[2] + 1)
                if is_place and seen.setdefault(step.point, step.content) != step.content:
                    text = f"the state of node {step.nodeid} differs from the others at {step.point}"
                    return make_broken_verdict("S3", step.at_ms, text)
            case steps.StateCorrupted():
                break
            case steps.PartitionOnlyEntry(point=(epoch, begun_view, index)):
                parted[epoch, begun_view] = min(index, parted.get((epoch, begun_view), index))
            case steps.DivergenceDetected():
                return make_broken_verdict(
                    "S3", step.at_ms, f"node {step.nodeid} was active with a diverged state"
                )
            case _:
                pass
    return make_held_verdict("S3")


def check_monotonic_time(history: Sequence[Step]) -> Verdict:
    """T1: cluster time never decreases from one log position to the next."""
    last: dict[NodeId, steps.StateAtPosition] = {}
    for step in history:
        match step:
            case steps.DaemonUp():
                last.pop(step.nodeid, None)
            case steps.StateAtPosition():
                before = last.get(step.nodeid)
                last[step.nodeid] = step
                if (
                    before is not None
                    and step.cluster_ms < before.cluster_ms
                    and _is_next_log_position(before, step)
                ):
                    text = f"on node {step.nodeid} cluster time goes back from {before.cluster_ms} to {step.cluster_ms} ms"
                    return make_broken_verdict("T1", step.at_ms, text)
            case _:
                pass
    return make_held_verdict("T1")


def check_single_history(history: Sequence[Step]) -> Verdict:
    """M1: a node whose history was superseded joins the other history only after its daemon has restarted.

    A history that is only just beginning asks every node what it runs: that may be entered from anywhere.
    """
    ancestors: dict[Epoch, frozenset[Epoch]] = {}
    last: dict[NodeId, steps.StateAtPosition] = {}
    for step in history:
        match step:
            case steps.DaemonUp():
                last.pop(step.nodeid, None)
            case steps.StateAtPosition():
                before = last.get(step.nodeid)
                last[step.nodeid] = step
                epoch = step.point[:2]
                older = ancestors.setdefault(epoch, frozenset({epoch}))
                if before is None or before.point[:2] == epoch:
                    continue
                if _is_next_log_position(before, step):
                    ancestors[epoch] = older | ancestors[before.point[:2]]
                elif len(older) > 1 and before.point[:2] not in older:
                    was, now = before.point, step.point
                    text = (
                        f"node {step.nodeid} goes from {was} to another history, at {now}, without a restart"
                    )
                    return make_broken_verdict("M1", step.at_ms, text)
            case _:
                pass
    return make_held_verdict("M1")


def _is_next_log_position(before: steps.StateAtPosition, after: steps.StateAtPosition) -> bool:
    """Whether the second log position directly follows the first."""
    return after.point[2] == before.point[2] + 1 and after.point[0] - before.point[0] in (0, 1)
