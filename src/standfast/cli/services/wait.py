"""standfast wait, and the --wait option of other commands: wait until the cluster has settled and report the outcome."""

import shlex
from collections.abc import Collection, Iterator
from time import monotonic

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cli.progress_line import ProgressLine
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.errors import UnreachableError
from standfast.linux.waiting import pause
from standfast.messages.instance_names import label_instance_on_node
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.quantities import parse_whole_seconds
from standfast.text import replace_unprintable
from standfast.wire.control.maintenance import MAINTENANCE_NOTE
from standfast.wire.control.protocol import GetStatus, ServiceStatus, Status
from standfast.wire.control.status_rows import get_actual_state
from standfast.wire.endpoints import EndpointCondition
from standfast.wire.health import CauseKind, Problem, ProblemKind, Remedy, ServiceCondition
from standfast.wire.storage import Condition, StorageKind
lazy from standfast.alerting.conditions import is_caused_by, is_on_probation, is_started
lazy from standfast.alerting.problem_builder import format_names
lazy from standfast.alerting.service_problems import needs_attention
lazy from standfast.alerting.verdict import list_outages
lazy from standfast.cli.service_state import qualify_service_name
lazy from standfast.operations.services.selection import SETTLED, require_services, select_services
lazy from standfast.operations.services.standby import ANSWER_S_MAX, PAUSE_S

DEFAULT_TIMEOUT_S = 300
QUIET_S = (
    2.0  # covers the gap between two steps of the scheduler, and programs that exit right after their start
)
RESTARTS_MAX = 2  # this many restarts during one wait are a crash loop
TIMED_OUT = 3

_TRANSITIONS = {"recoverable": "being recovered", "recovering": "being recovered"}
_OUTAGES = frozenset(
    {
        ProblemKind.SERVICE_FAILED,
        ProblemKind.SERVICE_STOPPED,
        ProblemKind.SERVICE_DISABLED,
        ProblemKind.SERVICE_DEGRADED,
    }
)


class WaitOutcome(Struct, frozen=True, kw_only=True):
    """The state at the end of a wait. `pending` is still in progress; `problems` need an operator."""

    settled: bool
    healthy: bool
    pending: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    running: dict[str, str] = {}  # the node of each started service

    @property
    def exit_status(self) -> int:
        """0 if healthy, 1 if there are problems, otherwise TIMED_OUT."""
        return 0 if self.healthy else 1 if self.problems else TIMED_OUT


def _parse_timeout(text: str) -> int:
    if (seconds := parse_whole_seconds(text)) is None or seconds >= 10**7:
        raise ValueError("expected a whole number of seconds, or a duration such as 5m")
    return seconds


TIMEOUT = Option(
    "--timeout <seconds>",
    f"Stop waiting after this time (default: {DEFAULT_TIMEOUT_S})",
    convert=_parse_timeout,
    default=DEFAULT_TIMEOUT_S,
)
WAIT_OPTIONS = (Option("--wait", "Wait for the affected services, and fail if one does not run"), TIMEOUT)


@Command(
    "standfast wait",
    Argument("[<service>...]", "Wait only for these services, and ignore offline nodes"),
    TIMEOUT,
    JSON,
    description="Waits until the cluster has quorum, all nodes are online or in standby, no fencing is pending, and no "
    "service is starting, stopping or being changed. The cluster is healthy if every enabled service then runs, "
    "and its endpoints answer. A lost node whose fencing nothing requires is not awaited. "
    "With --timeout 0, the state is checked once.",
    exit_status="0 if settled and healthy, 1 if a service or GFS2 mount is unavailable, 2 for a usage error, 3 on timeout.",
)
def _run_wait(args: Invocation) -> int:
    names = [qualify_service_name(name) for name in args.service]
    outcome = wait_until_settled(args, names or None, needs_all_nodes=not names, must_exist=names)
    if args.json:
        args.print_line(json.encode(outcome).decode())
    print_wait_outcome(args, outcome)
    return outcome.exit_status


def wait_until_settled(
    args: Invocation,
    services: Collection[str] | None = None,
    *,
    needs_all_nodes: bool = False,
    must_exist: Collection[str] = (),
    is_quiet: bool = False,
    ask: DaemonRequestSender | None = None,
) -> WaitOutcome:
    """Return the outcome of `track_services`."""
    return track_services(
        args, services, needs_all_nodes=needs_all_nodes, must_exist=must_exist, is_quiet=is_quiet, ask=ask
    ).outcome


