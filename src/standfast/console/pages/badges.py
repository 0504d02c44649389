"""Status badges. Each has a symbol, a label and a colour, so that colour alone never conveys a state.

Pure.
"""

import re
from collections import Counter
from collections.abc import Iterable

from msgspec import Struct

from standfast.alerting.problem_builder import shorten_service_name
from standfast.alerting.service_summary import ServiceSummary, count_running_services, summarize_services
from standfast.alerting.verdict import Health, judge_health
from standfast.boot.server.boot_overview import BootCondition, NodeBoot
from standfast.cli.doctor.findings import Grade
from standfast.conf.instances import get_configured_name, get_copy_node, is_primary
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.work.boot_servers import BootServerPicture
from standfast.console.work.task import TaskState
from standfast.ids import ServiceName
from standfast.messages.instance_names import render_message
from standfast.wire.control.fencing import Proof
from standfast.wire.control.protocol import NodeStatus, ServiceStatus
from standfast.wire.health import CauseKind, NodeCondition, Problem, ServiceCondition, Severity
from standfast.wire.management.ricci import Daemon
from standfast.wire.readiness import Readiness
from standfast.wire.storage import Condition

SILENT_MS = 6_000  # older data is shown as stale


class Badge(Struct, frozen=True):
    """A status badge. `tone` selects its symbol and colour: good, busy, warn, bad, off, hint or unknown."""

    tone: str
    word: str


class BadgeCount(Struct, frozen=True):
    """The number of items that have a given badge."""

    badge: Badge
    number: int


READINESS_BADGES = {
    Readiness.READY: Badge("good", "Ready"),
    Readiness.NOT_READY: Badge("bad", "Not ready"),
    Readiness.UNKNOWN: Badge("unknown", "Unknown"),
    None: Badge("off", "Not eligible"),
}
SEVERITIES = {
    Severity.DOWN: Badge("bad", "Down"),
    Severity.DANGER: Badge("warn", "At risk"),
    Severity.HINT: Badge("hint", "Notice"),
}
HEALTH = {  # the badge of an outage counts the services instead
    Health.NO_QUORUM: Badge("bad", "No quorum"),
    Health.SYNCHRONIZING: Badge("busy", "Synchronizing"),
    Health.MAINTENANCE: Badge("hint", "Maintenance"),
    Health.AT_RISK: SEVERITIES[Severity.DANGER],
    Health.TRANSITION: Badge("busy", "In transition"),
    Health.PLANNED_OUTAGE: Badge("hint", "Planned outage"),
    Health.HEALTHY: Badge("good", "Healthy"),
}

GRADES = {
    Grade.OK: Badge("good", "healthy"),
    Grade.WARNING: Badge("warn", "warning"),
    Grade.ERROR: Badge("bad", "error"),
}
PROOFS = {  # worst first
    Proof.FAILED: Badge("bad", "failed"),
    Proof.UNPROVEN: Badge("warn", "unproven"),
    Proof.PROVEN: Badge("good", "proven"),
}

TASKS = {
    TaskState.RUNNING: Badge("busy", "Running"),
    TaskState.DONE: Badge("good", "Done"),
    TaskState.FAILED: Badge("bad", "Failed"),
    TaskState.LOST: Badge("unknown", "Interrupted"),
}

BOOT_CONDITIONS: dict[str, Badge] = {
    BootCondition.NEW: Badge("off", "not booted"),
    BootCondition.BOOTING: Badge("busy", "booting"),
    BootCondition.FAILED: Badge("bad", "failed"),
    BootCondition.STALLED: Badge("bad", "stalled"),
    BootCondition.MEMBER: Badge("good", "running"),
    BootCondition.UNREACHABLE: Badge("warn", "unreachable"),
    BootCondition.NO_QUORUM: Badge("bad", "no quorum"),
    BootCondition.STOPPED: Badge("warn", "stopped"),
    BootCondition.OFF: Badge("off", "powered off"),
    BootCondition.SILENT: Badge("bad", "not responding"),
    BootCondition.PENDING: Badge("warn", "not yet added"),
    BootCondition.REMOVED: Badge("off", "removed"),
}
PROGRAMS = {True: Badge("good", "running"), False: Badge("bad", "not running")}

