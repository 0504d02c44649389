"""Warnings about problems that clustat does not show, such as repeated failures, full disks and mixed releases."""

from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.node_problems import build_device_problem
from standfast.alerting.problem_builder import build_remark_problem, build_warning
from standfast.alerting.service_problems import build_unstable_service_problem
from standfast.cluster.explanation.fencing_limit_status import list_fencing_limit_problems
from standfast.cluster.explanation.lone_node_status import list_lone_node_problems
from standfast.cluster.explanation.service_cause import convert_reason_to_cause
from standfast.cluster.explanation.service_reason import describe_handover_wait, describe_stranding
from standfast.cluster.explanation.victim_text import describe_unstopped_services
from standfast.cluster.explanation.watchdog_status import list_watchdog_warnings
from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices
from standfast.cluster.fencing.method_drills import list_method_reports
from standfast.cluster.fencing.offline_nodes import find_pending_victim
from standfast.cluster.health_entries import Remark
from standfast.cluster.participant import Participant
from standfast.cluster.replication.replica import Session
from standfast.cluster.rollout.rollout_state import list_rollout_warnings
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import FENCED, get_record
from standfast.conf.checks.resource_conflicts import find_resource_conflicts
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster
from standfast.conf.resource_identity import describe_exclusive_identifier
from standfast.fencing.device_checks import CheckReport, describe_failing_devices
from standfast.fencing.device_failures import DeviceFailure, find_unresolved_failures
from standfast.fencing.method_execution import MAY_BE_SUSPENDED
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.state.record import ServiceState
from standfast.services.state.repeated_failures import FAIL_COUNT_EXPIRY_S, FailCount
from standfast.wire.health import (
    Check,
    HealthWarning,
    OverdueAction,
    Problem,
    ProblemKind,
    Remedy,
    RemedyOperation,
    Severity,
    WarningFields,
)
from standfast.wire.storage import NodeStorage
from standfast.wire.storage_overview import group_storage_items, list_disk_mismatches

REPEATED_FAILURES_MIN = 2  # the number of recent failures that triggers a warning
# The service's own status already explains these states.
INACTIVE_STATES = frozenset({ServiceState.STOPPED, ServiceState.FAILED, ServiceState.DISABLED})
_NO_MANAGER = WarningFields(
    "rgmanager is stopped, so no service can run there", "start it with: service rgmanager start"
)
_MANAGER_STOPPED = Remark(ServiceName(""), _NO_MANAGER.text, Check.MANAGER.value, _NO_MANAGER)


class StatusWarning(Struct, frozen=True):
    """A problem that is also a line of `Status.worries`."""

    subject: str  # the node, service or instance that the line is about; "" for the cluster
    problem: Problem


def list_health_warnings(node: Participant) -> tuple[HealthWarning, ...]:
    """Return the warnings about all reachable nodes. This node's own are current even without quorum."""
    session = node.session
    state, hosts = session.state, () if session.view is None else session.view.hosts
    remarks = (
        {}
        if state is None
        else {state.name_of(m.nodeid): m.remarks for m in state.members if m.nodeid in hosts}
    )
    if node.own_work.remarks is not None:
        remarks[session.me.name] = node.own_work.remarks
    for member in () if state is None else state.members:
        if state is not None and member.manager_stopped:
            name = state.name_of(member.nodeid)
            remarks[name] = (*remarks.get(name, ()), _MANAGER_STOPPED)
    return tuple(
        HealthWarning(node=name, check=remark.check, text=remark.text, fields=remark.fields)
        for name, reported in remarks.items()
        for remark in reported
        if not remark.service
    )


def list_storage_reports(node: Participant) -> tuple[NodeStorage, ...]:
    """Return the storage reports of all connected daemons. This node's own is current even without quorum."""
    session = node.session
    state, daemons = session.state, () if session.view is None else session.view.members
    reports = (
        {}
        if state is None
        else {state.name_of(m.nodeid): m.storage for m in state.members if m.nodeid in daemons}
    )
    reports[session.me.name] = node.own_work.storage
    return tuple(NodeStorage(node=name, items=items) for name, items in reports.items() if items)


def list_status_warnings(session: Session, time_s: int) -> tuple[StatusWarning, ...]:
    """Return the warnings about services, the durable store, mixed releases and rollouts. `time_s` is Unix time."""
    state = session.state
    if state is None:
        return ()
    reports = (NodeStorage(node=state.name_of(m.nodeid), items=m.storage) for m in state.members if m.storage)
    problems = (
        *_list_handover_wait_warnings(state),
        *list_fencing_limit_problems(state),
        *_list_conflict_warnings(state.config),
        *_list_suspended_guest_warnings(state),
        *list_watchdog_warnings(state),
        *list_lone_node_problems(state),
        # Without quorum, no report reaches the state, so these would outlast their causes.
        *(() if session.quorate is False else _list_store_and_peer_warnings(state, session.me.nodeid)),
        *(
            build_warning("", warning, topic="disks", page="storage", kind=ProblemKind.STORAGE)
            for warning in list_disk_mismatches(group_storage_items(reports))
        ),
        *_list_mixed_release_warnings(session, state),
        *(
            build_warning("", warning, topic="rollout", kind=ProblemKind.ROLLOUT)
            for warning in list_rollout_warnings(state.rollout)
        ),
    )
    return (
        *_list_repeated_failures(state, time_s),
        *(StatusWarning(problem.subjects[0] if problem.subjects else "", problem) for problem in problems),
    )


