"""Finds the services that need reconciliation on this node, by one full scan and then incrementally.

A service's replicated record holds its desired state, and the node's local work holds its actual state.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.sorted_records import find_by_name, find_incremental_changes
from standfast.services.work.reconcile import Phase, ServiceWork, needs_no_reconciliation

FILTER_MIN = 40  # changed records from which it pays to discard those of other nodes first
FULL_SCAN_MARGIN = 8  # a full scan is faster once more than half of the records plus this many have changed


class ServiceComparison(Struct, frozen=True, kw_only=True):
    """The result of comparing all service records with this node's local work.

    `open` holds the services that may differ from their record or no longer have one. `unseen` holds those that have
    never been checked on this node.
    """

    me: NodeId
    records: tuple[ServiceRecord, ...]
    works: tuple[ServiceWork, ...]
    open: Mapping[ServiceName, tuple[ServiceRecord | None, ServiceWork]] = {}
    unseen: frozenset[ServiceName] = frozenset()

    def list_unreconciled(self) -> list[tuple[ServiceRecord | None, ServiceWork]]:
        """Return the record and local work of each service that needs reconciliation, sorted by name."""
        return [self.open[name] for name in sorted(self.open)] if self.open else []

    def list_failed_stops(self) -> list[ServiceName]:
        """Return the services whose last stop on this node has failed."""
        return [work.name for _, work in self.open.values() if work.phase is Phase.BROKEN]

    def list_removed_services(self) -> list[ServiceName]:
        """Return the services that are stopped here and no longer have a record."""
        if not self.open:
            return []
        return sorted(
            [w.name for record, w in self.open.values() if record is None and w.phase is Phase.STOPPED]
        )


def compare_services(
    records: tuple[ServiceRecord, ...],
    works: tuple[ServiceWork, ...],
    me: NodeId,
    last: ServiceComparison | None = None,
) -> ServiceComparison:
    """Compare service records with local work. Given the `last` result, compare only the services that changed since."""
    if last is not None and last.me == me and last.records is records and last.works is works:
        return last
    if last is not None and last.me == me:
        recorded, worked = (
            find_incremental_changes(last.records, records),
            find_incremental_changes(last.works, works),
        )
        if recorded is not None and len(recorded) >= FILTER_MIN and len(records) == len(last.records):
            recorded = _select_local_records(recorded, last)
        if (
            recorded is not None
            and worked is not None
            and len(recorded) <= FULL_SCAN_MARGIN + len(records) // 2
        ):
            return _update_comparison(replace(last, records=records, works=works), recorded, worked)
    local = [record for record in records if record.pinned_to in (None, me)]
    return _update_comparison(ServiceComparison(me=me, records=records, works=works), local, works)


def _select_local_records(changed: list[ServiceRecord], last: ServiceComparison) -> list[ServiceRecord]:
    """Omit the records that are stopped on this node and do not name it; they need no reconciliation."""
    me, stopped, migrating = last.me, Phase.STOPPED, ServiceState.MIGRATING
    busy = {work.name for work in last.works if work.phase is not stopped}.union(last.open)
    return [
        r for r in changed if r.owner == me or me in r.may_run_on or r.state is migrating or r.name in busy
    ]


def _update_comparison(
    comparison: ServiceComparison, recorded: Iterable[ServiceRecord], worked: Iterable[ServiceWork]
) -> ServiceComparison:
    """Compare the services in `recorded` and `worked` again, and keep the results for all others."""
    records, works = {record.name: record for record in recorded}, {work.name: work for work in worked}
    names = records.keys() | works.keys()
    unsure = dict(comparison.open)
    new: list[ServiceName] = []
    for name in names:
        record = records.get(name) or find_by_name(comparison.records, name)
        work = works.get(name) or find_by_name(comparison.works, name)
        unsure.pop(name, None)
        if work is None:
            if record is None or record.is_allowed_on(comparison.me):
                new.append(name)
        elif record is None or not needs_no_reconciliation(record, work, comparison.me):
            unsure[name] = record, work
    unseen = comparison.unseen  # copied only on a change; there may be thousands after an update
    unseen = unseen if unseen.isdisjoint(names) else unseen.difference(names)
    return replace(comparison, open=unsure, unseen=unseen.union(new) if new else unseen)