_SERVICE_TONES: dict[str, str] = {
    ServiceCondition.RUNNING: "good",
    ServiceCondition.STARTING: "busy",
    ServiceCondition.STOPPING: "busy",
    ServiceCondition.WAITING: "bad",
    ServiceCondition.STOPPED: "bad",
    ServiceCondition.FAILED: "bad",
    ServiceCondition.DISABLED: "off",
}
_NODE_TONES: dict[str, str] = {
    NodeCondition.ONLINE: "good",
    NodeCondition.STANDBY: "hint",
    NodeCondition.MAINTENANCE: "hint",
    NodeCondition.OFFLINE: "bad",
    NodeCondition.LOST: "bad",
}
_STORAGE: dict[str, str] = {
    Condition.OK: "good",
    Condition.INACTIVE: "off",
    Condition.DEGRADED: "warn",
    Condition.BLOCKED: "bad",
    Condition.FAILED: "bad",
}
TONES = ("bad", "warn", "busy", "unknown", "good", "hint", "off")  # the most urgent first


def get_problem_badge(problem: Problem) -> Badge:
    """Return the badge for a problem's severity. Planned work has one of its own."""
    return Badge("hint", "Planned") if problem.planned else SEVERITIES[problem.severity]


def get_service_badge(service: ServiceSummary | ServiceStatus) -> Badge:
    """Return the badge of a service or an instance: its condition, followed by marks such as "degraded" and "frozen"."""
    condition = service.condition or ServiceCondition.UNKNOWN.value
    tone = _SERVICE_TONES.get(condition, "unknown")
    is_idle = isinstance(service, ServiceStatus) and service.idle
    is_degraded = (
        service.degraded if isinstance(service, ServiceSummary) else service.partial and tone == "good"
    )
    if condition == ServiceCondition.STOPPED and (service.planned or is_idle):
        tone = "off"
    elif condition == ServiceCondition.WAITING and (service.planned or _has_cause(service, CauseKind.PROBE)):
        tone = "busy"
    elif tone == "good" and (service.frozen or (is_degraded and not service.planned)):
        tone = "warn"
    marks = (mark for mark, is_set in (("degraded", is_degraded), ("frozen", service.frozen)) if is_set)
    if outages := [endpoint.is_outage for endpoint in service.endpoints if endpoint.has_problem]:
        tone = "bad" if sum(outages) == len(service.endpoints) and not service.frozen else "warn"
        condition += ", not answering" if any(outages) else ", unverified"
    elif any(resource.is_outage for resource in service.resources):
        tone, condition = "bad", f"{condition}, not answering"
    elif tone == "good" and not is_degraded and any(resource.problem for resource in service.resources):
        tone, condition = "warn", f"{condition}, degraded"
    elif tone == "good" and any(endpoint.is_pending for endpoint in service.endpoints):
        tone, condition = "busy", f"{condition}, no answer yet"
    return Badge(tone, ", ".join((condition, *marks)))


def _has_cause(service: ServiceSummary | ServiceStatus, kind: CauseKind) -> bool:
    return service.cause is not None and service.cause.kind == kind


def get_resource_badge(service: ServiceStatus, kind: str, name: str) -> Badge:
    """Return a resource's badge. Nodes report whole services, so it follows from the service's condition and cause."""
    is_whole, cause = service.condition == ServiceCondition.RUNNING and not service.partial, service.cause
    if service.is_warming_up and service.condition == ServiceCondition.STARTING:
        return Badge("busy", "starting")
    if not is_whole and cause and (cause.resource_type, cause.resource) == (kind, name):
        return Badge("bad", "failed")
    if is_whole and not service.frozen:
        return Badge("good", "running")
    is_stopped = service.state in ("stopped", "disabled") and not (
        service.under_way or service.unconfirmed_on
    )
    return Badge("off", "stopped") if is_stopped and not service.frozen else Badge("unknown", "unknown")


def get_storage_badge(condition: str) -> Badge:
    """Return the badge for the condition of a storage item."""
    return Badge(_STORAGE.get(condition, "unknown"), condition)


