"""Finds the problems of services. Each service or clone that does not run as it should has one.

Pure.
"""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.conditions import is_caused_by, is_on_probation
from standfast.alerting.problem_builder import (
    add_effects,
    build_remark_problem,
    build_warning,
    shorten_service_name,
)
from standfast.alerting.replica_problems import (
    describe_data_loss,
    find_condition_problems,
    find_paused_changes,
    find_replacement_problems,
    find_slow_switchover,
    list_stopped_for_replacement,
)
from standfast.wire.control.protocol import CloneStatus, ServiceStatus, Status
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.control.status_rows import group_instances, list_all_rows
from standfast.wire.health import (
    Cause,
    CauseKind,
    NodeCondition,
    Place,
    Problem,
    ProblemKind,
    Remedy,
    RemedyOperation,
    ServiceCondition,
    Severity,
    WarningFields,
)
from standfast.wire.node_maintenance import index_maintained_services
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.withheld import get_public_text

FENCING_LIMIT = "fencing limit"  # `about` of the notice that a service may cause no further fencing

_NO_CAUSE = Cause(kind=CauseKind.OTHER.value, text="")
_CLUSVCADM_OPTIONS = {
    RemedyOperation.DISABLE: "-d",
    RemedyOperation.ENABLE: "-e",
    RemedyOperation.REPAIR: "-c",
    RemedyOperation.UNFREEZE: "-U",
}
_NO_FAILOVER = "no failover is possible"
_CLEANUP_MOVES_LEADER = (
    "a cleanup may move the service that it follows; "
    "first check its definition, with which it has never started"
)
_SEEDING = frozenset({ReplicaState.EMPTY, ReplicaState.SEEDING})


class NodeEffect(Struct, frozen=True):
    """What the absence of a node does to a service. `severity` is what the service's own problem would have."""

    node: str
    service: str
    severity: Severity
    risk: str = ""


class ServiceProblems(Struct, frozen=True):
    """The problems of services, and the effects that belong to the problem of a node instead."""

    problems: list[Problem]
    effects: list[NodeEffect]


def find_service_problems(status: Status) -> ServiceProblems:
    """Return the problems of the services in a status that has conditions."""
    found = ServiceProblems([], [])
    instances = group_instances(status.services or ())
    fenced = {node.name for node in status.nodes if node.was_fenced}
    maintained = index_maintained_services(status)
    own: dict[str, Problem] = {}
    waiting: dict[str, ServiceStatus] = {}  # for a dependency
    for service in list_all_rows(status):
        if service.service:
            continue
        rows = [service] if not isinstance(service, CloneStatus) else instances.get(service.name, [])
        if isinstance(service, CloneStatus) and not service.copies:  # which explains a vacant primary role
            rows = [row for row in rows if row.is_copy or row.state != "stopped"]
        severity = Severity.DANGER if service.condition == ServiceCondition.RUNNING else Severity.DOWN
        nodes = {row.name: node for row in rows if (node := _find_causing_node(row, fenced))}
        found.effects.extend(NodeEffect(node, service.name, severity) for node in set(nodes.values()))
        troubled = [
            (row, service_problem)
            for row in rows
            if row.name not in nodes and (service_problem := _assess_row(row, service))
        ]
        if troubled:
            row, own[service.name] = min(troubled, key=lambda pair: _rank_within_clone(*pair))
            if row.frozen:  # every other request would be refused
                is_whole = isinstance(service, CloneStatus) and service.frozen
                target = service.name if is_whole else row.unfreeze_name
                own[service.name] = _add_unfreeze_remedy(own[service.name], target, maintained)
            if row.condition == ServiceCondition.WAITING and is_caused_by(row, CauseKind.DEPENDENCY):
                waiting[service.name] = row
        elif isinstance(service, CloneStatus) and not nodes and status.maintenance is None:
            _assess_missing_copies(service, rows, status, found)
    for replica in status.replicas:
        if replica.service in own and (loss := describe_data_loss(replica)):
            text = f"{replica.service}: {loss.text}"
            own[replica.service] = replace(
                own[replica.service],
                text=text,
                cause=loss.problem,
                public_cause=loss.problem,
                advice=loss.remedy,
            )
    _defer_cleanups(status, own)
    _attribute_to_dependencies(status, own, waiting, found)
    replaced = list_stopped_for_replacement(status)  # enabling such a service is not the remedy
    found.problems.extend(
        problem
        for name, problem in own.items()
        if name not in replaced or problem.kind != ProblemKind.SERVICE_DISABLED.value
    )
    _assess_replication(status, found)
    found.problems.extend(find_paused_changes(status.services or ()))
    found.problems.extend(_find_freezes_and_remarks(status, maintained))
    return found


