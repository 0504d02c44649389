"""Reports on a node's condition: its health warnings, and changes to its network links and mounts.

redundancy.py derives from them which nodes and votes the cluster can count on.
"""

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.wire.endpoints import EndpointResults
from standfast.wire.health import WarningFields
from standfast.wire.resource_state import ResourceState
from standfast.wire.storage import StorageItem


class Remark(Struct, frozen=True, omit_defaults=True):
    """A health warning about a service on the reporting node, or about the node itself if `service` is ""."""

    service: ServiceName
    text: str
    check: str = ""  # a value of wire.health.Check for the node, or of OverdueAction for a service
    fields: WarningFields | None = None


class HealthReported(Struct, frozen=True, tag="Remarked", kw_only=True, omit_defaults=True):
    """Reports all current health warnings and storage items of a node, replacing those that it reported before."""

    remarks: tuple[Remark, ...]
    storage: tuple[StorageItem, ...] = ()
    resources: tuple[ResourceState, ...] = ()
    has_alert_service: bool = False


class LinksAndMountsReported(Struct, frozen=True, tag="Surrounded", kw_only=True):
    """Reports a fingerprint of this node's links and mounts. A new value means that one of them has changed."""

    seen: str


class EndpointsReported(Struct, frozen=True, tag=True, kw_only=True):
    """Reports the instances whose endpoint results have changed on this node. None withdraws the results."""

    changes: dict[ServiceName, EndpointResults | None]
