"""Declares, for every call of the control socket, who may make it and what it changes. Pure."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.attributes.values import get_attribute_key, list_attributes
from standfast.cluster.maintenance.node_marks import read_mark
from standfast.cluster.replication.replica import Session
from standfast.cluster.state import (
    CancelHaltRequest,
    ClusterState,
    DebugStartRequest,
    JobRequest,
    LockRequest,
    OperatorRequest,
    RemovalRequest,
)
from standfast.conf.instances import get_configured_name
from standfast.ids import NodeId
from standfast.node.control.node_lookup import find_node
from standfast.node.control.peer_credentials import AccessLevel
from standfast.services.state.record import ServiceRecord
from standfast.text import format_duration
from standfast.wire import attributes
from standfast.wire.acknowledgements import (
    list_acknowledgements,
)
from standfast.wire.bans import Ban, list_bans
from standfast.wire.control import config, daemon, fencing, locks, rollout
from standfast.wire.control import protocol as control
from standfast.wire.control.event_log import GetEventLog
from standfast.wire.control.forecast import GetForecast
from standfast.wire.control.full_stop import CancelFullStop
from standfast.wire.control.jobs import GetJob, RecordJob
from standfast.wire.control.maintenance import ChangeMaintenance, ChangeNodeMaintenance, MaintenanceAction
from standfast.wire.control.monitoring import GetMonitoring
from standfast.wire.control.objections import GetObjections
from standfast.wire.control.readiness import CheckReadiness
from standfast.wire.control.reload import ReloadServers, RestartResource
from standfast.wire.control.replicas import ACTION_VERBS, ChangeReplica
from standfast.wire.control.service_logs import GetLogs
from standfast.wire.control.support import GatherSupport
from standfast.wire.control.why_not_elsewhere import GetAlternativeNodes
from standfast.wire.ledger import RequestKind
from standfast.wire.node_maintenance import MAINTENANCE_ATTRIBUTE
from standfast.wire.storage_inspection import GrowStorage, GrowthStep, InspectStorage


class Change(Struct, frozen=True):
    """What a call is about to change. `text` can follow "asked to". `previous` is the old value, or "" if unknown."""

    subject: str
    text: str
    previous: str = ""
    operation: str = ""  # with `target`, as in LedgerLine
    target: str = ""


class CallContext(Struct, frozen=True):
    """What the description of a change may read: this node's view of the cluster, and the Unix time."""

    session: Session
    now_s: int
    is_manager_stopped: bool  # known here before the replicated state shows it


class CallPolicy(Struct, frozen=True):
    """The access level that a call needs, and the function that lists its changes; None if it changes nothing.

    For a RequestCall, `build_request` makes the replicated request from the call, a request ID and the local node.
    """

    level: AccessLevel
    list_changes: Callable[[Any, CallContext], Iterator[Change]] | None
    build_request: Callable[[Any, str, NodeId], OperatorRequest] | None = None


def _list_service_changes(call: control.OperateService, context: CallContext) -> Iterator[Change]:
    text = f"{call.operation} {call.service}{f' to {call.target}' if call.target else ''}"
    previous = _describe_instances(call.service, context.session.state)
    yield Change(call.service, text, previous, call.operation, call.target or "")


def _list_reload(call: ReloadServers, context: CallContext) -> Iterator[Change]:
    if not call.plan:
        yield Change(
            call.service, f"reload {call.service}", _describe_instances(call.service, context.session.state)
        )


def _list_resource_restart(call: RestartResource, context: CallContext) -> Iterator[Change]:
    if not call.plan:
        previous = _describe_instances(call.service, context.session.state)
        yield Change(call.service, f"restart {call.resource} of {call.service}", previous, "restart")


def _list_growth(call: GrowStorage, _context: CallContext) -> Iterator[Change]:
    if call.step is GrowthStep.EXTEND_VOLUME:
        yield Change(call.path, f"extend the volume of {call.path}")
    elif call.step is GrowthStep.GROW_FILE_SYSTEM:
        yield Change(call.path, f"grow the file system {call.path}")


def _describe_instances(service: str, state: ClusterState | None) -> str:
    """Return the state of a service, or of each instance of a clone."""
    if state is None:
        return ""
    return "; ".join(
        f"{'' if record.name == service else f'{record.name} '}{_describe_service(record, state)}"
        for record in state.services
        if service in (record.name, get_configured_name(record.name))
    )


def _describe_service(record: ServiceRecord, state: ClusterState) -> str:
    where = "" if record.owner is None else f" on {state.name_of(record.owner)}"
    return f"{record.state.value}{where}{', frozen' if record.frozen else ''}"