def get_node_releases(session: Session) -> dict[NodeId, str]:
    """Return the release of each node that has sent a Hello, or "" for a release too old to report it."""
    return {hello.nodeid: hello.release for hello in session.hellos}


def list_device_problems(state: ClusterState, reports: tuple[CheckReport, ...], time_s: int) -> list[Problem]:
    """Return a problem for each fence device that has failed its check, a drill or a real fencing, or is distrusted."""
    checks = describe_failing_devices(state.config.nodes, reports).items()
    distrusted = [
        (node, device)
        for node in state.config.nodes
        for device in list_distrusted_devices(state, node.nodeid)
    ]
    shown = {(node.name, evidence.device, evidence.text) for node, evidence in distrusted}
    problems = [
        *(
            build_device_problem(node, device, "check failed", said, text)
            for (node, _, device, said), text in checks
            if (node, device, said) not in shown
        ),
        *(
            build_device_problem(
                node.name,
                evidence.device,
                "not trusted",
                evidence.text,
                f'fence device "{evidence.device}" is not trusted for {node.name}: {evidence.text}',
            )
            for node, evidence in distrusted
        ),
        *_list_failed_fencings(state, time_s),
    ]
    return [*problems, *_list_failed_drills(state, {(problem.node, problem.about) for problem in problems})]


def _list_failed_drills(state: ClusterState, reported: set[tuple[str, str]]) -> Iterator[Problem]:
    """Yield the methods whose last drill has failed, unless `reported` has their node with one of their devices."""
    for node in state.config.nodes:
        for method in list_method_reports(state, node):
            devices = [step.device for step in node.methods[method.number].steps]
            if method.failure and reported.isdisjoint((node.name, device) for device in devices):
                text = (
                    f'method "{method.name}" failed to fence {node.name} in its last drill: {method.failure}'
                )
                yield replace(
                    build_device_problem(node.name, devices[0], "drill failed", method.failure, text),
                    cure=("standfast", "fence", "drill", node.name, "--yes"),
                    remedy=Remedy(RemedyOperation.DRILL_FENCING.value, (node.name,)),
                )


def list_unresolved_device_failures(
    state: ClusterState, reports: tuple[CheckReport, ...]
) -> list[DeviceFailure]:
    """Return the failures during real fencing that still stand. Manual fencing has no device to repair."""
    steps = (step for node in state.config.nodes for method in node.methods for step in method.steps)
    manual_devices = {step.device for step in steps if agent_name(step.agent) in MANUAL}
    failures = find_unresolved_failures(state.fence.device_failures, state.config.nodes, reports)
    return [failure for failure in failures if failure.device not in manual_devices]


def format_time_ago(seconds: int) -> str:
    """Format an elapsed time, for example "5 min ago"."""
    return f"{format_rough_duration(seconds)} ago"


