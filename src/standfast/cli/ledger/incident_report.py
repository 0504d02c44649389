"""Selects incidents, and renders them for `standfast report` as a list, as timelines or as JSON. Pure."""

from collections.abc import Iterable, Sequence
from shlex import quote
from textwrap import wrap

from msgspec import Struct

from standfast.cli.ledger import report_text
from standfast.cli.times import format_local_time
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.ledger import incident_text
from standfast.ledger.incident_text import describe_action, label_instance, shorten_names
from standfast.ledger.incidents import Incident, build_incidents
from standfast.ledger.report import OperatorAction, Report, build_report, follow_renames, is_selected
from standfast.text import format_duration, join_printable_lines
from standfast.wire.ledger import DAY_MS, LedgerLine

STEPS_MAX = 60  # the middle of a longer timeline is omitted
ACTIONS_MAX = 10  # of a report without filters


class ReportFilter(Struct, frozen=True, kw_only=True):
    """What a report is limited to; "" selects everything."""

    service: str = ""
    node: str = ""
    user: str = ""

    def selects_incident(self, incident: Incident, report: Report) -> bool:
        """Return True if an incident involves the service, the node and the user."""
        names = incident.services
        names |= {follow_renames(name, incident.from_ms, report.renames) for name in names}
        users = [one.user for one in (incident.request, *incident.actions) if one]
        users += [incident.change.caller] if incident.change else []
        return (
            (not self.service or get_configured_name(ServiceName(self.service)) in names)
            and (not self.node or self.node in incident.nodes)
            and (not self.user or any(map(self._is_user, users)))
        )

    def select_actions(self, report: Report, incidents: Iterable[Incident]) -> list[OperatorAction]:
        """Return the user's requests that are about the service and the node, or belong to one of `incidents`."""
        related = {action for one in incidents for action in (one.request, *one.actions)}
        return [
            one
            for one in report.deeds
            if (not self.user or self._is_user(one.user))
            and (
                one in related or (is_selected(one.subject, self.service) and self.node in ("", one.subject))
            )
        ]

    def _is_user(self, user: str) -> bool:
        """Return True if a recorded user is the selected one. "anna as root" is anna, and not root."""
        return f"{user} ".startswith(f"{self.user} ")


