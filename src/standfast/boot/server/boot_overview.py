"""Summarizes the present state of every node, and recommends an action for each problem.

A boot report only tells how far a node once got. So a node's own answer counts first, then its fence device, then the
other members' view, and the last report only explains why a silent node has not come up.
Pure.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from itertools import combinations

from msgspec import Struct

from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import (
    FAILED,
    JOINED,
    STAGES,
    BootProgress,
    describe_boot_loop,
    is_boot_in_progress,
)
from standfast.conf.model import Cluster
from standfast.wire.control.protocol import Status
from standfast.wire.health import ProblemKind

SETTLE_S = 60.0  # after it has joined, a node starts its services, and may be too busy to answer


class BootCondition(StrEnum):
    """The present state of a diskless node."""

    NEW = "new"  # it has never booted
    BOOTING = "booting"
    FAILED = "failed"  # it has reported why it cannot boot
    STALLED = "stalled"  # its boot has made no progress for a long time, or keeps restarting
    MEMBER = "member"
    UNREACHABLE = "unreachable"  # it is running, but does not answer the boot server
    NO_QUORUM = "no-quorum"
    STOPPED = "stopped"  # the machine answers, but not the cluster daemon
    OFF = "off"
    SILENT = "silent"  # it does not answer, and is not known to be off
    PENDING = "pending"  # only the boot server's cluster.conf lists it, and not yet the active one
    REMOVED = "removed"  # cluster.conf does not list it


_DOWN = (BootCondition.FAILED, BootCondition.STALLED, BootCondition.SILENT, BootCondition.STOPPED)
_PASSED_IN_REBOOT = (
    BootCondition.STOPPED,
    BootCondition.UNREACHABLE,
    BootCondition.SILENT,
    BootCondition.NO_QUORUM,
)
_REMEDIES = {  # {name} stands for the first of the nodes
    BootCondition.OFF: "Powered off: {list}. To switch them on: standfast boot node on {names}",
    BootCondition.SILENT: "Not responding: {list}. Unless they are booting now, their firmware has given up or they "
    "hang; reset them: standfast boot node reboot {names}",
    BootCondition.FAILED: "Failed to boot: {list}. They retry by themselves; for the cause, see: "
    "standfast boot node show {name}",
    BootCondition.STALLED: "Stalled while booting: {list}. To see why: standfast boot node console {name}; "
    "to try again: standfast boot node reboot {names}",
    BootCondition.STOPPED: "The cluster daemon is not running on {list}. Start it on each: "
    "standfast boot node login {name} -- standfast node start",
    BootCondition.NO_QUORUM: "Without quorum: {list}. To see which nodes are missing: "
    "standfast boot node login {name} -- standfast status",
    BootCondition.UNREACHABLE: "Not answering over SSH: {list}. They may run services, so do not "
    "reset them; to see why: standfast boot node console {name}",
}


class NodeObservation(Struct, frozen=True, kw_only=True):
    """What the boot server knows about one node."""

    boots: tuple[BootProgress, ...] = ()
    is_admitted: bool = False
    is_connected: bool = False  # the server has an open connection to it
    disconnected_at: float = 0.0  # Unix time at which that connection ended, or 0
    image: int | None = None  # the image that it runs; None if it has not answered
    status: Status | None = None  # from its own daemon
    refuses_ssh: bool = False


class SiteObservation(Struct, frozen=True, kw_only=True):
    """What the boot server knows about all nodes at the Unix time `now`."""

    nodes: Mapping[str, NodeObservation]
    cluster: Cluster | None = None  # the server's cluster.conf, if it is valid
    is_conf_edited: bool = False  # that file differs from the last one that the server has seen active
    power: Mapping[str, bool] = {}  # by lower-case name: whether the fence device reports the node as on
    now: float

    def find_quorate_status(self) -> tuple[str, Status] | None:
        """Return a node that has quorum, and its status. If several do, prefer one whose side runs services."""
        answers = ((name, node.status) for name, node in self.nodes.items())
        quorate = ((name, status) for name, status in answers if status and status.quorate)
        return max(quorate, key=lambda answer: _count_started_services(answer[1]), default=None)

    def list_separated_pairs(self) -> list[tuple[str, str]]:
        """Return the pairs of running nodes of which each counts the other as offline."""
        statuses = {name: node.status for name, node in self.nodes.items() if node.status}
        offline = {
            name: {node.name.lower() for node in status.nodes if not node.online}
            for name, status in statuses.items()
        }
        return [
            (first, second)
            for first, second in combinations(statuses, 2)
            if first.lower() in offline[second] and second.lower() in offline[first]
        ]

    def is_in_rollout(self, name: str) -> bool:
        """Whether a running rollout is updating this node, and the node has not failed meanwhile."""
        nodes = found[1].nodes if (found := self.find_quorate_status()) else ()
        return any(
            node.name.lower() == name.lower() and node.in_rollout and not (node.victim or node.was_fenced)
            for node in nodes
        )

    def has_stopped_rollout(self) -> bool:
        """Whether the cluster reports a rollout that needs an operator."""
        problems = found[1].problems if (found := self.find_quorate_status()) else None
        return any(problem.kind == ProblemKind.ROLLOUT and not problem.planned for problem in problems or ())


class NodeBoot(Struct, frozen=True, kw_only=True):
    """One node's state. `since` is the Unix time of its last report or of the loss of its connection, or 0."""

    name: str
    stage: str  # the last one that it has reached: a word of STAGES, "" for none yet
    says: str
    since: float
    took_s: float  # from its power-on to this stage
    image: int  # that it has booted, 0 for none
    next_image: int  # that it boots next
    condition: str = ""  # a BootCondition
    rollback: str = ""  # the commands that return to the earlier image, if the selected one may be broken


