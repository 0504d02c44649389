"""Translates the state of a DRBD resource into a report of the replication contract.

DRBD has no log positions. The history is one branch, named after the data generations, and the position is always 0.
One copy therefore contains another only if both have the same generations; otherwise DRBD must resynchronize them first.
Source: docs/dev/decisions/drbd-replication.md.
"""

from hashlib import sha256

from msgspec.structs import replace

from standfast.agents.storage import drbd_state
from standfast.agents.storage.drbd_state import UP_TO_DATE, DrbdState
from standfast.wire.replica_agent import Branch, ReplicaOrder, ReplicaReport, ReplicaState, StandbyLink


def report_primary(name: str, state: DrbdState, order: ReplicaOrder) -> ReplicaReport:
    """Describe a primary. With protocol C, a peer whose volumes are all UpToDate has every write: that is the barrier."""
    problem = drbd_state.describe_unsafe_settings(name)
    is_mirrored = state.is_in_sync and not problem
    # Unless DRBD waits for the fence-peer handler, it writes alone without asking.
    is_suspended = not state.is_connected and drbd_state.FENCING in state.suspended_by
    if not problem and not state.is_connected:
        problem = "not connected to its peer" + ("; writes are suspended" if is_suspended else "")
    return ReplicaReport(
        state=ReplicaState.PRIMARY,
        history=_build_history(name),
        links=tuple(StandbyLink(node) for node in order.nodes if node != order.node and state.is_in_sync),
        has_passed_barrier=is_mirrored or not order.wait_count,
        has_drifted=not is_mirrored and not is_suspended,
        problem=problem,
    )


def report_secondary(name: str, state: DrbdState, order: ReplicaOrder, *, is_forced: bool) -> ReplicaReport:
    """Describe a secondary. It counts in an election only if all its volumes are UpToDate, or if it is forced."""
    report = ReplicaReport(problem="" if state.is_connected else _describe_disconnection(name))
    disks = {volume.disk for volume in state.volumes}
    if drbd_state.INCONSISTENT in disks:
        if not state.is_connected:
            return replace(report, state=ReplicaState.EMPTY)
        return replace(report, state=ReplicaState.SEEDING, progress=drbd_state.read_sync_percent(name))
    if not disks <= drbd_state.INTACT_DISKS:
        return replace(report, problem=f"the disk is {state.describe_disks()}")
    report = replace(report, state=ReplicaState.STANDBY, history=_build_history(name))
    if state.is_in_sync and state.has_primary_peer:
        return replace(report, state=ReplicaState.STREAMING)
    # Without a record, only a connection shows which copy is newer.
    if is_forced or (disks == {UP_TO_DATE} and (order.identity or state.is_connected)):
        return report
    problem = "; ".join(filter(None, (f"the disk is {state.describe_disks()}", report.problem)))
    return replace(report, state=ReplicaState.UNCONFIRMED, problem=problem)


def _describe_disconnection(name: str) -> str:
    if drbd_state.is_standalone(name):
        return (
            f"disconnected by an operator or a split-brain; see dmesg, then drbdadm connect {name}, or reseed"
        )
    return "not connected to its peer"


def _build_history(name: str) -> tuple[Branch, ...]:
    generations = repr(drbd_state.read_generations(name))
    return (Branch(sha256(generations.encode()).hexdigest()[:16], 0),)