def needs_attention(row: ServiceStatus) -> bool:
    """Return True if an instance has a problem that no operator intends, or if it is unknown whether it runs.

    Nobody can tell whether an operator intends the failure of a frozen service, so that counts too.
    """
    problem = _assess_row(row, row)
    is_uncertain = row.condition == ServiceCondition.UNKNOWN or is_caused_by(row, CauseKind.FROZEN)
    return is_uncertain or (problem is not None and not problem.planned)


def build_unstable_service_problem(service: str, failures: int, cause: Cause, text: str) -> Problem:
    """Return the problem of a service that fails repeatedly. `cause` is that of the latest failure."""
    return Problem(
        severity=Severity.DANGER,
        text=text,
        place=Place("services", service),
        about=service,
        key=service,
        kind=ProblemKind.SERVICE_UNSTABLE.value,
        subject=shorten_service_name(service),
        subjects=(service,),
        state=f"failed {failures} times{cause.node and f', most recently on {cause.node}'}",
        cause=cause.text,
        public_cause=get_public_text(cause),
        action=cause.action,
        node=cause.node,
        remedy=Remedy(RemedyOperation.CLEANUP.value, (service,)),
    )


def merge_fencing_limits(problems: Sequence[Problem]) -> list[Problem]:
    """Return the problems with the notice of each withheld fencing merged into the problem of its failed stop."""
    limits = {
        (problem.subjects, problem.node): problem for problem in problems if problem.about == FENCING_LIMIT
    }
    merged = []
    for problem in problems:
        is_failed = problem.kind == ProblemKind.SERVICE_FAILED and problem.node
        if is_failed and (limit := limits.pop((problem.subjects, problem.node), None)):
            found = add_effects(problem, (), (f"{limit.state}: {limit.cause}",))
            merged.append(replace(found, advice=limit.advice))
        elif problem.about != FENCING_LIMIT:
            merged.append(problem)
    return [*merged, *limits.values()]


def _defer_cleanups(status: Status, own: dict[str, Problem]) -> None:
    """Remove the remedy of each failed stop on a node that awaits fencing, where no stop can be retried."""
    lost = {node.name for node in status.nodes if node.condition == NodeCondition.LOST}
    for name, problem in own.items():
        is_cleanup = problem.remedy and problem.remedy.operation == RemedyOperation.CLEANUP
        if is_cleanup and problem.kind == ProblemKind.SERVICE_FAILED and problem.node in lost:
            own[name] = replace(problem, remedy=None, cure=(), advice=f"wait until {problem.node} is fenced")


def _find_causing_node(row: ServiceStatus, fenced: set[str]) -> str:
    """Return the lost or fenced node because of which a row is not running, or ""."""
    if row.cause is not None and row.cause.kind == CauseKind.FENCING:
        return row.cause.node
    if row.frozen:  # the freeze keeps it down, not the absence of its node
        return ""
    is_homeless = row.condition == ServiceCondition.STOPPED or row.state == "recovering"
    if not is_homeless or row.idle or row.planned or is_caused_by(row, CauseKind.FAILURE):
        return ""
    return row.last_owner if row.last_owner in fenced else ""


def _rank_within_clone(row: ServiceStatus, problem: Problem) -> tuple[bool, Severity, bool, bool]:
    """Return a sort key that puts first the instance whose problem causes those of the others."""
    is_failed = row.condition == ServiceCondition.FAILED
    return not is_failed, problem.severity, not is_caused_by(row, CauseKind.FAILURE), not row.is_copy


