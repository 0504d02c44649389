"""Renders `standfast why` for a terminal: the answer first, and then the incident behind it. Pure."""

import shlex
import sys
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.conditions import is_started
from standfast.cli.fencing.standfast_fence import NodeFencingStatus
from standfast.cli.ledger import incident_report
from standfast.cli.ledger.incident_report import Field, ReportFilter, render_fields, wrap_entry
from standfast.cli.ledger.report_text import TimeFormatter
from standfast.cli.services.status_problem import format_logs_command
from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.ids import ServiceName
from standfast.ledger import incident_text
from standfast.ledger.absences import Absence
from standfast.ledger.causes import trace_causes
from standfast.ledger.incident_text import describe_incident_cause
from standfast.ledger.incidents import GAP_MS, Incident
from standfast.ledger.report import Outage, Report, Step
from standfast.ledger.sentences import describe_root_cause
from standfast.ledger.service_location import (
    ServiceLocation,
    describe_state_cause,
    describe_wait,
    find_freeze_requester,
)
from standfast.messages.instance_names import label_instance, shorten_names
from standfast.text import format_duration, join_printable_lines
from standfast.wire.control.protocol import ServiceStatus, Status
from standfast.wire.control.why_not_elsewhere import AlternativeNode
from standfast.wire.health import ServiceCondition
from standfast.wire.ledger import DAY_MS, DUPLICATE_STOPPED, STANDBY_EVENTS, UNCONFIRMED, LedgerLine

LISTED_MAX = 3  # requests and other incidents; the report has all of them
STEPS_MAX = 12
SAME_LOSS_MS = 5000  # the fence history and the event log date one loss by the clocks of different nodes


