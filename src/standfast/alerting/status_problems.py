"""Computes the problems of a cluster from one node's status, merged by root cause.

A node does this once and sends the result with its status.

Pure.
"""

from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from standfast.alerting.conditions import add_conditions
from standfast.alerting.endpoint_problems import find_endpoint_problems
from standfast.alerting.node_problems import find_node_problems, find_unproven_fencing
from standfast.alerting.problem_builder import (
    add_effects,
    build_warning,
    make_keys_unique,
    merge_equal_problems,
)
from standfast.alerting.resource_problems import find_resource_problems
from standfast.alerting.service_problems import find_service_problems, merge_fencing_limits
from standfast.messages.overrides import LOWERED_VOTES
from standfast.wire.acknowledgements import (
    mark_acknowledged,
)
from standfast.wire.boot_receipt import RAM_ONLY
from standfast.wire.control.fencing import FenceReport
from standfast.wire.control.full_stop import FullStop, StopPhase
from standfast.wire.control.maintenance import MAINTENANCE_NOTE, find_watchdog_caveat
from standfast.wire.control.protocol import NodeState, NodeStatus, Status
from standfast.wire.health import (
    ADVISORY,
    IMPAIRING,
    Check,
    FencingPhase,
    HealthWarning,
    Place,
    Problem,
    ProblemKind,
    Remedy,
    RemedyOperation,
    Severity,
    decode_fields,
)
from standfast.wire.node_maintenance import index_maintained_services
from standfast.wire.remedy_names import rename_commands
from standfast.wire.storage import DATA_KINDS, find_warning_item
from standfast.wire.storage_overview import describe_locks

TEXT_CHARS_MAX = 1000
FORGOTTEN_S = 4 * 3600  # maintenance or a freeze that lasts longer is no longer taken for planned work

_VOTE_OVERRIDE_KEY = f"{ProblemKind.OVERRIDE}:{LOWERED_VOTES}"
SHARED_SUBJECTS: dict[str, str] = {Check.CONFIG_STORAGE: RAM_ONLY, Check.QUORUM_DEVICE: "quorum device"}


def complete_status(
    status: Status,
    reported: Iterable[Problem],
    fencing: FenceReport | None,
    frozen_since_s: Mapping[str, int] | None = None,
) -> Status:
    """Add the conditions and problems to a status.

    `reported` are the problems that its other fields do not show. `frozen_since_s` has the Unix time of each freeze.
    """
    status = add_conditions(status)
    services = find_service_problems(status)
    found = [
        *_find_cluster_problems(status),
        *find_node_problems(status, services.effects, fencing),
        *services.problems,
        *find_endpoint_problems(status),
        *find_resource_problems(status),
    ]
    if status.full_stop is not None:
        found = _attribute_to_full_stop(status.full_stop, found)
    keys = {problem.key for problem in found if not problem.planned}
    unfenced = {problem.node for problem in found if problem.kind == ProblemKind.FENCING_FAILED}
    frozen = {
        name for problem in found if problem.kind == ProblemKind.SERVICE_FROZEN for name in problem.subjects
    }
    found += (  # the cleanup of a frozen service would be refused
        replace(problem, remedy=None)
        if problem.kind == ProblemKind.SERVICE_UNSTABLE and problem.key in frozen
        else problem
        for problem in reported
        if problem.key not in keys
        and not (problem.kind == ProblemKind.FENCE_DEVICE_FAILED and problem.node in unfenced)
    )
    found += () if fencing is None else find_unproven_fencing(fencing)
    skipped = ("", Check.PROGRAMS) if status.readiness else ("",)  # readiness has a problem for each service
    found += (
        _convert_health_warning(warning, status) for warning in status.health if warning.check not in skipped
    )
    found += (
        build_warning(node.name, warning, topic="connection", severity=Severity.HINT)
        for node in status.nodes
        for warning in node.warning_fields
        if status.quorate  # otherwise they are part of that problem
    )
    found = _restrict_node_starts(_flag_forgotten_modes(found, status, frozen_since_s or {}))
    problems = sort_problems_by_severity(merge_equal_problems(merge_fencing_limits(found)))
    marked = mark_acknowledged(make_keys_unique(problems), status.attributes, status.time_s)
    return replace(status, problems=tuple(sorted(marked, key=_rank_problem)))


