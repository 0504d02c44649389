"""Resolves the target of a constraint, a service in a role, to instances and to the nodes that run them."""

from collections.abc import Callable, Iterable, Mapping

from msgspec import Struct

from standfast.conf.instances import get_configured_name, is_primary
from standfast.conf.model import Service
from standfast.conf.policy_model import Role
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.reasons import ReasonCode

RecordLookup = Callable[[ServiceName], ServiceRecord | None]

AVAILABLE_STATES = frozenset({ServiceState.STARTED, ServiceState.MIGRATING})


class Targets(Struct, frozen=True):
    """The instances of each clone, by the clone's name in cluster.conf."""

    copies: Mapping[ServiceName, tuple[ServiceName, ...]] = {}
    primaries: Mapping[ServiceName, tuple[ServiceName, ...]] = {}

    def list_instances(self, service: ServiceName, role: Role = Role.ANY) -> tuple[ServiceName, ...]:
        """Return the instances that can have the role: the primaries, the copies, or the ordinary service itself."""
        if role is Role.PRIMARY:
            return self.primaries.get(service, ())
        return self.copies.get(service) or (service,)

    def list_watched(self, service: ServiceName, role: Role = Role.ANY) -> tuple[ServiceName, ...]:
        """Return the instances whose records determine where the service has the role."""
        primaries = self.primaries.get(service, ()) if role is Role.SECONDARY else ()
        return self.list_instances(service, role) + primaries

    def list_records(self, lookup: RecordLookup, service: ServiceName, role: Role) -> list[ServiceRecord]:
        """Return the records for the role, in any state. A copy that may be a primary is not a secondary."""
        records = [record for name in self.list_instances(service, role) if (record := lookup(name))]
        if role is not Role.SECONDARY:
            return records
        primaries = self.list_records(lookup, service, Role.PRIMARY)
        promoted = {r.last_owner if is_stuck(r) else r.owner for r in primaries}
        return [record for record in records if promoted.isdisjoint(record.may_run_on)]

    def find_started_nodes(self, lookup: RecordLookup, service: ServiceName, role: Role) -> set[NodeId]:
        """Return the nodes on which the service has finished starting in the role."""
        records = self.list_records(lookup, service, role)
        return {r.owner for r in records if r.owner is not None and r.state in AVAILABLE_STATES}


def is_stuck(record: ServiceRecord) -> bool:
    """Return True if the instance has failed and may remain on its last node until an operator or fencing acts."""
    if record.owner is not None or record.last_owner not in record.may_run_on:
        return False
    return has_failed_in_place(record) and not record.has_left_last_owner


def can_be_stopped(record: ServiceRecord) -> bool:
    """Return True if the scheduler may stop the instance to make way for another."""
    return not (record.frozen or record.removed or is_stuck(record))


def has_failed_in_place(record: ServiceRecord) -> bool:
    """Return True if the instance is blocked or has failed to stop, even if it was then disabled by force."""
    is_forced_off = record.state is ServiceState.DISABLED and record.because.code is ReasonCode.STOP_FAILED
    return record.state is ServiceState.FAILED or is_forced_off


def index_targets(instances: Iterable[Service]) -> Targets:
    """Group the instances of clones by their clone."""
    copies: dict[ServiceName, tuple[ServiceName, ...]] = {}
    primaries: dict[ServiceName, tuple[ServiceName, ...]] = {}
    for instance in instances:
        if instance.clone is not None:
            group = primaries if is_primary(instance.name) else copies
            clone = get_configured_name(instance.name)
            group[clone] = (*group.get(clone, ()), instance.name)
    return Targets(copies, primaries)