def _list_attribute_changes(call: attributes.SetAttribute, context: CallContext) -> Iterator[Change]:
    write, state = call.attribute, context.session.state
    key = get_attribute_key(write)
    old = [
        attribute
        for attribute in (list_attributes(state) if state else ())
        if get_attribute_key(attribute) == key
    ]
    if bans := list_bans([attributes.NodeAttribute(write.node, write.name, write.value or "")]):
        ban = bans[0]
        text = f"ban {ban.service} from {ban.node}{_describe_ban_time(ban, context.now_s)}"
        if write.value is None:
            text = f"clear the ban of {ban.service} from {ban.node}"
        previous = [f"banned{_describe_ban_time(ban, context.now_s)}" for ban in list_bans(old)]
        yield Change(ban.service, text, "".join(previous) or ("not banned" if state else ""))
        return
    for acknowledgement in list_acknowledgements([write] if write.value else old):
        text = f"acknowledge {acknowledgement.problem}: {acknowledgement.reason}"
        yield Change(
            context.session.config.name, text if write.value else f"unacknowledge {acknowledgement.problem}"
        )
        return
    if write.name == MAINTENANCE_ATTRIBUTE:
        text = f"{'begin' if write.value else 'end'} the maintenance of {write.node}"
        yield Change(
            write.node, text, "" if state is None else "in maintenance" if old else "not in maintenance"
        )
        return
    what = f"the {write.kind} attribute {write.name} of {write.node or 'the cluster'}"
    yield Change(
        write.node or context.session.config.name,
        f"delete {what}" if write.value is None else f"set {what} to {write.value!r}",
        repr(old[0].value) if old else "not set" if state else "",
    )


def _describe_ban_time(ban: Ban, now_s: int) -> str:
    return f" for {format_duration(max(0, ban.until_s - now_s) * 1000)}" if ban.until_s else ""


def _list_standby_changes(call: control.DrainNode, context: CallContext) -> Iterator[Change]:
    state = context.session.state
    names = (call.nodename, *(call.others if isinstance(call, control.DrainNodes) else ()))
    for name, nodeid in () if call.plan else (_find_node(name, context) for name in names):
        was_drained = state is not None and any(drained.nodeid == nodeid for drained in state.drained)
        previous = (
            "" if state is None or nodeid is None else "in standby" if was_drained else "not in standby"
        )
        kind = RequestKind.DRAIN if call.drained else RequestKind.UNDRAIN
        yield Change(name, f"{kind} {name}", previous, kind)


def _list_lock_changes(call: control.LockServices, context: CallContext) -> Iterator[Change]:
    state = context.session.state
    yield Change(
        context.session.config.name,
        "start no service" if call.locked else "start services again",
        "" if state is None else "locked" if state.locked else "unlocked",
    )


def _list_maintenance_changes(call: ChangeMaintenance, context: CallContext) -> Iterator[Change]:
    state = context.session.state
    if call.action is not MaintenanceAction.PROBE:
        previous = "" if state is None else "off" if state.maintenance is None else "on"
        yield Change(context.session.config.name, f"turn maintenance mode {call.action}", previous)


def _list_node_maintenance_changes(call: ChangeNodeMaintenance, context: CallContext) -> Iterator[Change]:
    (name, nodeid), state = _find_node(call.nodename, context), context.session.state
    previous = ""
    if state is not None and nodeid is not None:
        previous = "in maintenance" if read_mark(state, nodeid) else "not in maintenance"
    if not call.plan:
        yield Change(name, f"{'begin' if call.is_on else 'end'} the maintenance of {name}", previous)


def _list_replica_changes(call: ChangeReplica, context: CallContext) -> Iterator[Change]:
    previous = _describe_instances(call.service, context.session.state)
    yield Change(call.service, f"{ACTION_VERBS[call.action]} {call.service} on {call.node}", previous)


def _list_config_changes(
    call: config.UpdateConfig | config.Reconfigure, context: CallContext
) -> Iterator[Change]:
    active = context.session.state.config if context.session.state else context.session.config
    how = "" if isinstance(call, config.UpdateConfig) else " with a stop of the cluster"
    yield Change(active.name, f"change cluster.conf{how}", f"version {active.config_version}")


def _list_cluster_stop(_call: config.StopCluster, context: CallContext) -> Iterator[Change]:
    yield Change(context.session.config.name, "stop the cluster", "running")


def _list_stop_cancellation(_call: CancelFullStop, context: CallContext) -> Iterator[Change]:
    yield Change(context.session.config.name, "cancel the stop of the cluster")


def _list_removal(call: control.BeginRemoval, context: CallContext) -> Iterator[Change]:
    names = {node.nodeid: node.name for node in context.session.config.nodes}
    yield _build_node_change(
        "let {} leave for its removal", names.get(call.nodeid, str(call.nodeid)), context
    )


def _list_debug_start(call: control.BeginDebugStart, context: CallContext) -> Iterator[Change]:
    previous = _describe_instances(call.service, context.session.state)
    yield Change(call.service, f"debug-start {call.service} on {context.session.me.name}", previous)


