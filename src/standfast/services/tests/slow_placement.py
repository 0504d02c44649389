"""Placement as the specification's tables have it, read row by row: each question looks at all services again.

The twin by which the quick one of `standfast.services` is judged.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.conf.model import FailoverDomain, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.placement import PlacementContext
from standfast.services.state.record import RUNNING_STATES, ServiceRecord, ServiceState


def priority_of(domain: FailoverDomain, name: str) -> int | None:
    """Rows "priority" of section 2, with the missing one last, as section 14 recommends."""
    for member in domain.members:
        if member.name == name:
            return (member.priority or 101) if domain.ordered else 0
    return None


def score_by_the_table(around: PlacementContext, s: Service, record: ServiceRecord, n: NodeId) -> int:
    """One return for each row of section 2.1."""
    if n not in around.online:
        return 0
    if s.domain is None or s.domain not in around.domains:
        return 3
    domain = around.domains[s.domain]
    priorities = {m: priority_of(domain, around.names[m]) for m in around.online}
    online_members = [m for m in around.online if priorities[m] is not None]
    if not online_members:
        return 0 if domain.restricted else 3
    own = priorities[n]
    if own is None:
        return 0 if domain.restricted else 1
    running = record.state in (ServiceState.STARTED, ServiceState.STARTING)
    if any((priorities[m] or 0) < own for m in online_members):
        stays = domain.nofailback and running and record.owner == n
        return (3 if stays else 2) if domain.ordered else 3
    elsewhere = running and record.owner != n and record.owner in around.online
    return 2 if domain.nofailback and elsewhere else 3


def others_on(around: PlacementContext, s: Service, n: NodeId) -> list[ServiceName]:
    """What else has the node; a service that is being stopped still takes it."""
    return [r.name for r in around.records if r.name != s.name and r.owner == n and r.state in RUNNING_STATES]


def conflicts(around: PlacementContext, s: Service, n: NodeId) -> bool:
    """Rules E1 and E2."""
    others = others_on(around, s, n)
    return any(s.exclusive or (o in around.services and around.services[o].exclusive) for o in others)


def ranked(around: PlacementContext, s: Service, record: ServiceRecord) -> list[NodeId]:
    """Who can start it: the best score first, then priority, then the fewest services, then the lowest id."""

    def rank(n: NodeId) -> tuple[int, int, int, int]:
        domain = None if s.domain is None else around.domains.get(s.domain)
        priority = None if domain is None else priority_of(domain, around.names[n])
        return -score_by_the_table(around, s, record, n), priority or 0, len(others_on(around, s, n)), n

    able = (n for n in around.online if score_by_the_table(around, s, record, n) > 0)
    return sorted((n for n in able if not conflicts(around, s, n)), key=rank)


def starts(around: PlacementContext) -> Iterator[tuple[ServiceName, NodeId]]:
    """Where each stopped service goes, one after the other, each beside those before it."""
    records = {r.name: r for r in around.records}
    for s in sorted(around.services.values(), key=lambda s: (s.priority, s.name)):
        record = records[s.name]
        needed = None if s.depend is None else records.get(ServiceName(s.depend))
        is_met = s.depend is None or (needed is not None and needed.state is ServiceState.STARTED)
        if record.state is not ServiceState.STOPPED or not is_met:
            continue
        for n in ranked(replace(around, records=tuple(records.values())), s, record)[:1]:
            records[s.name] = replace(record, state=ServiceState.STARTING, owner=n)
            yield s.name, n
