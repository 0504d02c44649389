"""Finds the impaired members, and what they delay.

An impaired member still votes, but reports a warning of a check in `wire.health.IMPAIRING`.
"""

from msgspec.structs import replace

from standfast.cluster.forecast.fence_forecast import forecast_fencing
from standfast.cluster.forecast.redundancy import would_keep_quorum
from standfast.cluster.health_entries import Remark
from standfast.cluster.modes import find_frozen_service, is_managed, is_staying
from standfast.cluster.replicas.promotion_rule import join_nodes
from standfast.cluster.state import ClusterState, Member, MemberStatus, is_epoch_durable
from standfast.conf.instances import get_configured_name, is_primary
from standfast.ids import NodeId, ServiceName
from standfast.services.modes import is_start_wanted
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.wire.health import IMPAIRING, Cause, CauseKind, Check, OverdueAction
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

STOPPING_STATES = frozenset({ServiceState.STOPPING, ServiceState.RECOVERABLE})
_EPOCH_REMEDY = (
    "a majority must store the new membership first, so repair that disk, "
    "or run on an offline node: standfast node start"
)


def index_impairments(state: ClusterState) -> dict[NodeId, str]:
    """Return the most urgent cause for each impaired member."""
    return {
        member.nodeid: _get_problem(remark)
        for member in state.members
        if member.remarks
        for remark in reversed(member.remarks)
        if remark.check in IMPAIRING
    }


def index_agent_shortages(state: ClusterState) -> dict[NodeId, Reason]:
    """Return the members that cannot run agents, each with the reason for refusing an operation that needs it."""
    return {
        member.nodeid: ReasonCode.NO_AGENTS(node=state.name_of(member.nodeid))
        for member in state.members
        for remark in member.remarks
        if remark.check == Check.AGENTS
    }


def list_bypassed_nodes(state: ClusterState) -> list[str]:
    """Return the names of the members that notifications and elections do not wait for, as they cannot run agents."""
    return [state.name_of(nodeid) for nodeid in index_agent_shortages(state)]


def has_failed_disk(member: Member) -> bool:
    """Return True if the member reports that its system disk fails or hangs."""
    return any(remark.check == Check.DISK_FAILURE for remark in member.remarks)


def has_full_disk(member: Member) -> bool:
    """Return True if the member lacks disk space, and has failed to write the store."""
    return bool(member.store_error) and any(remark.check == Check.DISK_SPACE for remark in member.remarks)


def can_store_epoch(state: ClusterState) -> bool:
    """Return True if the members with working disks suffice to make the current epoch durable."""
    able = (member.nodeid for member in state.members if not has_failed_disk(member))
    return is_epoch_durable(replace(state, kept=(*state.kept, *able)))


def find_epoch_obstacle(state: ClusterState) -> Reason:
    """Return which failed disks keep the epoch from being stored, and so services from starting, or NO_REASON."""
    failed = [
        state.name_of(member.nodeid) for member in state.members if member.remarks and has_failed_disk(member)
    ]
    if not failed or can_store_epoch(state):
        return NO_REASON
    return ReasonCode.EPOCH_NOT_STORED(nodes=", ".join(failed))


