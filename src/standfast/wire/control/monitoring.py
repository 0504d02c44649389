"""Data that the daemon reads on behalf of unprivileged monitoring: corosync links and service start modes."""

from msgspec import Struct

from standfast.ids import ServiceName

PORT = 16852  # of `standfast metrics`; RHCS modclusterd used 16851


class GetMonitoring(Struct, frozen=True, tag="monitoring", omit_defaults=True):
    """Request the monitoring data. Any local user may do so."""

    sends_alerts: bool = False  # the caller is the alert service, and this is its heartbeat


class Link(Struct, frozen=True, kw_only=True):
    """One of corosync's links from this node to another. `downs` are counted since corosync started."""

    node: str
    number: int
    connected: bool
    latency_us: int
    downs: int


class ConfiguredService(Struct, frozen=True):
    """A service in cluster.conf, which is known even without quorum."""

    name: ServiceName
    autostart: bool


class Monitoring(Struct, frozen=True, tag="monitoring", kw_only=True):
    """The response to GetMonitoring. `links` is empty unless the engine is corosync and reports them."""

    links: tuple[Link, ...]
    services: tuple[ConfiguredService, ...]