def _assess_row(row: ServiceStatus, service: ServiceStatus) -> Problem | None:
    """Return the problem of an instance of `service`, if it has one."""
    cause = row.cause or _NO_CAUSE
    has_failed = cause.kind == CauseKind.FAILURE
    match row.condition:
        case ServiceCondition.RUNNING if row.partial:
            state = f'{cause.resource_type} "{cause.resource}" is stopped' if cause.resource else ""
            found = _build_problem(row, ProblemKind.SERVICE_DEGRADED, "is only partially running", state)
            return _add_remedy(replace(found, severity=Severity.DANGER), RemedyOperation.REPAIR, row.name)
        case ServiceCondition.RUNNING if is_on_probation(row):
            # The key and kind of its outage are kept, so that a crash loop remains one incident.
            state = "running, but restarted after repeated failures"
            found = _build_problem(row, ProblemKind.SERVICE_RECOVERING, f"is {state}", state)
            found = replace(found, severity=Severity.DANGER, text=f"{row.name} is {state}: {cause.text}")
            return _add_remedy(found, RemedyOperation.CLEANUP, service.name) if row.fail_count > 1 else found
        case ServiceCondition.STOPPED if cause.kind == CauseKind.FROZEN:
            state = f"not running on {cause.node}"
            found = _build_problem(row, ProblemKind.SERVICE_STOPPED, f"is frozen and {state}", state)
            return replace(found, severity=Severity.HINT, planned=True, since_s=0)
        case ServiceCondition.STOPPING if cause.kind == CauseKind.UNORDERED_STOP:
            found = _build_problem(row, ProblemKind.SERVICE_STOPPED, f"is stopping on {cause.node}", "")
            found = replace(found, since_s=0)
        case ServiceCondition.FAILED:
            found = _describe_failed_row(row, cause)
        case ServiceCondition.DISABLED:
            return _describe_disabled_row(row, service)
        case ServiceCondition.STARTING | ServiceCondition.STOPPING if row.state.startswith("recover") or (
            has_failed and not row.planned
        ):
            state = f"recovering from a failure{cause.node and f' on {cause.node}'}"
            found = _build_problem(
                row, ProblemKind.SERVICE_RECOVERING, "failed and is being recovered", state
            )
            if row.fail_count > 1:  # a cleanup ends the restart delay
                found = _add_remedy(found, RemedyOperation.CLEANUP, service.name)
        case ServiceCondition.WAITING if (
            cause.kind in (CauseKind.PROBE, CauseKind.STARTUP) and not cause.node
        ):
            found = _build_problem(row, ProblemKind.SERVICE_WAITING, "has not started yet", "not started yet")
            return replace(found, severity=Severity.HINT, planned=True, cause="")
        case ServiceCondition.WAITING:
            found = _build_problem(row, ProblemKind.SERVICE_WAITING, "is not running", "waiting")
        case ServiceCondition.STOPPED if row.waits_for == "operator":
            found = _build_problem(
                row, ProblemKind.SERVICE_STOPPED, "is not running", "stopped by an operator"
            )
            found = replace(found, severity=Severity.HINT, planned=True, cause="")
            return _add_remedy(found, RemedyOperation.ENABLE, row.name)
        case ServiceCondition.STOPPED if not row.idle and not row.planned:
            state = "cannot start" if cause.action == "start" else "stopped"
            if row.service and not row.is_copy:
                state = "no primary"
            found = _build_problem(row, ProblemKind.SERVICE_STOPPED, "is not running", state)
            if has_failed:
                found = _add_remedy(found, RemedyOperation.CLEANUP, service.name)
                found = replace(found, risk=_CLEANUP_MOVES_LEADER if cause.is_unproven else "")
        case _:
            return None
    if service.condition != ServiceCondition.RUNNING:
        return found
    if row.is_copy and row.condition in (ServiceCondition.STOPPED, ServiceCondition.WAITING):
        predicate = "cannot start" if cause.action == "start" else "is not running"
        found = replace(found, state=f"the copy on {row.name.rpartition('@')[2]} {predicate}")
    return replace(found, severity=Severity.DANGER)


def _describe_failed_row(row: ServiceStatus, cause: Cause) -> Problem:
    node = cause.node or row.last_owner or ""
    predicate = "could not be stopped" if row.is_copy else "could not be stopped and cannot start on any node"
    state = "blocked after a failure" if cause.action not in ("", "stop") else "stop failed"
    found = _build_problem(row, ProblemKind.SERVICE_FAILED, predicate, f"{state}{node and f' on {node}'}")
    if cause.kind == CauseKind.FAILURE:
        found = replace(found, text=f"{row.name} {predicate}: {found.state}: {cause.text}")
    risk = f"it may still run {f'on {node}' if node else 'there'}"
    found = replace(found, node=node, risk=risk, cure=("clusvcadm", "-d", row.name))
    if row.state != "failed" or row.waits_for == "removal":  # it is not meant to start again
        return _add_remedy(found, RemedyOperation.DISABLE, row.name)
    return _add_remedy(found, RemedyOperation.CLEANUP, row.service or row.name)