def track_services(
    args: Invocation,
    services: Collection[str] | None = None,
    *,
    needs_all_nodes: bool = False,
    must_exist: Collection[str] = (),
    is_quiet: bool = False,
    ask: DaemonRequestSender | None = None,
) -> SettleTracker:
    """Wait up to --timeout for `services` (such as "service:web"; None means all). Progress goes to standard error."""
    ask = ask or make_daemon_client(args.environ)
    deadline = monotonic() + args.values.get("timeout", DEFAULT_TIMEOUT_S)
    tracker = SettleTracker(services, needs_all_nodes=needs_all_nodes, is_brief=args.is_brief)
    shown: set[str] = set()
    with ProgressLine(args) as progress:
        while True:
            action = ""
            try:
                status = extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
            except UnreachableError as error:
                if isinstance(error.__cause__, PermissionError):
                    raise
                tracker.note_unavailable(str(error))
            else:
                require_services(status, must_exist)
                tracker.note_status(status)
                action = describe_awaited_action(status, services)
            if tracker.is_final:
                return tracker
            if monotonic() >= deadline:
                tracker.note_timeout()
                return tracker
            pending = tracker.outcome.pending
            if progress.is_shown and not is_quiet:
                progress.text = action or (
                    f"Waiting: {pending[0]}" if pending else "Checking that the state is stable"
                )
            elif not is_quiet and not args.values.get("json"):
                args.err.writelines(
                    f"Waiting: {replace_unprintable(pending_name)}\n"
                    for pending_name in pending
                    if pending_name not in shown
                )
                args.err.flush()
            shown.update(pending)
            pause(PAUSE_S)


def describe_awaited_action(status: Status, services: Collection[str] | None) -> str:
    """Return a line such as "Waiting for web to stop", or "" if no agent is working on the services."""
    rows = [service for service in select_services(status, services) if not service.has_blocker]
    for state, verb in (("stopping", "stop"), ("migrating", "migrate"), ("starting", "start")):
        if names := list(dict.fromkeys(row.service or row.name for row in rows if row.state == state)):
            return f"Waiting for {format_names(names)} to {verb}"
    return ""


class SettleTracker:
    """Decides from successive statuses when services have settled. `is_final` is set when `outcome` is the result."""

    def __init__(
        self, services: Collection[str] | None, *, needs_all_nodes: bool = False, is_brief: bool = False
    ) -> None:
        """Track `services`, or all if that is None."""
        self.outcome = WaitOutcome(settled=False, healthy=False)
        self.is_final = False
        self._services, self._is_brief = services, is_brief
        self._needs_all_nodes = needs_all_nodes
        self._status: Status | None = None
        self._states: object = None
        self._quiet_since = monotonic()
        self._lowest_restarts: dict[str, int] = {}
        self._has_timed_out = False

    def note_unavailable(self, reason: str) -> None:
        """Record that there is no status at the moment."""
        self.outcome, self._states = WaitOutcome(settled=False, healthy=False, pending=(reason,)), None

    def note_status(self, status: Status) -> None:
        """Assess the current status."""
        self._status, selected = status, select_services(status, self._services)
        self.outcome = assess_progress(status, self._services, needs_all_nodes=self._needs_all_nodes)
        crashing = _detect_crash_loops(selected, self._lowest_restarts)
        if loops := tuple(
            _describe_crash_loop(service, status, is_brief=self._is_brief) for service in crashing
        ):
            self.outcome = WaitOutcome(settled=False, healthy=False, problems=self.outcome.problems + loops)
        states = [(service.state, service.owner, service.transition_s) for service in selected]
        if states != self._states or not self.outcome.settled:
            self._states, self._quiet_since = states, monotonic()
        self.is_final = bool(loops) or (self.outcome.settled and monotonic() - self._quiet_since >= QUIET_S)

    def note_timeout(self) -> None:
        """Give up on late endpoints, recoveries and lasting outages. Scripts rely on a failure, and on its rollback."""
        if self._status is None or self._states is None:
            return
        late = tuple(
            f"{row.name}: endpoint {name} does not answer; if the service needs longer to start, raise --timeout"
            for row in select_services(self._status, self._services)
            for name in row.late_endpoints
        )
        self._has_timed_out = True
        unrecovered = _describe_outages(self._status, self._services, ProblemKind.SERVICE_RECOVERING)
        known = (*self.outcome.problems, *self.outcome.pending)
        late += tuple(text for text in unrecovered if text not in known)
        self.outcome = replace(self.outcome, problems=self.outcome.problems + late)
        if list(self.outcome.pending) == _describe_outages(self._status, self._services):
            problems = self.outcome.problems + self.outcome.pending
            self.outcome = replace(self.outcome, pending=(), problems=problems)

    def has_failure(self, services: Collection[str]) -> bool:
        """Return True if one of these services has caused a problem of the outcome."""
        if self._status is None or self._status.maintenance is not None:
            return False
        rows = select_services(self._status, services)
        if self._has_timed_out and any(row.late_endpoints for row in rows):
            return True
        loops = _detect_crash_loops(rows, self._lowest_restarts)
        return any(loops) or bool(assess_progress(self._status, services, needs_all_nodes=False).problems)