def select_incidents_at(incidents: Sequence[Incident], at_ms: int) -> list[Incident]:
    """Return the incidents that began in the second of `at_ms`, or else were open then, or else began within a minute."""
    return (
        [one for one in incidents if one.from_ms // 1000 == at_ms // 1000]
        or [one for one in incidents if one.is_open_at(at_ms)]
        or [one for one in incidents if 0 <= one.from_ms - at_ms < 60_000]
    )


def format_timeline_command(incident: Incident, now_ms: int) -> str:
    """Return the command that shows the timeline of an incident."""
    time = format_local_time(incident.from_ms)
    return f"standfast report --incident {time.split()[1] if now_ms - incident.from_ms < DAY_MS // 2 else quote(time)}"


def render_incident_list(incidents: Sequence[Incident], report: Report, width: int) -> list[str]:
    """Return one entry for each incident, and then one for each planned interruption."""
    at = report_text.TimeFormatter(report.since_ms, report.until_ms)
    unplanned = [one for one in incidents if not one.is_planned]
    lines = [] if unplanned else ["", "No incidents are recorded."]
    for title, listed in (
        ("Incidents", unplanned),
        ("Planned", [one for one in incidents if one.is_planned]),
    ):
        lengths = [_describe_length(one, report) for one in listed]
        column = max(map(len, lengths), default=0)
        lines += ["", title] if listed else []
        for one, length in zip(listed, lengths, strict=True):
            lines += wrap_entry(
                f"  {at(one.from_ms)}  {length:>{column}}  ", incident_text.summarize_incident(one), width
            )
    return lines


def render_open_incidents(events: Sequence[LedgerLine], at_ms: int, service: str, now_ms: int) -> str:
    """Return the unplanned incidents of a service that were open at `at_ms`. An empty `service` selects all."""
    report, chosen, lines = build_report(events, at_ms - DAY_MS, at_ms), ReportFilter(service=service), []
    for one in build_incidents(report):
        if one.is_open_at(at_ms) and not one.is_planned and chosen.selects_incident(one, report):
            summary = (
                f"Incident since {format_local_time(one.from_ms)}: {incident_text.summarize_incident(one)}"
            )
            lines += ["", summary, f"Timeline: {format_timeline_command(one, now_ms)}"]
    return join_printable_lines(lines)


def render_actions(actions: Sequence[OperatorAction], report: Report, width: int, limit: int) -> list[str]:
    """Return the last `limit` requests, each with the version of the configuration that it activated."""
    at = report_text.TimeFormatter(report.since_ms, report.until_ms)
    versions = {one.request: f" (version {one.version})" for one in report.configs if one.request}
    omitted = f" (the last {limit} of {len(actions)})" if len(actions) > limit else ""
    lines = ["", f"Requests{omitted}"] if actions else []
    for one in actions[-limit:]:
        lines += wrap_entry(
            f"  {at(one.at_ms)}  ", describe_action(one) + versions.get(one.request, ""), width
        )
    return lines


def render_timeline(incident: Incident, report: Report, events: Sequence[LedgerLine], width: int) -> str:
    """Return the cause, the effects and the timeline of one incident."""
    at = report_text.TimeFormatter(incident.from_ms - DAY_MS // 2, incident.until_ms or report.until_ms)
    title = "Planned interruption" if incident.is_planned else "Incident"
    lines = [f"{title} at {format_local_time(incident.from_ms)} ({_describe_length(incident, report)})"]
    lines += wrap_entry("  Cause:     ", incident_text.describe_incident_cause(incident), width)
    if change := incident.change:
        text = ": ".join(filter(None, (incident_text.describe_change(change), change.changes)))
        lines += wrap_entry("  Change:    ", text, width)
    for one in incident.downtimes:
        text = f"{label_instance(one.service)}, {report_text.describe_length(one)}{report_text.describe_copies(one)}"
        text = shorten_names(", ".join((text, *report_text.describe_later_shares(one))))
        lines += wrap_entry("  Degraded:  " if one.wanted else "  Down:      ", text, width)
    steps = [
        wrap_entry(f"  {at(one.at_ms)}  ", one.text, width)
        for one in incident_text.build_timeline(incident, events)
    ]
    if len(steps) > STEPS_MAX:
        steps[STEPS_MAX // 2 : -STEPS_MAX // 2] = [[f"  … {len(steps) - STEPS_MAX} more, which --json shows"]]
    return join_printable_lines([*lines, "", *(line for step in steps for line in step)])


def encode_incident(incident: Incident) -> dict[str, object]:
    """Return the JSON fields of an incident."""
    return {
        "from_ms": incident.from_ms,
        "until_ms": incident.until_ms,
        "is_planned": incident.is_planned,
        "origin": incident.origin,
        "cause": incident_text.describe_incident_cause(incident),
        "summary": incident_text.summarize_incident(incident),
        "version": incident.change and incident.change.version,
        "services": sorted(incident.services),
        "nodes": sorted(incident.nodes),
        "requests": [one.request for one in (incident.request, *incident.actions) if one],
    }


def wrap_entry(label: str, text: str, width: int) -> list[str]:
    """Return the lines of a text that follows a label, with a hanging indent."""
    width, indent = max(width, len(label) + 20), " " * len(label)
    return wrap(text, width, initial_indent=label, subsequent_indent=indent, break_on_hyphens=False)


def _describe_length(incident: Incident, report: Report) -> str:
    if incident.until_ms is None:
        return "end unknown" if report.unknown_since_ms else "ongoing"
    return format_duration(incident.until_ms - incident.from_ms)
