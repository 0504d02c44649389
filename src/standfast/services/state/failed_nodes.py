"""Remembers the nodes on which an instance has failed, so that a lasting fault interrupts others only once.

Part of `apply`. `failed_on` lists the nodes on which a start failed or the recovery policy gave up. `attempted_on` lists
those for which the instance has interrupted something healthy: it displaced a service there, or was stopped to move
there. An attempt takes the node off the first list, so a node is on both only if the instance failed after the attempt.
"""

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from standfast.conf.instances import is_primary
from standfast.ids import NodeId
from standfast.services.state.proposal import (
    FinishOperation,
    KeepPlacement,
    Migrate,
    ResetFailures,
    ServiceProposal,
    Start,
    Stop,
)
from standfast.services.state.record import ENDPOINT_RECOVERIES_MAX, Goal, Intent, ServiceRecord, ServiceState

NEW_FAULT_AFTER_MS = 3_600_000  # a failure after this long without one is unrelated to the earlier ones


def has_failed_attempt(record: ServiceRecord, nodeid: NodeId) -> bool:
    """Return True if the instance must not interrupt anything again in order to run on the node."""
    return nodeid in record.failed_on and nodeid in record.attempted_on


def is_retrying(record: ServiceRecord) -> bool:
    """Return True if the instance is starting, or has just failed to start, on a node where it failed before."""
    has_failed_again = record.state is ServiceState.RECOVERABLE and bool(
        record.intent and record.intent.tried
    )
    return record.owner in record.failed_on and (record.state is ServiceState.STARTING or has_failed_again)


def update_node_lists(
    before: ServiceRecord,
    after: ServiceRecord,
    proposal: ServiceProposal,
    find_member: Callable[[NodeId], object],
    now_ms: int,
) -> ServiceRecord:
    """Return the record that a proposal has produced, with its failed, attempted and awaited nodes updated."""
    is_disabled = isinstance(proposal, FinishOperation) and after.state is ServiceState.DISABLED
    if is_disabled or isinstance(proposal, ResetFailures):
        return replace(clear_failures(after), endpoint_recoveries=0)
    if isinstance(proposal, Stop) and proposal.intent.for_endpoint:
        count = 1 if proposal.intent.target is None else ENDPOINT_RECOVERIES_MAX
        after = replace(after, endpoint_recoveries=count)
    if isinstance(proposal, Start | FinishOperation):
        failed = [nodeid for nodeid in _list_new_failures(before, proposal) if find_member(nodeid)]
        after = add_failures(after, failed, now_ms)
        if isinstance(proposal, FinishOperation):
            return _finish_attempts(after, failed)
    elif isinstance(proposal, Stop | Migrate):
        after = _begin_move(before, after, proposal.intent)
    if isinstance(proposal, Start | Migrate | KeepPlacement) and proposal.awaited_nodes is not None:
        after = replace(after, awaited_nodes=proposal.awaited_nodes)
    if not isinstance(proposal, KeepPlacement):
        return after
    if before.home in after.awaited_nodes:
        after = replace(after, home=before.home)
    return after if proposal.attempt_on is None else _add_attempt(after, proposal.attempt_on)


def add_failures(record: ServiceRecord, nodes: Iterable[NodeId], now_ms: int) -> ServiceRecord:
    """Return the record with these nodes at the end of `failed_on`."""
    if not (new := tuple(dict.fromkeys(nodes))):
        return record
    if record.failed_on and now_ms - record.start_ms - record.failed_at_ms > NEW_FAULT_AFTER_MS:
        attempts = tuple(n for n in record.attempted_on if n not in record.failed_on)
        record = replace(record, failed_on=(), attempted_on=attempts)
    earlier = (nodeid for nodeid in record.failed_on if nodeid not in new)
    return replace(record, failed_on=(*earlier, *new), failed_at_ms=now_ms)


def clear_failures(record: ServiceRecord) -> ServiceRecord:
    """Return the record without failed or attempted nodes, after an operator's cleanup or a new definition."""
    if not record.failed_on and not record.attempted_on:
        return record
    return replace(record, failed_on=(), attempted_on=(), failed_at_ms=0)


def forget_departed_node(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    """Forget what happened on a node that has left. An instance that ran there may displace others again."""
    if not record.failed_on and not record.attempted_on:
        return record
    attempts = () if record.owner == nodeid else _remove_node(record.attempted_on, nodeid)
    return replace(_remove_failure(record, nodeid), attempted_on=attempts)


def allow_check_failover(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    """Let a failed health check move the instance to a node where it has failed, after a possible repair of that node.

    The failed attempt stays recorded, so the instance still interrupts nothing healthy in order to run there.
    """
    if not has_failed_attempt(record, nodeid):
        return record
    return replace(record, passed_over=_remove_node(record.passed_over, nodeid))


def _list_new_failures(record: ServiceRecord, proposal: Start | FinishOperation) -> tuple[NodeId, ...]:
    """Return the nodes that the operation in progress has ruled out."""
    intent = record.intent
    if intent is None:
        return ()
    nodes = intent.tried
    if isinstance(proposal, Start):
        gives_up = proposal.intent.goal is Goal.RELOCATE
    else:
        gives_up = proposal.retry_at_ms is not None
        is_switchover = intent.goal is Goal.FAILBACK and is_primary(record.name)
        if is_switchover and intent.target is not None and intent.target != record.owner:
            nodes = (*nodes, intent.target)  # it lost the election that followed the demotion
    if intent.goal is Goal.RECOVER and gives_up and intent.origin is not None:
        nodes = (intent.origin, *nodes)
    return nodes


def _finish_attempts(record: ServiceRecord, failed: list[NodeId]) -> ServiceRecord:
    """Update the lists at the end of an operation in which the instance failed on these nodes."""
    if record.owner is not None:
        return _remove_failure(record, record.owner) if record.owner in record.failed_on else record
    if set(failed).isdisjoint(record.attempted_on):
        return record
    # The displaced services have moved to the other nodes that it tried, and must be left alone there.
    return replace(record, attempted_on=tuple(sorted({*record.attempted_on, *failed})))


def _begin_move(before: ServiceRecord, after: ServiceRecord, intent: Intent) -> ServiceRecord:
    """Count a failback to a node where it failed as an attempt. A healthy instance that must leave starts afresh."""
    if intent.goal is Goal.FAILBACK and intent.target is not None and intent.target in after.failed_on:
        return _add_attempt(after, intent.target)
    is_relocated = intent.goal is Goal.RELOCATE and before.state is ServiceState.STARTED
    return replace(after, attempted_on=()) if is_relocated else after


def _add_attempt(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    attempts = tuple(sorted({*record.attempted_on, nodeid}))
    return replace(_remove_failure(record, nodeid), attempted_on=attempts)


def _remove_failure(record: ServiceRecord, nodeid: NodeId | None) -> ServiceRecord:
    rest = _remove_node(record.failed_on, nodeid)
    return replace(record, failed_on=rest, failed_at_ms=record.failed_at_ms if rest else 0)


def _remove_node(nodes: tuple[NodeId, ...], nodeid: NodeId | None) -> tuple[NodeId, ...]:
    return tuple(other for other in nodes if other != nodeid)