def _detect_crash_loops(
    services: list[ServiceStatus], lowest_restarts: dict[str, int]
) -> Iterator[ServiceStatus]:
    """Yield the services that keep restarting. `lowest_restarts` holds the counts from earlier calls."""
    for service in services:
        lowest_restarts[service.name] = min(
            service.restarts, lowest_restarts.get(service.name, service.restarts)
        )
        if service.restarts - lowest_restarts[service.name] >= RESTARTS_MAX:
            yield service


def _describe_crash_loop(row: ServiceStatus, status: Status, *, is_brief: bool) -> str:
    """Describe a service that keeps restarting; with `is_brief`, by its agent's message if the status has it."""
    causes = (problem.cause for problem in status.problems or () if problem.key == (row.service or row.name))
    cause = next(causes, "") if is_brief else ""
    logs = f"; see: standfast service logs {shlex.quote(row.name)}" if is_brief else ""
    return f"{row.name} keeps failing ({row.restarts} restarts): {cause or row.because}{logs}"


def print_wait_outcome(args: Invocation, outcome: WaitOutcome) -> None:
    """Print where the services run (except with --json), and any failures on standard error."""
    if not args.values.get("json"):
        for name, node in outcome.running.items():
            label = label_instance_on_node(name) if args.is_for_terminal else name
            args.print_line(replace_unprintable(f"{label} is running on {node}"))
    for line in (*outcome.problems, *(f"timed out: {pending_name}" for pending_name in outcome.pending)):
        args.print_error(replace_unprintable(line))


def assess_progress(
    status: Status, services: Collection[str] | None, *, needs_all_nodes: bool
) -> WaitOutcome:
    """Return what is in progress and what is wrong in one status of any release."""
    if status.maintenance is not None and status.services is not None:
        return WaitOutcome(settled=True, healthy=False, pending=(), problems=(MAINTENANCE_NOTE,), running={})
    pending, failing = list(_list_cluster_transitions(status, needs_all_nodes=needs_all_nodes)), []
    selected = select_services(status, services)
    without_copies = {clone.name for clone in status.clones if not clone.copies}
    is_busy = any(_is_in_transition(service) or _awaits_cluster(service) for service in status.services or ())
    paused = {service.service: service.change_obstacle for service in selected if service.change_obstacle}
    for service in selected:
        if _is_in_transition(service):
            blocker = f": {service.because}" if service.has_blocker else ""
            state = (
                "being changed"
                if service.state in SETTLED
                else _TRANSITIONS.get(service.state, service.state)
            )
            pending.append(f"{service.name} is {state}{blocker}")
        elif is_on_probation(service) or (
            service.is_warming_up and service.condition == ServiceCondition.STARTING
        ):
            pending += (
                () if service.endpoints else (f"{service.name} must stay up after its repeated failures",)
            )
        elif is_caused_by(service, CauseKind.UNORDERED_STOP):
            continue  # an outage, which ends by itself
        elif service.idle and service.service not in without_copies:
            continue  # a spare of a clone that runs
        elif _awaits_cluster(service) and service.owner:
            pending.append(f"{service.name} is waiting: {service.because}")
        elif not (_awaits_cluster(service) or needs_attention(replace(service, idle=False))):
            continue
        elif service.state == "stopped" and (
            _awaits_cluster(service) or (is_busy and service.waits_for in ("", "successor"))
        ):
            pending.append(f"{service.name} has not started yet")  # it may depend on one of the busy services
        else:
            failing.append(service)
    problems = _describe_failing_services(status, failing)
    for service in (row for row in selected if not row.frozen):
        pending += (
            f"{service.name}: {e.headline}"
            for e in service.endpoints
            if e.condition == EndpointCondition.CHECKING
        )
        problems += (f"{service.name}: {e.description}" for e in service.endpoints if e.has_problem)
        problems += (f"{service.name}: {state.problem}" for state in service.resources if state.is_outage)
        pending += (f"{service.name}: {state.summary}" for state in service.resources if state.is_pending)
    if needs_all_nodes:
        pending += _describe_mounts(status, Condition.BLOCKED)
        problems += () if pending else _describe_mounts(status, Condition.FAILED)
    problems += [f"the change of {name} is paused, because {why}" for name, why in paused.items()]
    if not pending and not problems:  # such as blocked writes, which often end when a secondary has caught up
        pending += _describe_outages(status, services)
    return WaitOutcome(
        settled=not pending,
        healthy=not pending and not problems,
        pending=tuple(pending),
        problems=tuple(problems),
        running={
            service.name: service.owner for service in selected if is_started(service) and service.owner
        },
    )


