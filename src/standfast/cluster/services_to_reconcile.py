"""Which services are worth a look on this node: all are compared once, then only those of which something has changed.

Pure. What the cluster wants of a service stands in its record, what is done here in this node's work on it.
"""

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.record import ServiceRecord
from standfast.services.sorted_records import find, followed
from standfast.services.work import Phase, ServiceWork, is_settled


class Comparison(Struct, frozen=True, kw_only=True):
    """All records and all work on this node, with the names of those that are worth a look.

    `open` do not surely agree, or have no record any more; of `unseen` nobody has looked whether they run here.
    """

    me: NodeId
    records: tuple[ServiceRecord, ...]
    works: tuple[ServiceWork, ...]
    open: frozenset[ServiceName] = frozenset()
    unseen: frozenset[ServiceName] = frozenset()

    def unsettled(self) -> list[tuple[ServiceRecord | None, ServiceWork]]:
        """Return the services that are worth a look, by name, each with what the cluster knows of it."""
        found = ((find(self.records, name), find(self.works, name)) for name in sorted(self.open))
        return [(record, work) for record, work in found if work is not None]

    def strangers(self) -> list[ServiceName]:
        """Return what is stopped here and has no record any more."""
        return [w.name for record, w in self.unsettled() if record is None and w.phase is Phase.STOPPED]


def compare(
    records: tuple[ServiceRecord, ...],
    works: tuple[ServiceWork, ...],
    me: NodeId,
    last: Comparison | None = None,
) -> Comparison:
    """Compare each service's record with what this node does; where `last` did, only what has changed since."""
    new = Comparison(me=me, records=records, works=works)
    if last is not None and last.me == me:
        recorded, worked = followed(last.records, records), followed(last.works, works)
        if recorded is not None and worked is not None:
            names = {record.name for record in recorded}.union(work.name for work in worked)
            return _looked_at(new, names, last.open.difference(names), last.unseen.difference(names))
    names = {record.name for record in records}.union(work.name for work in works)
    return _looked_at(new, names, frozenset(), frozenset())


def _looked_at(
    comparison: Comparison,
    names: Iterable[ServiceName],
    still_open: frozenset[ServiceName],
    unseen: frozenset[ServiceName],
) -> Comparison:
    """Look at the services of these names; what is known of the others stays."""
    unsure: list[ServiceName] = []
    new: list[ServiceName] = []
    for name in names:
        record, work = find(comparison.records, name), find(comparison.works, name)
        if work is None:
            new.append(name)
        elif record is None or not is_settled(record, work, comparison.me):
            unsure.append(name)
    return replace(comparison, open=still_open.union(unsure), unseen=unseen.union(new))
