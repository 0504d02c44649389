"""Moves a running service to a newly preferred node. The cluster itself fails back only at a membership change.

The commands use `PreferredMove`. The console, which reaches the daemon through commands, uses the same functions.
"""

from collections.abc import Iterator, Sequence

from standfast.command_line.predicted_losses import find_losses, list_start_losses
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.operations.daemon_client import (
    ANSWER_S_MAX,
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
)
from standfast.operations.services.move_checks import find_failing_starts
from standfast.operations.services.service_operation import fetch_planned_moves, is_success
from standfast.text import match_node_name
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.config_plan import ServicePlan
from standfast.wire.control.protocol import (
    GetStatus,
    Move,
    Moves,
    OperateService,
    PlanOperation,
    ServiceOperationResult,
    Status,
)
from standfast.wire.operations import RESULTS, Operation


class PreferredMove:
    """The move of one service to the first of `nodes` that can run it."""

    def __init__(self, ask: DaemonRequestSender, service: ServiceName, nodes: Sequence[str]) -> None:
        self._ask, self._service, self._nodes = ask, service, nodes
        self._operation = (
            Operation.MIGRATE if get_instance_kind(service) is InstanceKind.VM else Operation.RELOCATE
        )
        self._target: str | None = None
        self._moves: tuple[Move, ...] = ()

    def plan(self) -> tuple[ServicePlan, ...]:
        """Choose the target, and return the effects on this service and its dependents."""
        self._target = None
        status = extract_status(self._ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        for node in iter_better_nodes(status, self._service, self._nodes):
            answer = fetch_planned_moves(
                PlanOperation(operation=self._operation, service=self._service, target=node), self._ask
            )
            if isinstance(answer, Moves) and (steps := list_move_effects(self._service, node, answer)):
                self._target, self._moves = node, answer.moves
                return steps
        return ()

    def find_losses(self) -> tuple[Loss, ...]:
        """Return the losses for which `service move` would refuse the planned move. Raises StandfastError."""
        if self._target is None:
            return ()
        status = extract_status(self._ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        failing = (
            find_failing_starts(self._ask, status, self._moves, lambda: self._moves)
            if status.readiness
            else {}
        )
        return (*list_start_losses(failing), *find_losses(self._ask, status, self._moves))

    def run(self) -> str:
        """Make the planned move, if any. Return a warning if it failed, otherwise ""."""
        if self._target is None:
            return ""
        answer = self._ask(
            OperateService(operation=self._operation, service=self._service, target=self._target)
        )
        result = (
            answer if isinstance(answer, ServiceOperationResult) else describe_unexpected_response(answer)
        )
        return describe_missed_move(self._service, self._target, result)


def iter_better_nodes(status: Status, service: str, preferred: Sequence[str]) -> Iterator[str]:
    """Yield the preferred nodes that precede the one on which a service runs; none for a stopped service or a clone."""
    owner = next(
        (service_status.owner for service_status in status.services or () if service_status.name == service),
        None,
    )
    for name in preferred:
        node = match_node_name(name, [node.name for node in status.nodes])
        if owner in {None, node}:
            return
        if node is not None:
            yield node


def list_move_effects(service: str, node: str, forecast: Moves) -> tuple[ServicePlan, ...]:
    """Return the forecast of a move as steps of a plan; none if the service would not reach the node."""
    if not any((move.service, move.target) == (service, node) for move in forecast.moves):
        return ()
    return tuple(
        _convert_move(move) for move in forecast.moves if move.source != move.target or not move.keeps_running
    )


def describe_missed_move(service: str, node: str, result: ServiceOperationResult | str) -> str:
    """Return a warning unless a service has reached its preferred node. `result` is the answer or an error message."""
    if isinstance(result, str):
        reason = result
    elif is_success(result) and result.owner in {None, node}:
        return ""
    else:
        reason = result.text or RESULTS[result.code]
    return f"the preference is saved, but {service} did not move to {node}: {reason}"


def _convert_move(move: Move) -> ServicePlan:
    if not move.source or move.target is None:
        action = "stop" if move.source else "start"
    elif move.keeps_running:
        action = "migrate"
    else:
        action = "restart" if move.source == move.target else "relocate"
    return ServicePlan(
        service=move.service,
        what=action,
        before=move.source,
        after=move.target or "",
        outage_ms=0 if move.keeps_running else None,
    )
