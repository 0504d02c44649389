"""What a node observes, stores and decides in the fence race of a two-node cluster.

cluster/fencing/fence_race.py makes the decision.
"""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from enum import StrEnum
from ipaddress import ip_address, ip_interface, ip_network

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId
from standfast.wire.client_reachability import NetworkProbe
from standfast.wire.health import Remedy

# A node stores the loss of its peer when it notices it. The first node leaves it that time before it cuts the power.
RECORD_MS = 1_000


class RouterStatus(StrEnum):
    """The reachability of the default router, which indicates connectivity beyond the local link."""

    NONE = "none"  # there is no router, it cannot be probed, or it is one of the cluster's own addresses
    ANSWERS = "answers"
    SILENT = "silent"  # does not respond, and is not known to have ever responded
    LOST = "lost"  # responded while the peer was reachable, but no longer does


class Connectivity(Struct, frozen=True, kw_only=True):
    """A node's observations of the client network and of its peer.

    `other_answers` says whether the peer responds on that network, and is None if it has no address there to probe.
    `other_is_off` means that the peer's fence device reports it as off. `other_may_serve` is probed only by a node
    that has just started: the peer answers for a virtual IP, or at all unless `are_all_observable`.
    """

    has_link: bool = True
    router: RouterStatus = RouterStatus.NONE
    other_answers: bool | None = None
    other_is_off: bool = False
    other_may_serve: bool = False


class RaceHistory(Struct, frozen=True, kw_only=True):
    """Fence race history that survives a power loss and is kept until the peer is seen again.

    `tries` is not 0 while a race is open: this node has lost its peer or started without it, and the peer may have
    won. `preferred` says whether this node had priority when it lost the peer, and is None if they have not met since.
    `router` is the address of a router that has responded. `is_stopping` means that this node took part in a full stop
    and has not seen its end. `settled_boot` is the boot in which this node has met or fenced its peer, and not left since.
    """

    tries: int = 0
    preferred: bool | None = None
    router: str = ""
    is_stopping: bool = False
    settled_boot: str = ""


class RaceAction(StrEnum):
    """The action that a node takes against an unreachable peer."""

    FENCE = "fence"
    STAND_BACK = "stand back"


class Turn(Struct, frozen=True):
    """The times at which a node may fence if it cannot rely on a head start: at `first_ms`, and after each `period_ms`.

    They count from the loss of the peer, or by the wall clock if the nodes have not met. `is_required` means that
    the node must wait for its turn even if its first method answers at once.
    """

    first_ms: int
    period_ms: int
    is_required: bool = False

    def compute_wait_ms(self, now_ms: int) -> int:
        """Return the time from `now_ms` until the next turn."""
        return max(self.first_ms - now_ms, (self.first_ms - now_ms) % self.period_ms)


class RaceDecision(Struct, frozen=True):
    """The action chosen in a fence race and its reason, phrased to follow the node's name in a sentence.

    `head_start_ms` is the time in which the peer may fence first. `remedy` ends a deferral.
    """

    stance: RaceAction
    because: str
    head_start_ms: int = 0
    remedy: Remedy | None = None
    deferral: str = ""  # as in `Victim`
    turn: Turn | None = None

    @property
    def command(self) -> str:
        """The command line of the remedy, or "" if there is none."""
        return " ".join(self.remedy.command) if self.remedy else ""

    def describe_deferral(self, name: str, victim: str) -> str:
        """Return the sentence that says why node `name` defers the fencing of `victim`."""
        return f"{name} {self.because}, and does not fence {victim}"


PEER_IS_OFF = RaceDecision(RaceAction.FENCE, "finds its peer powered off")


def describe_isolation(seen: Connectivity) -> str:
    """Return why clients probably cannot reach this node, phrased to follow its name, or "" if they can."""
    if not seen.has_link:
        return "has no link to the network of its services"
    return (
        "can no longer reach its router"
        if seen.router is RouterStatus.LOST and not seen.other_answers
        else ""
    )


def ignore_own_router(probe: NetworkProbe, cluster_addresses: Iterable[str]) -> NetworkProbe:
    """Return the probe without its router, if that is a node's address or a virtual IP.

    A router shows which node is isolated only if it is a third machine. The backup of a gateway pair routes through
    the virtual IP, which falls silent exactly when the backup must take it over.
    """
    for address in cluster_addresses:
        with suppress(ValueError):
            if str(ip_interface(address).ip) == probe.router:
                return replace(probe, router="", router_answers=False)
    return probe


def has_lost_service_network(
    earlier: Collection[NetworkProbe], now: NetworkProbe, services: Iterable[str]
) -> bool:
    """Return True if this node had an address in the network of its services, or else of its router, and has none now.

    That is the effect of `ifdown`. A node that never had such an address has lost nothing.
    """
    probes = (*earlier, now)
    needed = _select_local(services, probes) or _select_local(
        (probe.router for probe in probes if probe.router), probes
    )
    return now.networks is not None and bool(needed) and not _select_local(needed, (now,))


def are_all_observable(services: Collection[Collection[str]], probe: NetworkProbe) -> bool:
    """Return True if there are services, and each has a virtual IP in a network that the probe has reached.

    `services` lists the virtual IPs of each. If none of them answers, the peer serves nothing, even if its machine is up.
    """
    if probe.other_answers is None or not services:
        return False
    return all(_select_local(addresses, (probe,)) for addresses in services)


def _select_local(addresses: Iterable[str], probes: Iterable[NetworkProbe]) -> list[str]:
    """Return the addresses that lie in a network of this machine, according to any of the probes."""
    networks = [ip_network(network) for probe in probes for network in probe.networks or ()]
    return [address for address in addresses if any(ip_address(address) in network for network in networks)]


def wins_tiebreak(me: NodeId, other: NodeId, owned: Mapping[NodeId, int]) -> bool:
    """Return True if this node wins a tie: it runs more services, or equally many and has the lower node ID."""
    return (-owned.get(me, 0), me) < (-owned.get(other, 0), other)
