"""Reduces a status to what every local user, alert receiver and monitoring system may read. Pure.

`withhold_private_fields` removes every sentence. This module puts back those that are declared here to be in
Standfast's own words, and writes the others again from public fields.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.alerting.problem_text import summarize_problem
from standfast.alerting.status_problems import SHARED_SUBJECTS
from standfast.conf.agent_traits import Trait, select_builtin_types
from standfast.disclosure.public_fields import withhold_private_fields
from standfast.wire.control.fencing import NO_METHOD_TEXT
from standfast.wire.control.protocol import CloneStatus, NodeStatus, ServiceStatus, Status
from standfast.wire.health import Check, FencingPhase, HealthWarning, Problem, ProblemKind
from standfast.wire.withheld import WITHHELD, get_public_text

SEE_DETAILS = "for the details, run as root: standfast status"

_PUBLIC_CHECKS = frozenset(
    {
        *(Check.QUORUM_DEVICE, Check.LINK, Check.NETWORK, Check.NETWORK_PATH, Check.DNS, Check.NAMES),
        *(Check.DISK_FAILURE, Check.DISK_SLOW, Check.DISK_SPACE, Check.SHARED_ROOT, Check.DAMAGED_FILE),
        *(Check.MANAGER, Check.CLOCK, Check.LOG_LOSS, Check.KEY, Check.RESTART, Check.START_AT_BOOT),
        *(Check.CONFIG_STORAGE, Check.ALERT_SERVICE, Check.ALERT_DELIVERY),
    }
)
"""The health checks whose warnings quote no program and no configuration."""

_WATCHED_TYPES = select_builtin_types(Trait.SENDS_NO_REQUEST)
"""The resources whose states the daemon writes itself, from what their ports show."""

_SHARED_CAUSES = frozenset(cause for check, cause in SHARED_SUBJECTS.items() if check in _PUBLIC_CHECKS)

_PUBLIC_TOPICS = frozenset(
    {
        *("connection", "store", "releases", "suspended", "one-disk", "watchdog lease", "dropped-update"),
        *("handover", "stranded", "second-instance", "promotion", "replication check", "fencing limit"),
        *("application-locks", "disks", "change", "replication"),
        *_WATCHED_TYPES,
    }
)
"""Likewise for other warnings, by the `topic` with which their key begins."""

_PUBLIC_KINDS = frozenset(
    {
        *(ProblemKind.NO_QUORUM, ProblemKind.QUORUM_AT_RISK, ProblemKind.LINK, ProblemKind.OVERRIDE),
        *(ProblemKind.MAINTENANCE, ProblemKind.SERVICES_LOCKED, ProblemKind.SERVICE_FROZEN),
        *(ProblemKind.NODE_LOST, ProblemKind.NODE_OFFLINE, ProblemKind.NODE_STANDBY),
        *(ProblemKind.NODE_MAINTENANCE, ProblemKind.FILE_DIFFERS, ProblemKind.CERTIFICATE_EXPIRES),
        *(ProblemKind.FENCE_DEVICE_MISSING, ProblemKind.FENCE_DEVICE_UNTESTED),
    }
)
"""Likewise for the problems of these kinds."""

_KINDS_WITH_PRIVATE_CAUSE = frozenset(
    {
        *(ProblemKind.SERVICE_FAILED, ProblemKind.SERVICE_STOPPED, ProblemKind.SERVICE_RECOVERING),
        *(ProblemKind.SERVICE_WAITING, ProblemKind.SERVICE_DEGRADED, ProblemKind.SERVICE_DISABLED),
        *(ProblemKind.SERVICE_UNSTABLE, ProblemKind.ENDPOINT_FAILED, ProblemKind.ENDPOINT_UNCERTAIN),
        *(ProblemKind.FENCING_FAILED, ProblemKind.FENCE_DEVICE_FAILED),
        *(ProblemKind.REPLICATION, ProblemKind.FULL_STOP),
    }
)
"""The problems whose `state`, `risk` and `advice` are public. `public_cause` replaces their `cause`."""


def make_status_public(status: Status) -> Status:
    """Return the public form of a status of any release."""
    public = withhold_private_fields(replace(status, services=None, clones=(), nodes=(), problems=None))
    problems = None if status.problems is None else tuple(map(make_problem_public, status.problems))
    health = tuple(map(_make_health_warning_public, status.health))
    nodes = tuple(_make_node_public(node, health) for node in status.nodes)
    return replace(
        public,
        nodes=nodes,
        services=None if status.services is None else tuple(map(_make_row_public, status.services)),
        clones=tuple(map(_make_row_public, status.clones)),
        problems=problems,
        health=health,
        fencing=tuple(node.note for node in nodes if node.fencing and node.note) if status.fencing else (),
        alarms=_list_texts(problems or (), ProblemKind.FENCE_DEVICE_FAILED) or public.alarms,
        worries=_make_worries_public(status),
    )


def make_problem_public(problem: Problem) -> Problem:
    """Return the public form of a problem. It keeps its key, severity and remedy."""
    if _is_public(problem):
        return problem
    public = replace(withhold_private_fields(problem), cause=problem.public_cause)
    if problem.kind in _KINDS_WITH_PRIVATE_CAUSE:
        cause = problem.cause and (problem.public_cause or WITHHELD)
        public = replace(public, state=problem.state, cause=cause, risk=problem.risk, advice=problem.advice)
    elif problem.kind == ProblemKind.SERVICE_NOT_READY:
        public = replace(public, state=problem.state, advice=SEE_DETAILS)
    else:
        topic = problem.about.removeprefix(f"{problem.node} ")
        state = "a problem is reported" if topic in ("", *problem.subjects) else f"{topic} reports a problem"
        public = replace(public, state=state, risk="", advice=SEE_DETAILS)
    if not public.state:
        public = replace(public, state=problem.kind.replace("-", " "))
    return replace(
        public, text="; ".join(filter(None, (summarize_problem(public), public.risk, public.advice)))
    )


def _is_public(problem: Problem) -> bool:
    topic = problem.key.partition(":")[0].partition("#")[0]
    if topic == "health":  # `about` is a node and a check, or a cause that the nodes share
        check = problem.about.rpartition(" ")[2]
        return problem.kind != ProblemKind.STORAGE and (
            check in _PUBLIC_CHECKS or problem.about in _SHARED_CAUSES
        )
    is_routine_rollout = problem.kind == ProblemKind.ROLLOUT and problem.planned
    return problem.kind in _PUBLIC_KINDS or topic in _PUBLIC_TOPICS or is_routine_rollout


def _make_health_warning_public(warning: HealthWarning) -> HealthWarning:
    if warning.check in _PUBLIC_CHECKS:
        return warning
    return withhold_private_fields(warning)


def _make_node_public(node: NodeStatus, health: Iterable[HealthWarning]) -> NodeStatus:
    public = replace(withhold_private_fields(node), warning_fields=node.warning_fields)
    if node.impairment and all(w.check in _PUBLIC_CHECKS for w in health if w.node == node.name):
        public = replace(public, impairment=node.impairment)
    if node.fencing is None:
        return replace(public, note=node.note)
    if node.fencing.phase == FencingPhase.FAILED and node.fencing.cause != NO_METHOD_TEXT:
        return replace(public, note=f"{node.name} is lost, and its fencing has failed; {SEE_DETAILS}")
    return replace(public, fencing=node.fencing, note=f"{node.name} is not fenced: {node.fencing.cause}")


def _make_row_public[RowT: (ServiceStatus, CloneStatus)](row: RowT) -> RowT:
    """Return the public form of a row, which the public text of its cause explains."""
    public = withhold_private_fields(row)
    if row.resources:
        states = (
            state if state.resource.partition(":")[0] in _WATCHED_TYPES else withhold_private_fields(state)
            for state in row.resources
        )
        public = replace(public, resources=tuple(states))
    if row.cause is None or public.cause is None:
        return replace(public, because="")
    text = get_public_text(row.cause) or public.cause.text
    return replace(public, because=text, cause=replace(public.cause, text=text))


def _make_worries_public(status: Status) -> tuple[str, ...]:
    """Return the warning lines, each replaced by the public text of the problem or health warning that it repeats."""
    texts = {problem.text: make_problem_public(problem).text for problem in status.problems or ()}
    texts |= {warning.line: warning.line for warning in status.health if warning.check in _PUBLIC_CHECKS}
    subjects = status.worry_subjects or ("",) * len(status.worries)
    return tuple(
        texts.get(line) or f"{subject or status.cluster}: a problem is reported; {SEE_DETAILS}"
        for line, subject in zip(status.worries, subjects, strict=False)
    )


def _list_texts(problems: Iterable[Problem], kind: ProblemKind) -> tuple[str, ...]:
    return tuple(problem.text for problem in problems if problem.kind == kind)
