"""Predicts which services an operator's request would move or stop.

The prediction is a dry run of the real policy functions.
"""

from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from standfast.cluster.explanation.service_reason import describe_stranding
from standfast.cluster.forecast.dry_run import DryRunCluster
from standfast.cluster.forecast.planned_actions import (
    Action,
    PlannedAction,
    confirms_definition,
    group_by_service,
)
from standfast.cluster.forecast.request_forecast import (
    RequestForecast,
    forecast_attribute_writes,
    forecast_request,
)
from standfast.cluster.leaving import describe_drain_obstacle, set_drained
from standfast.cluster.replicas.availability import find_missing_successor
from standfast.cluster.replicas.switchover import find_copy_left_to_restart, predict_switchover_loss
from standfast.cluster.services.readiness import describe_obstacle
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.services.stop_obstacles import would_stop_cause_fencing
from standfast.cluster.state import ClusterState, DrainRequest, MemberStatus, NodeMaintenanceRequest
from standfast.conf.instances import get_configured_name, get_copy_node, is_copy, is_primary
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.constraints import Constraints, Fit
from standfast.services.scheduler.placement import make_constraints
from standfast.services.scheduler.targets import is_stuck
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import RUNNING_STATES, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import select_by_prefix
from standfast.wire.bans import list_bans
from standfast.wire.control.protocol import Move, Moves, PlanAttributes
from standfast.wire.reasons import ReasonCode

MoveCause = DrainRequest | tuple[DrainRequest, ...] | ServiceRequest | PlanAttributes
# A set names the services of several requests.
_Cause = tuple[DrainRequest, ...] | ServiceRequest | PlanAttributes | frozenset[ServiceName]


def forecast_moves(state: ClusterState, request: MoveCause) -> Moves:
    """Return the service moves that a request would cause.

    The result also lists services that stay: those that cannot leave a drained node, and those that the service lock keeps
    from moving.
    """
    if isinstance(request, DrainRequest):
        request = (request,)
    if isinstance(request, tuple):
        if len(request) > 1 and (obstacle := _find_joint_drain_obstacle(state, request)):
            return Moves((), obstacle)
    elif isinstance(request, PlanAttributes) and (obstacle := _find_ban_obstacle(state, request)):
        return Moves((), obstacle)
    forecast = _forecast_cause(state, request)
    moves = describe_moves(state, request, forecast.after, forecast.actions)
    if state.locked and not forecast.obstacle:
        # The lock prevents starts, but not every stop. What only the dry run without it would move, stays.
        unlocked = _forecast_cause(replace(state, locked=False), request)
        affected = {move.service for move in moves}
        because = f"it stays while {ReasonCode.SERVICES_LOCKED()}"
        moves += (
            replace(move, target=move.source, keeps_running=True, loss="", because=because)
            for move in describe_moves(state, request, unlocked.after, unlocked.actions)
            if move.source not in ("", move.target) and move.service not in affected
        )
    if isinstance(request, ServiceRequest):
        moves += list_restarts_in_place(forecast.after, [request])
    for drain in request if isinstance(request, tuple) else ():
        moves.extend(_list_remaining_services(state, drain.nodeid) if drain.drained else ())
    return Moves(tuple(moves), forecast.obstacle)


def forecast_node_maintenance(state: ClusterState, request: NodeMaintenanceRequest) -> Moves:
    """Return the moves that a node maintenance request would cause if the probes found no difference."""
    forecast = forecast_request(state, request, {}, {})
    frozen = frozenset(record.name for record in state.services if record.frozen or record.pinned_to)
    return Moves(tuple(describe_moves(state, frozen, forecast.after, forecast.actions)), forecast.obstacle)


def forecast_pending_moves(state: ClusterState) -> Moves:
    """Return the moves that the cluster is about to make without any further request."""
    dry_run = DryRunCluster(state, assumes_scores=True)
    dry_run.run()
    return Moves(tuple(describe_moves(state, frozenset(), dry_run.state, dry_run.actions)))