def _list_vote_changes(
    call: control.SetExpectedVotes | control.SetNodeVotes, context: CallContext
) -> Iterator[Change]:
    state = context.session.state
    if isinstance(call, control.SetExpectedVotes):
        previous = "" if state is None else str(state.ballot.expected)
        yield Change(context.session.config.name, f"expect {call.votes} votes", previous)
        return
    name, nodeid = _find_node(call.nodename, context)
    votes = [
        str(count) for node_id, count in (state.ballot.table.votes if state else ()) if node_id == nodeid
    ]
    yield Change(name, f"give {name} {call.votes} votes", "".join(votes))


def _list_fencing_changes(call: fencing.FenceNode, context: CallContext) -> Iterator[Change]:
    if not call.ask_only:
        verb = "unfence" if call.unfence else "fence"
        yield _build_node_change(f"{verb} {{}}{' as a drill' if call.drill else ''}", call.nodename, context)


def _list_acknowledgement(call: control.AcknowledgeFencing, context: CallContext) -> Iterator[Change]:
    yield _build_node_change("acknowledge that {} is powered off", call.nodename, context)


def _list_kill(call: control.KillNode, context: CallContext) -> Iterator[Change]:
    yield _build_node_change("kill the daemon of {}", call.nodename, context)


def _list_leave(call: control.LeaveCluster, context: CallContext) -> Iterator[Change]:
    yield _build_node_change(f"let {{}} leave{' permanently' if call.remove else ''}", None, context)


def _list_restart(_call: daemon.RestartDaemon, context: CallContext) -> Iterator[Change]:
    change = _build_node_change("restart the daemon of {}", None, context)
    yield replace(change, operation=RequestKind.RESTART_DAEMON)


def _list_debug_change(call: daemon.SetDebug, context: CallContext) -> Iterator[Change]:
    name = context.session.me.name
    yield Change(name, f"{'enable' if call.mask else 'disable'} debug logging on {name}")


def _list_manager_change(call: control.SwitchManager, context: CallContext) -> Iterator[Change]:
    if call.stopped and context.is_manager_stopped:
        return  # a command that waits for the services repeats its call, to learn of a new obstacle
    name, previous = context.session.me.name, "stopped" if context.is_manager_stopped else "running"
    yield Change(name, f"{'stop' if call.stopped else 'start'} rgmanager on {name}", previous)


def _list_rollout_changes(
    call: rollout.BeginRollout | rollout.ChangeRollout, context: CallContext
) -> Iterator[Change]:
    """List what an operator does to a rollout. The other verbs are the progress reports of its workers."""
    cluster, state = context.session.config.name, context.session.state
    if isinstance(call, rollout.BeginRollout):
        yield Change(cluster, f"start a rollout on {', '.join(call.order.nodes)}")
    elif call.change.verb in (rollout.RolloutVerb.RESUME, rollout.RolloutVerb.CANCEL):
        current = None if state is None else state.rollout
        previous = (
            "" if current is None else f"{'stopped' if current.stopped else current.phase} at {current.node}"
        )
        yield Change(cluster, f"{call.change.verb} the rollout", previous)


def _build_node_change(template: str, nodename: str | None, context: CallContext) -> Change:
    (name, nodeid), state = _find_node(nodename, context), context.session.state
    if state is None or nodeid is None:
        return Change(name, template.format(name))
    previous = "a member" if state.member(nodeid) else "not a member"
    return Change(
        name, template.format(name), "waiting to be fenced" if state.fence.victim(nodeid) else previous
    )


def _find_node(name: str | None, context: CallContext) -> tuple[str, NodeId | None]:
    """Return the full name and the ID of a node (None: this one), or the given name and None if it is unknown."""
    if name is None:
        return context.session.me.name, context.session.me.nodeid
    names = {node.nodeid: node.name for node in context.session.config.nodes}
    nodeid = find_node(((full, nodeid) for nodeid, full in names.items()), name)
    return name if nodeid is None else names[nodeid], nodeid


_READ, _LOCKS, _SERVICES, _ALL = AccessLevel

