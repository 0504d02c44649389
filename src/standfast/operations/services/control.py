"""Enables, disables, restarts, repairs, cleans up, freezes, unfreezes or moves any number of services, one at a time."""

from collections.abc import Mapping, Sequence
from time import time

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.conditions import is_caused_by
from standfast.alerting.problem_builder import shorten_service_name
from standfast.command_line.predicted_losses import (
    accept_losses,
    index_checked_secondaries,
    list_start_losses,
)
from standfast.conf.instances import get_configured_name, make_copy_name, make_primary_name
from standfast.errors import StandfastError, UnreachableError
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.linux.waiting import pause
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
    fetch_service_status,
)
from standfast.operations.operation import Context
from standfast.operations.services.move_checks import (
    SERVING_S_MAX,
    await_serving,
    describe_refusal,
    find_failing_starts,
)
from standfast.operations.services.refusal_text import explain_detour, explain_refusal
from standfast.operations.services.selection import (
    is_progressing,
    require_services,
    resolve_node_name,
    select_services,
)
from standfast.operations.services.service_operation import (
    PLAN_S_MAX,
    STATUS_S_MAX,
    ServiceAnswer,
    ServiceOperation,
    describe_failure,
    is_success,
)
from standfast.operations.services.standby import PAUSE_S, QUIET_POLLS
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.protocol import (
    PERMANENT,
    Failure,
    GetStatus,
    Move,
    Moves,
    OperationsPlan,
    PlanOperations,
    ServiceOperationResult,
    ServiceStatus,
    SkippedService,
    Status,
)
from standfast.wire.health import CauseKind
from standfast.wire.ledger import LedgerLine
from standfast.wire.operations import Code, Operation
from standfast.wire.paths import PREFIX_VARIABLE

EVENTS_S_MAX = 2.0  # the event log may be large, or on a disk that hangs
STEP_PLAN_S_MAX = 1.0  # added to the timeout of a plan for each service
_PERMANENT_OPERATIONS = {  # with the option of clusvcadm that makes the temporary decision
    Operation.ENABLE: "-e",
    Operation.DISABLE: "-d",
    Operation.FREEZE: "-Z",
    Operation.UNFREEZE: "-U",
}
_PARTICIPLES = {
    Operation.ENABLE: "enabled permanently",
    Operation.DISABLE: "disabled permanently",
    Operation.FREEZE: "frozen permanently",
    Operation.UNFREEZE: "unfrozen",
    Operation.RESTART: "restarted",
    Operation.CONVALESCE: "repaired",
    Operation.CLEANUP: "cleaned up",
    Operation.RELOCATE: "moved",
    Operation.MIGRATE: "migrated",
}
_BRIEF_STATES = {
    Operation.ENABLE: "enabled",
    Operation.DISABLE: "disabled until you enable it",
    Operation.FREEZE: "frozen: it is not recovered or moved until you unfreeze it",
}


class Step(Struct, frozen=True, kw_only=True):
    """The part of a plan for one service. `changed` is False if the service is in the requested state already.

    If `answer` is set, the outcome is known and nothing is requested.
    """

    request: ServiceOperation
    service: ServiceName  # the instance that the request acts on
    changed: bool = True
    is_deleted: bool = False  # it is no longer configured, and its stop has failed
    needs_primary: bool = False  # it restarts a clone whose agents choose the next primary
    answer: ServiceOperationResult | None = None
    losses: tuple[Loss, ...] = ()  # that `force` has accepted

    def describe(self, answer: ServiceAnswer) -> str:
        """Return the sentence that reports the step's outcome."""
        if isinstance(answer, Failure) or not is_success(answer):
            return f"{self.service}: {describe_failure(answer)}"
        if self.answer is not None:
            return answer.text
        operation = self.request.operation
        if operation is Operation.UNFREEZE and answer.text and not answer.not_durable:
            return f"{self.service} is unfrozen, but {answer.text}"
        result = "stopped, and is no longer configured" if self.is_deleted else _PARTICIPLES[operation]
        may_start = operation is Operation.ENABLE or operation not in _PERMANENT_OPERATIONS
        return f"{self.service} is {result}{f' and runs on {answer.owner}' if answer.owner and may_start else ''}"

    def summarize(self, answer: ServiceAnswer) -> str:
        """Like `describe`, but for a person, who is told separately where the services run in the end."""
        name, operation = shorten_service_name(self.service), self.request.operation
        if not is_success(answer):
            is_explained = answer.text and not isinstance(answer, Failure)
            return answer.text if is_explained else f"{name}: {describe_failure(answer)}"
        if self.answer is not None or self.is_deleted or operation is Operation.UNFREEZE:
            return self.describe(answer)
        return f"{name} is {_BRIEF_STATES.get(operation) or _PARTICIPLES[operation]}"


