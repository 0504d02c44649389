"""A node's Prometheus metrics. Unknown values are omitted, never reported stale.

Pure.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping

from standfast.alerting.prometheus_format import (
    CLUSTER_METRICS,
    Sample,
    build_cluster_samples,
    render_exposition,
)
from standfast.alerting.status_problems import describe_node_state
from standfast.conf.syntax.attribute_syntax import parse_number
from standfast.monitoring.daemon_poll import PollResult, get_local_node_name
from standfast.monitoring.history_metrics import (
    PAST_METRICS,
    HistoryStatistics,
    build_history_samples,
    is_fenced_outcome,
)
from standfast.wire.control.fencing import FenceReport, PathReport, Proof
from standfast.wire.control.monitoring import Monitoring
from standfast.wire.control.protocol import Status
from standfast.wire.control.replicas import FailoverRisk
from standfast.wire.control.status_rows import collect_node_attributes, get_actual_state, list_all_rows
from standfast.wire.endpoints import CheckOutcome, EndpointCondition
from standfast.wire.health import Check, NodeCondition
from standfast.wire.management.ricci import Daemon
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.storage_overview import group_storage_items

METRICS = {
    "standfast_daemon_up": "1 if this node's daemon responds",
    "standfast_daemon_state": "1 for the daemon's current state: running, down or silent (hung)",
    "standfast_daemon_answer_seconds": "response time of the daemon",
    "standfast_daemon_info": "always 1; labels give the node name, release and engine",
    **CLUSTER_METRICS,
    "standfast_cluster_votes": "current votes",
    "standfast_cluster_votes_expected": "expected votes",
    "standfast_cluster_votes_needed": "votes required for quorum",
    "standfast_quorum_device_votes": "the votes that the quorum device gives this node",
    "standfast_quorum_device_votes_expected": "the votes that the quorum device should give",
    "standfast_health_warnings": "the number of current warnings of a health check on a node",
    "standfast_storage_ok": "1 if a shared disk, lockspace, volume group or mount has no problem on the node",
    "standfast_storage_condition": "always 1; the condition label gives the item's condition on the node",
    "standfast_gfs2_journals": "number of journals, and so of nodes that can mount the file system",
    "standfast_locks_held": "granted requests for application locks",
    "standfast_locks_waiting": "waiting requests for application locks",
    "standfast_locks_paused": "1 if no application lock can be granted, for example until a node is fenced",
    "standfast_cluster_config_version": "active version of cluster.conf",
    "standfast_cluster_maintenance": "1 if the cluster is in maintenance mode",
    "standfast_cluster_locked": "1 if services are locked and cannot start",
    "standfast_node_online": "1 if the node is online",
    "standfast_node_votes": "the node's votes",
    "standfast_node_drained": "1 if the node is drained (in standby)",
    "standfast_node_victim": "1 if fencing of the node is pending",
    "standfast_node_coordinator": "1 if the node is the coordinator",
    "standfast_node_attribute": "the value of a numeric node attribute",
    "standfast_node_capacity": "an amount of the node's capacity",
    "standfast_node_capacity_used": "the demand of the services on the node",
    "standfast_service_state": "always 1; the state label gives the state, as in standfast status --json",
    "standfast_service_owner": "always 1; the node label gives the service's owner",
    "standfast_service_frozen": "1 if the service is frozen",
    "standfast_service_partial": "1 if the service is only partially running",
    "standfast_service_restarts": "local restarts since the service's last normal start",
    "standfast_endpoint_up": "1 if the endpoint answers, 0 if clients are not served; absent while that is uncertain",
    "standfast_endpoint_condition": "always 1; the condition label gives the endpoint's condition",
    "standfast_endpoint_check_ok": "1 if the endpoint passes the check of the node in the label",
    "standfast_resource_serving": "0 if a running resource reports that it serves no client, 1 for any other report",
    "standfast_resource_part_ok": "0 if a part of a resource, such as a real server, has failed",
    "standfast_resource_part_state": "always 1; the state label gives the state of the part",
    "standfast_directory_lag_seconds": "how far the node's copy of a directory is behind, rounded down to 5 s",
    "standfast_replica_term": "the number of the replicated clone's term, which grows with each promotion",
    "standfast_replica_standby_cluster": "1 if the clone follows an upstream, and so has no primary",
    "standfast_replica_failover": "1 for what a failover would mean now: safe, lossy or unavailable",
    "standfast_replica_state": "always 1; the state label gives the state of the node's copy",
    "standfast_replica_synchronous": "1 if the node's copy is a synchronous standby",
    "standfast_replica_position_bytes": "the end of the copy's log",
    "standfast_replica_lag_bytes": "how far the standby's log is behind the primary's, or the upstream's",
    "standfast_replica_lag_seconds": "how far the standby's replay is behind the primary",
    "standfast_replica_replay_lag_bytes": "how much of its log the standby has not applied",
    "standfast_replica_pending_restart": "the number of the copy's settings that need a restart",
    **PAST_METRICS,
    "standfast_node_last_fencing_seconds": "time from the node's last failure until it was fenced",
    "standfast_node_fence_configured": "1 if the node has a fence method",
    "standfast_node_fence_exempt": "1 if the node has no fence method, and nothing requires one",
    "standfast_fence_alarms": "number of warnings about failing fence devices",
    "standfast_fence_device_ok": "1 if the node's fence device passed its last check, and has not failed since",
    "standfast_fence_device_check_seconds": "duration of the last fence device check",
    "standfast_fence_device_check_timestamp_seconds": "Unix time of the last fence device check",
    "standfast_link_connected": "1 if the corosync link from this node to the peer is up",
    "standfast_link_latency_seconds": "average latency of a connected link",
    "standfast_link_downs_total": "number of link failures since corosync started",
}


def render_node_metrics(look: PollResult, past: HistoryStatistics | None, now_ms: int) -> str:
    """Return the metrics page. `past` is None if the event log is unavailable."""
    return render_exposition(METRICS, _build_samples(look, past, now_ms))


def _build_samples(look: PollResult, past: HistoryStatistics | None, now_ms: int) -> Iterator[Sample]:
    # No "cluster" label: it comes from the daemon, and these series must not change when the daemon dies.
    yield "standfast_daemon_up", {}, look.daemon is Daemon.RUNNING
    for state in Daemon:
        yield "standfast_daemon_state", {"state": state.value}, look.daemon is state
    yield "standfast_daemon_answer_seconds", {}, round(look.took_s, 4)
    if look.status is None:
        return
    status = look.status
    cluster = {"cluster": status.cluster}
    if look.report is not None:
        about = {
            "node": get_local_node_name(status),
            "release": look.report.version,
            "engine": look.report.engine,
        }
        yield "standfast_daemon_info", {**cluster, **about}, 1
    yield from build_cluster_samples(
        status.cluster,
        status,
        seen_ms=now_ms,
        problems=status.problems or (),
        nodes={node.name: describe_node_state(node, quorate=status.quorate) for node in status.nodes},
    )
    yield from _build_membership_samples(status, cluster)
    yield from _build_warning_samples(status, cluster)
    yield from _build_storage_samples(status, cluster)
    if look.monitoring is not None:
        yield from _build_link_samples(look.monitoring, {**cluster, "node": get_local_node_name(status)})
    if status.services is None:  # inquorate or joining: the node's copy of the cluster state is stale
        return
    yield from _build_state_samples(status, cluster)
    yield from _build_endpoint_samples(status, cluster)
    yield from _build_resource_samples(status, cluster)
    yield from _build_replica_samples(status, cluster)
    if look.fencing is not None:
        yield from _build_fencing_samples(look.fencing, cluster)
    if past is not None:
        yield from build_history_samples(past, status, now_ms)


def _build_membership_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    yield "standfast_cluster_config_version", cluster, status.config_version
    if status.election is not None:
        yield "standfast_cluster_votes", cluster, status.election.total_votes
        yield "standfast_cluster_votes_expected", cluster, status.election.expected_votes
        yield "standfast_cluster_votes_needed", cluster, status.election.quorum
        if status.election.device_votes_expected:
            yield "standfast_quorum_device_votes", cluster, status.election.device_votes
            yield "standfast_quorum_device_votes_expected", cluster, status.election.device_votes_expected
    for node in status.nodes:
        labels = {**cluster, "node": node.name}
        yield "standfast_node_online", labels, node.online
        yield "standfast_node_votes", labels, node.membership.votes


def _build_warning_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    """Yield a series for every check of this node, and for the failing checks of other nodes."""
    checks = (check for check in Check if check is not Check.STORAGE or status.storage)
    counts = Counter({(get_local_node_name(status), check.value): 0 for check in checks})
    counts.update((warning.node, warning.check) for warning in status.health if warning.check)
    for (node, check), count in counts.items():
        yield "standfast_health_warnings", {**cluster, "node": node, "check": check}, count


def _build_storage_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    for shared in group_storage_items(status.storage):
        for node, item in shared.nodes.items():
            labels = {**cluster, "node": node, "kind": item.kind, "name": item.name}
            yield "standfast_storage_ok", labels, not item.has_problem
            yield "standfast_storage_condition", {**labels, "condition": item.condition}, 1
        if journals := max(item.journals for item in shared.nodes.values()):
            yield "standfast_gfs2_journals", {**cluster, "name": shared.name}, journals
    if status.locks is not None:
        yield "standfast_locks_held", cluster, status.locks.held
        yield "standfast_locks_waiting", cluster, status.locks.waiting
        yield "standfast_locks_paused", cluster, bool(status.locks.blocked)


def _build_state_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    yield "standfast_cluster_maintenance", cluster, status.maintenance is not None
    yield "standfast_cluster_locked", cluster, status.locked
    for node in status.nodes:
        labels = {**cluster, "node": node.name}
        yield "standfast_node_drained", labels, node.drained
        yield "standfast_node_victim", labels, node.victim
        yield "standfast_node_coordinator", labels, node.decides
        for name, value in collect_node_attributes(status, node.name).items():
            if (number := parse_number(value)) is not None:
                yield "standfast_node_attribute", {**labels, "attribute": name}, number
    for usage in status.capacity:
        labels = {**cluster, "node": usage.node, "name": usage.name}
        yield "standfast_node_capacity", labels, usage.total
        yield "standfast_node_capacity_used", labels, usage.used
    for service in list_all_rows(status):
        labels = {**cluster, "service": service.name}
        yield "standfast_service_state", {**labels, "state": get_actual_state(service)}, 1
        if service.owner is not None:
            yield "standfast_service_owner", {**labels, "node": service.owner}, 1
        yield "standfast_service_frozen", labels, service.frozen
        yield "standfast_service_partial", labels, service.partial
        yield "standfast_service_restarts", labels, service.restarts


def _build_resource_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    for service in status.services or ():
        for state in service.resources:
            labels = {**cluster, "service": service.name, "resource": state.resource}
            yield "standfast_resource_serving", labels, not state.is_outage
            for part in state.parts:
                yield "standfast_resource_part_ok", {**labels, "part": part.name}, not part.has_failed
                yield "standfast_resource_part_state", {**labels, "part": part.name, "state": part.state}, 1
                if part.lag_s is not None:
                    yield "standfast_directory_lag_seconds", {**labels, "node": part.name}, part.lag_s


def _build_endpoint_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    for service in status.services or ():
        for endpoint in service.endpoints:
            labels = {**cluster, "service": service.name, "name": endpoint.name}
            yield "standfast_endpoint_condition", {**labels, "condition": endpoint.condition}, 1
            if endpoint.is_outage or endpoint.condition == EndpointCondition.ANSWERS:
                yield "standfast_endpoint_up", labels, not endpoint.is_outage
            for check in (check for check in endpoint.checks if check.outcome):
                yield (
                    "standfast_endpoint_check_ok",
                    {**labels, "node": check.node},
                    check.outcome == CheckOutcome.PASSED,
                )


def _build_replica_samples(status: Status, cluster: Mapping[str, str]) -> Iterator[Sample]:
    running = {str(clone.name): clone.copies for clone in status.clones}
    lost = {node.name for node in status.nodes if node.condition == NodeCondition.LOST}
    for clone in status.replicas:
        service = {**cluster, "service": clone.service}
        yield "standfast_replica_term", service, clone.term
        yield "standfast_replica_standby_cluster", service, bool(clone.upstream)
        for risk in () if clone.upstream else FailoverRisk:
            yield "standfast_replica_failover", {**service, "risk": risk.value}, clone.failover is risk
        for copy in clone.copies:
            if copy.node in lost and copy.node not in running.get(clone.service, ()):
                continue  # its last report is stale
            labels, report = {**service, "node": copy.node}, copy.report
            yield (
                "standfast_replica_state",
                {**labels, "state": report.state.value if report else "stopped"},
                1,
            )
            yield "standfast_replica_synchronous", labels, copy.is_synchronous
            if copy.lag is not None:
                yield "standfast_replica_lag_bytes", labels, copy.lag
            if copy.lag_s is not None:
                yield "standfast_replica_lag_seconds", labels, copy.lag_s
            if report and report.history and (report.position or report.state is not ReplicaState.RECOVERING):
                yield "standfast_replica_position_bytes", labels, report.position
                yield "standfast_replica_replay_lag_bytes", labels, report.replay_lag
                yield "standfast_replica_pending_restart", labels, len(report.pending_restart)


def _build_fencing_samples(report: FenceReport, cluster: Mapping[str, str]) -> Iterator[Sample]:
    yield "standfast_fence_alarms", cluster, len(report.alarms)
    history = sorted(report.history, key=lambda done: done.ended_s)
    last = {done.victim: done for done in history if is_fenced_outcome(done.how)}
    for node in report.nodes:
        labels = {**cluster, "node": node.name}
        yield "standfast_node_fence_configured", labels, node.has_methods
        yield "standfast_node_fence_exempt", labels, node.is_exempt
        if node.name in last:
            yield "standfast_node_last_fencing_seconds", labels, last[node.name].took_ms / 1000
    # A node may use one device several times, e.g. for two power supplies, but each series must be unique.
    checks: defaultdict[tuple[str, str, str], list[PathReport]] = defaultdict(list)
    for check in report.paths:
        checks[check.victim, check.path.device, check.by].append(check)
    for (victim, device, by), own in checks.items():
        labels = {**cluster, "node": victim, "device": device, "checker": by}
        yield (
            "standfast_fence_device_ok",
            labels,
            all(path_report.path.proof is not Proof.FAILED for path_report in own),
        )
        yield (
            "standfast_fence_device_check_seconds",
            labels,
            max(path_report.path.ms for path_report in own) / 1000,
        )
        yield (
            "standfast_fence_device_check_timestamp_seconds",
            labels,
            min(path_report.at_s for path_report in own),
        )


def _build_link_samples(monitoring: Monitoring, node: Mapping[str, str]) -> Iterator[Sample]:
    for link in monitoring.links:
        labels = {**node, "peer": link.node, "link": str(link.number)}
        yield "standfast_link_connected", labels, link.connected
        yield "standfast_link_downs_total", labels, link.downs
        if link.connected:
            yield "standfast_link_latency_seconds", labels, link.latency_us / 1_000_000
