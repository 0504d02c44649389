"""Builds incidents: one record for all the losses of service or redundancy that have the same root cause.

The commands, the alerts and the console render these records, and group nothing themselves. Pure.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.ledger.absences import Absence
from standfast.ledger.crash_loops import STABLE_MS, merge_repeated_outages
from standfast.ledger.origins import complete_report
from standfast.ledger.partial_periods import PartialPeriod
from standfast.ledger.report import (
    Fencing,
    NewConfig,
    OperatorAction,
    Outage,
    QuorumLoss,
    Report,
    list_downtimes,
)
from standfast.ledger.split_brain import Overlap
from standfast.ledger.storage_periods import StoragePeriod
from standfast.messages.instance_names import is_named_in

GAP_MS = 3000  # periods with one origin that are this close have the same cause
DETECTION_MS = 60_000  # maximum time from a node's failure to the loss of quorum that it causes
_NO_END_MS = 2**62

_Period = Outage | PartialPeriod | Fencing | Absence | QuorumLoss | StoragePeriod


class Incident(Struct, frozen=True, kw_only=True):
    """A loss of service or redundancy. It ends when all that it affects has recovered; until then `until_ms` is None."""

    from_ms: int
    until_ms: int | None
    root: _Period  # the period that shows the root cause
    is_planned: bool  # an operator or the scheduler intended all of it
    outages: tuple[Outage, ...]
    degraded: tuple[Outage, ...]
    fencings: tuple[Fencing, ...]
    absences: tuple[Absence, ...]
    quorum_losses: tuple[QuorumLoss, ...]
    storage: tuple[StoragePeriod, ...]
    partial: tuple[PartialPeriod, ...]
    overlaps: tuple[Overlap, ...] = ()  # the services that ran on both sides of its split-brain
    request: OperatorAction | None = None  # the request that began it
    change: NewConfig | None = None  # the configuration change that led to it
    # Later requests about its services, its nodes or their configuration.
    actions: tuple[OperatorAction, ...] = ()

    @property
    def origin(self) -> str:
        """The node, service or storage item whose fault is the root cause; "" if the incident was planned."""
        if self.is_planned:
            return ""
        if isinstance(self.root, Outage):
            return _get_service(self.root.origin or self.root.service)
        if isinstance(self.root, PartialPeriod):
            return _get_service(self.root.service)
        return self.root.item if isinstance(self.root, StoragePeriod) else self.root.node

    @property
    def downtimes(self) -> list[Outage]:
        """The outages and degraded periods in order, with each crash loop as one."""
        return merge_repeated_outages(list_downtimes(self.outages, self.degraded))

    @property
    def services(self) -> set[str]:
        """The configured names of the affected services."""
        periods: tuple[Outage | PartialPeriod | Overlap, ...]
        periods = (*self.outages, *self.degraded, *self.partial, *self.overlaps)
        return {_get_service(period.service) for period in periods}

    @property
    def nodes(self) -> set[str]:
        """The nodes that failed, or on which a service was interrupted."""
        periods: tuple[Fencing | Absence | QuorumLoss | StoragePeriod | PartialPeriod, ...]
        periods = (*self.fencings, *self.absences, *self.quorum_losses, *self.storage, *self.partial)
        sources = {outage.source for outage in (*self.outages, *self.degraded) if outage.source}
        return sources | {period.node for period in periods}

    def is_open_at(self, at_ms: int) -> bool:
        """Return True if the incident had begun and not yet ended at this time."""
        return self.from_ms <= at_ms and (self.until_ms is None or at_ms <= self.until_ms)


class _Link(NamedTuple):
    """Two periods belong to one incident if they have links with the same kind and name whose times overlap."""

    kind: str
    name: str
    from_ms: int = 0
    until_ms: int = _NO_END_MS


def build_incidents(report: Report) -> list[Incident]:
    """Return the incidents in a report, oldest first. Each of its periods is in exactly one."""
    report = complete_report(report)
    periods: list[_Period] = [*report.absences, *report.fencings, *report.blackouts, *report.storage]
    periods += (*report.outages, *report.degraded, *report.partial)
    periods.sort(key=attrgetter("from_ms"))
    incidents = sorted(map(_build_incident, _group_periods(periods, report)), key=attrgetter("from_ms"))
    return list(_add_operator_changes((_add_overlaps(incident, report) for incident in incidents), report))


def find_open_outage(incidents: Iterable[Incident], service: str) -> tuple[Incident, Outage] | None:
    """Return the latest outage or degraded period of a configured service that may continue, with its incident."""
    found = (
        (incident, outage)
        for incident in incidents
        for outage in (*incident.outages, *incident.degraded)
        if outage.recovered_ms is None and _get_service(outage.service) == service
    )
    return max(found, key=lambda pair: pair[1].from_ms, default=None)


def _group_periods(periods: Sequence[_Period], report: Report) -> Iterable[list[_Period]]:
    """Return the groups of periods that are linked directly or through others, in the order of `periods`."""
    leaders = list(range(len(periods)))

    def find_leader(index: int) -> int:
        while leaders[index] != index:
            leaders[index] = leaders[leaders[index]]
            index = leaders[index]
        return index

    # The last period of each run of links, and the run's end.
    latest: dict[tuple[str, str], tuple[int, int]] = {}
    for link, index in sorted(
        (link, n) for n, period in enumerate(periods) for link in _iter_links(period, report)
    ):
        before, end_ms = latest.get(link[:2], (index, link.until_ms))
        if link.from_ms <= end_ms + GAP_MS:
            leaders[find_leader(index)] = find_leader(before)
        latest[link[:2]] = index, max(end_ms, link.until_ms)
    groups: dict[int, list[_Period]] = defaultdict(list)
    for index, period in enumerate(periods):
        groups[find_leader(index)].append(period)
    return groups.values()


def _iter_links(period: _Period, report: Report) -> Iterator[_Link]:
    from_ms, until_ms = period.from_ms, _get_end_ms(period)
    if isinstance(period, Outage):
        yield from _iter_outage_links(period)
    elif isinstance(period, PartialPeriod):
        yield _Link("origin", period.service, from_ms, from_ms)
    elif isinstance(period, StoragePeriod):
        yield _Link("storage", period.why or period.item, from_ms, until_ms)
    else:
        yield _Link("origin", period.node, from_ms, until_ms)
    if isinstance(period, Absence) and period.request:
        yield _Link("root", period.request)
    if isinstance(period, Absence) and not period.is_planned:
        yield _Link("simultaneous losses", "", from_ms - period.unsure_ms, from_ms)
        if period.failed_service:
            yield _Link("service", _get_service(period.failed_service), from_ms, from_ms)
            yield _Link("origin", period.failed_service, from_ms, from_ms)
    elif isinstance(period, QuorumLoss):
        yield _Link("simultaneous losses", "", from_ms, from_ms)
        first = bisect_left(report.absences, from_ms - DETECTION_MS, key=attrgetter("from_ms"))
        end = bisect_right(report.absences, from_ms + GAP_MS, key=attrgetter("from_ms"))
        if absent := [absence for absence in report.absences[first:end] if from_ms <= _get_end_ms(absence)]:
            yield _Link("origin", absent[-1].node, from_ms, from_ms)


def _iter_outage_links(outage: Outage) -> Iterator[_Link]:
    """Yield the links of an outage. One that lasts does not absorb later faults of another service or of a node."""
    from_ms, origin = outage.from_ms, outage.origin
    began_as_planned = bool(outage.shares) and outage.shares[0].is_planned
    if began_as_planned and origin and not _is_service(origin):  # a node's fault is no effect of the request
        yield _Link("origin", origin, from_ms, _get_end_ms(outage))
        return
    if outage.wanted and outage.is_planned and outage.root_event == "member.online":
        yield _Link("origin", outage.source, from_ms, from_ms)  # the start of a returning node's copy
        return
    if root := outage.request or outage.root_id:
        yield _Link("root", root)
    elif not outage.is_failure:
        yield _Link("text", outage.why, from_ms, from_ms)
    if not origin:
        return
    is_own = _get_service(origin) == _get_service(outage.service)
    until_ms = _get_end_ms(outage) if is_own or began_as_planned else from_ms
    if outage.is_failure:
        until_ms += STABLE_MS - GAP_MS
    yield _Link("origin", origin, from_ms - (outage.unsure_ms if is_own else 0), until_ms)
    if _is_service(origin):  # the instances of a clone that fail together
        yield _Link("service", _get_service(origin), from_ms, from_ms)


def _build_incident(periods: Sequence[_Period]) -> Incident:
    downtimes = [period for period in periods if isinstance(period, Outage)]
    absences = tuple(period for period in periods if isinstance(period, Absence))
    planned = [period.is_planned for period in periods if isinstance(period, Outage | Absence)]
    until_ms = max(map(_get_end_ms, periods))
    began_as_planned = bool(planned) and all(planned)
    causes = (
        period for period in periods if not (began_as_planned and absences and isinstance(period, QuorumLoss))
    )
    return Incident(
        from_ms=min((periods[0].from_ms, *(absence.from_ms - absence.isolated_ms for absence in absences))),
        until_ms=None if until_ms == _NO_END_MS else until_ms,
        root=min(causes, key=_rank_as_root),
        is_planned=began_as_planned and not any(absence.is_overdue for absence in absences),
        outages=tuple(outage for outage in downtimes if not outage.wanted),
        degraded=tuple(outage for outage in downtimes if outage.wanted),
        fencings=tuple(period for period in periods if isinstance(period, Fencing)),
        absences=absences,
        quorum_losses=tuple(period for period in periods if isinstance(period, QuorumLoss)),
        storage=tuple(period for period in periods if isinstance(period, StoragePeriod)),
        partial=tuple(period for period in periods if isinstance(period, PartialPeriod)),
    )


def _rank_as_root(period: _Period) -> int:
    """Return a sort key that puts a cause before its effects, which can have earlier estimated times."""
    if isinstance(period, Absence) and not period.is_planned:
        return 1 if period.failed_service else 0
    if isinstance(period, Outage):
        is_own = _get_service(period.origin) == _get_service(period.service)
        return 0 if is_own else 4 if period.is_planned else 3
    return 2


def _add_overlaps(incident: Incident, report: Report) -> Incident:
    """Add the overlaps that began during the incident. One of their nodes is absent, whichever side wins."""
    absent = {absence.node for absence in incident.absences}
    overlaps = (
        overlap
        for overlap in report.overlaps
        if incident.is_open_at(overlap.from_ms) and not absent.isdisjoint(overlap.nodes)
    )
    return replace(incident, overlaps=tuple(overlaps))


def _add_operator_changes(incidents: Iterable[Incident], report: Report) -> Iterator[Incident]:
    requests = {action.request: action for action in reversed(report.deeds)}
    changes = {change.request: change for change in reversed(report.configs)}
    outages: dict[str, list[Outage]] = defaultdict(list)
    for outage in report.outages:
        outages[outage.service].append(outage)
    for incident in incidents:
        root = incident.root
        request = change = None
        if isinstance(root, Outage | Absence) and root.request:
            request = requests.get(root.request)
        if isinstance(root, Outage):
            cause = root.request or _find_preceding_request(root, outages[root.service])
            change = changes.get(cause) if cause else None
        first = bisect_left(report.deeds, incident.from_ms, key=attrgetter("at_ms"))
        end = bisect_right(report.deeds, incident.until_ms or _NO_END_MS, key=attrgetter("at_ms"))
        actions = tuple(
            action
            for action in report.deeds[first:end]
            if action is not request and _is_related_action(action, incident, changes)
        )
        yield replace(incident, request=request, change=change, actions=actions)


def _is_related_action(action: OperatorAction, incident: Incident, changes: Mapping[str, NewConfig]) -> bool:
    """Return True for a request about a node of an incident, or about a service that was still affected."""
    if action.is_config_change:
        # Any new version triggers a retry, but that does not make it part of the incident.
        text = changes[action.request].changes if action.request in changes else ""
        is_shared = (
            "resources/" in text or "failoverdomain" in text or (bool(incident.fencings) and "fence" in text)
        )
        return (
            not text
            or is_shared
            or any(is_named_in(name, text) for name in incident.services | incident.nodes)
        )
    periods: tuple[Outage | PartialPeriod, ...] = (*incident.outages, *incident.degraded, *incident.partial)
    own = (period for period in periods if _get_service(period.service) == _get_service(action.subject))
    return (
        action.subject in incident.nodes
        or any(action.request == outage.end_request for outage in incident.outages)
        or any(action.at_ms <= _get_end_ms(period) for period in own)
    )


def _find_preceding_request(failure: Outage, own: Sequence[Outage]) -> str | None:
    """Return the ID of the request that restarted a service which then failed before it had become stable."""
    index = bisect_left(own, failure.from_ms, key=attrgetter("from_ms"))
    if not failure.is_failure or not index:
        return None
    previous = own[index - 1]
    return previous.request if failure.from_ms - _get_end_ms(previous) < STABLE_MS else None


def _get_end_ms(period: _Period) -> int:
    end_ms = period.ended_ms if isinstance(period, Fencing) else period.until_ms
    if end_ms is None and isinstance(period, Outage):
        end_ms = period.restored_ms
    return _NO_END_MS if end_ms is None else end_ms


def _get_service(name: str) -> str:
    return get_configured_name(ServiceName(name))


def _is_service(name: str) -> bool:
    return ":" in name
