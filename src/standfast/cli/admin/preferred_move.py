"""Moves a running service to a newly preferred node. The cluster itself fails back only at a membership change."""

from collections.abc import Sequence

from standfast.cli.service_state import qualify_service_name
from standfast.command_line.declaration import Invocation
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.operations.daemon_client import (
    ANSWER_S_MAX,
    describe_unexpected_response,
    extract_status,
    make_daemon_client,
)
from standfast.operations.services.service_operation import fetch_planned_moves
from standfast.text import match_node_name
from standfast.wire.control.config_plan import ServicePlan
from standfast.wire.control.protocol import (
    GetStatus,
    Move,
    Moves,
    OperateService,
    PlanOperation,
    ServiceOperationResult,
)
from standfast.wire.operations import RESULTS, Code, Operation


class PreferredMove:
    """The move of one service to the first of `nodes` that can run it."""

    def __init__(self, args: Invocation, service: str, nodes: Sequence[str]) -> None:
        self._ask = make_daemon_client(args.environ)
        self._service, self._nodes = ServiceName(qualify_service_name(service)), nodes
        self._operation = (
            Operation.MIGRATE if get_instance_kind(service) is InstanceKind.VM else Operation.RELOCATE
        )
        self._target: str | None = None

    def plan(self) -> tuple[ServicePlan, ...]:
        """Choose the target, and return the effects on this service and its dependents."""
        self._target = None
        status = extract_status(self._ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        owner = next((one.owner for one in status.services or () if one.name == self._service), None)
        for name in self._nodes:
            node = match_node_name(name, [one.name for one in status.nodes])
            if owner in {None, node}:
                break
            answer = fetch_planned_moves(
                PlanOperation(operation=self._operation, service=self._service, target=node), self._ask
            )
            moves = answer.moves if isinstance(answer, Moves) else ()
            if any((move.service, move.target) == (self._service, node) for move in moves):
                self._target = node
                return tuple(
                    _convert_move(one) for one in moves if one.source != one.target or not one.keeps_running
                )
        return ()

    def run(self) -> str:
        """Make the planned move, if any. Return a warning if it failed, otherwise ""."""
        if self._target is None:
            return ""
        answer = self._ask(
            OperateService(operation=self._operation, service=self._service, target=self._target)
        )
        if not isinstance(answer, ServiceOperationResult):
            reason = describe_unexpected_response(answer)
        elif answer.code in {Code.SUCCESS, Code.RUNNING} and answer.owner in {None, self._target}:
            return ""
        else:
            reason = answer.text or RESULTS[answer.code]
        return f"the preference is saved, but {self._service} did not move to {self._target}: {reason}"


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
