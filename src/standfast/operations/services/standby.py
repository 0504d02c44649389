"""Puts nodes in standby, which moves their services off, and returns them to service."""

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.predicted_losses import (
    accept_losses,
    describe_loss_refusal,
    find_losses,
    list_forecast_losses,
    list_sole_copy_losses,
    require_force,
)
from standfast.errors import StandfastError
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.linux.waiting import pause
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
    fetch_service_status,
)
from standfast.operations.operation import Context, make_loss_warner
from standfast.operations.services.move_checks import (
    SERVING_S_MAX,
    await_serving,
    describe_refusal,
    find_failing_starts,
)
from standfast.operations.services.selection import is_progressing
from standfast.text import match_node_name
from standfast.wire.control.objections import CALL_S_MAX, GetObjections, Objection, Objections
from standfast.wire.control.protocol import (
    DrainNode,
    DrainNodes,
    GetStatus,
    Move,
    Moves,
    ServiceStatus,
    Status,
)
from standfast.wire.node_maintenance import list_nodes_in_maintenance

ANSWER_S_MAX = 10.0  # timeout for a plan or a status query
PAUSE_S = 0.2  # polling interval
QUIET_POLLS = 5  # a service counts as left behind once nothing has moved for this many polls


class StandbyPlan(Struct, frozen=True):
    """The predicted moves. `changed` is False if all nodes are in the requested state already."""

    forecast: Moves
    changed: bool
    nodes: tuple[str, ...]  # their full names
    status: Status | None = None  # when the plan was made


class StandbyResult(Struct, frozen=True):
    """Whether the request and all its moves have succeeded. `error` is why the request has failed, or ""."""

    is_complete: bool
    error: str = ""