def get_node_badge(node: NodePicture, status: NodeStatus | None) -> Badge:
    """Return a node's badge. Without a cluster status, only the node's own report is known."""
    if status is None:
        return (
            Badge("unknown", "unknown") if node.daemon is None else Badge("bad", NodeCondition.OFFLINE.value)
        )
    tone = _NODE_TONES.get(status.condition, "unknown")
    if status.condition == NodeCondition.OFFLINE and status.drained and not status.was_fenced:
        tone = "off"
    elif tone == "good" and (status.silent_s or node.daemon is Daemon.SILENT):
        tone = "unknown"
    elif tone == "good" and not status.manager:
        tone = "warn"
    if status.impairment and status.online and tone not in ("bad", "unknown"):
        return Badge("warn", f"{status.condition}, impaired")
    return Badge(tone, status.condition or "unknown")


def find_node_status(cluster: ClusterPicture, node: str) -> NodeStatus | None:
    """Return a node's entry in the cluster status, or None."""
    nodes = cluster.status.nodes if cluster.status else ()
    return next((node_status for node_status in nodes if node_status.name == node), None)


def is_silent(node: NodePicture, now_ms: int) -> bool:
    """Whether a node has stopped reporting. For a node that never reported, the other nodes' reports apply."""
    return 0 < node.heard_ms < now_ms - SILENT_MS


def judge_cluster(cluster: ClusterPicture) -> Health | None:
    """Return the verdict on a cluster, including the problems that only the console sees; None without a status."""
    if cluster.status is None:
        return None
    return judge_health(cluster.status, summarize_services(cluster.status), cluster.problems)


def get_cluster_badge(cluster: ClusterPicture, now_ms: int) -> Badge:
    """Return a cluster's badge, which reflects its worst problem."""
    if cluster.status is None:
        is_heard = any(node.daemon is not None for node in cluster.nodes)
        return Badge("bad", "Not running") if is_heard else Badge("unknown", "Unreachable")
    if now_ms - cluster.seen_ms > SILENT_MS:
        return Badge("unknown", "Stale")
    services = summarize_services(cluster.status)
    if badge := HEALTH.get(judge_health(cluster.status, services, cluster.problems)):
        return badge
    running, enabled = count_running_services(services)
    down = enabled - running
    return Badge("bad", f"{down} {'service' if down == 1 else 'services'} down" if down else "Critical")


def count_service_badges(services: Iterable[ServiceSummary]) -> tuple[BadgeCount, ...]:
    """Count the services that have the same badge, worst first."""
    found = Counter(map(get_service_badge, services))
    return tuple(
        BadgeCount(badge, number)
        for badge, number in sorted(found.items(), key=lambda pair: (TONES.index(pair[0].tone), pair[0].word))
    )


def get_boot_stage_badge(node: NodeBoot) -> Badge:
    """Return the badge for a diskless machine's condition."""
    return BOOT_CONDITIONS.get(node.condition, Badge("unknown", "unknown"))


def get_boot_server_badge(server: BootServerPicture) -> Badge:
    """Return a boot server's badge."""
    if server.fault:
        return Badge("unknown", "unreachable")
    if not all(program.runs for program in server.status.programs):
        return Badge("bad", "not serving")
    conditions = (get_boot_stage_badge(node) for node in server.status.nodes)
    if server.status.problems or any(badge.tone == "bad" for badge in conditions):
        return Badge("warn", "needs attention")
    return Badge("warn", "unknown clients") if server.status.unknown else Badge("good", "healthy")


def make_natural_key(text: str) -> list[tuple[int, str]]:
    """Return a sort key that ignores case and orders numbers by value, so that app2 precedes app100."""
    parts = re.split(r"0*([0-9]+)", text.casefold())
    return [(len(part) if index % 2 else 0, part) for index, part in enumerate(parts)]


def label_service(name: str) -> str:
    """Return the name of a service or instance for display, such as "web", "web on vapp1" or "the primary of db"."""
    label = shorten_service_name(get_configured_name(ServiceName(name)))
    if node := get_copy_node(name):
        return f"{label} on {node}"
    return f"the primary of {label}" if is_primary(name) and ":" in name else label


def label_services_in(text: str) -> str:
    """Return a node's sentence with labels for the names of services and instances, and causes in plain words."""
    return render_message(text, label_service)
