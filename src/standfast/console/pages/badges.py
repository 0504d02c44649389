"""Status badges. Each has a symbol, a label and a colour, so that colour alone never conveys a state.

Pure.
"""

import re
from collections.abc import Collection, Iterable

from msgspec import Struct

from standfast.alerting.problem_causes import find_agent_failure
from standfast.boot.server.boot_overview import NodeBoot
from standfast.boot.stages import FAILED, JOINED
from standfast.cli.doctor.findings import Grade
from standfast.conf.instances import get_configured_name, get_copy_node, is_primary
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.work.boot_servers import BootServerPicture
from standfast.console.work.task import TaskState
from standfast.ids import ServiceName
from standfast.wire.control import CloneStatus, NodeStatus, ServiceStatus
from standfast.wire.fencing import Proof
from standfast.wire.health import Severity
from standfast.wire.ricci import Daemon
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


SEVERITIES = {
    Severity.DOWN: Badge("bad", "Down"),
    Severity.DANGER: Badge("warn", "At risk"),
    Severity.HINT: Badge("hint", "Notice"),
}

GRADES = {
    Grade.OK: Badge("good", "healthy"),
    Grade.WARNING: Badge("warn", "warning"),
    Grade.ERROR: Badge("bad", "error"),
}
PROOFS = {  # worst first
    Proof.FAILED: Badge("bad", "would fail"),
    Proof.UNPROVEN: Badge("warn", "unproven"),
    Proof.PROVEN: Badge("good", "responding"),
}

TASKS = {
    TaskState.RUNNING: Badge("busy", "Running"),
    TaskState.DONE: Badge("good", "Done"),
    TaskState.FAILED: Badge("bad", "Failed"),
    TaskState.LOST: Badge("unknown", "Interrupted"),
}

STAGES = {  # of a machine's boot; "" has none yet
    "": Badge("off", "not booted"),
    JOINED: Badge("good", "running"),
    FAILED: Badge("bad", "failed"),
}
PROGRAMS = {True: Badge("good", "running"), False: Badge("bad", "not running")}

_SERVICES = {
    "started": "good",
    "starting": "busy",
    "stopping": "busy",
    "migrating": "busy",
    "recovering": "busy",
    "recoverable": "busy",
    "stopped": "warn",
    "failed": "bad",
    "disabled": "off",
}
_STORAGE: dict[str, str] = {
    Condition.OK: "good",
    Condition.INACTIVE: "off",
    Condition.DEGRADED: "warn",
    Condition.BLOCKED: "bad",
    Condition.FAILED: "bad",
}
TONES = ("bad", "warn", "busy", "unknown", "good", "off")  # the most urgent first


def get_service_badge(service: ServiceStatus, lost_nodes: Collection[str] = ()) -> Badge:
    """Return a service's badge. The label of a frozen service shows both its state and that it is frozen."""
    tone = _SERVICES.get(service.state, "unknown")
    word = service.state
    if service.owner in lost_nodes and service.state != "failed":
        tone, word = "bad", "node lost"
    elif service.partial and service.state == "started":
        tone, word = "warn", "partially started"
    elif service.idle:
        tone, word = "off", "idle"
    elif isinstance(service, CloneStatus) and service.state == "started":
        if service.primaries_wanted and not service.primaries:
            tone, word = "bad", "no primary"
        elif len(service.copies) < service.copies_wanted or len(service.primaries) < service.primaries_wanted:
            tone, word = "warn", "degraded"
    if service.frozen:
        tone, word = ("warn" if tone == "good" else tone), f"{word}, frozen"
    return Badge(tone, word)


def get_resource_badge(service: ServiceStatus, lost_nodes: Collection[str], kind: str, name: str) -> Badge:
    """Return a resource's badge. Nodes report whole services, so it follows from the service's state and failure."""
    is_whole = service.state == "started" and not service.partial
    failure = None if is_whole else find_agent_failure(service.because)
    if failure and (failure.type, failure.name) == (kind, name):
        return Badge("bad", "failed")
    if service.frozen:
        return Badge("unknown", "not monitored")
    if is_whole and service.owner not in lost_nodes:
        return Badge("good", "running")
    if service.state in ("stopped", "disabled") and not (service.under_way or service.unconfirmed_on):
        return Badge("off", "stopped")
    return Badge("unknown", "unknown")


