"""The event list of the "History" page: one entry for each incident, request and change.

Pure.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_builder import format_names, shorten_service_name
from standfast.conf.instances import get_configured_name
from standfast.console.config.review import shorten_change
from standfast.console.pages.badges import Badge, get_storage_badge, label_service, label_services_in
from standfast.console.pages.timeline import QUIET_MS, TimelineReport, contains_words, is_uncertain
from standfast.ids import ServiceName
from standfast.ledger.absences import Absence
from standfast.ledger.incident_text import describe_incident_cause
from standfast.ledger.incidents import Incident, build_incidents
from standfast.ledger.isolation import NO_QUORUM, get_known_end_ms
from standfast.ledger.line_fields import format_operation
from standfast.ledger.origins import CAUSE_MS, complete_report
from standfast.ledger.outage_shares import OutageShare
from standfast.ledger.report import (
    UNRECORDED_FENCING,
    Fencing,
    OperatorAction,
    Outage,
    QuorumLoss,
    Step,
)
from standfast.ledger.storage_periods import StoragePeriod
from standfast.ledger.unknown_time import MAINTENANCE, UnknownPeriod
from standfast.text import format_duration
from standfast.wire.ledger import RequestKind

EVENTS_PER_PAGE = 100
EFFECTS_MAX = 10  # shown in one entry; a search finds the others


class Event(Struct, frozen=True, kw_only=True):
    """An entry in the event list. `effects` are the events that it caused, without `omitted` further ones."""

    at_ms: int
    subject: str
    text: str
    badge: Badge
    why: str = ""
    command: str = ""
    keywords: str = ""  # searched, but not shown
    steps: tuple[Step, ...] = ()
    effects: tuple[Event, ...] = ()
    omitted: int = 0
    is_incident: bool = False  # an unplanned loss of service or redundancy
    services: frozenset[str] = frozenset()  # the configured names of those that it affected


def list_events(report: TimelineReport, search: str = "", service: str = "") -> tuple[Event, ...]:
    """Return the report's events that contain all words of `search`, newest first.

    With a `service`, return only the events that affected it, without their effects on other services.
    """
    found = []
    for event in _iter_events(replace(report, deeds=complete_report(report).deeds)):
        if service and service not in event.services:
            continue
        words = _join_words(event)
        effects = [
            effect for effect in event.effects if contains_words(f"{words} {_join_words(effect)}", search)
        ]
        if service:
            effects = [effect for effect in effects if not effect.services or service in effect.services]
        if effects or contains_words(words, search):
            shown = effects[:EFFECTS_MAX]
            steps = dict.fromkeys(step for candidate in (event, *shown) for step in candidate.steps)
            merged = replace(
                event,
                steps=tuple(sorted(steps, key=lambda step: step.at_ms)),
                effects=tuple(map(_label_services, shown)),
                omitted=len(effects) - len(shown),
            )
            found.append(_label_services(merged))
    return tuple(sorted(found, key=lambda event: -event.at_ms))


def _join_words(event: Event) -> str:
    return f"{event.subject} {event.text} {event.badge.word} {event.why} {event.command} {event.keywords}"


def _label_services(event: Event) -> Event:
    return replace(
        event,
        text=label_services_in(event.text),
        why=label_services_in(event.why),
        steps=tuple(Step(step.at_ms, label_services_in(step.text)) for step in event.steps),
    )


def _iter_events(report: TimelineReport) -> Iterator[Event]:
    has_loss = any(loss.until_ms is None for loss in report.blackouts)  # which then lists the unknown states
    periods = (period for period in report.unknown if period.why != NO_QUORUM or not has_loss)
    unmonitored: dict[OperatorAction, list[Event]] = {}
    for event in _iter_unknown_events(periods, report.until_ms):
        if request := _find_maintenance_request(event, report.deeds):
            unmonitored.setdefault(request, []).append(replace(event, why=""))
        else:
            yield event
    caused: dict[OperatorAction, list[Outage]] = {}
    for incident in build_incidents(report):
        has_lost_node = bool(incident.absences or incident.fencings or incident.quorum_losses)
        if incident.request and not incident.request.is_config_change and not has_lost_node:
            caused.setdefault(incident.request, []).extend(incident.downtimes)
        elif events := _list_incident_events(incident, report):
            yield replace(
                events[0],
                at_ms=incident.from_ms,
                effects=tuple(events[1:]),
                is_incident=not incident.is_planned,
                services=frozenset(incident.services),
            )
    yield from _iter_lock_and_config_events(report)
    actions = _merge_fencing_results(report.deeds)
    for action, following in zip_longest(actions, actions[1:]):
        if not action.is_config_change and (action in caused or not _is_preparation(action, following)):
            event = _build_operator_event(action, caused.get(action, ()), report)
            yield replace(event, effects=(*event.effects, *unmonitored.get(action, ())))


def _list_incident_events(incident: Incident, report: TimelineReport) -> list[Event]:
    """Return the events of an incident, beginning with the one that names its cause."""
    fencings = {fencing.node: fencing for fencing in incident.fencings if fencing.was_attempted}
    events = [_build_fencing_event(fencing) for fencing in incident.fencings if fencing.was_attempted]
    for loss in incident.quorum_losses:
        events += _list_quorum_events(loss, report)
    for absence in incident.absences:
        event, fencing = _build_absence_event(absence, report), fencings.get(absence.node)
        if fencing is None or fencing.ended_ms is not None:  # until then the node is lost, not offline
            events.append(replace(event, why="") if fencing and absence.why == fencing.why else event)
    reasons = {absence.why for absence in incident.absences}
    events += (
        _build_fencing_event(replace(fencing, why="") if fencing.why in reasons else fencing)
        for fencing in incident.fencings
        if not fencing.was_attempted
    )
    for period in incident.storage:
        events.append(
            replace(_build_storage_event(period, report.until_ms), why="" if events else period.why)
        )
    events += (
        Event(
            at_ms=period.from_ms,
            subject=label_service(period.service),
            text=f"{'has run' if period.until_ms is None else 'ran'} without a resource for "
            + _format_period(period.from_ms, period.until_ms, report.until_ms),
            badge=Badge("warn", "Degraded"),
            why=period.why,
            services=frozenset({get_configured_name(ServiceName(period.service))}),
        )
        for period in incident.partial
    )
    root, downtimes = incident.root, incident.downtimes
    if isinstance(root, Outage):
        first = next((outage for outage in downtimes if outage.service == root.service), downtimes[0])
        downtimes.remove(first)
        events.insert(0, _build_outage_event(first))
    elif len({absence.node for absence in incident.absences}) > 1:  # no single event names the cause
        badge = Badge("busy", "Planned") if incident.is_planned else Badge("bad", "Nodes offline")
        events.insert(
            0, Event(at_ms=incident.from_ms, subject="", text=describe_incident_cause(incident), badge=badge)
        )
    return [*events, *_build_effects(downtimes)]


def _list_quorum_events(loss: QuorumLoss, report: TimelineReport) -> list[Event]:
    """Return the event of a loss of quorum and, while it lasts, those of the states that are unknown as a result."""
    lasted = _format_period(loss.from_ms, loss.until_ms, report.until_ms)
    unknown = (period for period in report.unknown if period.why == NO_QUORUM and loss.until_ms is None)
    event = Event(
        at_ms=loss.from_ms,
        subject=loss.node,
        text=f"{'has had' if loss.until_ms is None else 'had'} no quorum for {lasted}",
        badge=Badge("bad", "No quorum"),
        why=loss.text,
    )
    return [event, *(replace(event, why="") for event in _iter_unknown_events(unknown, report.until_ms))]


def _find_maintenance_request(unknown: Event, actions: Sequence[OperatorAction]) -> OperatorAction | None:
    """Return the request that began an unknown period of maintenance mode."""
    if unknown.why != MAINTENANCE:
        return None
    near = (action for action in reversed(actions) if 0 <= unknown.at_ms - action.at_ms <= CAUSE_MS)
    return next((action for action in near if not action.refusal and not action.is_config_change), None)


def _merge_fencing_results(actions: Sequence[OperatorAction]) -> list[OperatorAction]:
    """Return one request for each manual fencing, whose command reports the result with a second request."""
    merged: list[OperatorAction] = []
    for action in actions:
        has_failed = action.operation == format_operation(RequestKind.RECORD_FAILED_FENCING, action.subject)
        if not has_failed and action.operation != format_operation(
            RequestKind.RECORD_FENCING, action.subject
        ):
            merged.append(action)
            continue
        if merged and _is_preparation(merged[-1], action):
            request = merged.pop()
        else:  # without quorum, the fencing was not announced
            request = replace(action, operation=f"fence {action.subject}")
        merged.append(replace(request, refusal="the fencing failed") if has_failed else request)
    return merged


def _is_preparation(action: OperatorAction, following: OperatorAction | None) -> bool:
    """Return True for a request with which a command prepares its next one, such as a probe."""
    if following is None or action.refusal or not action.command or action.text == following.text:
        return False
    return all(
        getattr(action, name) == getattr(following, name) for name in ("operator", "command", "subject")
    )


def _format_period(from_ms: int, until_ms: int | None, now_ms: int) -> str:
    return format_duration(max(0, (now_ms if until_ms is None else until_ms) - from_ms))


def _build_fencing_event(fencing: Fencing) -> Event:
    result, attempts = fencing.how.removeprefix(f"{fencing.node} was "), fencing.attempts
    if fencing.ended_ms is None and attempts:
        text, result, attempts = "is lost, and could not be fenced yet", attempts[-1].text, attempts[:-1]
    elif fencing.ended_ms is None:
        text = "is lost, and is waiting to be fenced"
    elif fencing.is_cancelled:
        text = "was to be fenced" if fencing.how == UNRECORDED_FENCING else "was not fenced"
    elif fencing.is_confirmed and fencing.by:
        took = format_duration(fencing.ended_ms - fencing.from_ms)
        text, result = f"was confirmed off by {fencing.by} after {took}", ""
    else:
        text = f"was fenced within {format_duration(fencing.ended_ms - fencing.from_ms)}"
    return Event(
        at_ms=fencing.from_ms,
        subject=fencing.node,
        text=text,
        badge=Badge("bad" if fencing.ended_ms is None else "warn", "Fencing"),
        why="; ".join(filter(None, (fencing.why, result))),
        steps=attempts,
    )


def _build_absence_event(absence: Absence, report: TimelineReport) -> Event:
    known_ms = get_known_end_ms(report, absence.node) if absence.until_ms is None else None
    now_ms = known_ms or report.until_ms
    lasted = _format_period(absence.from_ms, absence.until_ms, now_ms)
    if is_uncertain(absence):
        lasted = f"up to {_format_period(absence.from_ms - absence.unsure_ms, absence.until_ms, now_ms)}"
    return Event(
        at_ms=absence.from_ms,
        subject=absence.node,
        text=f"was offline for at least {lasted}"
        if known_ms
        else f"{'has been' if absence.until_ms is None else 'was'} offline for {lasted}",
        badge=Badge("off", "Offline"),
        why=absence.why,
    )


def _build_operator_event(action: OperatorAction, outages: Sequence[Outage], report: TimelineReport) -> Event:
    # The outage that a failed request has caused already gives the reason.
    is_folded = bool(action.refusal) and any(
        outage.service == action.subject and 0 <= outage.from_ms - action.at_ms <= CAUSE_MS
        for outage in report.outages
    )
    details = (
        f"Requested {action.origin}" if action.origin else "",
        f"Previous state: {action.previous}" if action.previous else "",
        action.refusal if is_folded else "",
    )
    is_harmful = any(not outage.is_planned for outage in outages)
    return Event(
        at_ms=action.at_ms,
        subject=action.user or "unknown user",
        text=f"asked to {action.operation}",
        badge=Badge("bad" if is_harmful else "off" if action.refusal else "hint", "Operator"),
        why="it was already running"
        if action.was_running
        else "the request failed"
        if is_folded
        else action.refusal,
        command=action.command,
        keywords=f"{action.operator} {action.previous}",
        steps=tuple(Step(action.at_ms, text) for text in details if text),
        effects=_build_effects(outages),
        is_incident=is_harmful,
        services=frozenset(get_configured_name(ServiceName(outage.service)) for outage in outages),
    )


def _iter_lock_and_config_events(report: TimelineReport) -> Iterator[Event]:
    for loss in report.lost_locks:
        yield Event(
            at_ms=loss.at_ms, subject="A lock", text="was lost", badge=Badge("warn", "Lock"), why=loss.text
        )
    for config in report.configs:
        yield Event(
            at_ms=config.at_ms,
            subject="cluster.conf",
            text=config.text,
            badge=Badge("hint", "Configuration"),
            why="; ".join(
                filter(
                    None,
                    (
                        config.summary or "; ".join(map(shorten_change, config.changes.split("; "))),
                        config.operator,
                    ),
                )
            ),
        )


def _build_storage_event(period: StoragePeriod, now_ms: int) -> Event:
    lasted = _format_period(period.from_ms, period.until_ms, now_ms)
    return Event(
        at_ms=period.from_ms,
        subject=period.item,
        text=f"{period.condition} on {period.node} for {lasted}{' so far' if period.until_ms is None else ''}",
        badge=Badge(get_storage_badge(period.condition).tone, "Storage"),
    )


def _iter_unknown_events(unknown: Iterable[UnknownPeriod], now_ms: int) -> Iterator[Event]:
    """Yield one event for the services whose state was unknown in the same period for the same reason."""
    groups: dict[tuple[int, str, str], list[UnknownPeriod]] = {}
    for period in unknown:
        if not period.precedes_outage:
            groups.setdefault((period.from_ms, format_duration(period.ms), period.why), []).append(period)
    for (from_ms, duration, why), periods in groups.items():
        names = sorted(
            {shorten_service_name(get_configured_name(ServiceName(period.service))) for period in periods}
        )
        verbs = ("has been", "have been") if periods[0].until_ms >= now_ms else ("was", "were")
        yield Event(
            at_ms=from_ms,
            subject=format_names(names),
            text=f"{verbs[len(names) > 1]} in an unknown state for {duration}",
            badge=Badge("unknown", "Not monitored"),
            why=why,
            keywords=" ".join(names),
        )


def _build_effects(outages: Iterable[Outage]) -> tuple[Event, ...]:
    return tuple(_build_outage_event(outage, has_cause=False) for outage in outages)


def _build_outage_event(outage: Outage, *, has_cause: bool = True) -> Event:
    """Return the event of an outage. Without `has_cause`, it names only what prolonged the outage."""
    is_over = outage.until_ms is not None or outage.is_end_unknown
    was = "was" if is_over else "has been"
    lasted = f"for {format_duration(outage.ms)}"
    if is_over and outage.unsure_ms >= max(QUIET_MS, outage.ms):
        lasted = f"for up to {format_duration(outage.ms + outage.unsure_ms)}"
    if outage.is_end_unknown:
        lasted = (
            f"for at least {format_duration(outage.ms)}" if outage.ms >= QUIET_MS else "for an unknown time"
        )
    if outage.count > 1:
        lasted += f" ({outage.count} failures)"
    text, badge = f"{was} down {lasted}", Badge("bad", "Outage")
    if outage.wanted:
        text = f"{'ran' if is_over else 'has run'} {outage.running} of {outage.wanted} copies {lasted}"
        badge = Badge("warn", "Degraded")
    elif outage.is_planned and outage.target and outage.end_request not in ("", outage.request):
        text = f"was stopped {lasted}, and then started on {outage.target}"
    elif outage.is_planned and outage.source and outage.target and outage.source != outage.target:
        text = f"moved from {outage.source} to {outage.target}, and {text}"
    elif outage.is_planned:
        text = f"{was} stopped {lasted}"
    causes = [outage.why] if has_cause else []
    causes += (step.text for step in outage.troubles[-1:])
    causes += (_describe_share(share, outage) for share in outage.later_shares)
    if QUIET_MS <= outage.unsure_ms < outage.ms:
        causes.append(f"its state was unknown for {format_duration(outage.unsure_ms)} before")
    return Event(
        at_ms=outage.from_ms,
        subject=label_service(outage.service),
        text=text,
        badge=Badge("busy", "Planned") if outage.is_planned else badge,
        why="; ".join(causes),
        keywords=outage.why,
        steps=_omit_single_step(outage.steps),
        services=frozenset({get_configured_name(ServiceName(outage.service))}),
    )


def _describe_share(share: OutageShare, outage: Outage) -> str:
    """Describe a cause that prolonged an outage, without repeating the failure that its event already names."""
    why = share.why
    if outage.setback and why.endswith(f"after {outage.setback}"):
        failure = "the first failure" if len(outage.troubles) > 1 else "the failure"
        why = why.removesuffix(outage.setback) + failure
    return f"{format_duration(share.ms)} {why}"


def _omit_single_step(steps: Sequence[Step]) -> tuple[Step, ...]:
    """Return the steps only if there are several, since a single step adds nothing to its event."""
    return tuple(steps) if len(steps) > 1 else ()
