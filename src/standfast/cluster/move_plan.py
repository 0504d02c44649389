"""Which services change their node, or stop, when an operator asks for something: told before anything moves.

Pure; the cluster's own functions are run ahead.
"""

from msgspec.structs import replace

from standfast.cluster.planned_actions import Action, Deed, by_service
from standfast.cluster.request_forecast import forecast_request
from standfast.cluster.state import ClusterState, DrainRequest
from standfast.ids import NodeId
from standfast.services.proposal import ServiceRequest
from standfast.services.record import RUNNING_STATES, ServiceRecord, ServiceState
from standfast.services.requests import LOCKED
from standfast.wire.control import Move, Moves


def moves_by(state: ClusterState, request: DrainRequest | ServiceRequest) -> Moves:
    """Return what becomes of services.

    A drained node's frozen services are told, too, and all that would move but for a lock: they stay.
    """
    forecast = forecast_request(replace(state, locked=False), request, {}, {})
    moves = [_move(state, request, forecast.after, deeds) for deeds in by_service(forecast.deeds).values()]
    if state.locked:
        moves = [replace(m, target=m.source, because=f"it stays while {LOCKED}") for m in moves if m.source]
    if isinstance(request, DrainRequest) and request.drained:
        moves.extend(_frozen(state, request.nodeid))
    return Moves(tuple(moves), forecast.obstacle)


def _move(
    state: ClusterState, request: DrainRequest | ServiceRequest, after: ClusterState, deeds: list[Deed]
) -> Move:
    name = deeds[0].service
    before, last = state.service(name), after.service(name)
    source, target = _place(state, before), _place(after, last)
    if isinstance(request, ServiceRequest):
        is_meant = name == request.service
    else:
        is_meant = state.name_of(request.nodeid) in (source, target)
    actions = {deed.action for deed in deeds}
    if actions == {Action.MIGRATE}:
        because = "while it runs"
    elif target is None:
        because = f"it is stopped until that changes: {'' if last is None else last.because}"
    elif is_meant:
        because = f"it is restarted on {source}" if target == source else ""
    else:
        depend = next((s.depend for s in state.config.rm.services if s.name == name), None)
        why = deeds[0].because if depend is None else f"it depends on {depend}"
        because = f"it is restarted on {source}, since {why}" if target == source else f"since {why}"
    return Move(service=name, source=source or "", target=target, because=because)


def _place(state: ClusterState, record: ServiceRecord | None) -> str | None:
    if record is None or record.owner is None or record.state not in RUNNING_STATES:
        return None
    return state.name_of(record.owner)


def _frozen(state: ClusterState, nodeid: NodeId) -> list[Move]:
    name = state.name_of(nodeid)
    return [
        Move(
            service=record.name,
            source=name,
            target=name,
            because=f"it is frozen and stays; unfreeze it with: clusvcadm -U {record.name}",
        )
        for record in state.services
        if record.owner == nodeid and record.frozen and record.state is ServiceState.STARTED
    ]
