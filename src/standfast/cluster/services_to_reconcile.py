"""Which services are worth a look on this node: all are compared once, then only those of which something has changed.

Pure. What the cluster wants of a service stands in its record, what is done here in this node's work on it.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.record import ServiceRecord
from standfast.services.sorted_records import find, followed
from standfast.services.work import Phase, ServiceWork, is_settled

FEW = 8  # where more than these and half of all records have changed, a look at all is the shorter one


class Comparison(Struct, frozen=True, kw_only=True):
    """All records and all work on this node, with those that are worth a look.

    `open` do not surely agree, or have no record any more; of `unseen` nobody has looked whether they run here.
    """

    me: NodeId
    records: tuple[ServiceRecord, ...]
    works: tuple[ServiceWork, ...]
    open: Mapping[ServiceName, tuple[ServiceRecord | None, ServiceWork]] = {}
    unseen: frozenset[ServiceName] = frozenset()

    def unsettled(self) -> list[tuple[ServiceRecord | None, ServiceWork]]:
        """Return the services that are worth a look, by name, each with what the cluster knows of it."""
        return [self.open[name] for name in sorted(self.open)] if self.open else []

    def strangers(self) -> list[ServiceName]:
        """Return what is stopped here and has no record any more."""
        if not self.open:
            return []
        return sorted(
            [w.name for record, w in self.open.values() if record is None and w.phase is Phase.STOPPED]
        )


def compare(
    records: tuple[ServiceRecord, ...],
    works: tuple[ServiceWork, ...],
    me: NodeId,
    last: Comparison | None = None,
) -> Comparison:
    """Compare each service's record with what this node does; where `last` did, only what has changed since."""
    if last is not None and last.me == me and last.records is records and last.works is works:
        return last
    if last is not None and last.me == me:
        recorded, worked = followed(last.records, records), followed(last.works, works)
        if recorded is not None and worked is not None and len(recorded) <= FEW + len(records) // 2:
            return _looked_at(replace(last, records=records, works=works), recorded, worked)
    return _looked_at(Comparison(me=me, records=records, works=works), records, works)


def _looked_at(
    comparison: Comparison, recorded: Iterable[ServiceRecord], worked: Iterable[ServiceWork]
) -> Comparison:
    """Look at the services of these records and this work; what is known of the others stays."""
    records, works = {record.name: record for record in recorded}, {work.name: work for work in worked}
    names = records.keys() | works.keys()
    unsure = dict(comparison.open)
    new: list[ServiceName] = []
    for name in names:
        record = records.get(name) or find(comparison.records, name)
        work = works.get(name) or find(comparison.works, name)
        unsure.pop(name, None)
        if work is None:
            new.append(name)
        elif record is None or not is_settled(record, work, comparison.me):
            unsure[name] = record, work
    unseen = comparison.unseen  # thousands, after an update: they are copied only where they change
    unseen = unseen if unseen.isdisjoint(names) else unseen.difference(names)
    return replace(comparison, open=unsure, unseen=unseen.union(new) if new else unseen)