class ProgramState(Struct, frozen=True, kw_only=True):
    """One of the boot server's own programs, by its unit."""

    unit: str
    purpose: str
    runs: bool


class BootStatus(Struct, frozen=True, kw_only=True):
    """The output of `standfast boot status --json`. `unknown` has the MAC addresses of unlisted machines."""

    nodes: tuple[NodeBoot, ...] = ()
    unknown: tuple[str, ...] = ()
    programs: tuple[ProgramState, ...] = ()
    problems: tuple[str, ...] = ()  # of the server or the whole cluster, each with its remedy


def summarize_nodes(site: Site, seen: SiteObservation) -> tuple[NodeBoot, ...]:
    """Return a line for each node, in the order of the settings."""
    return tuple(_summarize_node(site, node, seen) for node in site.nodes)


def list_cluster_problems(seen: SiteObservation) -> Iterator[str]:
    """Describe a partition, a pending fencing, a stopped rollout and an inactive configuration, each with a remedy."""
    if pairs := seen.list_separated_pairs():
        yield (
            f"These nodes are running, but do not see each other: {'; '.join(map(' and '.join, pairs))}. Check the "
            f"network between them; for details, see: standfast boot node login {pairs[0][0]} -- standfast status"
        )
    if (found := seen.find_quorate_status()) is None:
        return
    member, status = found
    if victims := ", ".join(node.name for node in status.nodes if node.victim):
        yield (
            f"{member if pairs else 'The cluster'} is waiting to fence {victims}. For the next step, see: "
            f"standfast boot node login {member} -- standfast status"
        )
    if seen.has_stopped_rollout():
        yield f"A rollout has stopped. To see why: standfast boot node login {member} -- standfast cluster rollout"
    if seen.cluster is not None and (stored := seen.cluster.config_version) != status.config_version:
        action = "Activate it" if stored > status.config_version else "Store the active one"
        yield (
            f"Nodes would boot with version {stored} of cluster.conf, but version {status.config_version} is "
            f"active. {action}: standfast boot apply"
        )
    elif seen.is_conf_edited and seen.cluster is None:
        yield "This server's cluster.conf is invalid. To see why: standfast config check /etc/cluster/cluster.conf"
    elif seen.is_conf_edited:
        yield (
            "This server's cluster.conf has an edit that is not active. Raise its config_version, and run: "
            "standfast boot apply"
        )


def list_node_problems(lines: Sequence[NodeBoot]) -> Iterator[str]:
    """Yield a description and a remedy for each group of nodes that have booted before and are not members now."""
    if lines and all(line.condition == BootCondition.SILENT for line in lines):
        yield "No node responds. If clients are still served, reset nothing, and check this server's network"
    for condition, text in _REMEDIES.items():
        if names := [line.name for line in lines if line.condition == condition]:
            yield text.format(list=", ".join(names), names=" ".join(names), name=names[0])
    for image, command in {line.next_image: line.rollback for line in lines if line.rollback}.items():
        yield f"If image {image} is the cause, roll back: {command}"


