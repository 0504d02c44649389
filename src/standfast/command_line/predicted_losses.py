"""The rule for every command: a plan that predicts a loss is refused without --force.

A loss is data that a planned stop or switchover would discard, or a running service that would not serve afterwards.
A command collects the losses of its plan, and passes them to `require_force`. If it goes ahead, it calls
`accept_losses` before its request. Failovers and the shutdown of a machine do not come through here.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from standfast.alerting.problem_builder import shorten_service_name
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name, make_primary_name
from standfast.errors import StandfastError, UnreachableError
from standfast.ids import ServiceName
from standfast.text import replace_unprintable
from standfast.wire.accepted_loss import Loss, build_acceptance
from standfast.wire.attributes import SetAttribute
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.objections import CALL_S_MAX, GetObjections, Objection, Objections
from standfast.wire.control.protocol import (
    Acknowledged,
    Answer,
    DrainNodes,
    Failure,
    GetStatus,
    Move,
    Moves,
    Status,
)
from standfast.wire.control.quorum_loss import leaving_breaks_quorum
from standfast.wire.replica_agent import ReplicaReport
from standfast.wire.replica_slots import describe_losses

STATUS_S_MAX = 5.0

_Ask = Callable[..., Answer]


def require_force(losses: Sequence[Loss], *, force: bool, warn: Callable[[str], None] | None = None) -> None:
    """Raise StandfastError if there are losses. With `force`, only warn of each."""
    if losses and not force:
        raise StandfastError(describe_loss_refusal(losses), code="loss-predicted")
    for loss in losses:
        if warn is not None:
            warn(loss.text)


def describe_loss_refusal(losses: Iterable[Loss], remedy: str = "add --force") -> str:
    """Return the message with which these losses are refused."""
    return f"{'; '.join(loss.text for loss in losses)}; nothing was changed; to proceed anyway, {remedy}"


def accept_losses(ask: _Ask, losses: Iterable[Loss]) -> None:
    """Lift the safeguards with which the cluster itself would prevent these losses. Raises StandfastError."""
    for acceptance in (acceptance for loss in losses for acceptance in loss.acceptances):
        answer = ask(SetAttribute(acceptance), timeout_s=CALL_S_MAX)
        if not isinstance(answer, Acknowledged):
            text = answer.text if isinstance(answer, Failure) else "the cluster did not confirm the request"
            raise StandfastError(text, code="request-failed")


def may_predict_loss(status: Status) -> bool:
    """Return False if no forecast can have a loss, so that a command needs none. Health checks set attributes."""
    reports = (report for _, _, report in _iter_primaries(status))
    has_local_data = any(report.slots or report.has_unlogged_data for report in reports)
    return has_local_data or bool(status.attributes or index_checked_secondaries(status))


def find_losses(ask: _Ask, status: Status, moves: Sequence[Move]) -> tuple[Loss, ...]:
    """Return the losses of a forecast, and those of the promotions in it. Raises UnreachableError."""
    return (*list_forecast_losses(moves), *_iter_stale_promotions(ask, status, moves))


def list_forecast_losses(moves: Iterable[Move]) -> tuple[Loss, ...]:
    """Return the losses that the daemon has predicted. This suffices if the cluster awaits replication checks itself."""
    return tuple(
        _make_loss(get_configured_name(move.service), _describe_forecast_loss(move))
        for move in moves
        if move.loss
    )


def list_sole_copy_losses(node: str, objections: Iterable[Objection]) -> tuple[Loss, ...]:
    """Return the services that cannot do without this node, because no other has their complete data."""
    return tuple(
        _make_loss(ServiceName(objection.service), objection.describe(node))
        for objection in objections
        if objection.is_sole_copy
    )


def list_start_losses(failing: Mapping[ServiceName, str]) -> tuple[Loss, ...]:
    """Return the result of a failed readiness check as losses."""
    return tuple(Loss(service, text) for service, text in failing.items())


def list_full_stop_losses(status: Status) -> tuple[Loss, ...]:
    """Return what is lost if all services stop."""
    return list_forecast_losses(
        Move(service=make_primary_name(clone), source=node, target=None, loss=describe_losses(report, ()))
        for clone, node, report in _iter_primaries(status)
    )


def find_departure_losses(ask: _Ask, status: Status) -> tuple[Loss, ...]:
    """Return what is lost if the nodes that are `local` in the status stop. A daemon that does not answer has none."""
    nodes = tuple(node.name for node in status.nodes if node.local and node.online)
    if not nodes or status.maintenance is not None or not may_predict_loss(status):
        return ()
    if leaving_breaks_quorum(status):
        return list_full_stop_losses(status)
    with suppress(UnreachableError):
        call = DrainNodes(nodename=nodes[0], others=nodes[1:], drained=True, plan=True)
        if isinstance(forecast := ask(call, timeout_s=CALL_S_MAX), Moves) and not forecast.refusal:
            return find_losses(ask, status, forecast.moves)
    # A node may leave although its standby would be refused. Its primaries are then demoted all the same.
    stopping = {clone for clone, node, _ in _iter_primaries(status) if node in nodes}
    return tuple(loss for loss in list_full_stop_losses(status) if loss.service in stopping)


def check_own_departure(ask: _Ask, *, force: bool, warn: Callable[[str], None]) -> None:
    """Apply the rule to a stop of the node that answers, which is to follow at once. Raises StandfastError."""
    with suppress(UnreachableError):
        if isinstance(status := ask(GetStatus(local=True), timeout_s=STATUS_S_MAX), Status):
            losses = find_departure_losses(ask, status)
            require_force(losses, force=force, warn=warn)
            with suppress(StandfastError):  # a node must be able to stop whatever the state of the cluster
                accept_losses(ask, losses)


def find_config_losses(ask: _Ask, plan: Plan) -> tuple[Loss, ...]:
    """Return the losses of a change of the configuration. Raises UnreachableError."""
    moves = [
        Move(service=name, source=step.before, target=step.after or None, loss=step.loss)
        for step in plan.services
        if is_primary(name := ServiceName(step.service)) and step.before
    ]
    losses = [*plan.losses, *_iter_failing_starts(plan), *list_forecast_losses(moves)]
    # A successor that is itself changed is exempt: the change may be its repair, and a rolling change awaits its check.
    changed = {step.service for step in plan.services}
    switchovers = [
        move
        for move in moves
        if move.target and move.target != move.source
        if make_copy_name(get_configured_name(move.service), move.target) not in changed
    ]
    if switchovers and isinstance(status := ask(GetStatus(), timeout_s=CALL_S_MAX), Status):
        losses += _iter_stale_promotions(ask, status, switchovers)
    return tuple(losses)


def index_checked_secondaries(status: Status) -> dict[str, list[str]]:
    """Return the nodes of each clone's secondaries that have a replication check."""
    found: dict[str, list[str]] = {}
    for row in status.services or ():
        if row.owner and any(endpoint.checks_replication for endpoint in row.endpoints):
            found.setdefault(row.service, []).append(row.owner)
    return found


