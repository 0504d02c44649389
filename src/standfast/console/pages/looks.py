"""How a state looks: a symbol, a word and a tone, so that none is told by its colour alone.

Pure.
"""

from collections.abc import Iterable

from msgspec import Struct

from standfast.alerting.problem import Severity
from standfast.boot.server.boot_overview import NodeBoot
from standfast.boot.stages import FAILED, JOINED
from standfast.cli.doctor.findings import Grade
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.work.boot_servers import BootServerPicture
from standfast.console.work.task import TaskState
from standfast.wire.control import NodeStatus, ServiceStatus
from standfast.wire.fencing import Proof
from standfast.wire.ricci import Daemon

SILENT_MS = 6_000  # what is older than this may not be so any more


class Look(Struct, frozen=True):
    """`tone` is one of good, busy, warn, bad, off, hint and unknown: the names of the symbols, and of the colours."""

    tone: str
    word: str


class Count(Struct, frozen=True):
    """So many things look like that."""

    look: Look
    number: int


SEVERITIES = {
    Severity.DOWN: Look("bad", "Down"),
    Severity.DANGER: Look("warn", "At risk"),
    Severity.HINT: Look("hint", "Can wait"),
}

GRADES = {
    Grade.OK: Look("good", "well"),
    Grade.WARNING: Look("warn", "warning"),
    Grade.ERROR: Look("bad", "error"),
}
PROOFS = {  # worst first
    Proof.FAILED: Look("bad", "would fail"),
    Proof.UNPROVEN: Look("warn", "unproven"),
    Proof.PROVEN: Look("good", "answers"),
}

TASKS = {
    TaskState.RUNNING: Look("busy", "Under way"),
    TaskState.DONE: Look("good", "Done"),
    TaskState.FAILED: Look("bad", "It did not end well"),
    TaskState.LOST: Look("unknown", "The node was lost meanwhile"),
}

STAGES = {  # of a machine's boot; "" has none yet
    "": Look("off", "not booted"),
    JOINED: Look("good", "runs"),
    FAILED: Look("bad", "fails"),
}
PROGRAMS = {True: Look("good", "runs"), False: Look("bad", "does not run")}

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
_TONES = ("bad", "warn", "busy", "unknown", "good", "off")  # in which order counts are shown


def service_look(service: ServiceStatus) -> Look:
    """Return the look of a service; a frozen one keeps its state's word, and says that it is frozen."""
    tone = _SERVICES.get(service.state, "unknown")
    word = service.state
    if service.partial and service.state == "started":
        tone, word = "warn", "started in part"
    if service.frozen:
        tone, word = ("warn" if tone == "good" else tone), f"{word}, frozen"
    return Look(tone, word)


def node_look(node: NodePicture, status: NodeStatus | None) -> Look:
    """Return the look of a node: `state` is the word, what the cluster says of it the tone."""
    if status is None:
        return Look("bad" if node.daemon is Daemon.DOWN else "unknown", node.state)
    if status.victim:
        return Look("bad", node.state)
    if not status.online or not status.manager:
        return Look("off" if status.membership.state == "leaving" else "bad", node.state)
    if status.silent_s or node.daemon is Daemon.SILENT:
        return Look("unknown", node.state)
    return Look("warn" if status.drained else "good", node.state)


def said_of(cluster: ClusterPicture, node: str) -> NodeStatus | None:
    """Return what the cluster says of a node."""
    nodes = cluster.status.nodes if cluster.status else ()
    return next((one for one in nodes if one.name == node), None)


def is_silent(node: NodePicture, now_ms: int) -> bool:
    """Whether a node that used to tell of itself has not for a while; of one that never did, the others speak."""
    return 0 < node.heard_ms < now_ms - SILENT_MS


def cluster_look(cluster: ClusterPicture, now_ms: int) -> Look:
    """Return the look of a whole cluster, in the words of its worst problem."""
    if cluster.status is None:
        is_heard = any(node.daemon is not None for node in cluster.nodes)
        return Look("bad", "does not run") if is_heard else Look("unknown", "nobody answers")
    if now_ms - cluster.seen_ms > SILENT_MS:
        return Look("unknown", "no news")
    if not cluster.quorate:
        return Look("bad", "no quorum")
    if not cluster.problems:
        return Look("good", "well")
    return SEVERITIES[cluster.problems[0].severity]


def counts(looks: Iterable[Look]) -> tuple[Count, ...]:
    """Return how many look alike, worst first."""
    found: dict[Look, int] = {}
    for look in looks:
        found[look] = found.get(look, 0) + 1
    return tuple(
        Count(look, number)
        for look, number in sorted(found.items(), key=lambda pair: (_TONES.index(pair[0].tone), pair[0].word))
    )


def stage_look(node: NodeBoot) -> Look:
    """Return the look of a machine that boots from the network."""
    return STAGES.get(node.stage, Look("busy", "boots"))


def boot_look(server: BootServerPicture) -> Look:
    """Return the look of a boot server."""
    if server.fault:
        return Look("unknown", "no answer")
    if not all(program.runs for program in server.status.programs):
        return Look("bad", "does not serve")
    return Look("warn", "asked by strangers") if server.status.unknown else Look("good", "well")


def by_need(services: Iterable[ServiceStatus]) -> list[ServiceStatus]:
    """Return services in the order in which somebody has to look after them, then by their names."""
    return sorted(services, key=lambda service: (_TONES.index(service_look(service).tone), service.name))


def short(service: str) -> str:
    """Return a service's name as people say it: without "service:", but with "vm:"."""
    return service.removeprefix("service:")
