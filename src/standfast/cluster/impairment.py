"""Finds the impaired members, and what they delay.

An impaired member still votes, but reports a warning of a check in `wire.health.IMPAIRING`.
"""

from msgspec.structs import replace

from standfast.cluster.health_entries import Remark
from standfast.cluster.state import ClusterState, Member, is_epoch_durable
from standfast.conf.instances import is_primary
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.wire.health import IMPAIRING, Cause, CauseKind, Check, OverdueAction
from standfast.wire.reasons import Reason, ReasonCode

_STOPPING = frozenset({ServiceState.STOPPING, ServiceState.RECOVERABLE})


def index_impairments(state: ClusterState) -> dict[NodeId, str]:
    """Return the most urgent cause for each impaired member."""
    return {
        member.nodeid: _get_problem(remark)
        for member in state.members
        if member.remarks
        for remark in reversed(member.remarks)
        if remark.check in IMPAIRING
    }


def find_impairment_cause(record: ServiceRecord, state: ClusterState) -> Cause | None:
    """Return why a started service cannot be checked, or which impairment blocks its start, stop or probe."""
    if record.frozen or state.maintenance is not None:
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
            elif needs_epoch and remark.check == Check.DISK_FAILURE and not _can_store_epoch(state):
                text = (
                    f"it waits for {_describe_member(member, remark, state)}; a majority must store the new "
                    "membership first, so repair that disk, or run on an offline node: standfast node start"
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


def list_blocked_moves(state: ClusterState, member: Member) -> list[ServiceRecord]:
    """Return the services that are to start again, but whose stop the member has long been unable to run."""
    records = (state.service(one.service) for one in member.remarks if one.check == OverdueAction.STOP)
    return [
        record
        for record in records
        if record is not None
        and record.owner == member.nodeid
        and record.state in _STOPPING
        and (record.intent is None or record.intent.goal in (Goal.RECOVER, Goal.RELOCATE))
    ]


def describe_blocked_move(service: ServiceName) -> Reason:
    """Return the reason for fencing a node that cannot run a stop. `apply` compares it, so its text cannot change."""
    return ReasonCode.TEXT(text=f"it could not run agents, which blocked {service}")


def may_restart_in_place(record: ServiceRecord | None, state: ClusterState) -> bool:
    """Return True if the owner may restart a failed service, although failed disks keep the epoch from being stored.

    The service ran there before this epoch, so forgetting the epoch forgets no location of it.
    """
    if record is None or is_primary(record.name) or _can_store_epoch(state):
        return False
    if (intent := record.intent) is None:  # only a part of it restarts
        return record.state is ServiceState.STARTED and record.running_definition == record.definition
    is_recovery = intent.goal is Goal.RECOVER and record.restarts > 0 and not intent.tried
    return is_recovery and intent.origin == record.owner


def _awaits_epoch(record: ServiceRecord, state: ClusterState) -> bool:
    return record.state is ServiceState.STARTING and not (
        is_epoch_durable(state) or may_restart_in_place(record, state)
    )


def _can_store_epoch(state: ClusterState) -> bool:
    able = (m.nodeid for m in state.members if all(one.check != Check.DISK_FAILURE for one in m.remarks))
    return is_epoch_durable(replace(state, kept=(*state.kept, *able)))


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
