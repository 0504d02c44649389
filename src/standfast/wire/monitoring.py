"""What only the daemon can read, and a monitoring system without privileges wants: corosync's links, and start modes."""

from msgspec import Struct

from standfast.ids import ServiceName

PORT = 16852  # of `standfast metrics`; the suite told its status at the one before


class GetMonitoring(Struct, frozen=True, tag="monitoring"):
    """Ask for it; any local user may."""


class Link(Struct, frozen=True, kw_only=True):
    """One of corosync's links from this node to another. `downs` are counted since corosync started."""

    node: str
    number: int
    connected: bool
    latency_us: int
    downs: int


class ConfiguredService(Struct, frozen=True):
    """A service of cluster.conf, which a node knows without quorum, too."""

    name: ServiceName
    autostart: bool


class Monitoring(Struct, frozen=True, tag="monitoring", kw_only=True):
    """The answer. There are no `links` on another engine than corosync, or while corosync does not tell them."""

    links: tuple[Link, ...]
    services: tuple[ConfiguredService, ...]
