"""Warnings about problems that clustat does not show, such as repeated failures, full disks and mixed releases."""

from collections.abc import Iterator

from standfast.cluster.explanation.replica_status import list_replica_warnings
from standfast.cluster.explanation.service_reason import describe_handover_wait
from standfast.cluster.health_entries import Remark
from standfast.cluster.participant import Participant
from standfast.cluster.replication.replica import Session
from standfast.cluster.rollout_state import list_rollout_warnings
from standfast.cluster.state import ClusterState
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.model import Cluster
from standfast.conf.resource_conflicts import find_resource_conflicts
from standfast.conf.resource_identity import describe_exclusive_identifier
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.device_failures import find_unresolved_failures
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.record import ServiceState
from standfast.services.repeated_failures import FAIL_COUNT_EXPIRY_S, FailCount
from standfast.wire.health import Check, HealthWarning
from standfast.wire.storage import NodeStorage
from standfast.wire.storage_overview import group_storage_items, list_disk_mismatches

REPEATED_FAILURES_MIN = 2  # the number of recent failures that triggers a warning
# The service's own status already explains these states.
INACTIVE_STATES = frozenset({ServiceState.STOPPED, ServiceState.FAILED, ServiceState.DISABLED})
_MANAGER_STOPPED = Remark(
    service=ServiceName(""),
    text="rgmanager is stopped, so no service can run there; start it with: service rgmanager start",
    check=Check.MANAGER.value,
)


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
        HealthWarning(node=name, check=remark.check, text=remark.text)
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


def list_status_warnings(session: Session, time_s: int) -> tuple[str, ...]:
    """Return the warnings about services, the durable store, mixed releases and rollouts. `time_s` is Unix time."""
    state = session.state
    if state is None:
        return ()
    reports = (NodeStorage(node=state.name_of(m.nodeid), items=m.storage) for m in state.members if m.storage)
    remarks = _list_store_and_peer_warnings(state, session.me.nodeid)
    return (
        *_list_repeated_failures(state, time_s),
        *list_replica_warnings(state),
        *_list_handover_wait_warnings(state),
        *_list_conflict_warnings(state.config),
        *remarks,
        *list_disk_mismatches(group_storage_items(reports)),
        *_list_mixed_release_warnings(session, state),
        *list_rollout_warnings(state.rollout),
    )


def get_node_releases(session: Session) -> dict[NodeId, str]:
    """Return the release of each node that has sent a Hello, or "" for a release too old to report it."""
    return {hello.nodeid: hello.release for hello in session.hellos}


def list_failed_device_warnings(
    state: ClusterState, reports: tuple[CheckReport, ...], time_s: int
) -> Iterator[str]:
    """Yield a warning for each fence device that failed during real fencing, even if it responds to checks.

    Failures for current victims are reported with the victim instead. Manual fencing is skipped, since there is no
    device to repair.
    """
    steps = (step for node in state.config.nodes for method in node.methods for step in method.steps)
    manual_devices = {step.device for step in steps if agent_name(step.agent) in MANUAL}
    for failure in find_unresolved_failures(state.fence.device_failures, state.config.nodes, reports):
        if state.fence.victim(failure.nodeid) is None and failure.device not in manual_devices:
            times = "once" if failure.times == 1 else f"{failure.times} times in a row"
            yield (
                f'device "{failure.device}" failed to fence {state.name_of(failure.nodeid)} {times}, most '
                f"recently {format_time_ago(time_s - failure.at_s)}, from {state.name_of(failure.by)}: "
                f"{failure.said}; fix it, then run: standfast fence check"
            )


def format_time_ago(seconds: int) -> str:
    """Format an elapsed time, for example "5 min ago"."""
    return f"{format_rough_duration(seconds)} ago"


def format_rough_duration(seconds: int) -> str:
    """Format a duration in the largest unit that gives a value of at least 2."""
    for unit, length in (("days", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length} {unit}"
    return f"{max(1, seconds)} s"


@cache_by_identity
def _list_conflict_warnings(config: Cluster) -> tuple[str, ...]:
    return tuple(
        f"{' and '.join(holder.service for holder in holders)} have the same "
        f"{describe_exclusive_identifier(identifier)}, so only one of them runs; "
        "remove it from the others with: standfast resource remove"
        for identifier, holders in find_resource_conflicts(config.rm).items()
    )


def _list_handover_wait_warnings(state: ClusterState) -> Iterator[str]:
    """Yield a warning for each service that appears started and is waiting for a handover."""
    for record in state.services:
        is_marked = record.state is ServiceState.STARTED and (record.added_in or record.takes_from)
        if is_marked and (wait := describe_handover_wait(record, state)):
            yield f"{record.name}: it cannot change or fail over yet: it {wait}"


def _list_repeated_failures(state: ClusterState, time_s: int) -> Iterator[str]:
    for fail_count in state.fail_counts:
        record = state.service(fail_count.service)
        if record is None or record.state in INACTIVE_STATES or fail_count.times < REPEATED_FAILURES_MIN:
            continue
        if time_s - fail_count.last_s <= FAIL_COUNT_EXPIRY_S:
            yield f"{fail_count.service}: {_describe_repeated_failure(fail_count, state, time_s)}"


def _describe_repeated_failure(fail_count: FailCount, state: ClusterState, time_s: int) -> str:
    where = "" if fail_count.nodeid is None else f" on {state.name_of(fail_count.nodeid)}"
    return (
        f"it has failed {fail_count.times} times in {format_rough_duration(time_s - fail_count.since_s)}, most "
        f"recently {format_time_ago(time_s - fail_count.last_s)}{where}: {fail_count.text}"
    )


def _list_store_and_peer_warnings(state: ClusterState, me: NodeId) -> Iterator[str]:
    """Yield store errors and warnings about other nodes' services. Local services carry theirs in `ServiceStatus`."""
    for member in state.members:
        if member.store_error:
            yield f"{state.name_of(member.nodeid)}: operators' decisions cannot be stored: {member.store_error}"
        for remark in member.remarks:
            if remark.service and member.nodeid != me:
                yield f"{remark.service}: {remark.text}"


def _list_mixed_release_warnings(session: Session, state: ClusterState) -> Iterator[str]:
    found: dict[str, list[str]] = {}
    for nodeid, release in sorted(get_node_releases(session).items()):
        found.setdefault(release, []).append(state.name_of(nodeid))
    if len(found) > 1:
        parts = (
            f"{release or 'an earlier one'} on {', '.join(names)}" for release, names in sorted(found.items())
        )
        yield f"the nodes run different releases: {'; '.join(parts)}"
