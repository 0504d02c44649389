"""One operation on one service, as the daemon performs it. clusvcadm and the standfast commands are built on it."""

from functools import partial

from msgspec import Struct

from standfast.alerting.problem_builder import shorten_service_name
from standfast.command_line.predicted_losses import (
    find_losses,
    index_checked_secondaries,
    list_forecast_losses,
    may_predict_loss,
    require_force,
)
from standfast.conf.instances import get_configured_name, is_copy, make_primary_name
from standfast.errors import UnreachableError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    make_mismatch_error,
)
from standfast.operations.operation import Context, make_loss_warner
from standfast.operations.services.move_checks import describe_refusal, find_failing_starts
from standfast.wire.accepted_loss import Loss, build_acceptance
from standfast.wire.control.protocol import (
    Failure,
    Move,
    Moves,
    OperatePermanently,
    OperateService,
    PlanOperation,
    ServiceOperationResult,
    Status,
)
from standfast.wire.operations import RESULTS, Code, Operation

STATUS_S_MAX = 5.0  # longest wait for the member list; the operation itself may take as long as it takes
PLAN_S_MAX = 10.0  # longest wait for the plan of one operation
_INTERRUPTIONS = (Operation.RELOCATE, Operation.RESTART, Operation.STOP, Operation.DISABLE)


ServiceAnswer = ServiceOperationResult | Failure


class ServiceOperation(Struct, frozen=True, kw_only=True):
    """An operation on a service. With `by_domain`, the failover domain chooses the node instead of the caller's node.

    A `permanent` decision survives a cold start.
    """

    operation: Operation
    service: ServiceName
    target: str | None = None
    by_domain: bool = False
    permanent: bool = False

    @property
    def dry_run_call(self) -> PlanOperation:
        """The call that predicts this operation."""
        return PlanOperation(
            operation=self.operation, service=self.service, target=self.target, by_domain=self.by_domain
        )

    def plan(self, context: Context) -> Moves | str:
        """Return the moves that the operation would cause, or why they cannot be predicted."""
        return fetch_planned_moves(self.dry_run_call, context.ask)

    def predict_moves(self, context: Context) -> tuple[Move, ...]:
        """Return the moves that the operation would cause; none if they cannot be predicted."""
        forecast = self.plan(context)
        return forecast.moves if isinstance(forecast, Moves) else ()

    def find_failing_starts(
        self, context: Context, status: Status, moves: tuple[Move, ...] = ()
    ) -> dict[ServiceName, str]:
        """Describe each service that a move or restart would stop, and that cannot start again. Raises StandfastError.

        `moves` is the forecast, if the caller has one.
        """
        if not status.readiness or self.operation not in (
            Operation.RELOCATE,
            Operation.MIGRATE,
            Operation.RESTART,
        ):
            return {}
        predict = partial(self.predict_moves, context)
        return find_failing_starts(context.ask, status, moves or predict(), predict)

    def check_starts(
        self, context: Context, status: Status, moves: tuple[Move, ...] = ()
    ) -> ServiceOperationResult | None:
        """Return a refusal if `find_failing_starts` finds any. Raises StandfastError."""
        if not (failing := self.find_failing_starts(context, status, moves)):
            return None
        return ServiceOperationResult(
            code=Code.FAIL if self.operation is Operation.RESTART else Code.RELOCATE_FAILED,
            owner=next((row.owner for row in status.services or () if row.name == self.service), None),
            text=describe_refusal(failing),
        )

    def check_losses(self, context: Context, status: Status, *, force: bool) -> tuple[Loss, ...]:
        """Return the input of `accept_losses`. Without `force`, raise StandfastError if there is any."""
        losses = self._find_losses(context, status, force=force)
        require_force(losses, force=force, warn=make_loss_warner(context))
        return losses

    def _find_losses(self, context: Context, status: Status, *, force: bool) -> tuple[Loss, ...]:
        """A forced move also fills a role that no copy was fit to take."""
        clone = get_configured_name(self.service)
        role = make_primary_name(clone)
        if force and self.target and self.operation is Operation.RELOCATE and not is_copy(self.service):
            rows = (row for row in status.services or () if row.name == role)
            if any(row.waits_for == "successor" for row in rows):
                text = (
                    f"{shorten_service_name(clone)} may lose writes if its copy on {self.target} is promoted"
                )
                return (Loss(clone, text, (build_acceptance(clone, self.target, status.time_s),)),)
        if self.operation not in _INTERRUPTIONS or not may_predict_loss(status):
            return ()
        if (
            self.operation is Operation.RESTART
            and self.service in index_checked_secondaries(status)
            and not self.target
        ):
            return list_forecast_losses(
                self.predict_moves(context)
            )  # a rolling restart awaits the checks itself
        if isinstance(forecast := self.plan(context), Moves):
            return find_losses(context.ask, status, forecast.moves)
        # Without a forecast, only a named successor can be tested.
        is_move = self.operation is Operation.RELOCATE
        return find_losses(context.ask, status, [Move(service=role, source="", target=self.target)] * is_move)

    def execute(self, context: Context, _plan: Moves | str = "") -> ServiceAnswer:
        """Request the operation and wait for its outcome. The cluster decides again. Raises UnreachableError."""
        call = (OperatePermanently if self.permanent else OperateService)(
            operation=self.operation, service=self.service, target=self.target, by_domain=self.by_domain
        )
        answer = context.ask(call, progress=context.reporter.warn)
        if not isinstance(answer, ServiceAnswer):
            raise make_mismatch_error(answer)
        return answer


def fetch_planned_moves(call: PlanOperation, ask: DaemonRequestSender) -> Moves | str:
    """Return the service moves that the operation would cause, or an error message."""
    try:
        answer = ask(call, timeout_s=PLAN_S_MAX)
    except UnreachableError as error:
        return str(error)
    return answer if isinstance(answer, Moves) else describe_unexpected_response(answer)


def is_success(answer: ServiceAnswer) -> bool:
    """Return True if the operation succeeded, or if the service was running already."""
    return answer.code in {Code.SUCCESS, Code.RUNNING}


def describe_unstored_decision(answer: ServiceOperationResult) -> str:
    """Return the message for an operation that fails only because too few nodes have stored it."""
    return f"the request has taken effect, but {answer.text}"


def describe_failure(answer: ServiceAnswer) -> str:
    """Return the message for an operation that has failed."""
    if isinstance(answer, Failure):
        return answer.text
    if answer.not_durable:
        return f"{RESULTS[answer.code]}: {describe_unstored_decision(answer)}"
    return f"{RESULTS[answer.code]}: {answer.text}" if answer.text else RESULTS[answer.code]
