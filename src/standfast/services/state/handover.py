"""Exclusion per resource: a service waits while another one may still run a resource of an earlier configuration.
Two rules apply. A service that gets a resource waits for every service that may still run the same resource.
Since not every resource can be recognised, a service that gets a new one also waits for all that were removed up to then.
Both are derived from each configuration change, and again from what each joining node really runs.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property
from itertools import chain
from operator import attrgetter

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name
from standfast.conf.model import ResourceElement
from standfast.conf.resource_identity import Identifier, Identity, identify_resource
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.state.record import RUNNING_STATES, ServiceRecord, ServiceState
from standfast.services.state.restart_needed import LEFT_OUT, find_redefined_services

Definitions = Mapping[ServiceName, ResourceElement]

EARLIEST_VERSION = 1  # stands for the unknown version that removed a resource which a node reports


def may_run_removed_resources(record: ServiceRecord) -> bool:
    """Return True if the service may still run a resource that its definition no longer has."""
    is_outdated = record.removed or record.running_definition != record.definition
    return bool(record.leftovers) and is_outdated and _may_be_running(record)


def clear_finished_handover(record: ServiceRecord) -> ServiceRecord:
    """Return the record without the marks of handovers that are complete."""
    if (record.leftovers or record.removed_in) and not may_run_removed_resources(record):
        record = replace(record, leftovers=(), removed_in=0)
    is_current = record.state is ServiceState.STARTED and record.running_definition == record.definition
    if is_current and (record.added_in or record.takes_from):
        record = replace(record, added_in=0, takes_from=())
    return record


@cache_by_identity  # it is computed ahead of a large update, outside the daemon's event loop
def diff_service_resources(
    before: Definitions, after: Definitions
) -> Mapping[ServiceName, tuple[list[Identity], list[Identity]]]:
    """Return the old and the new resources of each service whose definition differs."""
    return {
        name: (_collect_element_identities(before.get(name)), _collect_element_identities(after.get(name)))
        for name in find_redefined_services(before, after)
    }


def mark_config_handovers(
    old: Iterable[ServiceRecord],
    new: Iterable[ServiceRecord],
    before: Definitions,
    after: Definitions,
    version: int,
) -> tuple[ServiceRecord, ...]:
    """Return the `new` records of configuration `version` with what each must release or wait for; `old` preceded them."""
    previous = {record.name: clear_finished_handover(record) for record in old}
    records = {record.name: record for record in new}
    for name, last in previous.items():
        if records[name].leftovers and not last.leftovers:  # an earlier protocol version keeps finished ones
            records[name] = replace(records[name], leftovers=(), removed_in=0)
    gains: dict[ServiceName, frozenset[Identifier]] = {}
    for name, (had, has) in diff_service_resources(before, after).items():
        record = records[name]
        owned, wanted = _flatten(had), _flatten(has)
        if name in previous and _may_be_running(record):
            left = tuple(sorted(owned.union(record.leftovers) - wanted))
            removed_in = record.removed_in or (version if any(map(wanted.isdisjoint, had)) else 0)
            record = replace(record, leftovers=left, removed_in=removed_in if left else 0)
        if any(map(owned.isdisjoint, has)):
            record = replace(record, added_in=version)
        records[name], gains[name] = record, wanted - owned
    return _record_handover_sources(records, gains)


def mark_joining_node_handovers(
    old: Iterable[ServiceRecord],
    found: Mapping[ServiceName, Collection[Identity]],
    definitions: Definitions,
    nodeid: NodeId,
) -> tuple[ServiceRecord, ...]:
    """Return the records with the handovers that follow from the resources that a joining node may be running."""
    records = {record.name: record for record in old}
    unexpected: set[Identifier] = set()
    for name in found.keys() & records.keys():
        record, has = records[name], _collect_element_identities(definitions.get(name))
        owned, wanted = _flatten(found[name]), _flatten(has)
        if extra := owned.difference(wanted, record.leftovers):
            unexpected |= extra
            is_removed = any(map(wanted.isdisjoint, found[name]))
            record = replace(
                record,
                leftovers=tuple(sorted(extra.union(record.leftovers))),
                removed_in=record.removed_in or (EARLIEST_VERSION if is_removed else 0),
                running_definition=0,
            )
        if record.owner == nodeid and not any(map(owned.isdisjoint, has)):
            record = replace(record, added_in=0)
        records[name] = record
    if not unexpected:
        return tuple(records.values())
    gains = {
        name: _flatten(_collect_element_identities(element)) & unexpected
        for name, element in definitions.items()
    }
    return _record_handover_sources(records, gains)


class Handovers:
    """Answers which services must wait for which, in one state of the cluster."""

    def __init__(self, records: Iterable[ServiceRecord], online: Collection[NodeId] = ()) -> None:
        """`online` are the nodes that can stop a resource now."""
        self._records = records
        self._online = online

    def find_holders(self, record: ServiceRecord) -> Iterator[ServiceRecord]:
        """Yield the services that must stop a resource before this one may start or change."""
        return (
            self._holders.find_blocking_services(record) if record.takes_from or record.added_in else iter(())
        )

    def must_wait(self, record: ServiceRecord) -> bool:
        """Return True if the service may not start or change yet."""
        return any(self.find_holders(record))

    def must_release_first(self, record: ServiceRecord) -> bool:
        """Return True if a waiting service must stop its old resources now, because those it waits for are waiting too.

        It keeps them while the wait cannot end soon, so that a frozen or failed service causes no outage of another one.
        """
        return (
            may_run_removed_resources(record)
            and self.must_wait(record)
            and not any(self._unblocked_holders.find_blocking_services(record))
            and record.name not in self._stalled_holders
        )

    @cached_property
    def _holders(self) -> _ResourceHolderIndex:
        return _ResourceHolderIndex(
            filter(may_run_removed_resources, filter(attrgetter("leftovers"), self._records))
        )

    @cached_property
    def _unblocked_holders(self) -> _ResourceHolderIndex:
        """The holders that release their resources without waiting for another service."""
        holders = self._holders.by_name.values()
        return _ResourceHolderIndex(
            r for r in holders if r.removed or r.owner is None or not self.must_wait(r)
        )

    @cached_property
    def _stalled_holders(self) -> set[ServiceName]:
        """The holders that need an operator or a fencing, directly or through those that they wait for."""
        holders = self._holders.by_name.values()
        stalled: set[ServiceName] = set()
        new = [r for r in holders if r.frozen or r.owner not in self._online or len(r.may_run_on) > 1]
        while new:
            stalled.update(record.name for record in new)
            group = _ResourceHolderIndex(new)
            new = [r for r in holders if r.name not in stalled and any(group.find_blocking_services(r))]
        return stalled


class _ResourceHolderIndex:
    """Services with leftovers, indexed for both rules."""

    def __init__(self, records: Iterable[ServiceRecord]) -> None:
        self.by_name = {record.name: record for record in records}
        removed_in = attrgetter("removed_in")
        self._by_version = sorted(filter(removed_in, self.by_name.values()), key=removed_in)

    def find_blocking_services(self, record: ServiceRecord) -> Iterator[ServiceRecord]:
        """Yield those that the service must wait for."""
        yield from (self.by_name[name] for name in record.takes_from if name in self.by_name)
        for holder in self._by_version:
            if holder.removed_in > record.added_in:
                return
            if not _is_same_service(holder, record) and holder.name not in record.takes_from:
                yield holder


def _record_handover_sources(
    records: dict[ServiceName, ServiceRecord], gains: Mapping[ServiceName, frozenset[Identifier]]
) -> tuple[ServiceRecord, ...]:
    """Return the records, each naming the services that may still run a resource which it has gained."""
    holders = {name for name, record in records.items() if may_run_removed_resources(record)}
    by_identifier: dict[Identifier, dict[int, list[ServiceName]]] = {}
    for name in holders:
        for identifier in records[name].leftovers:
            by_identifier.setdefault(identifier, {}).setdefault(records[name].removed_in, []).append(name)
    for name, record in records.items():
        awaited = holders.intersection(record.takes_from)
        for identifier in gains.get(name, ()):
            for removed_in, names in by_identifier.get(identifier, {}).items():
                # Thousands of services may have one command: a long list is left to the rule of versions.
                if len(names) == 1 or not 0 < removed_in <= record.added_in:
                    awaited.update(names)
        if awaited or record.takes_from:
            records[name] = replace(
                record,
                takes_from=tuple(sorted(n for n in awaited if not _is_same_service(records[n], record))),
            )
    return tuple(records.values())


def _is_same_service(record: ServiceRecord, other: ServiceRecord) -> bool:
    """Return True for the same record, or for copies of one clone on different nodes, which may share resources."""
    if record.pinned_to is None or other.pinned_to is None or record.pinned_to == other.pinned_to:
        return record.name == other.name
    return get_configured_name(record.name) == get_configured_name(other.name)


def _may_be_running(record: ServiceRecord) -> bool:
    return record.state in RUNNING_STATES or bool(record.may_run_on)


def collect_identifiers(definition: ResourceElement) -> frozenset[Identifier]:
    """Return the identifiers of all resources in a service's definition."""
    return _flatten(_collect_element_identities(definition))


def _flatten(identities: Iterable[Identity]) -> frozenset[Identifier]:
    return frozenset(chain.from_iterable(identities))


def _collect_element_identities(element: ResourceElement | None) -> list[Identity]:
    """Return the identities of all resources below an element."""
    found: list[Identity] = []
    for child in () if element is None else element.children:
        if child.type != LEFT_OUT:
            found += filter(None, [identify_resource(child.type, child.attributes)])
            found += _collect_element_identities(child)
    return found