class ControlPlan(Struct, frozen=True, kw_only=True):
    """The steps in their order, and their combined effect or the reason why it is unknown."""

    steps: tuple[Step, ...]
    forecast: Moves | str = Moves(())
    skipped: tuple[SkippedService, ...] = ()
    status: Status | None = None  # before a move or restart

    @property
    def moves(self) -> tuple[Move, ...]:
        """The predicted moves; none if they are unknown."""
        return self.forecast.moves if isinstance(self.forecast, Moves) else ()


class ControlResult(Struct, frozen=True):
    """The answers to the first steps of a plan. After an interruption, the next step may still be in progress."""

    answers: tuple[ServiceAnswer, ...]
    is_interrupted: bool = False


class ControlServices(Struct, frozen=True, kw_only=True):
    """One operation for `services`. `node` is the target of a move, or the first choice of an enable.

    A bulk request is planned as a whole, omits the services that the cluster would refuse, and reports each step. A
    single one is predicted only if it `needs_forecast`, and is always left for the cluster to decide.
    """

    operation: Operation
    services: tuple[ServiceName, ...]
    node: str | None = None
    targets: dict[ServiceName, str] = {}  # for moves to different nodes
    is_bulk: bool = False
    needs_forecast: bool = True
    force: bool = False  # proceed even if writes may be lost, or a start would fail
    serving_timeout_s: int = SERVING_S_MAX  # for the endpoints after a move or restart; 0: the caller waits

    def plan(self, context: Context) -> ControlPlan:
        """Check the names, and predict the effects. Raises StandfastError."""
        status = extract_status(context.ask(GetStatus(local=True), timeout_s=STATUS_S_MAX))
        is_move = self.operation is Operation.RELOCATE
        if (
            self.is_bulk or not is_move
        ):  # a single move reports an unknown service with clusvcadm's exit status
            require_services(status, self.services)
        target = None if self.node is None else resolve_node_name(status, self.node)
        rows: dict[str, list[ServiceStatus]] = {}
        for row in status.services or ():
            for name in {row.name, get_configured_name(row.name)}:
                rows.setdefault(name, []).append(row)
        steps = tuple(
            _plan_move(name, self.targets.get(name, target), rows, status)
            if is_move
            else _plan_change(self.operation, name, target, rows, status)
            for name in dict.fromkeys(self.services)
        )
        steps = tuple(
            step
            if step.answer
            else replace(step, losses=step.request.check_losses(context, status, force=self.force))
            for step in steps
        )
        before = status if is_move or self.operation is Operation.RESTART else None
        plan = replace(
            _forecast_steps(context, steps) if self.is_bulk else ControlPlan(steps=steps), status=before
        )
        if not self.is_bulk and self.needs_forecast and steps[0].answer is None:
            plan = replace(plan, forecast=steps[0].request.plan(context))
        if context.is_dry_run and plan.moves and self._may_fail_to_start(context, plan):
            return self._add_refusals(context, plan, status)
        return plan

    def execute(self, context: Context, plan: ControlPlan) -> ControlResult:
        """Perform the steps in order. A failed step does not stop the others, but a lost daemon or Ctrl-C does."""
        answers: list[ServiceAnswer] = []
        try:
            needs_check = self._may_fail_to_start(context, plan)
            for step in plan.steps:
                answers.append(self._execute_step(context, plan, step, needs_check=needs_check))
                if self.is_bulk:
                    context.reporter.report(
                        (step.summarize if context.is_brief else step.describe)(answers[-1])
                    )
        except UnreachableError as error:
            if not self.is_bulk:
                raise
            answers.append(Failure(code=error.code, text=str(error)))
            context.reporter.warn(str(error))
        except KeyboardInterrupt:
            return ControlResult(tuple(answers), is_interrupted=True)
        return ControlResult(tuple(answers))

    def _add_refusals(self, context: Context, plan: ControlPlan, status: Status) -> ControlPlan:
        """Return the plan of a dry run with the refusals that the readiness checks of `execute` would cause."""
        failing = {
            step.request.service: found
            for step in plan.steps
            if step.answer is None and (found := step.request.find_failing_starts(context, status))
        }
        if not failing:
            return plan
        refusals = {name: describe_refusal(found) for name, found in failing.items()}
        if not self.is_bulk:
            (found,) = failing.values()
            forecast = Moves(plan.moves, describe_refusal(found), losses=list_start_losses(found))
            return replace(plan, forecast=forecast)
        steps = [step for step in plan.steps if step.request.service not in refusals]
        rest = _forecast_steps(context, steps) if steps else ControlPlan(steps=())
        refused = (SkippedService(name, text) for name, text in refusals.items())
        return replace(rest, skipped=(*plan.skipped, *refused, *rest.skipped))

    def _may_fail_to_start(self, context: Context, plan: ControlPlan) -> bool:
        """Return whether each step needs a readiness check. For a bulk request, one check can clear all steps."""
        if self.force or plan.status is None or not plan.status.readiness:
            return False
        return not self.is_bulk or bool(
            find_failing_starts(context.ask, plan.status, plan.moves, lambda: plan.moves)
        )

    def _execute_step(
        self, context: Context, plan: ControlPlan, step: Step, *, needs_check: bool
    ) -> ServiceAnswer:
        """Perform a step. A move or restart is checked before, and verified afterwards."""
        if plan.status is None or step.answer is not None:
            return _request_step(context, step)
        rows, moves = plan.status.services or (), () if self.is_bulk else plan.moves
        if not moves and (needs_check or any(row.endpoints for row in rows)):
            moves = step.request.predict_moves(context)
        if needs_check and (refusal := step.request.check_starts(context, plan.status, moves)):
            return refusal
        answer = _request_step(context, step)
        if isinstance(answer, Failure) or not is_success(answer):
            return answer
        if outage := await_serving(context, plan.status, moves, self.serving_timeout_s, step.service):
            return replace(answer, code=Code.FAIL, text=outage)
        before = next((row for row in rows if row.name == step.service and row.endpoints), None)
        return _correct_owner(context, step, before, answer) if before and answer.owner else answer