def sort_problems_by_severity(found: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return all problems, worst first, with long texts shortened. Alerting treats an omitted one as resolved."""
    shown = sorted(found, key=_rank_problem)
    return tuple(
        replace(
            problem,
            text=_shorten_text(problem.text),
            state=_shorten_text(problem.state),
            cause=_shorten_text(problem.cause),
        )
        for problem in shown
    )


def describe_node_state(node: NodeStatus, *, quorate: bool) -> str:
    """Return a short, human-readable name for a node's state."""
    if node.victim:
        is_suspended = node.fencing is not None and node.fencing.phase == FencingPhase.SUSPENDED
        return "absent" if is_suspended else "being fenced"
    if not node.online:
        return "leaving" if node.membership.state is NodeState.LEAVING else "down"
    if node.drained:
        return "drained"
    if node.manager:
        return "member"
    return "joining" if quorate else "no quorum"


def _restrict_node_starts(found: list[Problem]) -> list[Problem]:
    """Return the problems without the plain advice to start an offline node whose votes are overridden."""
    kept_off = {name for problem in found if problem.key == _VOTE_OVERRIDE_KEY for name in problem.subjects}
    advice = "its votes are overridden, so start it only when it can reach this cluster"
    return [
        replace(problem, advice=advice)
        if problem.kind == ProblemKind.NODE_OFFLINE and problem.node in kept_off
        else problem
        for problem in found
    ]


def _flag_forgotten_modes(
    found: list[Problem], status: Status, frozen_since_s: Mapping[str, int]
) -> list[Problem]:
    """Turn the notice of maintenance or a freeze into a warning, which raises an alert, after FORGOTTEN_S."""
    began_s = (
        {}
        if status.maintenance is None
        else {(ProblemKind.MAINTENANCE.value, ""): status.maintenance.since_s}
    )
    maintained = index_maintained_services(status) if frozen_since_s else {}
    for row in status.services or ():
        if since_s := frozen_since_s.get(row.name):
            for mode in (
                (ProblemKind.SERVICE_FROZEN.value, row.service or row.name),
                (ProblemKind.NODE_MAINTENANCE.value, maintained.get(row.name, "")),
            ):
                began_s[mode] = min(since_s, began_s.get(mode, since_s))

    def flag(problem: Problem) -> Problem:
        since_s = began_s.get((problem.kind, next(iter(problem.subjects), "")))
        if not since_s or status.time_s - since_s < FORGOTTEN_S:
            return problem
        cause = problem.cause or f"it has lasted for more than {FORGOTTEN_S // 3600} hours"
        return replace(problem, severity=Severity.DANGER, planned=False, since_s=since_s, cause=cause)

    return list(map(flag, found))


def _rank_problem(problem: Problem) -> tuple[Severity, bool]:
    return problem.severity, problem.acknowledgement is not None


def _shorten_text(text: str) -> str:
    return text if len(text) <= TEXT_CHARS_MAX else f"{text[:TEXT_CHARS_MAX]}…"


def _convert_health_warning(warning: HealthWarning, status: Status) -> Problem:
    """Return the problem for a warning. Each check of each node has its own key, unless nodes share the cause."""
    severity = Severity.HINT if warning.check in ADVISORY else Severity.DANGER
    kind = ProblemKind.LINK if warning.check == Check.LINK else ProblemKind.WARNING
    about, page = SHARED_SUBJECTS.get(warning.check, f"{warning.node} {warning.check}"), "nodes"
    fields = decode_fields(warning.text, warning.fields)
    if item := find_warning_item(status.storage, warning.node, fields):
        severity = Severity.DOWN if item.is_unusable and item.kind in DATA_KINDS else Severity.DANGER
        about, page, kind = item.title, "storage", ProblemKind.STORAGE
    problem = build_warning(warning.node, fields, topic="health", page=page, kind=kind, severity=severity)
    if warning.check in IMPAIRING:
        problem = replace(problem, risk="an impaired node is the last choice for starting services")
    return replace(problem, text=warning.line, about=about, key=f"health:{about}", node=warning.node)


def _attribute_to_full_stop(stop: FullStop, found: list[Problem]) -> list[Problem]:
    """Return the problems with one for the full stop, which replaces those of the services that it keeps stopped."""
    has_failed = stop.phase == StopPhase.FAILED
    state = "the cluster stop has failed" if has_failed else "the cluster is being stopped"
    if stop.phase == StopPhase.CANCELLING:
        state = "the cluster stop is being cancelled"
    problem = Problem(
        severity=Severity.DOWN if has_failed else Severity.HINT,
        text=f"{state}: {stop.detail}{f'; {stop.remedy}' if has_failed else ''}",
        place=Place("nodes"),
        about="full stop",
        key="full-stop",
        kind=ProblemKind.FULL_STOP.value,
        state=state,
        cause=stop.detail,
        planned=not has_failed,
        advice="repeat the stop to finish it, or start the services again" if has_failed else "",
        remedy=Remedy(RemedyOperation.START_CLUSTER.value) if has_failed else None,
    )
    kinds = (
        ()
        if stop.phase == StopPhase.PREPARING
        else (ProblemKind.SERVICE_STOPPED, ProblemKind.SERVICE_WAITING)
    )
    stopped = (
        name for problem in found if problem.kind in kinds for name in (*problem.subjects, *problem.affected)
    )
    return [*(problem for problem in found if problem.kind not in kinds), add_effects(problem, stopped)]


def _find_cluster_problems(status: Status) -> Iterator[Problem]:
    if status.maintenance is not None:
        problem = Problem(
            severity=Severity.HINT,
            text=MAINTENANCE_NOTE,
            place=Place("services"),
            about="maintenance mode",
            key="maintenance",
            kind=ProblemKind.MAINTENANCE.value,
            state="maintenance mode",
            since_s=status.maintenance.since_s,
            planned=True,
            risk="services are not monitored or recovered, and no node is fenced",
            remedy=Remedy(RemedyOperation.END_MAINTENANCE.value),
        )
        if caveat := find_watchdog_caveat(status.storage):
            problem = add_effects(problem, (), (caveat.problem,))
        if status.maintenance.purpose:  # `cluster maintenance off` would be refused
            cause = f"a change has not finished ({rename_commands(status.maintenance.purpose)})"
            advice = "wait for it, or repeat its command there if it has failed or was interrupted"
            text = f"{problem.state}: {problem.risk}; {cause}; {advice}"
            problem = replace(problem, text=text, cause=cause, advice=advice, remedy=None)
        yield problem
    if status.locked:
        yield Problem(
            severity=Severity.DANGER,
            text="services are locked and cannot start",
            place=Place("services"),
            cure=("clusvcadm", "-u"),
            key="locked",
            kind=ProblemKind.SERVICES_LOCKED.value,
            state="services are locked and cannot start",
            remedy=Remedy(RemedyOperation.UNLOCK.value),
        )
    if (locks := status.locks) is not None and locks.blocked and locks.waiting:
        yield Problem(
            severity=Severity.DANGER,
            text=f"application locks: {describe_locks(locks)}",
            place=Place("storage"),
            about="application locks",
            key="application-locks",
            kind=ProblemKind.STORAGE.value,
            subject="application locks",
            state="grants are paused",
            cause=locks.blocked,
        )