def _describe_disabled_row(row: ServiceStatus, service: ServiceStatus) -> Problem:
    if service.state == "disabled" and row.waits_for != "repair":
        row = service
    if row.waits_for == "repair":
        found = _build_problem(row, ProblemKind.SERVICE_DISABLED, "is disabled", "disabled after a failure")
        if service.condition == ServiceCondition.RUNNING:
            found = replace(found, severity=Severity.DANGER)
    else:
        part = f"the copy on {row.name.rpartition('@')[2]} is " if row.is_copy else "the primary is "
        state = f"{part if row.service else ''}disabled"
        found = _build_problem(row, ProblemKind.SERVICE_DISABLED, "is disabled", state)
        found = replace(found, severity=Severity.HINT, planned=True, cause="")
    return _add_remedy(found, RemedyOperation.ENABLE, row.name)


def _build_problem(row: ServiceStatus, kind: ProblemKind, predicate: str, state: str) -> Problem:
    """Return an outage of the service that a row belongs to. `predicate` follows the row's name in the text."""
    name, cause = row.service or row.name, row.cause or _NO_CAUSE
    return Problem(
        severity=Severity.DOWN,
        text=f"{row.name} {predicate}{row.because and f': {row.because}'}",
        place=Place("services", name),
        key=name,
        kind=kind.value,
        subject=shorten_service_name(name),
        subjects=(name,),
        state=state or predicate.removeprefix("is "),
        cause=cause.text,
        public_cause=get_public_text(cause),
        action=cause.action,
        node=cause.node,
        since_s=row.down_since_s or row.transition_s,
    )


def _add_remedy(problem: Problem, operation: RemedyOperation, target: str) -> Problem:
    option = _CLUSVCADM_OPTIONS.get(operation)
    cure = ("clusvcadm", option, target) if option else problem.cure
    return replace(problem, remedy=Remedy(operation.value, (target,)), cure=cure)


def _assess_missing_copies(
    clone: CloneStatus, rows: Sequence[ServiceStatus], status: Status, found: ServiceProblems
) -> None:
    """Add the problem of a clone that lacks copies because too few nodes can run one."""
    is_changing = any(row.condition in (ServiceCondition.STARTING, ServiceCondition.STOPPING) for row in rows)
    if len(clone.copies) >= clone.copies_wanted or clone.under_way or is_changing:
        return
    if not clone.copies:
        found.problems.append(_build_problem(clone, ProblemKind.SERVICE_STOPPED, "is not running", "stopped"))
        return
    hosts = {row.name.rpartition("@")[2] for row in rows if row.is_copy}.difference(clone.copies)
    absent = [node for node in status.nodes if node.name in hosts and node.condition != NodeCondition.ONLINE]
    found.effects.extend(NodeEffect(node.name, clone.name, Severity.DANGER) for node in absent)
    if not absent:
        state = f"{len(clone.copies)} of {clone.copies_wanted} copies running"
        problem = _build_problem(clone, ProblemKind.SERVICE_DEGRADED, "has too few copies", state)
        cause = next((row.cause.text for row in rows if row.idle and row.cause), "")
        found.problems.append(replace(problem, severity=Severity.DANGER, cause=cause))


def _attribute_to_dependencies(
    status: Status, own: dict[str, Problem], waiting: Mapping[str, ServiceStatus], found: ServiceProblems
) -> None:
    """Replace the problem of each service that waits for another by an effect of whatever keeps that one down."""
    nodes = {effect.service: effect.node for effect in found.effects if effect.severity is Severity.DOWN}
    rows = {str(row.name): row for row in list_all_rows(status)} if waiting else {}
    affected: dict[str, list[str]] = {}
    for name in waiting:
        root, seen = name, set()
        while root in waiting and root not in seen:
            seen.add(root)
            root = (waiting[root].cause or _NO_CAUSE).service
        if root in seen or root not in rows:
            continue
        if root in nodes:
            found.effects.append(NodeEffect(nodes[root], name, own.pop(name).severity))
        elif root in own:
            affected.setdefault(root, []).append(name)
            del own[name]
        elif rows[root].planned or not waiting[name].last_owner:
            own[name] = replace(own[name], severity=Severity.HINT, planned=True)
    for root, names in affected.items():
        severity = Severity.HINT if own[root].planned else Severity.DOWN
        own[root] = add_effects(replace(own[root], severity=severity), names)