def list_services_with_failures(ask: DaemonRequestSender) -> tuple[ServiceName, ...]:
    """Return the services and clones for which a cleanup changes something. Raises StandfastError."""
    rows = fetch_service_status(ask).services or ()
    return tuple(
        dict.fromkeys(get_configured_name(row.name) for row in rows if _would_change(Operation.CLEANUP, row))
    )


def find_preferred_targets(
    ask: DaemonRequestSender, services: Sequence[ServiceName]
) -> dict[ServiceName, str]:
    """Return the preferred node of each of these services (none: of all) that runs elsewhere. Raises StandfastError."""
    status = fetch_service_status(ask)
    require_services(status, services)
    return {
        service.name: service.preferred_node
        for service in select_services(status, services or None)
        if service.preferred_node
    }


def list_undone_moves(plan: ControlPlan, result: ControlResult, owners: Mapping[str, str]) -> list[str]:
    """Return a message for each service that has since left the requested node, or returned to its original one."""
    sources = {move.service: move.source for move in plan.moves if move.source}
    messages = []
    for step, answer in zip(plan.steps, result.answers, strict=False):
        owner = owners.get(step.service)
        if isinstance(answer, Failure) or not answer.owner or owner in (None, answer.owner):
            continue
        is_back = step.request.operation is Operation.RELOCATE and owner == sources.get(step.service)
        if is_back or step.request.target == answer.owner:
            messages.append(_describe_recovery(step.service, answer.owner, owner))
    return messages


def _describe_recovery(service: ServiceName, target: str | None, owner: str | None) -> str:
    name = shorten_service_name(service)
    return f"{name} did not stay on {target}, and runs on {owner} instead; see: standfast why {name}"


