"""standfast report: the incidents, current problems, downtime and changes of a period."""

from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec import Struct, json, to_builtins
from msgspec.structs import replace

from standfast.alerting.problem_text import describe_remedy, summarize_problem
from standfast.cli.ledger import incident_report, summary_sections
from standfast.cli.ledger.incident_report import ReportFilter, encode_incident, wrap_entry
from standfast.cli.ledger.query_context import QueryContext, QueryError, make_query_context
from standfast.cli.ledger.report_text import (
    DAY_MS,
    TimeFormatter,
    describe_event_log_gap,
    describe_isolation,
    format_title,
    render_report_text,
)
from standfast.cli.rhcs import clustat
from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.status import render_warnings_and_notes
from standfast.cli.times import (
    TimeError,
    format_local_time,
    index_local_times,
    parse_end_time,
    parse_past_time,
)
from standfast.command_line.declaration import JSON, Command, Invocation, Option, UsageError
from standfast.conf.instances import get_configured_name
from standfast.errors import RefusedError, StandfastError
from standfast.ids import ServiceName
from standfast.ledger.absences import exclude_removed_nodes
from standfast.ledger.clone_outages import get_outage_subject
from standfast.ledger.crash_loops import merge_repeated_outages
from standfast.ledger.incident_text import build_timeline
from standfast.ledger.incidents import Incident, build_incidents
from standfast.ledger.isolation import NO_DAEMON, cut_rows, mark_unknown, mark_unknown_without_quorum
from standfast.ledger.report import Report, build_report, is_selected
from standfast.ledger.service_location import list_known_nodes
from standfast.ledger.timeline_rows import build_node_rows, build_rows
from standfast.linux.control_client import parse_status
from standfast.messages.instance_names import shorten_names
from standfast.operations.ledger_files import (
    find_last_heartbeat_ms,
    find_ledger_start_ms,
    list_ledger_warnings,
    read_with_preceding_month,
)
from standfast.text import describe_unknown_node, join_printable_lines, match_node_name
from standfast.wire.bans import list_bans
from standfast.wire.control.protocol import Status
from standfast.wire.control.status_rows import list_all_rows
from standfast.wire.ledger import Gap, LedgerLine
lazy from standfast.cli.ledger.report_html import render_html

PROGRAM = "standfast report"
ENTRIES_MAX = 30  # of the other events and of the requests; a filter lists all requests


@Command(
    PROGRAM,
    Option("--since <time>", 'Start of the period: 22:00, "2026-12-22 22:00", 30m, 8h or 3d (default: 24h)'),
    Option("--until <time>", "End of the period, in the same format (default: now)"),
    Option("--u <time>", key="until"),  # an abbreviation that --user would make ambiguous
    Option("--service <service>", "Report on this service only", default=""),
    Option("--node <node>", "List only the incidents and requests that concern this node", default=""),
    Option(
        "--user <user>", "List only this user's requests, and the incidents that they belong to", default=""
    ),
    Option(
        "--incident <time>",
        'Show the timeline of the incident that began or was open at this time, or of the "last" one',
    ),
    Option("--summary", "List the incidents, as on a terminal, even if the output is a pipe or a file"),
    Option("--verbose", "List every outage by service, and every fencing and change, as in piped output"),
    JSON,
    Option("--html <file>", "Write a self-contained HTML page with a timeline; - is standard output"),
    exclusive=("--json", "--html", "--summary", "--verbose"),
    getopt=True,
)
def main(
    args: Invocation,
    ask: Callable[[bool], bytes] = clustat.fetch_raw_status,
    here: QueryContext | None = None,
    width: int = 0,
) -> int:
    """Print or write the report; `ask` is as for clustat."""
    here = here or make_query_context(args.environ)
    prefix, now_ms = here.prefix, here.now_ms()
    needs_incidents = bool(args.node or args.user or args.incident is not None)
    if needs_incidents and (args.verbose or args.html is not None):
        raise UsageError("--node, --user and --incident cannot be combined with --verbose or --html")
    try:
        since_ms, until_ms, at_ms = _parse_times(args, now_ms)
        lines, gap = read_with_preceding_month(prefix, since_ms, now_ms)
        chosen = ReportFilter(
            service=_resolve_service_name(args.service, lines),
            node=_resolve_node_name(args.node, lines),
            user=args.user,
        )
    except (TimeError, QueryError, StandfastError) as failure:
        args.print_error(failure)
        return 1
    past = build_report_document(prefix, ask, (lines, gap), (since_ms, until_ms), chosen.service)
    width = width or min(120, clustat.make_display_environment(args.out).columns())
    if args.incident is not None:
        return _print_timelines(args, past, chosen, at_ms, width)
    if args.json:
        args.out.write(json.encode(_as_json(past, gap, chosen)).decode() + "\n")
    elif args.html is None:
        is_summary = needs_incidents or args.summary or (args.out.isatty() and not args.verbose)
        args.out.write(past.as_summary(chosen, now_ms, width) if is_summary else past.as_text(width))
    elif args.html == "-":
        args.out.write(past.as_html())
    else:
        try:
            Path(args.html).write_text(past.as_html(), encoding="utf-8")
        except OSError as failure:
            args.print_error(f"{args.html}: {failure.strerror}")
            return 1
    return 0