def describe_moves(
    state: ClusterState, request: _Cause, after: ClusterState, actions: Iterable[PlannedAction]
) -> list[Move]:
    """Return a move for each service that the actions of a dry run from `state` to `after` affect."""
    effective = (
        action for action in actions if not confirms_definition(action, state.service(action.service))
    )
    moves = [_describe_move(state, request, after, own) for own in group_by_service(effective).values()]
    if not state.config.rm.checks:
        return moves
    constraints = make_constraints(build_scheduler_context(state, state.now_ms).placement)
    nodeids = {node.name: node.nodeid for node in state.config.nodes}
    return [_add_failed_check(move, constraints, nodeids) for move in moves]


def _add_failed_check(move: Move, constraints: Constraints, nodeids: Mapping[str, NodeId]) -> Move:
    """Return the move with a loss if it takes a service from a node that passes its health checks to one that fails."""
    if move.source not in nodeids or move.target is None or move.target not in nodeids:
        return move
    present, later = (
        Fit(failed_checks=constraints.find_failed_checks(move.service, nodeids[node]))
        for node in (move.source, move.target)
    )
    if any(present.failed_checks) or not any(later.failed_checks):
        return move
    loss = f"the health check {constraints.name_failed_check(move.service, later, present)} fails there"
    return replace(move, loss=loss, because=f"{move.because}; {loss}" if move.because else f"although {loss}")


def list_restarts_in_place(after: ClusterState, requests: Iterable[ServiceRequest]) -> list[Move]:
    """Return the restarts of primaries that follow the dry run of these requests, which has ended in `after`."""
    outcomes = {outcome.request: outcome for outcome in after.outcomes}
    moves = []
    for request in (request for request in requests if request.id in outcomes):
        copy = find_copy_left_to_restart(after, request, outcomes[request.id])
        if copy and (node := get_copy_node(copy)):
            because = f"its server is restarted in place on {node}, which keeps unlogged tables and replication slots"
            moves.append(Move(service=copy, source=node, target=node, because=because, keeps_running=False))
    return moves


def _forecast_cause(
    state: ClusterState, request: tuple[DrainRequest, ...] | ServiceRequest | PlanAttributes
) -> RequestForecast:
    if isinstance(request, tuple):
        return forecast_request(state, request[0], {}, {}, along_with=request[1:])
    if isinstance(request, PlanAttributes):
        return forecast_attribute_writes(state, request.writes)
    return forecast_request(state, request, {}, {})


def _find_joint_drain_obstacle(state: ClusterState, requests: tuple[DrainRequest, ...]) -> str:
    """Return why one of the nodes could not be drained if the others were drained already, or ""."""
    nodeids = [request.nodeid for request in requests if request.drained]
    for nodeid in nodeids:
        state = set_drained(state, nodeid, drained=True)
    reasons = (
        describe_drain_obstacle(state, nodeid) or find_missing_successor(state, nodeid) for nodeid in nodeids
    )
    return str(next(filter(None, reasons), ""))


def _find_ban_obstacle(state: ClusterState, request: PlanAttributes) -> str:
    """Return why a service cannot leave a node from which the request bans it, or ""."""
    nodeids = {node.name: node.nodeid for node in state.config.nodes}
    bans = (ban for ban in list_bans(request.writes) if ban.node in nodeids)
    reasons = (describe_drain_obstacle(state, nodeids[ban.node], {ban.service}) for ban in bans)
    return str(next(filter(None, reasons), ""))