def _await_election(context: Context, clone: ServiceName) -> ServiceOperationResult | None:
    """Wait while the agents elect a primary, and return a failure if the clone is left without one."""
    role = make_primary_name(clone)
    quiet_polls = 0
    while quiet_polls < QUIET_POLLS:
        status = extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX))
        rows = [row for row in status.services or () if row.name == role]
        if any(row.state == "started" for row in rows):
            return None
        quiet_polls = 0 if any(row.under_way and is_progressing(row) for row in rows) else quiet_polls + 1
        pause(PAUSE_S)
    return ServiceOperationResult(code=Code.FAIL, text=f"no copy was promoted; see: standfast why {role}")


def _correct_owner(
    context: Context, step: Step, before: ServiceStatus, answer: ServiceOperationResult
) -> ServiceOperationResult:
    """Return the answer of a failed start if a recovery has moved the service before its endpoints answered."""
    rows = extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX)).services or ()
    owner = next((row.owner for row in rows if row.name == before.name and row.state == "started"), None)
    if owner in (None, answer.owner) or get_instance_kind(before.name) is not InstanceKind.SERVICE:
        return answer
    code = answer.code if step.request.target in (None, owner) else Code.FAIL
    if step.request.operation is Operation.RELOCATE and owner == before.owner:
        code = Code.RELOCATE_FAILED
    return replace(answer, code=code, owner=owner, text=_describe_recovery(before.name, answer.owner, owner))


def _request_step(context: Context, step: Step) -> ServiceAnswer:
    began_ms = int(time() * 1000)
    accept_losses(context.ask, step.losses)
    answer = step.answer or step.request.execute(context)
    if step.needs_primary and is_success(answer):
        answer = _await_election(context, step.service) or answer
    if detour := _describe_detour(step.request, answer):
        answer = replace(answer, text=detour)
    if context.is_brief:
        answer = _explain_answer(context, step.request, answer, began_ms)
    return replace(answer, code=Code.FAIL) if detour else answer


def _describe_detour(request: ServiceOperation, answer: ServiceAnswer) -> str:
    """Return where a service runs after it has failed on the requested node, or "".

    The daemon counts that as a success, as rgmanager did, and gives the agent's error as its text.
    """
    if isinstance(answer, Failure) or answer.code is not Code.SUCCESS or answer.not_durable:
        return ""
    if not (answer.text and answer.owner) or request.target in (None, answer.owner):
        return ""
    name = shorten_service_name(request.service)
    return f"{name} runs on {answer.owner} instead of {request.target}: {answer.text}"


def _explain_answer(
    context: Context, request: ServiceOperation, answer: ServiceAnswer, began_ms: int
) -> ServiceAnswer:
    """Return a refusal or a missed target with a text that stands alone, and any other answer unchanged."""
    if isinstance(answer, Failure) or (answer.not_durable and is_success(answer)):
        return answer
    is_elsewhere = answer.code is Code.SUCCESS and request.target not in (None, answer.owner)
    if answer.owner and (is_elsewhere or answer.code is Code.RELOCATE_FAILED):
        events = _read_events_since(context, began_ms)
        if text := explain_detour(request.service, answer.owner, events):
            return replace(answer, text=text)
    if is_success(answer):
        return answer
    try:
        status = extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX))
    except StandfastError:
        return replace(answer, text=f"{request.service}: {describe_failure(answer)}")
    return replace(answer, text=explain_refusal(request, answer, status))


def _read_events_since(context: Context, since_ms: int) -> list[LedgerLine]:
    """Return this node's latest events, or none if its log cannot be read within EVENTS_S_MAX."""
    from standfast.operations.ledger_summary_cache import LedgerSummaryCache

    def select_events(lines: Sequence[LedgerLine], _start_ms: int) -> list[LedgerLine]:
        return [line for line in lines if line.at_ms >= since_ms]

    prefix, now_ms = context.environ.get(PREFIX_VARIABLE, ""), int(time() * 1000)
    reader = LedgerSummaryCache(prefix, now_ms - since_ms, select_events, EVENTS_S_MAX)
    return reader.get_summary(now_ms) or []