class ReportDocument(Struct, frozen=True, kw_only=True):
    """The report for a time range together with the current problems. `remarks` are caveats for the reader."""

    page: Report
    lines: Sequence[LedgerLine]
    heading: str
    now: Sequence[str]
    current_problems: Sequence[str]  # `now` in the words of the status on a terminal
    remarks: Sequence[str]
    service: str  # that `page` is limited to, or ""
    cluster_page: Report  # `page` for all services, so that a filter does not change an incident

    @property
    def problems(self) -> list[str]:
        """`now` for display. Its texts are those of the piped status, which calls a node in standby drained."""
        return [text.replace(": it is drained ", ": it is in standby ") for text in self.now]

    @property
    def caveats(self) -> list[str]:
        """The remarks, and since when this node has been cut off from the cluster."""
        return [text for text in (*self.remarks, describe_isolation(self.page)) if text]

    def list_incidents(self, chosen: ReportFilter) -> list[Incident]:
        """Return the selected incidents, oldest first."""
        return [
            incident
            for incident in build_incidents(self.cluster_page)
            if chosen.selects_incident(incident, self.cluster_page)
        ]

    def as_summary(self, chosen: ReportFilter, now_ms: int, width: int) -> str:
        """Render the incidents, followed by the current problems, the total downtimes and the requests."""
        page, incidents = self.cluster_page, self.list_incidents(chosen)
        lines = [
            self.heading,
            *(line for text in self.caveats for line in wrap_entry("", f"({text})", width)),
        ]
        lines += incident_report.render_incident_list(incidents, page, chosen.service, width)
        sections: dict[str, Sequence[str]] = {
            "Now": [] if chosen.node else self.current_problems or ["no problems"],
            "Downtime": list(summary_sections.iter_totals(self.page, self.lines, chosen)),
            "Moves": list(summary_sections.iter_moves(self.page, self.lines, chosen)),
        }
        for title, texts in sections.items():
            if texts and not chosen.user:
                lines += ["", title]
                lines += (line for text in texts for line in wrap_entry("  - ", shorten_names(text), width))
        at = TimeFormatter(page.since_ms, page.until_ms)
        if not chosen.user and (warnings := summary_sections.list_warnings(self.page, self.lines, chosen)):
            lines += ["", "Other events", *incident_report.render_steps(warnings, at, width, ENTRIES_MAX)]
        requests = summary_sections.list_requests(page, incidents, chosen)
        shown = requests[-ENTRIES_MAX:] if chosen == ReportFilter() else requests
        omitted = f" (the last {len(shown)} of {len(requests)})" if shown != requests else ""
        lines += ["", f"Requests{omitted}" if requests else "No requests are recorded."]
        lines += [*incident_report.render_steps(shown, at, width, len(shown)), ""]
        if unplanned := [incident for incident in incidents if not incident.is_planned]:
            lines.append(
                f"Timeline of an incident: {incident_report.format_timeline_command(unplanned[-1], now_ms)}"
            )
        return join_printable_lines([*lines, "All details: standfast report --verbose"])

    def as_text(self, width: int) -> str:
        """Render the report as plain text."""
        return render_report_text(
            self.page, heading=self.heading, now=self.problems, remarks=self.remarks, width=width
        )

    def as_html(self) -> str:
        """Render the report as an HTML page."""
        return render_html(
            self.page,
            self.lines,
            heading=self.heading,
            now=self.problems,
            remarks=self.remarks,
            incidents=self.list_incidents(ReportFilter(service=self.service)),
        )