CALL_POLICIES: Mapping[type, CallPolicy] = {
    control.GetStatus: CallPolicy(_READ, None),
    control.AwaitStatus: CallPolicy(_READ, None),
    control.GetHistory: CallPolicy(_READ, None),
    GetEventLog: CallPolicy(_READ, None),
    daemon.GetDaemon: CallPolicy(_READ, None),
    fencing.GetFencing: CallPolicy(_READ, None),
    locks.GetLocks: CallPolicy(_READ, None),
    locks.SubscribeEvents: CallPolicy(_READ, None),
    GetAlternativeNodes: CallPolicy(_READ, None),
    GetForecast: CallPolicy(_READ, None),
    GetMonitoring: CallPolicy(_READ, None),
    # If the command writes an attribute, that write passes the gate as a SetAttribute.
    attributes.RunPacemakerCommand: CallPolicy(_READ, None),
    # An application's own locks are its ordinary work, and `standfast lock list` names their holders.
    locks.AcquireLock: CallPolicy(_LOCKS, None),
    locks.ResumeLock: CallPolicy(_LOCKS, None),
    locks.ReleaseLock: CallPolicy(_LOCKS, None),
    config.GetConfig: CallPolicy(_SERVICES, None),  # with the secrets masked, below full access
    GetLogs: CallPolicy(_SERVICES, None),  # a program may log secrets that cluster.conf does not name
    CheckReadiness: CallPolicy(_SERVICES, None),
    control.PlanOperation: CallPolicy(_SERVICES, None),
    control.PlanOperations: CallPolicy(_SERVICES, None),
    control.OperateService: CallPolicy(_SERVICES, _list_service_changes),
    control.OperatePermanently: CallPolicy(_SERVICES, _list_service_changes),
    ReloadServers: CallPolicy(_SERVICES, _list_reload),
    RestartResource: CallPolicy(_SERVICES, _list_resource_restart),
    control.PlanAttributes: CallPolicy(_ALL, None),
    config.GetChanges: CallPolicy(_ALL, None),
    config.GetPlan: CallPolicy(_ALL, None),
    fencing.CheckFencing: CallPolicy(_ALL, None),
    fencing.ConfirmFenced: CallPolicy(_ALL, None),
    rollout.GetRollout: CallPolicy(_ALL, None),
    GatherSupport: CallPolicy(_ALL, None),
    GetObjections: CallPolicy(_ALL, None),
    InspectStorage: CallPolicy(_ALL, None),
    GetJob: CallPolicy(_ALL, None),
    RecordJob: CallPolicy(  # the ordinary work of a cron resource, which logs its runs itself
        _ALL,
        None,
        lambda call, request_id, me: JobRequest(
            id=request_id, asked_by=me, job=call.job, previous=call.previous, record=call.record
        ),
    ),
    GrowStorage: CallPolicy(_ALL, _list_growth),
    attributes.SetAttribute: CallPolicy(_ALL, _list_attribute_changes),
    config.UpdateConfig: CallPolicy(_ALL, _list_config_changes),
    config.Reconfigure: CallPolicy(_ALL, _list_config_changes),
    config.ReconfigureInMaintenance: CallPolicy(_ALL, _list_config_changes),
    config.StopCluster: CallPolicy(_ALL, _list_cluster_stop),
    CancelFullStop: CallPolicy(
        _ALL,
        _list_stop_cancellation,
        lambda _call, request_id, me: CancelHaltRequest(id=request_id, asked_by=me),
    ),
    control.BeginDebugStart: CallPolicy(
        _ALL,
        _list_debug_start,
        lambda call, request_id, me: DebugStartRequest(id=request_id, asked_by=me, service=call.service),
    ),
    control.BeginRemoval: CallPolicy(
        _ALL,
        _list_removal,
        lambda call, request_id, me: RemovalRequest(id=request_id, asked_by=me, nodeid=call.nodeid),
    ),
    control.AcknowledgeFencing: CallPolicy(_ALL, _list_acknowledgement),
    control.DrainNode: CallPolicy(_ALL, _list_standby_changes),
    control.DrainNodes: CallPolicy(_ALL, _list_standby_changes),
    control.KillNode: CallPolicy(_ALL, _list_kill),
    control.LeaveCluster: CallPolicy(_ALL, _list_leave),
    control.LockServices: CallPolicy(
        _ALL,
        _list_lock_changes,
        lambda call, request_id, me: LockRequest(id=request_id, asked_by=me, locked=call.locked),
    ),
    control.SetExpectedVotes: CallPolicy(_ALL, _list_vote_changes),
    control.SetNodeVotes: CallPolicy(_ALL, _list_vote_changes),
    control.SwitchManager: CallPolicy(_ALL, _list_manager_change),
    daemon.RestartDaemon: CallPolicy(_ALL, _list_restart),
    daemon.SetDebug: CallPolicy(_ALL, _list_debug_change),
    fencing.FenceNode: CallPolicy(_ALL, _list_fencing_changes),
    rollout.BeginRollout: CallPolicy(_ALL, _list_rollout_changes),
    rollout.ChangeRollout: CallPolicy(_ALL, _list_rollout_changes),
    ChangeMaintenance: CallPolicy(_ALL, _list_maintenance_changes),
    ChangeNodeMaintenance: CallPolicy(_ALL, _list_node_maintenance_changes),
    ChangeReplica: CallPolicy(_ALL, _list_replica_changes),
}