class IncidentLog(Struct, frozen=True, kw_only=True):
    """The incidents around `at_ms`, the time of a query. Later events reveal failures that were undetected then."""

    lines: Sequence[LedgerLine]
    earlier_lines: Sequence[LedgerLine]  # up to `at_ms`
    report: Report
    incidents: Sequence[Incident]  # that had begun by `at_ms`
    at_ms: int
    now_ms: int
    is_past: bool
    width: int

    def format_time(self, at_ms: int) -> str:
        """Return a local time, with its date unless it is recent."""
        return TimeFormatter(self.now_ms - DAY_MS // 2, self.now_ms + DAY_MS // 2)(at_ms)

    def list_outages(self, name: str) -> list[tuple[Incident, Outage]]:
        """Return the outages of a service or primary that had begun by `at_ms`, oldest first."""
        found = ((incident, outage) for incident in self.incidents for outage in incident.outages)
        own = (pair for pair in found if pair[1].service == name and pair[1].from_ms <= self.at_ms)
        return sorted(own, key=lambda pair: pair[1].from_ms)


class InstanceFacts(NamedTuple):
    """A service, copy or primary. `row` is None for a past time, and `location` if the event log lacks its state."""

    name: str
    row: ServiceStatus | None
    location: ServiceLocation | None


class _Answer(NamedTuple):
    state: str
    cause: str
    incident: Incident | None = None
    outage: Outage | None = None


def render_all_services(instances: Sequence[InstanceFacts], log: IncidentLog) -> str:
    """Return the state and its cause for each service, followed by the open incidents."""
    services: dict[str, list[InstanceFacts]] = {}
    for instance in instances:
        services.setdefault(get_configured_name(ServiceName(instance.name)), []).append(instance)
    lines = []
    for service, own in sorted(services.items()):
        answers = (_build_answer(facts, log) for facts in own if not is_copy(facts.name))
        for text in (*_describe_copies(service, own, log), *map(_join_answer, answers)):
            lines += _wrap_sentence(text, log)
    return join_printable_lines([*lines, *_render_open_incidents(log.incidents, log)] or ["No services."])


def render_service(
    instances: Sequence[InstanceFacts],
    others: Sequence[AlternativeNode],
    status: Status | None,
    log: IncidentLog,
) -> str:
    """Return the state of a service or of a clone's instances, its cause, its remedy and its timeline."""
    first = instances[0]
    service, answer = get_configured_name(ServiceName(first.name)), _build_answer(first, log)
    copies = _describe_copies(service, instances, log) if len(instances) > 1 else []
    fields: list[Field]
    if copies and is_copy(first.name):
        answer, fields, rest = _Answer(copies.pop(), ""), [], instances
    else:
        fields, rest = list(_iter_cause_fields(first, answer, log)), instances[1:]
    fields += (("Copies", text) for text in copies)
    fields += (
        ("Also", _join_answer(_build_answer(facts, log)))
        for facts in rest
        if is_primary(facts.name) or not _is_running(facts, log)
    )
    fields += (
        ("Also", f"at {log.format_time(line.at_ms)}, the cluster {line.text}")
        for line in list_stopped_duplicates(log.lines, service)
    )
    fields += _iter_problem_fields(service, "\n".join(text for _, text in fields), status)
    chosen, steps = ReportFilter(service=service), []
    if answer.incident and not answer.incident.is_planned:
        steps = incident_text.build_timeline(answer.incident, log.lines, service)
    own = [
        incident
        for incident in log.incidents
        if not incident.is_planned and chosen.selects_incident(incident, log.report)
    ]
    fields += _list_history_fields(
        [incident for incident in own[-1:] if incident is not answer.incident], chosen, log, steps
    )
    lines = [*_wrap_sentence(f"{answer.state}.", log), *render_fields(fields, log.width)]
    if steps:
        lines += ["", *incident_report.render_steps(steps, log.format_time, log.width, STEPS_MAX)]
    if places := list(_iter_other_nodes(first, others, log)):
        lines += ["", *(line for text in places for line in _wrap_sentence(text, log))]
    name = shlex.quote(label_instance(service))
    return join_printable_lines([*lines, "", f"History: standfast report --service {name}"])


def list_stopped_duplicates(lines: Sequence[LedgerLine], service: str) -> list[LedgerLine]:
    """Return the last stop of each second instance since the service last started."""
    found: dict[str, LedgerLine] = {}
    for line in lines:
        if (line.subject, line.event) == (service, "service.started"):
            found.clear()
        elif (line.subject, line.event) == (service, DUPLICATE_STOPPED):
            found[line.text] = line
    return list(found.values())


_DEVICE_ACTIONS = {"on": "powered it on", "off": "powered it off", "status": "found it off"}


def render_node(node: str, known: NodeFencingStatus | None, log: IncidentLog) -> str:
    """Return the state of a node, and the incident of its present absence, its last fencing or its last absence."""
    fenced = [
        incident
        for incident in log.incidents
        if any(f.node == node and f.was_attempted for f in incident.fencings)
    ]
    own = [
        incident
        for incident in log.incidents
        if incident in fenced or any(away.node == node for away in incident.absences)
    ]
    absence = _find_last_absence(node, log)
    present = [incident for incident in own if absence in incident.absences and _is_absent(absence, log)]
    shown = (present or fenced or own)[-1:]
    fields = [("Now", known.now.text)] if known and known.now else []
    fields += _iter_node_fields(node, log)
    steps = [step for incident in shown for step in incident_text.build_timeline(incident, log.lines)]
    fields += _list_history_fields(
        [incident for incident in own if incident not in shown], ReportFilter(node=node), log, steps
    )
    fencing = next(
        (f for incident in fenced[-1:] for f in reversed(incident.fencings) if f.node == node), None
    )
    headline = f"No fencing of {node} is recorded."
    devices: list[Field] = []
    if fencing:
        outcome = incident_text.describe_fencing(fencing, "it")
        headline = f"{node} had to be fenced at {log.format_time(fencing.from_ms)}; {outcome}."
        if (request := fenced[-1].request) and request.subject == node:
            headline = (
                f"{incident_text.describe_request(request)} at {log.format_time(request.at_ms)}; {outcome}."
            )
        if known and known.last and abs(known.last.since_s * 1000 - fencing.from_ms) < SAME_LOSS_MS:
            for run in known.last.runs:
                done = _DEVICE_ACTIONS.get(run.action, f"ran {run.action or run.agent}")
                result = (
                    f"{done} in {format_duration(run.ms)}"
                    if run.result == "success"
                    else f"failed: {run.said or run.result}"
                )
                devices.append(("Device", f"{run.device} {result}"))
            if known.last.power_on_pending:
                devices.append(
                    (
                        "Power",
                        "switching it on again is not confirmed; if it stays off, switch it on manually",
                    )
                )
    text = join_printable_lines(
        [
            *_describe_node_state(node, log, is_current=known is not None),
            *_wrap_sentence(headline, log),
            *render_fields([*devices, *fields], log.width),
        ]
    )
    timelines = (
        incident_report.render_timeline(incident, log.report, log.lines, log.width) for incident in shown
    )
    return "\n".join((text, *timelines, join_printable_lines([f"History: standfast report --node {node}"])))


def render_node_state(node: str, log: IncidentLog, *, is_current: bool) -> str:
    """Return whether a node is online, and the cause of its present or last absence; "" if the log does not tell."""
    lines = _describe_node_state(node, replace(log, width=sys.maxsize), is_current=is_current)
    if absence := _find_last_absence(node, log):
        if not _is_absent(absence, log):
            lines.append(
                f"  offline  from {log.format_time(absence.from_ms)} to {log.format_time(absence.until_ms or 0)}"
            )
        lines.append(f"  why      {absence.why}{' (planned)' if absence.is_planned else ''}")
        lines += (
            f"  request  {incident_text.describe_action(request)}"
            for request in log.report.deeds
            if absence.request and request.request == absence.request
        )
    return join_printable_lines(lines)


def _find_last_absence(node: str, log: IncidentLog) -> Absence | None:
    own = (absence for absence in reversed(log.report.absences) if absence.node == node)
    return next((absence for absence in own if absence.from_ms <= log.at_ms), None)


def _is_absent(absence: Absence | None, log: IncidentLog) -> bool:
    return absence is not None and (absence.until_ms is None or absence.until_ms > log.at_ms)


def _build_answer(facts: InstanceFacts, log: IncidentLog) -> _Answer:
    name, row, location = facts
    if location is None:
        assert row is not None
        return _Answer(
            f"{name} is {row.condition or row.state}{f' on {row.owner}' if row.owner else ''}", row.because
        )
    for incident, outage in reversed(log.list_outages(name)):
        cause = describe_incident_cause(incident)
        if outage.until_ms is None or outage.until_ms > log.at_ms:
            return _Answer(_describe_outage(location, outage, log), cause, incident, outage)
        if location.state == "started" and outage.from_ms <= location.since_ms <= outage.until_ms + GAP_MS:
            request = incident_text.find_ending_request(incident, outage)
            cause = incident_text.describe_request(request) if request else cause
            return _Answer(_describe_state(facts, location, log), cause, incident, outage)
    if location.state == "started" and not _is_running(facts, log) and is_copy(name):
        return _Answer(
            f"{name} {'was' if log.is_past else 'is'} not known to run",
            row.because if row else f"{location.node} was offline",
        )
    return _Answer(_describe_state(facts, location, log), _describe_start(location, log))


def _describe_state(facts: InstanceFacts, location: ServiceLocation, log: IncidentLog) -> str:
    state = facts.row.condition if facts.row else "running" if location.state == "started" else location.state
    where, since = location.node and f" on {location.node}", log.format_time(location.since_ms)
    if (
        state == ServiceCondition.UNKNOWN
        or location.lost
        or (location.state == "started" and state not in ("running", "starting"))
    ):
        return (
            f"{facts.name} started{where} at {since}, and its state {'was' if log.is_past else 'is'} unknown"
        )
    if log.is_past:
        return f"{facts.name} was {state}{where} at {log.format_time(log.at_ms)}, since {since}"
    return f"{facts.name} has been {state}{where} since {since}"


def _describe_outage(location: ServiceLocation, outage: Outage, log: IncidentLog) -> str:
    name, since = location.service, log.format_time(outage.from_ms)
    state = "disabled" if location.state == "disabled" else "stopped" if outage.is_planned else "down"
    if location.state == "failed":
        may_run = (
            f"may still have run there at {log.format_time(log.at_ms)}"
            if log.is_past
            else "may still run there"
        )
        return f"{name} failed on {location.node} at {log.format_time(location.since_ms)}, and {may_run}"
    if state == "disabled" and not outage.is_planned:
        state = "down (disabled)"
    if not log.is_past:
        is_starting = any(
            step.id == outage.last_id and step.outcome == UNCONFIRMED for step in location.steps
        )
        starting = f", and is starting on {location.node}" if is_starting else ""
        return f"{name} has been {state} since {since} ({format_duration(outage.ms)}){starting}"
    until = f" until {log.format_time(outage.until_ms)}" if outage.until_ms else ""
    return f"{name} was {state} at {log.format_time(log.at_ms)}, from {since}{until}"


def _describe_start(location: ServiceLocation, log: IncidentLog) -> str:
    """Return the cause of a state that no outage explains, such as a first start or a live migration."""
    root = location.steps[0]
    request = next(
        (action for action in log.report.deeds if root.request and action.request == root.request), None
    )
    if request is None or any(step.event == "service.recoverable" for step in location.steps):
        return describe_state_cause(location)
    creation = [
        "standfast",
        "service",
        "create",
        label_instance(get_configured_name(ServiceName(location.service))),
    ]
    if request.command.split()[:4] == creation:
        return f"{incident_text.describe_user(request)} created it"
    return incident_text.describe_request(request)


def _is_running(facts: InstanceFacts, log: IncidentLog) -> bool:
    if facts.row or facts.location is None:
        return facts.row is not None and is_started(facts.row)
    return facts.location.state == "started" and not any(
        absence.node == facts.location.node
        and absence.from_ms <= log.at_ms < (absence.until_ms or log.now_ms + 1)
        for absence in log.report.absences
    )


def _describe_copies(service: str, instances: Sequence[InstanceFacts], log: IncidentLog) -> list[str]:
    """Return a sentence about the copies of a clone, or none for another service."""
    copies = [instance for instance in instances if is_copy(instance.name)]
    nodes = ", ".join(copy.name.rpartition("@")[2] for copy in copies if _is_running(copy, log)) or "no node"
    return [f"{service} {'ran' if log.is_past else 'runs'} on {nodes}"] if copies else []


def _iter_cause_fields(facts: InstanceFacts, answer: _Answer, log: IncidentLog) -> Iterator[Field]:
    yield "Cause", answer.cause
    incident, outage, row = answer.incident, answer.outage, facts.row
    if incident and outage:
        yield from incident_report.iter_change_fields(incident)
        if outage.until_ms is not None:
            cause = describe_incident_cause(incident)
            text = incident_report.describe_downtime(outage, log.format_time)
            yield "Down", text if cause == answer.cause else f"{text}: {cause}"
        yield from (
            ("Fencing", incident_text.describe_fencing(fencing, fencing.node))
            for fencing in incident.fencings
        )
        if outage.source == outage.target:
            moves = [pair for pair in log.list_outages(facts.name) if pair[1].source != pair[1].target]
            for earlier, move in (pair for pair in moves[-1:] if pair[1].target == outage.target):
                when = log.format_time(move.until_ms or move.from_ms)
                yield (
                    "Moved",
                    f"from {move.source} to {move.target} at {when}: {describe_incident_cause(earlier)}",
                )
    if (
        row
        and row.cause
        and row.condition != ServiceCondition.RUNNING
        and shorten_names(row.cause.text) not in shorten_names(answer.cause)
    ):
        yield "Now", row.cause.text
    elif facts.location and log.is_past:
        yield "Then", describe_wait(log.earlier_lines, facts.location)
    if by := find_freeze_requester(log.earlier_lines, facts.name):
        yield "Frozen", f"by {by}"
    for period in log.report.unknown if log.is_past else ():
        if period.service == facts.name and period.from_ms <= log.at_ms <= period.until_ms:
            yield "Unknown", period.why


def _iter_problem_fields(service: str, shown: str, status: Status | None) -> Iterator[Field]:
    """Yield the problems of a service, without the causes that are in the `shown` text."""
    for problem in (status.problems if status else None) or ():
        if service in (*problem.subjects, *problem.affected):
            if not problem.planned:
                yield (
                    "Problem",
                    problem.headline
                    if shorten_names(problem.cause) in shorten_names(shown)
                    else f"{problem.headline}: {problem.cause}",
                )
            yield "Risk", problem.risk
            yield "Logs", format_logs_command(problem)
            yield "Remedy", problem.advice
            if remedy := problem.remedy:
                yield f"Run{remedy.node and f' on {remedy.node}'}", shlex.join(remedy.command)


def _describe_node_state(node: str, log: IncidentLog, *, is_current: bool) -> list[str]:
    """Return the lines of a sentence that says whether a node is online, or none if the event log does not tell."""
    own = [line for line in log.earlier_lines if line.subject == node]
    state, since_ms = "online", next((line.at_ms for line in own if line.event == "member.online"), None)
    if away := _find_last_absence(node, log):
        if _is_absent(away, log):
            state, since_ms = "offline", away.from_ms
        else:
            state, since_ms = "removed" if away.is_removed else "online", away.until_ms
    if since_ms is None:
        return []
    standbys = [line.event for line in own if line.event in STANDBY_EVENTS]
    rest = f"{state} (since {log.format_time(since_ms)}){' and in standby' if standbys[-1:] == ['node.drained'] else ''}"
    if log.is_past:
        return _wrap_sentence(f"At {log.format_time(log.at_ms)}, {node} was {rest}.", log)
    is_current = is_current and all(loss.until_ms for loss in log.report.blackouts)
    return _wrap_sentence(f"{node} {'is' if is_current else 'was last known to be'} {rest}.", log)


def _iter_node_fields(node: str, log: IncidentLog) -> Iterator[Field]:
    own = [line for line in reversed(log.earlier_lines) if line.subject == node]
    standby = next((line for line in own if line.event in STANDBY_EVENTS), None)
    if standby and standby.event == "node.drained":
        yield (
            "Standby",
            f"{log.format_time(standby.at_ms)}  {describe_root_cause(trace_causes(standby, log.lines))}",
        )
    for line in reversed([line for line in own if incident_text.is_warning(line)][:LISTED_MAX]):
        yield "Event", f"{log.format_time(line.at_ms)}  {incident_text.describe_warning(line)}"


def _list_history_fields(
    incidents: Sequence[Incident], chosen: ReportFilter, log: IncidentLog, timeline: Sequence[Step]
) -> list[Field]:
    """Return the latest of these incidents, and of the requests about a service or node that the timeline lacks."""
    shown = timeline if len(timeline) <= STEPS_MAX else timeline[-STEPS_MAX // 2 :]
    requests = [
        request
        for request in incident_text.omit_further_requests(chosen.select_actions(log.report, ()))
        if request.at_ms <= log.at_ms and not request.is_config_change
    ]
    return [
        *(
            (
                "Planned" if incident.is_planned else "Incident",
                f"{log.format_time(incident.from_ms)}  {incident_text.summarize_incident(incident, chosen.service)}",
            )
            for incident in incidents[-LISTED_MAX:]
        ),
        *(
            (
                "Request",
                f"{log.format_time(request.at_ms)}  {incident_text.describe_action(request, has_reason=False)}",
            )
            for request in requests[-LISTED_MAX:]
            if Step(request.at_ms, incident_text.describe_action(request, has_reason=False)) not in shown
        ),
    ]


def _iter_other_nodes(
    facts: InstanceFacts, others: Sequence[AlternativeNode], log: IncidentLog
) -> Iterator[str]:
    if (log.is_past and not _is_running(facts, log)) or (
        facts.row and facts.row.state in ("failed", "disabled")
    ):
        return
    reasons: dict[str, list[str]] = {}
    for alternative in others:
        if facts.row is None or alternative.because not in facts.row.because:
            reasons.setdefault(
                "" if alternative.could and _is_running(facts, log) else alternative.because, []
            ).append(alternative.node)
    verb, where = ("be the primary", "the primary on") if is_primary(facts.name) else ("run it", "on")
    for reason, nodes in reasons.items():
        yield (
            f"Not {where} {', '.join(nodes)}: {reason}" if reason else f"{', '.join(nodes)} could {verb} too."
        )


def _render_open_incidents(incidents: Sequence[Incident], log: IncidentLog) -> Iterator[str]:
    for incident in incidents:
        if incident.is_open_at(log.at_ms) and not incident.is_planned:
            yield ""
            yield from _wrap_sentence(
                f"Incident at {log.format_time(incident.from_ms)}: {incident_text.summarize_incident(incident)}",
                log,
            )
            yield f"Timeline: {incident_report.format_timeline_command(incident, log.now_ms)}"


def _join_answer(answer: _Answer) -> str:
    return ": ".join(filter(None, (answer.state, answer.cause)))


def _wrap_sentence(text: str, log: IncidentLog) -> list[str]:
    first, *rest = wrap_entry("  ", shorten_names(text), log.width)
    return [first.lstrip(), *rest]