def build_report_document(
    prefix: str,
    ask: Callable[[bool], bytes],
    ledger: tuple[Sequence[LedgerLine], Gap | None],
    span_ms: tuple[int, int],
    service: str = "",
) -> ReportDocument:
    """Build the report from `ledger`, as returned by `read_with_preceding_month`. An empty `service` selects all."""
    lines, gap = ledger
    since_ms, until_ms = span_ms
    status, trouble = _fetch_status(ask)
    if status is not None:
        lines = exclude_removed_nodes(lines, {member.name for member in status.nodes}, since_ms)

    def build_page(selected: str) -> Report:
        page = build_report(lines, since_ms, until_ms, selected)
        nodes = build_node_rows(lines, since_ms, until_ms, page.absences)
        if status is not None:
            return mark_unknown_without_quorum(page, nodes, status)
        alive_ms = find_last_heartbeat_ms(prefix)
        return (
            page if alive_ms is None else mark_unknown(page, (row.name for row in nodes), alive_ms, NO_DAEMON)
        )

    page = build_page(service)
    now = [trouble] if status is None else _list_current_problems(status, service)
    lacking = (
        describe_event_log_gap(gap),
        _describe_late_log_start(find_ledger_start_ms(prefix), since_ms),
        *list_ledger_warnings(prefix, since_ms, until_ms),
    )
    return ReportDocument(
        page=page,
        service=service,
        cluster_page=build_page("") if service else page,
        lines=lines,
        heading=format_title(page, "The cluster" if status is None else f"Cluster {status.cluster}"),
        now=now,
        current_problems=now if status is None else _summarize_current_problems(status, service),
        remarks=[text for text in lacking if text],
    )


def _list_current_problems(status: Status, service: str) -> list[str]:
    """Return the current problems. With `service`, those of other services are left out."""
    others = {row.name for row in list_all_rows(status) if not is_selected(row.name, service)}
    worries = zip(status.worries, status.worry_subjects or (), strict=False)
    shown = replace(
        status,
        services=tuple(
            service_status for service_status in status.services or () if service_status.name not in others
        ),
        clones=tuple(clone for clone in status.clones if clone.name not in others),
        worries=tuple(line for line, subject in worries if subject not in others),
    )
    return [note for note in render_warnings_and_notes(shown).splitlines() if note]


def _summarize_current_problems(status: Status, service: str) -> list[str]:
    name = service and get_configured_name(ServiceName(service))
    return [
        "; next step: ".join(filter(None, (summarize_problem(problem), describe_remedy(problem))))
        for problem in status.problems or ()
        if not name or problem.place.page != "services" or name in (*problem.subjects, *problem.affected)
    ] + [
        f"{ban.service} is banned from {ban.node}{f' until {format_local_time(ban.until_s * 1000)}' if ban.until_s else ''}"
        for ban in list_bans(status.attributes)
        if is_selected(ban.service, name)
    ]