def _describe_outages(
    status: Status, services: Collection[str] | None, kind: ProblemKind | None = None
) -> list[str]:
    """Return each outage that the status reports for one of these services, or only those of one kind."""
    names = {row.service or row.name for row in select_services(status, services)}
    outages = list_outages(problem for problem in status.problems or () if kind in (None, problem.kind))
    return [problem.text for problem in outages if not names.isdisjoint(problem.subjects)]


def _describe_mounts(status: Status, condition: Condition) -> list[str]:
    """Describe each node's GFS2 mounts that are in a condition."""
    return [
        f"{report.node}: {item.summary}; {item.remedy}"
        for report in status.storage
        for item in report.items
        if (item.kind, item.condition) == (StorageKind.GFS2, condition)
    ]


def _describe_failing_services(status: Status, failing: Collection[ServiceStatus]) -> list[str]:
    """Return the problem of each service, unless it is only affected by that of another one."""
    causes = {
        name: problem
        for problem in reversed(status.problems or ())
        for name in problem.subjects
        if problem.kind in _OUTAGES
    }
    own = {service.name: causes.get(service.service or service.name) for service in failing}
    covered = {name for problem in own.values() if problem for name in problem.affected}
    return [
        _describe_problem(service, own[service.name])
        for service in failing
        if (service.service or service.name) not in covered
    ]


def _describe_problem(row: ServiceStatus, problem: Problem | None) -> str:
    """Return the line for a row that falls short, with the remedy from its service's own problem, if it has one."""
    cause = row.cause
    state = row.condition if row.condition == ServiceCondition.WAITING else get_actual_state(row)
    effects = f"; this affects {format_names(problem.affected)}" if problem and problem.affected else ""
    if problem is None or problem.remedy is None or cause is None or cause.kind != CauseKind.FAILURE:
        return f"{row.name} is {state}: {row.because}{effects}"
    remedy = Remedy(
        problem.remedy.operation,
        tuple(target for target in problem.remedy.targets if target in (row.name, row.service)),
    )
    command = shlex.join((remedy if remedy.targets else problem.remedy).command)
    where = cause.node and f"{', most recently' if row.state == 'stopped' else ''} on {cause.node}"
    return f"{row.name} is {state}: {cause.action} failed{where}: {cause.text}{effects}; fix the cause, then run: {command}"


def _is_in_transition(service: ServiceStatus) -> bool:
    is_changing = service.waits_for == "change" and not service.change_obstacle
    return service.state not in SETTLED or service.under_way or is_changing


def _awaits_cluster(service: ServiceStatus) -> bool:
    """Return True if a service waits for a probe or for fencing."""
    return service.condition == ServiceCondition.WAITING and not is_caused_by(service, CauseKind.DEPENDENCY)


def _list_cluster_transitions(status: Status, *, needs_all_nodes: bool) -> Iterator[str]:
    if status.services is None:
        yield "the cluster membership is changing" if status.quorate else "the cluster has no quorum"
        return
    for node in status.nodes:
        if node.victim:
            yield f"{node.name} {'is lost' if node.fencing and node.fencing.is_exempt else 'must be fenced'}"
        elif needs_all_nodes and not (
            node.manager or node.drained or node.estranged or node.is_lost_unfenced
        ):
            yield f"{node.name} is {'not ready' if node.online else 'offline'}"
