"""Counts the services placed on each node, once in full and then incrementally.

A cluster may have thousands of services, and each placement depends on all the others.
"""

from collections.abc import Collection, Iterable, Mapping
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.model import Service
from standfast.conf.policy_model import Amounts
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.claims import Usage, UsageEditor, get_claimed_nodes
from standfast.services.scheduler.rule_index import RuleIndex
from standfast.services.scheduler.targets import Targets, can_be_stopped
from standfast.services.state.record import (
    RUNNING_STATES,
    Goal,
    ServiceRecord,
    ServiceState,
    get_constraining_hosts,
    get_drain_target,
    get_migration_target,
)

NAMED_MAX = 2  # names kept per node: enough for the service being placed and one that conflicts with it

_get_counted_fields = attrgetter(
    "state", "owner", "last_owner", "may_run_on", "debug_node", "intent", "flags", "because"
)


class PlacementCounts(Struct, frozen=True):
    """Per-node counts of all services (`taken`), exclusive services (`closed`) and migrations in either direction.

    `planned` holds the records that will result from the decision currently being made, and `reserved` the nodes
    that it claims for instances that cannot start yet. `claimed` and `held` are the capacity in use (see `claims`).
    `hindered` are the followers that have failed on a node, or cannot be stopped.
    """

    records: Mapping[ServiceName, ServiceRecord] = {}
    planned: Mapping[ServiceName, ServiceRecord] = {}
    taken: Mapping[NodeId, int] = {}
    closed: Mapping[NodeId, int] = {}
    migrating: Mapping[NodeId, int] = {}
    rules: RuleIndex = RuleIndex()
    claimed: Mapping[NodeId, Usage] = {}
    held: Mapping[NodeId, Usage] = {}
    reserved: Mapping[ServiceName, NodeId] = {}
    hindered: frozenset[ServiceName] = frozenset()

    @property
    def targets(self) -> Targets:
        """The instances of each clone."""
        return self.rules.targets

    def get_demand(self, record: ServiceRecord) -> Amounts:
        """Return the demand of an instance, even if it is no longer configured."""
        unit = self.rules.units.get(record.name)
        return record.last_demand if unit is None else unit.demand

    def get_claims(self, record: ServiceRecord) -> tuple[NodeId, ...]:
        """Return the nodes that an instance claims, followed by the node that is reserved for it."""
        nodes, reserved = get_claimed_nodes(record), self.reserved.get(record.name)
        return nodes if reserved is None else (*nodes, reserved)

    def get_record(self, name: ServiceName) -> ServiceRecord | None:
        """Return the service's planned record if it has one, otherwise its current record."""
        return self.planned.get(name) or self.records.get(name)


class Occupancy(Struct, frozen=True):
    """The names of the first few services (`services`) and exclusive services (`exclusive`) on each node."""

    services: Mapping[NodeId, tuple[ServiceName, ...]]
    exclusive: Mapping[NodeId, tuple[ServiceName, ...]]

    def find_conflicting_service(self, service: Service, nodeid: NodeId) -> ServiceName | None:
        """Return a service on the node that has an exclusivity conflict with `service`, or None."""
        there = (self.services if service.exclusive else self.exclusive).get(nodeid, ())
        return next((name for name in there if name != service.name), None)


def get_occupied_nodes(record: ServiceRecord) -> Collection[NodeId]:
    """Return the nodes on which the service is counted; there are two during a migration or a drain."""
    if record.state in RUNNING_STATES:
        is_stopping = record.state is ServiceState.STOPPING
        target = get_drain_target(record.intent) if is_stopping else get_migration_target(record)
        both = () if target is None or target == record.owner else (target,)
        return both if record.owner is None else (record.owner, *both)
    if record.state is ServiceState.STOPPED and (reserved := get_drain_target(record.intent)) is not None:
        return (reserved,)
    intent = record.intent  # a service that restarts in place keeps its node meanwhile
    if intent is None or intent.tried or intent.goal not in (Goal.RECOVER, Goal.RESTART):
        return ()
    return () if intent.origin is None else (intent.origin,)


def count_placements(
    places: PlacementCounts, records: Iterable[ServiceRecord], services: Mapping[ServiceName, Service]
) -> PlacementCounts:
    """Return the counts updated for these service records, with no planned records."""
    known = dict(places.records)
    counts = _Counts(places)
    for record in records:
        counts.replace_record(known.get(record.name), record, services)
        known[record.name] = record
    return counts.finish(known, {})