def list_recommended_actions(status: BootStatus) -> tuple[str, ...]:
    """Return what is to be done, most urgent first."""
    lines, unknown = status.nodes, status.unknown
    actions: list[str] = []
    if stopped := [program.unit for program in status.programs if not program.runs]:
        actions.append(
            f"Machines cannot boot properly, because these are not running: {', '.join(stopped)}. Start "
            "them: standfast boot apply"
        )
    if any(not line.next_image for line in lines):
        actions.append("There is no image yet: standfast boot image build")
    actions += (*status.problems, *list_node_problems(lines))
    if removed := [line.name for line in lines if line.condition == BootCondition.REMOVED]:
        actions.append(
            f"Not in cluster.conf: {', '.join(removed)}. Remove them here too: "
            f"standfast boot node remove {' '.join(removed)}"
        )
    never = [line.name for line in lines if line.condition == BootCondition.NEW and line.next_image]
    if never:
        actions.append(
            f"Never booted from this server: {', '.join(never)}. If they are off, run: "
            f"standfast boot node on {' '.join(never)}"
        )
    suspect = {line.next_image for line in lines if line.rollback}
    members = (
        line for line in lines if line.condition == BootCondition.MEMBER and line.next_image not in suspect
    )
    if outdated := [
        line.name for line in members if line.next_image and line.image not in {0, line.next_image}
    ]:
        actions.append(
            f"Not running the selected image: {', '.join(outdated)}. Reboot them: standfast boot rollout"
        )
    if unknown:
        actions.append(
            f"Unlisted machines have requested an address: {', '.join(unknown)}. Add one: standfast boot "
            f"node add NAME --mac {unknown[0]}"
        )
    return tuple(actions)


def format_rollback_command(site: Site, node: BootNode, image: int) -> str:
    """Return the commands that take a node, and all that share its image selection, back to `image`."""
    if not node.image:
        return f"standfast boot image use {image} && standfast boot rollout"
    names = " ".join(other.name for other in site.nodes if other.image == node.image)
    target = "none" if image == site.image else image
    return f"standfast boot image pin {names} {target} && standfast boot rollout"


def compute_boot_time_spread_s(boots: Mapping[str, Sequence[BootProgress]]) -> float:
    """Return how far apart the slowest and the fastest boot were; a node that starts alone has to wait that long.

    The later stages do not count, because they wait for other nodes or for an operator.
    """
    took = [
        stage.uptime_s
        for each in boots.values()
        for boot in each
        for stage in boot.stages
        if stage.word == "root"
    ]
    return max(took) - min(took) if took else 0.0


def _summarize_node(site: Site, node: BootNode, seen: SiteObservation) -> NodeBoot:
    own, next_image = seen.nodes[node.name], site.get_next_boot_image(node)
    condition, says = _classify_node(node.name, seen)
    if condition in _PASSED_IN_REBOOT and seen.is_in_rollout(node.name):  # the rollout has its own timeout
        condition, says = BootCondition.BOOTING, "is rebooting for a rollout"
    last = own.boots[-1].last if own.boots else None
    stage, since = (last.word, last.at) if last else ("", 0.0)
    if condition in {BootCondition.OFF, BootCondition.SILENT}:
        since = own.disconnected_at if own.disconnected_at > since else 0.0
    is_suspect = _is_image_suspect(own, seen, condition, next_image)
    earlier = _find_earlier_image(own, seen, next_image) if is_suspect else 0
    return NodeBoot(
        name=node.name,
        stage=JOINED if condition is BootCondition.MEMBER else stage,
        says=says,
        since=since,
        took_s=last.uptime_s if last else 0.0,
        image=own.image or (own.boots[-1].image if own.boots else 0),
        next_image=next_image,
        condition=condition,
        rollback=format_rollback_command(site, node, earlier) if earlier else "",
    )