def format_rough_duration(seconds: int) -> str:
    """Format a duration in the largest unit that gives a value of at least 2."""
    for unit, length in (("days", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length} {unit}"
    return f"{max(1, seconds)} s"


def _list_failed_fencings(state: ClusterState, time_s: int) -> Iterator[Problem]:
    """Yield the devices that failed during real fencing. Failures for pending victims are reported with the victim."""
    for failure in list_unresolved_device_failures(state, state.fence.reports):
        if find_pending_victim(state, failure.nodeid) is None:
            name = state.name_of(failure.nodeid)
            times = "once" if failure.times == 1 else f"{failure.times} times in a row"
            text = (
                f'device "{failure.device}" failed to fence {name} {times}, most '
                f"recently {format_time_ago(time_s - failure.at_s)}, from {state.name_of(failure.by)}: "
                f"{failure.said}; fix it, then run: standfast fence check"
            )
            problem = build_device_problem(
                name, failure.device, f"failed to fence {name}", failure.said, text
            )
            yield replace(problem, since_s=failure.at_s)


def _list_suspended_guest_warnings(state: ClusterState) -> Iterator[Problem]:
    """Yield a warning for each fenced guest that may only be suspended, until it has rejoined."""
    for nodeid, done in {fencing.nodeid: fencing for fencing in state.fence.history}.items():
        if (
            done.text.endswith(MAY_BE_SUSPENDED)
            and state.node(nodeid)
            and get_record(state.store, FENCED, str(nodeid)).value
        ):
            warning = WarningFields(
                "it was already off when it was fenced, and may be suspended with its services",
                "do not resume it: power it off on its hypervisor, discard any saved state, and start it",
            )
            yield build_warning(state.name_of(nodeid), warning, topic="suspended")


@cache_by_identity
def _list_conflict_warnings(config: Cluster) -> tuple[Problem, ...]:
    return tuple(
        build_warning(
            "",
            WarningFields(
                f"{' and '.join(holder.service for holder in holders)} have the same "
                f"{describe_exclusive_identifier(identifier)}, so only one of them runs",
                "remove it from the others with: standfast resource remove",
            ),
            topic=f"conflict:{holders[0].service}",
            page="services",
        )
        for identifier, holders in find_resource_conflicts(config.rm).items()
    )


def _list_handover_wait_warnings(state: ClusterState) -> Iterator[Problem]:
    """Yield a warning for each service that appears started and is waiting for a handover, but for no fencing."""
    for record in state.services:
        is_marked = record.state is ServiceState.STARTED and (record.added_in or record.takes_from)
        if (
            is_marked
            and (wait := describe_handover_wait(record, state))
            and not describe_stranding(record, state)
        ):
            warning = replace(wait, problem=f"it cannot change or fail over yet: it {wait.problem}")
            yield build_warning(record.name, warning, topic="handover", page="services")


def _list_repeated_failures(state: ClusterState, time_s: int) -> Iterator[StatusWarning]:
    """Yield one warning for each service. In a clone, it is that of the instance that has failed most often."""
    worst: dict[ServiceName, tuple[int, StatusWarning]] = {}
    for fail_count in state.fail_counts:
        record = state.service(fail_count.service)
        if record is None or record.state in INACTIVE_STATES or fail_count.times < REPEATED_FAILURES_MIN:
            continue
        is_redefined = 0 < fail_count.definition < record.definition
        if time_s - fail_count.last_s <= FAIL_COUNT_EXPIRY_S and not is_redefined:
            text = f"{fail_count.service}: {_describe_repeated_failure(fail_count, state, time_s)}"
            node = "" if fail_count.nodeid is None else state.name_of(fail_count.nodeid)
            cause = convert_reason_to_cause(fail_count.text, node, fail_count.agent_failure)
            name = get_configured_name(record.name)
            problem = build_unstable_service_problem(name, fail_count.times, cause, text)
            outages = fail_count.times - fail_count.repeats
            if outages < REPEATED_FAILURES_MIN:  # that outage has had its own alarm
                problem = replace(problem, severity=Severity.HINT)
            if name not in worst or outages > worst[name][0]:
                worst[name] = (
                    outages,
                    StatusWarning(record.name, replace(problem, since_s=fail_count.since_s)),
                )
    yield from (warning for _, warning in worst.values())


def _describe_repeated_failure(fail_count: FailCount, state: ClusterState, time_s: int) -> str:
    where = "" if fail_count.nodeid is None else f" on {state.name_of(fail_count.nodeid)}"
    return (
        f"it has failed {fail_count.times} times in {format_rough_duration(time_s - fail_count.since_s)}, most "
        f"recently {format_time_ago(time_s - fail_count.last_s)}{where}: {fail_count.text}"
    )


def _list_store_and_peer_warnings(state: ClusterState, me: NodeId) -> Iterator[Problem]:
    """Yield store errors and warnings about services, except those of local agents, which are in `ServiceStatus`."""
    for member in state.members:
        if unstopped := describe_unstopped_services(state, member.nodeid):
            yield build_warning(state.name_of(member.nodeid), unstopped, topic="failed-stop")
        if member.store_error:
            warning = WarningFields(f"operators' decisions cannot be stored: {member.store_error}")
            yield build_warning(state.name_of(member.nodeid), warning, topic="store")
        for remark in member.remarks:
            if remark.check == OverdueAction.START:  # it is the cause of the service's own problem
                continue
            if remark.service and (member.nodeid != me or remark.check):
                yield build_remark_problem(remark.service, remark.text, remark.fields)


def _list_mixed_release_warnings(session: Session, state: ClusterState) -> Iterator[Problem]:
    found: dict[str, list[str]] = {}
    for nodeid, release in sorted(get_node_releases(session).items()):
        found.setdefault(release, []).append(state.name_of(nodeid))
    if len(found) > 1:
        parts = (
            f"{release or 'an earlier one'} on {', '.join(names)}" for release, names in sorted(found.items())
        )
        releases = "; ".join(parts)
        problem = build_warning(
            "", WarningFields(f"the nodes run different releases: {releases}"), topic="releases"
        )
        problem = replace(problem, state="the nodes run different releases", cause=releases)
        is_planned = state.rollout is not None and state.rollout.is_running
        yield replace(problem, severity=Severity.HINT, planned=True) if is_planned else problem