def _plan_change(
    operation: Operation,
    service: ServiceName,
    target: str | None,
    rows: dict[str, list[ServiceStatus]],
    status: Status,
) -> Step:
    own = rows.get(service, [])
    is_deleted = bool(own) and operation is not Operation.UNFREEZE
    is_deleted = is_deleted and all(service_status.waits_for == "removal" for service_status in own)
    if is_deleted:
        if operation not in (Operation.CLEANUP, Operation.DISABLE):
            raise StandfastError(f"{own[0].name}: {own[0].because}", code="service-unknown")
        operation = Operation.DISABLE
    option = _PERMANENT_OPERATIONS.get(operation)
    request = ServiceOperation(
        operation=operation,
        service=service,
        target=target,
        by_domain=operation is Operation.ENABLE and target is None,
        permanent=option is not None,
    )
    if target and make_copy_name(service, target) in rows:
        service = make_copy_name(service, target)
    changed = any(_would_change(operation, service_status) for service_status in rows.get(service, ()))
    if (
        operation is Operation.CONVALESCE
        and not changed
        and own
        and all(service_status.state == "started" for service_status in own)
    ):
        whole = ServiceOperationResult(code=Code.RUNNING, text=f"{service} has no stopped resource to repair")
        return Step(request=request, service=service, changed=False, answer=whole)
    needs_primary = operation is Operation.RESTART and service in index_checked_secondaries(status)
    return Step(
        request=request, service=service, changed=changed, is_deleted=is_deleted, needs_primary=needs_primary
    )


def _plan_move(
    service: ServiceName, target: str | None, rows: dict[str, list[ServiceStatus]], status: Status
) -> Step:
    operation = Operation.MIGRATE if get_instance_kind(service) is InstanceKind.VM else Operation.RELOCATE
    request = ServiceOperation(operation=operation, service=service, target=target)
    names = (service, service.replace("service:", "primary:", 1))  # moving a clone moves its primary
    row = next(
        (service_status for service_status in rows.get(service, ()) if service_status.name in names), None
    )
    if (
        row is not None
        and target is not None
        and row.owner == target
        and not is_caused_by(row, CauseKind.ADDRESS)
    ):
        text = f"{row.name} is already running on {target}"
        there = ServiceOperationResult(code=Code.SUCCESS, owner=target, text=text)
        return Step(request=request, service=row.name, changed=False, answer=there)
    if operation is Operation.MIGRATE and any(
        node.name == target and not node.online for node in status.nodes
    ):
        raise StandfastError(f"'{target}' is offline; choose a node that is online", code="node-not-member")
    return Step(request=request, service=service)


def _forecast_steps(context: Context, steps: Sequence[Step]) -> ControlPlan:
    """Let the daemon order the steps and predict their combined effect. Raises StandfastError."""
    pending = {step.request.service: step for step in steps if step.answer is None}
    call = PlanOperations(tuple(step.request.dry_run_call for step in pending.values()))
    answer = context.ask(call, timeout_s=PLAN_S_MAX + STEP_PLAN_S_MAX * len(pending))
    if not isinstance(answer, OperationsPlan):
        raise StandfastError(describe_unexpected_response(answer), code="request-failed")
    accompanying = (
        replace(
            pending[name],
            answer=ServiceOperationResult(code=Code.SUCCESS, text=f"{name} moves with another service"),
        )
        for name in answer.accompanying
    )
    return ControlPlan(
        steps=(
            *(step for step in steps if step.answer is not None),
            *(pending[name] for name in answer.order),
            *accompanying,
        ),
        forecast=Moves(answer.moves),
        skipped=answer.skipped,
    )


def _would_change(operation: Operation, row: ServiceStatus) -> bool:
    """Return False if the instance is already in the state that the operation leads to."""
    match operation:
        case Operation.ENABLE:
            return not (row.state == "started" or row.idle) or row.state_lifetime not in ("", PERMANENT)
        case Operation.DISABLE:
            return row.state != "disabled" or row.state_lifetime != PERMANENT
        case Operation.FREEZE:
            return row.freeze_lifetime != PERMANENT
        case Operation.UNFREEZE:
            return row.frozen
        case Operation.CONVALESCE:
            return row.partial
        case Operation.CLEANUP:
            return any(
                (
                    row.fail_count,
                    row.restarts,
                    row.restarts_counted,
                    row.waits_for == "retry",
                    row.state == "failed",
                )
            )
        case _:
            return True