def _iter_failing_starts(plan: Plan) -> Iterator[Loss]:
    for obstacle in plan.obstacles:
        service = ServiceName(obstacle.service)
        if obstacle.is_new_pointer:
            yield _make_loss(service, obstacle.describe())
        elif obstacle.is_fatal:
            name = shorten_service_name(service)
            yield _make_loss(
                service, f"{name} will not start on any node; on {obstacle.node}: {obstacle.cause}"
            )


def _describe_forecast_loss(move: Move) -> str:
    name = shorten_service_name(get_configured_name(move.service))
    if not is_primary(move.service):
        return f"{name} would move to {move.target}, although {move.loss}"
    if move.target is None:
        return f"{move.loss} when the primary of {name} stops on {move.source}"
    if move.target == move.source:
        return f"{move.loss} when the primary of {name} restarts on {move.source}"
    return f"{move.loss} when the primary of {name} moves to {move.target}"


def _iter_stale_promotions(ask: _Ask, status: Status, moves: Iterable[Move]) -> Iterator[Loss]:
    """Run the replication check of each primary's successor now, and yield each failure.

    The last periodic result would miss the writes of several seconds. A primary that is to restart in place needs one
    good secondary, because the agents may elect another meanwhile. For the same reason, a force covers all of them.
    """
    secondaries = index_checked_secondaries(status)
    for move in moves:
        clone = get_configured_name(move.service)
        nodes = secondaries.get(clone, ()) if is_primary(move.service) else ()
        failures = {n: _check_secondary(ask, clone, n) for n in nodes if move.target in (n, move.source)}
        if failures and all(failures.values()):
            node, failure = min(failures.items())
            text = (
                f"{shorten_service_name(clone)} may lose writes if its copy on {node} is promoted: {failure}"
            )
            acceptances = tuple(build_acceptance(clone, node, status.time_s) for node in nodes)
            yield Loss(clone, replace_unprintable(text), acceptances)


def _check_secondary(ask: _Ask, clone: ServiceName, node: str) -> str:
    answer = ask(GetObjections(node, promotes=clone), timeout_s=CALL_S_MAX)
    if not isinstance(answer, Objections):
        return answer.text if isinstance(answer, Failure) else "its replication check did not run"
    return ", ".join(objection.text for objection in answer.objections)


def _iter_primaries(status: Status) -> Iterator[tuple[ServiceName, str, ReplicaReport]]:
    """Yield the clone, node and report of each replicated primary."""
    for clone in status.replicas:
        for copy in clone.copies:
            if copy.node == clone.primary and copy.report is not None:
                yield ServiceName(clone.service), copy.node, copy.report


def _make_loss(service: ServiceName, text: str) -> Loss:
    return Loss(service, replace_unprintable(text))