def _describe_move(
    state: ClusterState,
    request: _Cause,
    after: ClusterState,
    actions: list[PlannedAction],
) -> Move:
    name = actions[0].service
    before, last = state.service(name), after.service(name)
    source, target = _get_running_node(state, before), _get_running_node(after, last)
    if before is not None and is_stuck(before):
        source = state.name_of(actions[0].nodeid)
    is_live = {action.action for action in actions} == {Action.MIGRATE}
    is_stopped = source and any(action.action is Action.STOP for action in actions)
    stranding = describe_stranding(last, after) if last is not None and is_stopped else None
    target = None if stranding else target  # a start that waits for a handover already has an owner
    others = "" if target else ", ".join(_list_nodes_in_same_role(after, name))
    # Released consoles look for "while it runs" and "restart" in these texts.
    if is_live:
        because = "while it runs"
    elif stranding:
        because = f"it will remain stopped: {stranding.text}"
    elif others:
        because = f"it stops; the clone continues on {others}"
    elif target is None:
        because = f"it will remain stopped: {'' if last is None else last.because}"
    elif _is_requested(state, request, name, (source, target)):
        because = f"it is restarted on {source}" if target == source else ""
    else:
        why = actions[0].because
        because = f"it is restarted on {source}, since {why}" if target == source else f"since {why}"
    warnings = _list_warnings(state, before, source, target) if before and target else []
    clone = get_configured_name(name)
    if loss := predict_switchover_loss(state, clone, source, target) if source and is_primary(name) else "":
        warnings.append(loss)
    if obstacle := describe_obstacle(state, name, target):
        warnings.append(f"it cannot start on {target}: {obstacle}")
    if before and would_stop_cause_fencing(state, before):
        warnings.append(f"{source} is fenced if it cannot store the replication record")
    for warning in warnings:
        because = f"{because}; {warning}" if because else f"although {warning}"
    return Move(
        service=name,
        source=source or "",
        target=target,
        because=because,
        keeps_running=is_live,
        is_redundant=bool(others),
        obstacle=stranding.text if stranding else obstacle,
        loss=loss,
    )


def _is_requested(
    state: ClusterState, request: _Cause, name: ServiceName, nodes: Collection[str | None]
) -> bool:
    """Return True if the request names the instance, or one of the `nodes` between which it moves."""
    names = (name, get_configured_name(name))
    if isinstance(request, ServiceRequest):
        return request.service in names
    if isinstance(request, frozenset):
        return not request.isdisjoint(names)
    if isinstance(request, PlanAttributes):
        return any(ban.service in names for ban in list_bans(request.writes))
    return any(state.name_of(drain.nodeid) in nodes for drain in request)


def _list_warnings(state: ClusterState, record: ServiceRecord, source: str | None, target: str) -> list[str]:
    """Return what speaks against moving a service to this node."""
    if source == target:
        return []
    name, warnings = record.name, []
    if target in map(state.name_of, record.failed_on):
        warnings.append(f"{'its promotion' if is_primary(name) else 'it'} has failed on {target} before")
    return warnings


def _list_nodes_in_same_role(state: ClusterState, name: ServiceName) -> list[str]:
    """Return the nodes that run a copy of the same clone, or a primary if `name` is one."""
    clone = get_configured_name(name)
    if clone == name:
        return []
    similar = select_by_prefix(state.services, "copy:" if is_copy(name) else "primary")
    started = (r for r in similar if r.state is ServiceState.STARTED and get_configured_name(r.name) == clone)
    return [state.name_of(r.owner) for r in started if r.owner is not None and state.member(r.owner)]


def _get_running_node(state: ClusterState, record: ServiceRecord | None) -> str | None:
    if record is None or record.owner is None or record.state not in RUNNING_STATES:
        return None
    return state.name_of(record.owner)


def _list_remaining_services(state: ClusterState, nodeid: NodeId) -> list[Move]:
    """Return the services that a drain cannot move off a node: frozen ones, and all while its daemon is down."""
    name, member = state.name_of(nodeid), state.member(nodeid)
    is_away = member is not None and member.status is MemberStatus.AWAY
    return [
        Move(
            service=record.name,
            source=name,
            target=name,
            keeps_running=True,
            because="it is frozen and stays; unfreeze it with: "
            f"standfast service unfreeze {get_configured_name(record.name)}"
            if record.frozen
            else f"it stays until the daemon of {name} is running again",
        )
        for record in state.services
        if record.owner == nodeid and (record.frozen or is_away) and record.state is ServiceState.STARTED
    ]