def may_fence_impaired_node(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if the node is fenced once it blocks a service.

    A node with a frozen service is spared, because an operator is working on it.
    """
    if state.locked or any(member.killed for member in state.members):
        return False
    return find_frozen_service(state, nodeid) is None and can_be_fenced(state, nodeid)


def can_be_fenced(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if the other members can fence this online node without an operator, and keep quorum."""
    online = [
        m for m in state.members if m.status is MemberStatus.ONLINE and state.fence.victim(m.nodeid) is None
    ]
    others = tuple(m.nodeid for m in online if m.nodeid != nodeid and is_staying(m))
    if (
        not others
        or all(m.nodeid != nodeid for m in online)
        or forecast_fencing(state, nodeid, others).ms is None
    ):
        return False
    return would_keep_quorum(state, others)


def find_impairment_cause(record: ServiceRecord, state: ClusterState) -> Cause | None:
    """Return why a started service cannot be checked, or which reported condition blocks its start, stop or probe."""
    if not is_managed(state, record):
        return None
    if record.state is ServiceState.STARTED:
        return None if record.is_partial else _find_unchecked_cause(record, state)
    if record.state in (ServiceState.FAILED, ServiceState.DISABLED):
        return None
    needs_epoch = _awaits_epoch(record, state)
    for member in state.members:
        for remark in member.remarks:
            if remark.check == Check.AGENTS and member.nodeid in (record.owner, *record.may_run_on):
                text = f"it waits for {_describe_member(member, remark, state)}"
            elif remark.check == Check.AGENTS and _awaits_position(record, state, member.nodeid):
                text = f"its election waits for {_describe_member(member, remark, state)}"
            elif needs_epoch and remark.check == Check.DISK_FAILURE and not can_store_epoch(state):
                text = f"it waits for {_describe_member(member, remark, state)}; {_EPOCH_REMEDY}"
            elif (remark.check, remark.service) == (OverdueAction.START, record.name) and (
                record.state is ServiceState.STARTING and record.owner == member.nodeid
            ):
                return Cause(
                    kind=CauseKind.ADDRESS.value, text=remark.text, node=state.name_of(member.nodeid)
                )
            else:
                continue
            return Cause(kind=CauseKind.IMPAIRMENT.value, text=text, node=state.name_of(member.nodeid))
    return None


def describe_possible_delay(record: ServiceRecord, state: ClusterState) -> str:
    """Name an impaired member on which the service's operation in progress depends, or return ""."""
    if record.intent is None:
        return ""
    needs_epoch = _awaits_epoch(record, state)
    for nodeid, problem in index_impairments(state).items():
        if nodeid in (record.owner, *record.may_run_on) or (needs_epoch and nodeid not in state.kept):
            return f"{state.name_of(nodeid)} is impaired: {problem}"
    return ""


def describe_blocked_move(service: ServiceName) -> Reason:
    """Return the reason for fencing a node that cannot run a stop."""
    return ReasonCode.BLOCKED_MOVE(service=service)


def may_restart_in_place(record: ServiceRecord | None, state: ClusterState, work: ServiceWork) -> bool:
    """Return True if the owner may start a service again, although failed disks keep the epoch from being stored.

    The service ran there before this epoch, so forgetting the epoch forgets no location of it. That is known if this
    daemon stopped it during the epoch, in which no other node can start it, or if it is recovering from a failure.
    """
    if record is None or is_primary(record.name) or can_store_epoch(state):
        return False
    if work.stopped_in_view == state.begun_view:
        return True
    return _is_recovery_in_place(record) and (bool(work.stopped_failure) or work.phase is not Phase.STOPPED)


def _is_recovery_in_place(record: ServiceRecord) -> bool:
    if (intent := record.intent) is None:  # only a part of it restarts
        return record.state is ServiceState.STARTED and record.running_definition == record.definition
    is_recovery = intent.goal is Goal.RECOVER and record.restarts > 0 and not intent.tried
    return is_recovery and intent.origin == record.owner


def _awaits_position(record: ServiceRecord, state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a vacant role lacks only the log position of this node, or of all that cannot run agents."""
    replicas = state.replicas.get(get_configured_name(record.name))
    if (
        replicas is None
        or not is_primary(record.name)
        or record.owner is not None
        or not is_start_wanted(record)
    ):
        return False
    return any(
        replicas.obstacle == ReasonCode.REPLICA_AWAITS_POSITIONS(nodes=join_nodes(map(state.name_of, nodes)))
        for nodes in ([nodeid], list(index_agent_shortages(state)))
    )


def _awaits_epoch(record: ServiceRecord, state: ClusterState) -> bool:
    if record.state is not ServiceState.STARTING or is_epoch_durable(state):
        return False
    return is_primary(record.name) or can_store_epoch(state) or not _is_recovery_in_place(record)


def _find_unchecked_cause(record: ServiceRecord, state: ClusterState) -> Cause | None:
    member = None if record.owner is None else state.member(record.owner)
    if member is None:
        return None
    for remark in member.remarks:
        if remark.check == Check.AGENTS:
            text = f"it cannot be checked on {_describe_member(member, remark, state)}"
        elif remark.check == OverdueAction.MONITOR and remark.service == record.name:
            text = _get_problem(remark)
        else:
            continue
        return Cause(kind=CauseKind.UNCHECKED.value, text=text, node=state.name_of(member.nodeid))
    return None


def _describe_member(member: Member, remark: Remark, state: ClusterState) -> str:
    return f"{state.name_of(member.nodeid)}, which is impaired: {_get_problem(remark)}"


def _get_problem(remark: Remark) -> str:
    return remark.text if remark.fields is None else remark.fields.problem
