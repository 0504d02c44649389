"""Notices when a virtual IP becomes possible on this node again, and remembers that until a failed service can use it.

Comparing two fingerprints of the links is not enough. A link can fail and return between them, and a report that
arrives while the service is still being tried on another node ends no retry delay.
"""

from collections.abc import Collection
from ipaddress import ip_address, ip_interface

from msgspec import Struct

from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster, walk_resources
from standfast.conf.syntax.values import parse_zone
from standfast.ids import NodeId, ServiceName
from standfast.node.services.address_lifetimes import VirtualIp, normalize_address
from standfast.services.identity_cache import cache_by_identity
from standfast.services.scheduler.tracked_checks import has_failed_in_failover
from standfast.services.state.record import ServiceRecord


class Attachment(Struct, frozen=True):
    """An interface that has a link, or one of its addresses as `ADDRESS/PREFIX`."""

    interface: str
    address: str = ""


class LinkReturns:
    """Counts the returns of a link or an address for which a failed service deserves another attempt."""

    def __init__(self) -> None:
        self.count = 0
        self._attachments: frozenset[Attachment] | None = None
        self._gained: set[Attachment] = set()  # since the last update
        self._returned: set[Attachment] = set()  # the reasons for `_owed`
        self._owed: set[ServiceName] = set()  # had failed, or were being started, when something returned

    def add_sample(self, attachments: frozenset[Attachment]) -> None:
        """Record what the node has now."""
        if self._attachments is not None:
            self._gained = (self._gained | (attachments - self._attachments)) & attachments
        self._attachments = attachments
        self._returned &= attachments
        if not self._returned:  # such as an interface that a failed start has created and removed
            self._owed = set()

    def update(self, state: ClusterState, me: NodeId) -> None:
        """Raise the count if a service awaits a repair, and its last attempt may have begun before a return."""
        gained, self._gained = self._gained, set()
        if useful := {new for new in gained if _can_carry_virtual_ip(new, _list_virtual_ips(state.config))}:
            self._returned = self._returned | useful if self._owed else useful
            self._owed = {service.name for service in state.services}
        if not self._owed:
            return
        owed = [service for service in state.services if service.name in self._owed]
        if any(awaits_repair(service, me) for service in owed):
            self.count += 1
        self._owed = {s.name for s in owed if s.intent is not None and not awaits_repair(s, me)}


def awaits_repair(service: ServiceRecord, me: NodeId) -> bool:
    """Return True if a change of this node's links or mounts would give the service another attempt."""
    return service.intent is None and (service.retry_at_ms is not None or has_failed_in_failover(service, me))


def _can_carry_virtual_ip(attachment: Attachment, virtual_ips: Collection[VirtualIp]) -> bool:
    """Return True for an interface that a virtual IP names, or a static address in the subnet of one.

    Virtual IPs themselves and the interfaces of guests do not count, because every failing start may add them.
    """
    if not attachment.address:
        return any(vip.interface == attachment.interface for vip in virtual_ips)
    if normalize_address(attachment.address) in {vip.local for vip in virtual_ips}:
        return False
    subnet = ip_interface(attachment.address).network
    return any(
        vip.interface in {"", attachment.interface} and ip_address(vip.local) in subnet for vip in virtual_ips
    )


@cache_by_identity
def _list_virtual_ips(config: Cluster) -> frozenset[VirtualIp]:
    elements = walk_resources((*config.rm.resources, *(service.element for service in config.rm.services)))
    return frozenset(
        VirtualIp(local, parse_zone(address) or element.get("prefer_interface") or "")
        for element in elements
        if element.type == "ip" and (local := normalize_address(address := element.get("address") or ""))
    )
