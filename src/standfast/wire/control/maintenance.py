"""Control socket requests and responses for maintenance mode."""

from collections.abc import Iterable
from enum import StrEnum

from msgspec import UNSET, Struct, UnsetType

from standfast.wire.health import WarningFields
from standfast.wire.storage import Condition, NodeStorage, StorageKind

NOT_FENCED = "it is not fenced during maintenance"
MAINTENANCE_NOTE = (
    "maintenance mode: services are not monitored or recovered, and no node is fenced; "
    "end it with: standfast cluster maintenance off"
)


class LeaseSuspension(StrEnum):
    """The state of the watchdog leases in maintenance mode."""

    DISARMED = "disarmed"
    REARMING = "rearming"  # the mode is about to end, or an attempt to end it has failed


class Maintenance(Struct, frozen=True):
    """A period of maintenance. `purpose` names the live change that began it, or is "" if an operator did."""

    since_s: int = 0  # Unix time
    purpose: str = ""
    leases: LeaseSuspension | UnsetType = UNSET  # unset if there are none, or if they stay armed


class MaintenanceAction(StrEnum):
    """What a maintenance request does. Each action probes all services on all members."""

    ON = "on"
    PROBE = "probe"
    OFF = "off"


class ChangeMaintenance(Struct, frozen=True, tag="maintenance", kw_only=True):
    """Enter or leave maintenance mode, or request a MaintenancePlan.

    With a `plan` ID, the cluster leaves only if it finds the same differences again.
    """

    action: MaintenanceAction
    purpose: str = ""
    plan: str = ""
    force: bool = False


class ChangeNodeMaintenance(Struct, frozen=True, tag="node-maintenance", kw_only=True):
    """Begin or end the maintenance of one node. The answer has the Moves that follow; with `plan`, nothing changes."""

    nodename: str
    is_on: bool
    plan: bool = False


class DifferenceKind(StrEnum):
    """How the probes differ from the cluster's records."""

    STARTED = "started"
    MOVED = "moved"
    STOPPED = "stopped"
    PARTIAL = "partial"
    UNWANTED = "unwanted"
    DUPLICATE = "duplicate"  # needs `force`
    ABSENT = "absent"  # needs `force`
    OFFLINE = "offline"  # an absent node whose fencing nothing requires
    CONFLICT = "conflict"  # an operator must resolve it


class Difference(Struct, frozen=True):
    """A finding about a service or node. `text` continues a sentence that begins with `subject`."""

    kind: DifferenceKind
    subject: str
    text: str
    node: str = ""  # where a started or moved service will be adopted


class MaintenancePlan(Struct, frozen=True, tag="maintenance-plan", kw_only=True):
    """What the probes found, and what the cluster would start and stop after maintenance."""

    id: str = ""
    differences: tuple[Difference, ...] = ()
    actions: tuple[str, ...] = ()


def describe_omitted_node(name: str) -> str:
    """Return the predicate that explains why the cluster waits for a node that cluster.conf does not list."""
    return (
        "is no longer in cluster.conf, so it cannot be fenced, but it may still be running services; "
        f"power it off, then run: fence_ack_manual {name}"
    )


def find_watchdog_caveat(storage: Iterable[NodeStorage]) -> WarningFields | None:
    """Return what maintenance mode cannot promise if the storage reports show an armed watchdog."""
    kinds = {item.kind for report in storage for item in report.items if item.condition != Condition.INACTIVE}
    if StorageKind.WATCHDOG not in kinds:
        return None
    problem = "a node that loses quorum still stops its services, and its watchdog can reset it"
    if StorageKind.FENCE_DISK in kinds:
        return WarningFields(
            problem, "before work on the network, stop the cluster with: standfast cluster stop"
        )
    return WarningFields(
        problem,
        "before work on the network, run this outside maintenance mode: standfast fence watchdog disable",
    )
