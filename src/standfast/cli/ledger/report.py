"""standfast report: a one-page summary of current problems, outages, fencings and changes."""

from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec import Struct, json, to_builtins
from msgspec.structs import replace

from standfast.cli.ledger.ledger_files import (
    find_last_heartbeat_ms,
    find_ledger_start_ms,
    list_ledger_warnings,
    read_with_preceding_month,
)
from standfast.cli.ledger.query_context import QueryContext, make_query_context
from standfast.cli.ledger.report_text import DAY_MS, describe_event_log_gap, format_title, render_report_text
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
from standfast.command_line.declaration import JSON, Command, Invocation, Option
from standfast.conf.instances import get_configured_name
from standfast.errors import RefusedError, StandfastError
from standfast.ids import ServiceName
from standfast.ledger.absences import exclude_removed_nodes
from standfast.ledger.clone_outages import get_outage_subject
from standfast.ledger.incidents import merge_repeated_outages
from standfast.ledger.isolation import NO_DAEMON, cut_rows, mark_unknown, mark_unknown_without_quorum
from standfast.ledger.report import Report, build_report, is_selected
from standfast.ledger.timeline_rows import build_node_rows, build_rows
from standfast.linux.control_client import parse_status
from standfast.wire.control.protocol import Status
from standfast.wire.control.status_rows import list_all_rows
from standfast.wire.ledger import Gap, LedgerLine
from standfast.wire.legacy.warnings import decode_worry_subjects

PROGRAM = "standfast report"


@Command(
    PROGRAM,
    Option("--since <time>", 'Start of the period: 22:00, "2026-12-22 22:00", 30m, 8h or 3d (default: 24h)'),
    Option("--until <time>", "End of the period, in the same format (default: now)"),
    Option("--service <service>", "Report on this service only", default=""),
    JSON,
    Option("--html <file>", "Write a self-contained HTML page with a timeline; - is standard output"),
    exclusive=("--json", "--html"),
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
    try:
        until_ms = now_ms if args.until is None else parse_end_time(args.until, now_ms)
        since_ms = until_ms - DAY_MS if args.since is None else parse_past_time(args.since, until_ms)
        if since_ms >= until_ms:
            raise TimeError("--since must be earlier than --until")
        ledger = read_with_preceding_month(prefix, since_ms, now_ms)
        service = _resolve_service_name(args.service, ledger[0])
    except (TimeError, StandfastError) as failure:
        args.print_error(failure)
        return 1
    past = build_report_document(prefix, ask, ledger, (since_ms, until_ms), service)
    if args.json:
        args.out.write(json.encode(_as_json(past, ledger[1])).decode() + "\n")
    elif args.html is None:
        args.out.write(past.as_text(width or min(120, clustat.make_display_environment(args.out).columns())))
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
    remarks: Sequence[str]

    @property
    def problems(self) -> list[str]:
        """`now` for display. Its texts are those of the piped status, which calls a node in standby drained."""
        return [text.replace(": it is drained ", ": it is in standby ") for text in self.now]

    def as_text(self, width: int) -> str:
        """Render the report as plain text."""
        return render_report_text(
            self.page, heading=self.heading, now=self.problems, remarks=self.remarks, width=width
        )

    def as_html(self) -> str:
        """Render the report as an HTML page."""
        from standfast.cli.ledger.report_html import render_html

        return render_html(
            self.page, self.lines, heading=self.heading, now=self.problems, remarks=self.remarks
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
    page = build_report(lines, since_ms, until_ms, service)
    nodes = build_node_rows(lines, since_ms, until_ms, page.absences)
    if status is not None:
        page = mark_unknown_without_quorum(page, nodes, status)
    elif (alive_ms := find_last_heartbeat_ms(prefix)) is not None:
        page = mark_unknown(page, (row.name for row in nodes), alive_ms, NO_DAEMON)
    now = [trouble] if status is None else _list_current_problems(status, service)
    lacking = (
        describe_event_log_gap(gap),
        _describe_late_log_start(find_ledger_start_ms(prefix), since_ms),
        *list_ledger_warnings(prefix, since_ms, until_ms),
    )
    return ReportDocument(
        page=page,
        lines=lines,
        heading=format_title(page, "The cluster" if status is None else f"Cluster {status.cluster}"),
        now=now,
        remarks=[text for text in lacking if text],
    )


def _list_current_problems(status: Status, service: str) -> list[str]:
    """Return the current problems. With `service`, those of other services are left out."""
    others = {one.name for one in list_all_rows(status) if not is_selected(one.name, service)}
    worries = zip(status.worries, decode_worry_subjects(status), strict=False)
    shown = replace(
        status,
        services=tuple(one for one in status.services or () if one.name not in others),
        clones=tuple(one for one in status.clones if one.name not in others),
        worries=tuple(line for line, subject in worries if subject not in others),
    )
    return [note for note in render_warnings_and_notes(shown).splitlines() if note]


def _resolve_service_name(name: str, lines: Sequence[LedgerLine]) -> str:
    """Return the service's full name. Raises RefusedError if the event log never mentions it."""
    if not name:
        return ""
    service = qualify_service_name(name)
    known = {line.subject for line in lines if line.event.startswith("service.")}
    known = set(map(get_outage_subject, known))
    if service not in known:
        there = ", ".join(sorted({get_configured_name(ServiceName(one)) for one in known})) or "none"
        raise RefusedError(
            f'no service "{service}" is recorded in that period; known services: {there}',
            code="service-unknown",
        )
    return service


def _fetch_status(ask: Callable[[bool], bytes]) -> tuple[Status | None, str]:
    try:
        return parse_status(ask(False)), ""
    except StandfastError as failure:
        return None, f"unknown, since {failure}; see: standfast doctor"


def _describe_late_log_start(begins_ms: int | None, since_ms: int) -> str:
    if begins_ms is None:
        return "this node's event log is empty"
    return "" if begins_ms <= since_ms else f"this node's event log begins at {format_local_time(begins_ms)}"


def _as_json(past: ReportDocument, gap: Gap | None) -> dict[str, object]:
    page = past.page
    return {
        **to_builtins(page),
        "incidents": to_builtins([replace(one, steps=()) for one in merge_repeated_outages(page.outages)]),
        "now": past.now,
        "gap": to_builtins(gap),
        "remarks": past.remarks,
        "times": index_local_times(past.remarks),
        "timeline": to_builtins(tuple(cut_rows(build_rows(past.lines, page), page))),
    }