def _resolve_service_name(name: str, lines: Sequence[LedgerLine]) -> str:
    """Return the service's full name. Raises RefusedError if the event log never mentions it."""
    if not name:
        return ""
    service = qualify_service_name(name)
    known = {line.subject for line in lines if line.event.startswith("service.")}
    known = set(map(get_outage_subject, known))
    if service not in known:
        there = (
            ", ".join(sorted({get_configured_name(ServiceName(known_name)) for known_name in known}))
            or "none"
        )
        raise RefusedError(
            f'no service "{service}" is recorded in that period; known services: {there}',
            code="service-unknown",
        )
    return service


def _resolve_node_name(name: str, lines: Sequence[LedgerLine]) -> str:
    """Return the node's full name. Raises QueryError if the event log never mentions it."""
    if not name:
        return ""
    nodes = list_known_nodes(lines)
    if (node := match_node_name(name, nodes)) is None:
        raise QueryError(describe_unknown_node(name, nodes))
    return node


def _parse_times(args: Invocation, now_ms: int) -> tuple[int, int, int | None]:
    """Return the start and end of the period, and the time given to --incident. Raises TimeError."""
    at_ms = None if args.incident in (None, "last") else parse_past_time(args.incident, now_ms)
    until_ms = now_ms if args.until is None else parse_end_time(args.until, now_ms)
    since_ms = (
        min(at_ms or until_ms, until_ms) - DAY_MS
        if args.since is None
        else parse_past_time(args.since, until_ms)
    )
    if since_ms >= until_ms:
        raise TimeError("--since must be earlier than --until")
    return since_ms, until_ms, at_ms


def _print_timelines(
    args: Invocation, past: ReportDocument, chosen: ReportFilter, at_ms: int | None, width: int
) -> int:
    """Print the incidents at a time, or the last unplanned one if `at_ms` is None."""
    incidents = past.list_incidents(chosen)
    if at_ms is None:
        found, when = [incident for incident in incidents if not incident.is_planned][-1:], "in that period"
    else:
        found, when = incident_report.select_incidents_at(incidents, at_ms), f"at {format_local_time(at_ms)}"
    if not found:
        args.print_error(f"no incident is recorded {when}; list them with: standfast report --since 7d")
        return 1
    if args.json:
        records = [
            {**encode_incident(incident), "steps": build_timeline(incident, past.lines)} for incident in found
        ]
        args.out.write(json.encode({"incident_records": records, "remarks": past.caveats}).decode() + "\n")
    else:
        args.out.write(
            "\n".join(
                incident_report.render_timeline(incident, past.page, past.lines, width) for incident in found
            )
        )
    return 0


def _fetch_status(ask: Callable[[bool], bytes]) -> tuple[Status | None, str]:
    try:
        return parse_status(ask(False)), ""
    except StandfastError as failure:
        return None, f"unknown, since {failure}; see: standfast doctor"


def _describe_late_log_start(begins_ms: int | None, since_ms: int) -> str:
    if begins_ms is None:
        return "this node's event log is empty"
    return "" if begins_ms <= since_ms else f"this node's event log begins at {format_local_time(begins_ms)}"


def _as_json(past: ReportDocument, gap: Gap | None, chosen: ReportFilter) -> dict[str, object]:
    page, incidents = past.page, past.list_incidents(chosen)
    records = list(map(encode_incident, incidents))
    if chosen.node or chosen.user:
        actions = chosen.select_actions(past.cluster_page, incidents)
        return {"incident_records": records, "deeds": actions, "remarks": past.caveats}
    return {
        **to_builtins(page),
        "incidents": to_builtins(
            [replace(outage, steps=()) for outage in merge_repeated_outages(page.outages)]
        ),
        "incident_records": records,
        "now": past.now,
        "gap": to_builtins(gap),
        "remarks": past.remarks,
        "times": index_local_times(past.remarks),
        "timeline": to_builtins(tuple(cut_rows(build_rows(past.lines, page), page))),
    }