def _assess_replication(status: Status, found: ServiceProblems) -> None:
    """Add a problem or an effect for each condition of a copy, and each primary that no secondary could replace."""
    clones = {str(clone.name): clone for clone in status.clones}
    absent = {node.name for node in status.nodes if node.condition != NodeCondition.ONLINE}
    frozen = {row.service for row in status.services or () if row.frozen}
    for replica in status.replicas if status.maintenance is None else ():
        clone = clones.get(replica.service)
        if clone is None:
            continue
        reported = list(find_condition_problems(replica, clone.copies))
        found.problems.extend((*reported, *find_replacement_problems(status, replica)))
        found.problems.extend(find_slow_switchover(status, replica))
        # The primary is not among `primaries` if its node is lost.
        if replica.primary not in clone.primaries or replica.failover is not FailoverRisk.UNAVAILABLE:
            continue
        if replica.loses_quorum:  # the risk to quorum is a problem of its own
            continue
        if any(problem.severity is Severity.DOWN for problem in reported):  # it says that writes are blocked
            continue
        label = shorten_service_name(replica.service)
        lacking = [
            c.node for c in replica.copies if not (c.is_primary or c.is_synchronous or "nosync" in c.tags)
        ]
        unready = {c.node for c in replica.copies if not c.is_primary and _has_promotion_blocker(c)}
        causes = [
            problem for problem in reported if problem.node in unready and problem.severity is Severity.DANGER
        ]
        if causes and not replica.blocks_writes:
            found.problems[found.problems.index(causes[0])] = add_effects(causes[0], (), (_NO_FAILOVER,))
            continue
        if lacking and absent.issuperset(lacking) and not replica.blocks_writes:
            risk = f"{label}: {replica.text}"
            found.effects.append(NodeEffect(lacking[0], replica.service, Severity.DANGER, risk))
            continue
        is_held = (status.locked or replica.service in frozen) and not (lacking or replica.blocks_writes)
        found.problems.append(_build_replication_problem(replica, is_planned=clone.planned or is_held))


def _has_promotion_blocker(copy: CopyStatus) -> bool:
    return copy.report is not None and any(
        condition.prevents_promotion for condition in copy.report.conditions
    )


def _build_replication_problem(replica: ReplicaStatus, *, is_planned: bool) -> Problem:
    """Build the problem of a primary that no secondary could replace. It is only a hint during planned work."""
    severity = Severity.DOWN if replica.blocks_writes else Severity.DANGER
    problem = build_warning(
        replica.service,
        WarningFields(replica.text),
        topic="replication",
        page="services",
        kind=ProblemKind.REPLICATION,
        severity=severity,
    )
    is_seeding = _is_first_seed(replica)
    state, cause = _NO_FAILOVER, replica.text
    if is_seeding:
        state = "the first secondary is being seeded"
    elif replica.blocks_writes:
        state, cause = "writes are blocked", "too few synchronous secondaries are available"
    problem = replace(problem, state=state, cause=cause, node=replica.primary or "")
    return replace(problem, severity=Severity.HINT, planned=True) if is_seeding or is_planned else problem


def _is_first_seed(replica: ReplicaStatus) -> bool:
    """Return True if the database has never had another primary, and a secondary is still receiving its data."""
    reports = [copy.report for copy in replica.copies if copy.report and not copy.is_primary]
    return replica.term <= 1 and any(report.state in _SEEDING and not report.problem for report in reports)


def _add_unfreeze_remedy(problem: Problem, target: str, maintained: dict[str, str]) -> Problem:
    """Return the problem with the remedy that ends a freeze, which may belong to the maintenance of a node."""
    if node := maintained.get(target):
        return replace(problem, cure=(), remedy=Remedy(RemedyOperation.END_NODE_MAINTENANCE.value, (node,)))
    return _add_remedy(problem, RemedyOperation.UNFREEZE, target)


def _find_freezes_and_remarks(status: Status, maintained: dict[str, str]) -> Iterator[Problem]:
    in_maintenance = {node.name for node in status.nodes if node.condition == NodeCondition.MAINTENANCE}
    rows = status.services or ()
    covered = {name for name, node in maintained.items() if node in in_maintenance}
    frozen_clones = {clone.name for clone in status.clones if clone.frozen}
    frozen: dict[str, Problem] = {}
    for row in rows:
        name = row.service or row.name
        if row.frozen and row.unfreeze_name not in covered and name not in covered:
            target = name if name in frozen_clones else row.unfreeze_name
            problem = Problem(
                severity=Severity.HINT,
                planned=True,
                text=f"{target} is frozen and will not be recovered if it fails",
                place=Place("services", name),
                about="frozen",
                key=f"frozen:{target}",
                kind=ProblemKind.SERVICE_FROZEN.value,
                subject=shorten_service_name(name),
                subjects=(name,),
                state="frozen" if target == name else f"the copy on {target.rpartition('@')[2]} is frozen",
                risk="it is not recovered if it fails",
            )
            frozen[target] = _add_unfreeze_remedy(problem, target, maintained)
        if row.remark:
            yield build_remark_problem(name, row.remark, row.remark_fields)
    yield from frozen.values()