def _classify_node(name: str, seen: SiteObservation) -> tuple[BootCondition, str]:
    own = seen.nodes[name]
    if seen.cluster and all(node.name.lower() != name.lower() for node in seen.cluster.nodes):
        return BootCondition.REMOVED, "is not in cluster.conf"
    if own.image is None:
        return _classify_silent_node(name, seen)
    quorate = seen.find_quorate_status()
    if quorate and all(node.name.lower() != name.lower() for node in quorate[1].nodes):
        return BootCondition.PENDING, "is running, but is not in the active cluster.conf"
    if own.status is None:
        return BootCondition.STOPPED, "is running, but its cluster daemon is not"
    if not own.status.quorate:
        return BootCondition.NO_QUORUM, "is running, but has no quorum"
    if unseen := [
        other for pair in seen.list_separated_pairs() if name in pair for other in pair if other != name
    ]:
        return BootCondition.MEMBER, f"has quorum, but does not see {', '.join(unseen)}"
    return BootCondition.MEMBER, STAGES[JOINED]


def _count_started_services(status: Status) -> int:
    return sum(service.state == "started" for service in status.services or ())


def _classify_silent_node(name: str, seen: SiteObservation) -> tuple[BootCondition, str]:
    own, is_on, quorate = seen.nodes[name], seen.power.get(name.lower()), seen.find_quorate_status()
    is_member = quorate and any(
        node.online and node.name.lower() == name.lower() for node in quorate[1].nodes
    )
    is_booting = is_boot_in_progress(own.boots, seen.now)
    if is_on is False:
        return BootCondition.OFF, "is powered off"
    if is_member and own.is_connected and not is_booting:
        return BootCondition.MEMBER, STAGES[JOINED]
    if (is_member or quorate is None) and _has_just_joined(own, seen.now):
        return BootCondition.BOOTING, "has just joined the cluster, and has not answered yet"
    if is_member and not is_booting:
        return BootCondition.UNREACHABLE, f"{STAGES[JOINED]}, but does not answer over SSH"
    if own.is_connected and not is_booting and quorate is None:
        return BootCondition.UNREACHABLE, "is connected, but has not answered in time"
    if own.boots and own.boots[-1].last.word != JOINED:
        return _classify_unfinished_boot(own.boots, seen.now)
    if own.refuses_ssh and (quorate is None or (seen.cluster and seen.cluster.two_node)):
        return BootCondition.UNREACHABLE, "is running, but refuses SSH"
    if not own.boots and not own.is_admitted:
        return BootCondition.NEW, "has not booted from this server"
    return BootCondition.SILENT, "is powered on, but not responding" if is_on else "is not responding"


def _has_just_joined(own: NodeObservation, now: float) -> bool:
    """Whether the node's report that it has joined is recent, and no connection to it has ended since."""
    last = own.boots[-1].last if own.boots else None
    return last is not None and last.word == JOINED and max(own.disconnected_at, now - SETTLE_S) < last.at


def _classify_unfinished_boot(boots: Sequence[BootProgress], now: float) -> tuple[BootCondition, str]:
    last = boots[-1].last
    says = STAGES[last.word] + (f": {last.text}" if last.text else "")
    if not is_boot_in_progress(boots, now):
        return BootCondition.STALLED, f"{says}, with no progress for {(now - last.at) / 60:.0f} minutes"
    if loop := describe_boot_loop(boots):
        return BootCondition.STALLED, loop
    return (BootCondition.FAILED if last.word == FAILED else BootCondition.BOOTING), says


def _is_image_suspect(
    own: NodeObservation, seen: SiteObservation, condition: BootCondition, selected: int
) -> bool:
    """Whether the selected image may be why a rollout has stopped, or why this node is down."""
    tried = [boot for boot in own.boots if boot.image == selected]
    if (tried or own.image == selected) and seen.has_stopped_rollout():
        return True
    has_worked = any(boot.last.word == JOINED for boot in tried)
    return condition in _DOWN and own.image in {None, selected} and not has_worked


def _find_earlier_image(own: NodeObservation, seen: SiteObservation, selected: int) -> int:
    """Return an image that has worked and is older than the selected one, or 0."""
    joined = [boot.image for boot in own.boots if boot.last.word == JOINED]
    running = [node.image or 0 for node in seen.nodes.values() if node.status and node.status.quorate]
    return max((image for image in running or joined if image < selected), default=0)