class SetStandby(Struct, frozen=True, kw_only=True):
    """Put `nodes` in standby together, so that each service moves only once, or take them out of it.

    With `must_run`, a planned stop is also a failure, unless the clone continues on another node.
    """

    nodes: tuple[str, ...]
    standby: bool
    must_run: bool = False
    reason: str = ""  # "" keeps the present one
    force: bool = False  # proceed even if writes may be lost, or a start would fail
    serving_timeout_s: float = SERVING_S_MAX  # how long to await the moved services' endpoints; 0 not to

    def predict(self, context: Context) -> Moves:
        """Return the moves, and the reasons why the nodes must stay up. Raises StandfastError."""
        forecast = self._send(context, is_plan=True)
        nodes = self.nodes if self.standby else ()
        objections = (objection for node in nodes for objection in fetch_shutdown_blockers(context.ask, node))
        return replace(forecast, objections=tuple(objections))

    def plan(self, context: Context) -> StandbyPlan:
        """Return the prediction, unless it has a loss that `force` does not accept. Raises StandfastError."""
        forecast = self.predict(context)
        status = extract_status(context.ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        drained = {node.name: node.drained for node in status.nodes}
        names = tuple(match_node_name(node, list(drained)) or node for node in self.nodes)
        # A copy that is still to start cannot be checked. The cluster awaits its check before it promotes it.
        moves = forecast.moves
        losses = find_losses(context.ask, status, moves) if self.standby else list_forecast_losses(moves)
        if self.standby and not all(map(drained.get, names)):
            losses += list_sole_copy_losses(" or ".join(names), forecast.objections)
        forecast = replace(forecast, losses=() if forecast.refusal else losses)
        if (
            context.is_dry_run and forecast.losses and not self.force
        ):  # a rolling reboot reads the moves anyway
            forecast = replace(forecast, refusal=describe_loss_refusal(losses))
        else:
            require_force(forecast.losses, force=self.force, warn=make_loss_warner(context))
        for peer in () if self.standby else _list_spared_peers(status, names):
            context.reporter.warn(
                f"{peer} is lost, and may be fenced once this standby ends; its services then fail over"
            )
        is_new_reason = any(
            self.reason not in ("", node.standby_reason) for node in status.nodes if node.name in names
        )
        plan = StandbyPlan(
            forecast,
            is_new_reason or any(drained.get(name) != self.standby for name in names),
            names,
            status,
        )
        if context.is_dry_run and not forecast.refusal and (refusal := self._check_starts(context, plan)):
            return replace(plan, forecast=replace(forecast, refusal=refusal))
        return plan

    def execute(self, context: Context, plan: StandbyPlan) -> StandbyResult:
        """Change the nodes and report each move. Raises UnreachableError while it waits."""
        try:
            if refusal := self._check_starts(context, plan):
                return StandbyResult(is_complete=False, error=refusal)
            accept_losses(context.ask, plan.forecast.losses)
            started = self._send(context, is_plan=False)
        except StandfastError as error:
            return StandbyResult(is_complete=False, error=str(error))
        is_complete = wait_for_moves(started.moves, plan.nodes, context, must_run=self.must_run)
        if (
            is_complete
            and plan.status
            and (outage := await_serving(context, plan.status, started.moves, self.serving_timeout_s))
        ):
            return StandbyResult(is_complete=False, error=outage)
        return StandbyResult(is_complete)

    def _check_starts(self, context: Context, plan: StandbyPlan) -> str:
        """Return a refusal if a new standby would stop a service that cannot start again, or else ""."""
        if self.standby and plan.changed and plan.status and not self.force:
            failing = find_failing_starts(
                context.ask, plan.status, plan.forecast.moves, lambda: self._send(context, is_plan=True).moves
            )
            if failing:
                return describe_refusal(failing)
        return ""

    def _send(self, context: Context, *, is_plan: bool) -> Moves:
        first, *others = self.nodes
        call = DrainNode(nodename=first, drained=self.standby, plan=is_plan)
        if others:
            call = DrainNodes(nodename=first, drained=self.standby, plan=is_plan, others=tuple(others))
        answer = context.ask(
            replace(call, reason=self.reason),
            timeout_s=ANSWER_S_MAX if is_plan else None,
            progress=context.reporter.warn,
        )
        if not isinstance(answer, Moves):
            raise StandfastError(describe_unexpected_response(answer), code="request-failed")
        return answer


def _list_spared_peers(status: Status, names: Sequence[str]) -> list[str]:
    """Return the lost node of a pair whose other node is among `names` and in standby, and so defers its fencing."""
    is_deferring = len(status.nodes) == 2 and any(
        node.local and node.drained and node.name in names for node in status.nodes
    )
    return [node.name for node in status.nodes if node.victim and is_deferring]


def list_standby_nodes(ask: DaemonRequestSender) -> list[str]:
    """Return the nodes in standby, except those that node maintenance or a rollout holds. Raises StandfastError."""
    status = fetch_service_status(ask)
    held = list_nodes_in_maintenance(status)
    return [
        node.name for node in status.nodes if node.drained and not node.in_rollout and node.name not in held
    ]


def fetch_shutdown_blockers(ask: DaemonRequestSender, node: str | None = None) -> tuple[Objection, ...]:
    """Return why a node must stay up; nothing if the daemon is too old to tell. Raises UnreachableError."""
    answer = ask(GetObjections(node), timeout_s=CALL_S_MAX)
    return answer.objections if isinstance(answer, Objections) else ()


def wait_for_moves(moves: Sequence[Move], nodes: Sequence[str], context: Context, *, must_run: bool) -> bool:
    """Wait for the planned moves and restarts, report the result of each, and return True if all succeeded.

    A dependent service is stopped while the one that it needs is moving, so a stop is final only when nothing is moving.
    """
    planned = {
        move.service: move
        for move in moves
        if move.source or get_instance_kind(move.service) is InstanceKind.COPY
    }
    waiting = dict(planned)
    has_begun: set[str] = set()
    started_s: dict[ServiceName, int] = {}  # a live migration does not change this time
    is_complete, quiet_polls = True, 0
    while waiting:
        seen = context.ask(GetStatus(), timeout_s=ANSWER_S_MAX)
        known = seen.services if isinstance(seen, Status) else None
        services = [service for service in known or () if service.name in planned]
        if known is not None:  # a service may have been removed from the configuration
            waiting = {service.name: waiting[service.name] for service in services if service.name in waiting}
        busy = {service.name for service in services if is_progressing(service)}
        has_begun |= busy
        is_held = any(
            service.waits_for == "migration" for service in services
        )  # with the copies that it needs
        started_s = {service.name: service.transition_s for service in services} | started_s
        is_due = not is_held and any(
            _is_move_pending(service, planned[service.name], nodes)
            for service in services
            if service.name not in has_begun
        )
        quiet_polls = 0 if busy or is_due or known is None else quiet_polls + 1
        for service in services:
            move = waiting.get(service.name)
            if move is None or service.name in busy:
                continue
            if not _has_left_source(service, move) and quiet_polls < QUIET_POLLS:
                continue
            del waiting[service.name]
            if (
                move.keeps_running
                and service.state == "started"
                and service.transition_s != started_s[service.name]
            ):
                context.reporter.report(f"{service.name} was restarted on {service.owner}: {service.because}")
                is_complete = False
            elif not service.owner == move.source == move.target:
                context.reporter.report(_describe_result(service, move))
            is_complete &= _has_succeeded(service, move, nodes, must_run=must_run)
        if waiting:
            pause(PAUSE_S)
    return is_complete


def _has_left_source(service: ServiceStatus, move: Move) -> bool:
    """Return True if a settled service has left its node, and is not merely stopped on the way to its target."""
    return service.owner != move.source and (service.state != "stopped" or move.target is None)


def _has_succeeded(service: ServiceStatus, move: Move, nodes: Sequence[str], *, must_run: bool) -> bool:
    should_run = move.target is not None or (must_run and not move.is_redundant)
    return not _is_move_pending(service, move, nodes) and (service.state == "started" or not should_run)


def _is_move_pending(service: ServiceStatus, move: Move, nodes: Sequence[str]) -> bool:
    """Return True if the service has yet to leave the drained node, or to return to the undrained one."""
    is_direct = move.source in nodes or move.target in nodes
    return is_direct and service.owner == move.source != move.target


def _describe_result(service: ServiceStatus, move: Move) -> str:
    if service.waits_for == "migration":
        return f"{service.name} still runs on {service.owner}: {service.because}"
    if service.state == "started":
        deviation = "" if move.target in (None, service.owner) else f", not on {move.target} as planned"
        return f"{service.name} runs on {service.owner}{deviation}"
    return f"{service.name} is {service.state}: {service.because}"
