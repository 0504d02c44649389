"""Explains a move that a constraint refuses or diverts, and finds the command that achieves it."""

import shlex

from standfast.alerting.problem_builder import format_names, shorten_service_name
from standfast.conf.edit.constraint_edits import ConstraintSpec, iter_constraints
from standfast.conf.instances import get_configured_name
from standfast.conf.service_attributes import parse_dependency
from standfast.conf.syntax.values import read_flag
from standfast.errors import StandfastError
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.operations.config.active import read_config
from standfast.operations.daemon_client import DaemonRequestSender, extract_status
from standfast.operations.operation import Context
from standfast.operations.services.control import ControlPlan
from standfast.operations.services.service_operation import STATUS_S_MAX, ServiceOperation
from standfast.wire.control.protocol import GetStatus, Move
from standfast.wire.control.why_not_elsewhere import AlternativeNodes, GetAlternativeNodes
from standfast.wire.operations import Operation


def advise_on_refused_move(context: Context, service: ServiceName, target: str | None) -> str:
    """Return the cause and the remedy if another service must be moved instead or first; otherwise ""."""
    try:
        rules = [
            constraint
            for constraint in iter_constraints(read_config(context))
            if constraint.targets and read_flag(constraint.settings.get("required", "1"))
        ]
        return _advise_leader_move(context, rules, service, target) or _advise_making_room(
            context, rules, service, target
        )
    except StandfastError:
        return ""


def explain_missed_target(ask: DaemonRequestSender, plan: ControlPlan) -> str:
    """Return why the planned move of one service ends on another node than the requested one; "" if it does not."""
    (step,) = plan.steps
    target, name = step.request.target, get_configured_name(step.service)
    own = [
        move
        for move in plan.moves
        if get_configured_name(move.service) == name
        and not (move.keeps_running and move.target == move.source)
    ]
    if target is None or not own or any(move.target == target for move in own):
        return ""
    answer = ask(GetAlternativeNodes(own[0].service), timeout_s=STATUS_S_MAX)
    places = answer.places if isinstance(answer, AlternativeNodes) else ()
    cause = next((f": {place.because}" for place in places if place.node == target and not place.could), "")
    return (
        f"{own[0].service} is not allowed on {target}{cause}"
        if cause
        else f"{own[0].service} would not reach {target}"
    )


def _advise_leader_move(
    context: Context, rules: list[ConstraintSpec], service: ServiceName, target: str | None
) -> str:
    leaders = {
        _qualify_name(rule.service): _qualify_name(rule.targets[0])
        for rule in rules
        if rule.kind == "colocate"
    }
    chain = [service]
    while (leader := leaders.get(chain[-1])) and leader not in chain:
        chain.append(leader)
    if len(chain) == 1:
        return ""
    moves = _predict_move(context, chain[-1], target)
    if not any(
        move.service == service and move.target not in (None, move.source) and target in (None, move.target)
        for move in moves
    ):
        return ""
    words = shlex.join(filter(None, (shorten_service_name(chain[-1]), target)))
    return (
        f"{shorten_service_name(service)} runs with {format_names(chain[1:])}; "
        f"to move them together: standfast service move {words}"
    )


def _advise_making_room(
    context: Context, rules: list[ConstraintSpec], service: ServiceName, target: str | None
) -> str:
    pairs = [
        {_qualify_name(rule.service), _qualify_name(rule.targets[0])}
        for rule in rules
        if rule.kind == "separate"
    ]
    for row in extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX)).services or ():
        if target and row.owner == target and {row.name, service} in pairs:
            can_move = _predict_move(context, row.name, None)
            other = shorten_service_name(row.name)
            return (
                f"{shorten_service_name(service)} must be separate from {other}, which runs on {target}; "
                f"first run: standfast service {'move' if can_move else 'disable'} {shlex.quote(other)}"
            )
    return ""


def _predict_move(context: Context, service: ServiceName, target: str | None) -> tuple[Move, ...]:
    operation = Operation.MIGRATE if get_instance_kind(service) is InstanceKind.VM else Operation.RELOCATE
    return ServiceOperation(operation=operation, service=service, target=target).predict_moves(context)


def _qualify_name(name: str) -> ServiceName:
    return ServiceName(parse_dependency(name) or "")
