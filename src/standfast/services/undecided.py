"""The services of which something may be to be decided: all are looked at once, then those near which something changes.

Pure. A cluster may have thousands of services, and each entry of the log is about one of them.
"""

from bisect import bisect_left
from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from standfast.conf.model import Service
from standfast.ids import ServiceName
from standfast.services.failed_stop import is_recoverable
from standfast.services.placement import Neighbourhood, counted, dependency_met, recounted, turn
from standfast.services.record import ServiceRecord, ServiceState
from standfast.services.situation import Overview, Situation
from standfast.services.sorted_records import followed

_UNDER_WAY = frozenset(
    {ServiceState.STARTING, ServiceState.STOPPING, ServiceState.RECOVERABLE, ServiceState.MIGRATING}
)


def prepared(situation: Situation, last: Situation | None = None) -> Situation:
    """The situation, with what is the same for all services: who can take one, what runs where, what may be undecided.

    `last` was prepared before: where the same services are configured, only what has changed since is looked at.
    """
    around = situation.around
    if situation.leaving or situation.drained or situation.going or around.drained:
        staying = tuple(nodeid for nodeid in around.online if nodeid not in situation.leaving)
        around = replace(around, online=staying, drained=tuple(sorted(situation.drained)))
        situation = replace(situation, going=situation.leaving.intersection(situation.around.online))
    new = None if last is None else _news(last.around, around)
    if last is None or last.overview is None or new is None:
        situation = replace(situation, around=counted(around))
        overview = Overview(
            dependents=_dependents(around.services.values()),
            turns={name: turn(name, around.services) for name in around.services},
        )
        return replace(situation, overview=_looked_over(situation, overview, around.records))
    if not new:
        return replace(situation, around=replace(around, places=last.around.places), overview=last.overview)
    situation = replace(situation, around=recounted(around, last.around, new))
    return replace(situation, overview=_looked_over(situation, last.overview, new))


def rests(record: ServiceRecord, service: Service | None, situation: Situation) -> bool:
    """Whether nothing is surely to be decided about a service for which nobody has asked: so it is with nearly all.

    It depends on nothing but these records, that of the service that it depends on, who is online, and whether somebody
    still looks for new services.
    """
    state = record.state
    if state in _UNDER_WAY:
        return True
    if service is None or record.intent is not None:
        return False
    if state is ServiceState.STARTED:
        is_well = not record.evaluate and record.owner in situation.around.online
        return is_well and dependency_met(service, situation.around)
    if state is ServiceState.STOPPED:
        waits_for_all_new = record.is_new and situation.looking
        return record.parked or waits_for_all_new or not dependency_met(service, situation.around)
    return state in (ServiceState.DISABLED, ServiceState.FAILED) and not is_recoverable(record)


def _news(before: Neighbourhood, after: Neighbourhood) -> list[ServiceRecord] | None:
    """Return the records that have changed, None where what was found of the others does not hold any more."""
    if before.services is not after.services or before.online != after.online:
        return None
    return followed(before.records, after.records)


def _looked_over(situation: Situation, overview: Overview, new: Iterable[ServiceRecord]) -> Overview:
    """Look at the services with these records, and at those that depend on them."""
    around = situation.around
    records = {} if around.places is None else around.places.records
    near = {record.name: record for record in new}
    sought = {name for name, record in near.items() if _is_looked_for(record)}
    was_looking = bool(overview.sought)
    overview = replace(overview, sought=overview.sought.difference(near).union(sought))
    situation = replace(situation, overview=overview)
    if was_looking != situation.looking:
        near |= {record.name: record for record in around.records if record.is_new}
    for name in overview.dependents.keys() & near.keys():
        near |= {other: records[other] for other in overview.dependents[name] if other in records}
    waiting = list(overview.open)
    for name, record in near.items():
        own = overview.turn_of(name)
        at = bisect_left(waiting, own)
        if waiting[at : at + 1] == [own]:
            del waiting[at]
        if not rests(record, around.services.get(name), situation):
            waiting.insert(at, own)
    return replace(overview, open=tuple(waiting))


def _dependents(services: Iterable[Service]) -> Mapping[ServiceName, tuple[ServiceName, ...]]:
    """Return for each service those that depend on it."""
    found: dict[ServiceName, list[ServiceName]] = {}
    for service in services:
        if service.depend is not None:
            found.setdefault(service.depend, []).append(service.name)
    return {name: tuple(others) for name, others in found.items()}


def _is_looked_for(record: ServiceRecord) -> bool:
    """Whether a new service may run somewhere without the cluster's doing, and the nodes will soon tell."""
    is_unknown = record.is_new and bool(record.may_run_on) and record.state is ServiceState.STOPPED
    return is_unknown and not record.delays