def get_storage_badge(condition: str) -> Badge:
    """Return the badge for the condition of a storage item."""
    return Badge(_STORAGE.get(condition, "unknown"), condition)


def get_node_badge(node: NodePicture, status: NodeStatus | None) -> Badge:
    """Return a node's badge, labelled with its `state` and coloured according to the cluster status."""
    if status is None:
        return Badge("bad" if node.daemon is Daemon.DOWN else "unknown", node.state)
    if status.victim:
        return Badge("bad", node.state)
    if not status.online or not status.manager:
        return Badge("off" if status.membership.state == "leaving" else "bad", node.state)
    if status.silent_s or node.daemon is Daemon.SILENT:
        return Badge("unknown", node.state)
    return Badge("warn" if status.drained else "good", node.state)


def find_node_status(cluster: ClusterPicture, node: str) -> NodeStatus | None:
    """Return a node's entry in the cluster status, or None."""
    nodes = cluster.status.nodes if cluster.status else ()
    return next((one for one in nodes if one.name == node), None)


def is_silent(node: NodePicture, now_ms: int) -> bool:
    """Whether a node has stopped reporting. For a node that never reported, the other nodes' reports apply."""
    return 0 < node.heard_ms < now_ms - SILENT_MS


def get_cluster_badge(cluster: ClusterPicture, now_ms: int) -> Badge:
    """Return a cluster's badge, which reflects its worst problem."""
    if cluster.status is None:
        is_heard = any(node.daemon is not None for node in cluster.nodes)
        return Badge("bad", "Not running") if is_heard else Badge("unknown", "Unreachable")
    if now_ms - cluster.seen_ms > SILENT_MS:
        return Badge("unknown", "Stale")
    if not cluster.quorate:
        return Badge("bad", "No quorum")
    if not cluster.problems:
        return Badge("good", "Healthy")
    running, enabled = count_running_services(cluster)
    if cluster.problems[0].severity is not Severity.DOWN or (enabled and not running):
        return SEVERITIES[cluster.problems[0].severity]
    return Badge("bad", f"Degraded: {running} of {enabled} running" if running < enabled else "Degraded")


def count_running_services(cluster: ClusterPicture) -> tuple[int, int]:
    """Return how many services run, and how many are enabled. A clone that lacks its primary does not count as running."""
    lost = cluster.lost_nodes
    enabled = [one for one in cluster.configured_services if one.state != "disabled" and not one.idle]
    running = sum(
        one.state in ("started", "migrating") and get_service_badge(one, lost).tone != "bad"
        for one in enabled
    )
    return running, len(enabled)


def count_badges(badges: Iterable[Badge]) -> tuple[BadgeCount, ...]:
    """Count identical badges, worst first."""
    found: dict[Badge, int] = {}
    for badge in badges:
        found[badge] = found.get(badge, 0) + 1
    return tuple(
        BadgeCount(badge, number)
        for badge, number in sorted(found.items(), key=lambda pair: (TONES.index(pair[0].tone), pair[0].word))
    )


def get_boot_stage_badge(node: NodeBoot) -> Badge:
    """Return the badge for a diskless machine's boot stage."""
    return STAGES.get(node.stage, Badge("busy", "booting"))


def get_boot_server_badge(server: BootServerPicture) -> Badge:
    """Return a boot server's badge."""
    if server.fault:
        return Badge("unknown", "unreachable")
    if not all(program.runs for program in server.status.programs):
        return Badge("bad", "not serving")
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


def shorten_service_name(service: str) -> str:
    """Return a service's name as people say it: without "service:", but with "vm:"."""
    return service.removeprefix("service:")