def count_planned_placement(
    places: PlacementCounts, record: ServiceRecord, services: Mapping[ServiceName, Service]
) -> PlacementCounts:
    """Return the counts updated for a record that the current decision will produce."""
    counts = _Counts(places)
    counts.replace_record(places.get_record(record.name), record, services)
    return counts.finish(places.records, {**places.planned, record.name: record})


def reserve_node(places: PlacementCounts, name: ServiceName, nodeid: NodeId) -> PlacementCounts:
    """Return the counts with the node claimed for an instance until the end of the current decision."""
    record, claimed = places.get_record(name), UsageEditor(places.claimed)
    if record is not None and (demand := places.rules.units[name].demand):
        claimed.move(name, demand, places.get_claims(record), (*get_claimed_nodes(record), nodeid))
    return replace(places, claimed=claimed.finish(), reserved={**places.reserved, name: nodeid})


def find_occupants(
    records: Iterable[ServiceRecord], counts: PlacementCounts | None, services: Mapping[ServiceName, Service]
) -> Occupancy:
    """Return the names of the first services on each node, in the order of the records."""
    planned = {} if counts is None else counts.planned
    taken: dict[NodeId, tuple[ServiceName, ...]] = {}
    closed: dict[NodeId, tuple[ServiceName, ...]] = {}
    for record in records:
        service = services.get(record.name)
        for nodeid in get_occupied_nodes(planned.get(record.name, record)):
            for named in (taken, closed) if service is not None and service.exclusive else (taken,):
                there = named.get(nodeid, ())
                if len(there) < NAMED_MAX:
                    named[nodeid] = (*there, record.name)
    return Occupancy(taken, closed)


class _Counts:
    """A mutable copy of the counters in `PlacementCounts`."""

    def __init__(self, counts: PlacementCounts) -> None:
        self.services, self.exclusive, self.migrating = (
            dict(counts.taken),
            dict(counts.closed),
            dict(counts.migrating),
        )
        self._base, self._hindered = counts, counts.hindered
        self._usage = (UsageEditor(counts.claimed), UsageEditor(counts.held)) if counts.rules.units else None

    def finish(
        self, records: Mapping[ServiceName, ServiceRecord], planned: Mapping[ServiceName, ServiceRecord]
    ) -> PlacementCounts:
        """Return the changed counts for these records."""
        base, usage = self._base, self._usage
        claimed, held = (base.claimed, base.held) if usage is None else (usage[0].finish(), usage[1].finish())
        return PlacementCounts(
            records,
            planned,
            self.services,
            self.exclusive,
            self.migrating,
            base.rules,
            claimed,
            held,
            base.reserved,
            self._hindered,
        )

    def replace_record(
        self, before: ServiceRecord | None, after: ServiceRecord, services: Mapping[ServiceName, Service]
    ) -> None:
        """Subtract a service's old record from the counters and add its new one."""
        unit = self._base.rules.units.get(after.name)
        is_hindered = bool(unit and unit.leaders and (after.failed_on or not can_be_stopped(after)))
        if is_hindered != (after.name in self._hindered):
            self._hindered ^= {after.name}
        if before is not None and _get_counted_fields(before) == _get_counted_fields(after):
            return
        service = services.get(after.name)
        is_exclusive = service is not None and service.exclusive
        if before is not None:
            self._count_record(before, -1, is_exclusive=is_exclusive)
        self._count_record(after, 1, is_exclusive=is_exclusive)
        if self._usage and (demand := self._base.get_demand(after)):
            (claimed, held), get_claims = self._usage, self._base.get_claims
            claimed.move(after.name, demand, () if before is None else get_claims(before), get_claims(after))
            hosts = () if before is None else get_constraining_hosts(before)
            held.move(after.name, demand, hosts, get_constraining_hosts(after))

    def _count_record(self, record: ServiceRecord, number: int, *, is_exclusive: bool) -> None:
        for nodeid in get_occupied_nodes(record):
            self.services[nodeid] = self.services.get(nodeid, 0) + number
            if is_exclusive:
                self.exclusive[nodeid] = self.exclusive.get(nodeid, 0) + number
            if record.state is ServiceState.MIGRATING:
                self.migrating[nodeid] = self.migrating.get(nodeid, 0) + number
