"""Summarizes each service that the user created in one row, however many instances it has.

Pure.
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct

from standfast.alerting.problem_builder import shorten_service_name
from standfast.ids import InstanceKind, get_instance_kind
from standfast.wire.bans import Ban, list_bans
from standfast.wire.control.protocol import CloneStatus, ServiceStatus, Status
from standfast.wire.control.replicas import CopyStatus
from standfast.wire.control.status_rows import group_instances, list_all_rows
from standfast.wire.endpoints import EndpointStatus
from standfast.wire.health import Cause, ServiceCondition
from standfast.wire.resource_state import ResourceState


class CopySummary(Struct, frozen=True, kw_only=True):
    """One copy of a clone."""

    name: str  # as commands take it, such as "copy:web@vapp1"
    node: str
    condition: str
    role: str  # "primary", "secondary", or "" if it is not running or its clone has no roles
    idle: bool  # stopped by design
    frozen: bool
    cause: Cause | None
    replica: CopyStatus | None  # of a replicated clone

    @property
    def lag(self) -> int | None:
        """The bytes by which a secondary is behind its primary, if known."""
        return self.replica.lag if self.replica and self.condition == ServiceCondition.RUNNING else None


class ServiceSummary(Struct, frozen=True, kw_only=True):
    """A service or a clone. An ordinary service has no `copies`, and counts as one copy."""

    name: str
    condition: str
    frozen: bool = False
    planned: bool = False
    degraded: bool = False  # it runs, but lacks a resource, a copy or a primary
    cause: Cause | None = None
    since_s: int = 0  # Unix time of the start of its outage or else of the last transition, or 0
    nodes: tuple[str, ...] = ()  # where it runs, starts or stops, or has failed
    preferred_node: str = ""  # if it, or its primary, runs on another
    bans: tuple[Ban, ...] = ()
    copies: tuple[CopySummary, ...] = ()
    copies_running: int = 0
    copies_wanted: int = 1
    copies_offline: int = 0  # not among the wanted ones, because their nodes are offline
    primaries: tuple[str, ...] = ()
    primaries_wanted: int = 0
    endpoints: tuple[EndpointStatus, ...] = ()  # of a clone: those of each copy
    resources: tuple[ResourceState, ...] = ()  # likewise
    requires: str = "fencing"

    @property
    def label(self) -> str:
        """The name for display."""
        return shorten_service_name(self.name)

    @property
    def copy_count(self) -> str:
        """How many copies run, such as "2 of 3". The total does not shrink when a node is lost."""
        return f"{self.copies_running} of {self.copies_wanted + self.copies_offline}"

    @property
    def is_clone(self) -> bool:
        """Whether the service is a clone."""
        return bool(self.copies)


def summarize_services(status: Status) -> list[ServiceSummary]:
    """Return a row for each service in a status, sorted by name. Without quorum, all rows are unknown."""
    bans: dict[str, list[Ban]] = {}
    for ban in list_bans(status.attributes):
        is_role = get_instance_kind(ban.service) is InstanceKind.PRIMARY
        bans.setdefault(f"service:{ban.service.partition(':')[2]}" if is_role else ban.service, []).append(
            ban
        )
    if status.services is None:
        names = sorted(status.unknown_services)
        return [ServiceSummary(name=name, condition=ServiceCondition.UNKNOWN.value) for name in names]
    instances = group_instances(status.services)
    replicas = {
        replicas.service: {copy.node: copy for copy in replicas.copies} for replicas in status.replicas
    }
    return [
        _summarize_clone(row, instances.get(row.name, ()), replicas.get(row.name, {}), bans.get(row.name, ()))
        if isinstance(row, CloneStatus)
        else _summarize_service(row, bans.get(row.name, ()))
        for row in sorted(list_all_rows(status), key=lambda row: row.name)
        if not row.service
    ]


def count_running_services(summaries: Iterable[ServiceSummary]) -> tuple[int, int]:
    """Return how many services run, and how many are enabled. A clone without its primary does not run."""
    # A service that needs the primary of a standby cluster is not meant to run.
    wanted = (summary for summary in summaries if summary.copies_wanted or summary.is_clone)
    enabled = [summary.condition for summary in wanted if summary.condition != ServiceCondition.DISABLED]
    return enabled.count(ServiceCondition.RUNNING), len(enabled)


def _summarize_service(row: ServiceStatus, bans: Sequence[Ban]) -> ServiceSummary:
    is_running = row.condition == ServiceCondition.RUNNING
    node = None if row.condition == ServiceCondition.WAITING else row.owner
    if row.condition == ServiceCondition.FAILED:
        node = (row.cause and row.cause.node) or row.last_owner
    return ServiceSummary(
        name=row.name,
        condition=row.condition,
        frozen=row.frozen,
        planned=row.planned,
        degraded=is_running and row.partial,
        cause=row.cause,
        since_s=(not is_running and row.down_since_s) or row.transition_s,
        nodes=(node,) if node else (),
        preferred_node=row.preferred_node if is_running else "",
        bans=tuple(bans),
        copies_running=int(is_running),
        copies_wanted=int(not row.idle),
        endpoints=row.endpoints,
        resources=row.resources,
        requires=row.requires,
    )


def _summarize_clone(
    clone: CloneStatus, rows: Sequence[ServiceStatus], replicas: Mapping[str, CopyStatus], bans: Sequence[Ban]
) -> ServiceSummary:
    running = [row for row in rows if row.condition == ServiceCondition.RUNNING]
    is_short = len(clone.copies) < clone.copies_wanted or len(clone.primaries) < clone.primaries_wanted
    return ServiceSummary(
        name=clone.name,
        condition=clone.condition,
        frozen=clone.frozen,
        planned=clone.planned,
        degraded=clone.condition == ServiceCondition.RUNNING
        and (is_short or any(r.partial for r in running)),
        cause=clone.cause,
        since_s=clone.transition_s,
        nodes=clone.copies,
        requires=rows[0].requires if rows else "fencing",
        preferred_node=next((row.preferred_node for row in running if row.preferred_node), ""),
        bans=tuple(bans),
        copies=tuple(_summarize_copy(row, replicas) for row in rows if row.is_copy),
        copies_running=len(clone.copies),
        copies_wanted=clone.copies_wanted,
        copies_offline=clone.copies_offline,
        primaries=clone.primaries,
        primaries_wanted=clone.primaries_wanted,
        endpoints=tuple(endpoint for row in rows for endpoint in row.endpoints),
        resources=tuple(resource for row in rows for resource in row.resources),
    )


def _summarize_copy(row: ServiceStatus, replicas: Mapping[str, CopyStatus]) -> CopySummary:
    node = row.name.rpartition("@")[2]
    return CopySummary(
        name=row.name,
        node=node,
        condition=row.condition,
        role=row.role if row.condition == ServiceCondition.RUNNING and row.role != "copy" else "",
        idle=row.idle,
        frozen=row.frozen,
        cause=row.cause,
        replica=replicas.get(node),
    )
