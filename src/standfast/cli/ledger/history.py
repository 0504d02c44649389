"""standfast report --events: lists recent decisions and events, oldest first, including those that this node missed."""

from collections.abc import Sequence
from pathlib import Path
from time import localtime, strftime

from msgspec import json

from standfast.cli.ledger.query_context import QueryContext, list_recent_caveats, make_query_context
from standfast.cli.service_state import qualify_service_name
from standfast.cli.times import TimeError, parse_end_time, parse_past_time
from standfast.command_line.declaration import JSON, Command, Invocation, Option
from standfast.conf.instances import get_configured_name
from standfast.errors import UnreachableError
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    make_daemon_client,
)
from standfast.operations.ledger_files import read_back_until_enough, read_ledger
from standfast.text import format_table, join_printable_lines, replace_unprintable
from standfast.wire.control.protocol import GetHistory, History, HistoryLine
from standfast.wire.ledger import LedgerLine
from standfast.wire.paths import AGENT_OUTPUT, make_failure_output_name, paths_under

PROGRAM = "standfast report --events"
ANSWER_S_MAX = 10.0  # longest wait for the daemon
SAME_MS = 3000  # maximum difference between two nodes' timestamps for one event
LINES = 200
LINES_MAX = 1_000_000


def _parse_line_count(text: str) -> int:
    if not (
        text.isascii() and text.isdigit() and len(text) <= len(str(LINES_MAX)) and 1 <= int(text) <= LINES_MAX
    ):
        raise ValueError(f"expected a number from 1 to {LINES_MAX}")
    return int(text)


@Command(
    PROGRAM,
    Option(
        "-n <lines>",
        f"Number of events to show (default: {LINES}, or all with --since)",
        convert=_parse_line_count,
    ),
    Option("--since <time>", 'Show the events from this time on: 22:00, "2026-12-22 22:00", 30m, 8h or 3d'),
    Option("--until <time>", "Show the events up to this time, in the same format"),
    Option(
        "--output <service>", "Show the output of the service's last failed agent on this node; requires root"
    ),
    JSON,
    exit_status="0 on success. If the daemon is unreachable, the local event log is shown and the status is 1.",
    getopt=True,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None, here: QueryContext | None = None) -> int:
    """Print the most recent events."""
    ask = ask or make_daemon_client(args.environ)
    here = here or make_query_context(args.environ)
    if args.output is not None:
        return _print_failure_output(args, here)
    last, status = args.n or (LINES if args.since is None else LINES_MAX), 0
    try:
        until_ms = here.now_ms() if args.until is None else parse_end_time(args.until, here.now_ms())
        since_ms = 0 if args.since is None else parse_past_time(args.since, until_ms)
    except TimeError as error:
        args.print_error(error)
        return 1
    known = _read_logged_history(here.prefix, since_ms, until_ms, last)
    try:
        answer = ask(GetHistory(last), timeout_s=ANSWER_S_MAX)
    except UnreachableError as error:
        args.print_error(error)
        if not known.lines:
            return 1
        answer, status = known, 1
    if not isinstance(answer, History):
        args.print_error(describe_unexpected_response(answer))
        return 1
    own = [
        line
        for line in answer.lines
        if (args.since is None or since_ms <= line.at_ms) and (args.until is None or line.at_ms <= until_ms)
    ]
    answer = History(_merge_histories(own, known.lines)[-last:])
    args.out.write(json.encode(answer).decode() + "\n" if args.json else render_history(answer))
    args.err.writelines(
        f"{args.command_name}: {replace_unprintable(note)}\n" for note in list_recent_caveats(here)
    )
    return status


def _print_failure_output(args: Invocation, here: QueryContext) -> int:
    service = get_configured_name(qualify_service_name(args.output))
    path = Path(paths_under(here.prefix).run_dir, AGENT_OUTPUT, make_failure_output_name(service))
    try:
        text = path.read_bytes().decode(errors="replace").strip()
        lines = [
            HistoryLine(
                at_ms=path.stat().st_mtime_ns // 1_000_000, event="agent.failed", subject=service, text=text
            )
        ]
    except FileNotFoundError:
        lines = []
    except OSError as error:
        args.print_error(f"cannot read {path}: {error.strerror}; run the command as root")
        return 1
    if args.json:
        args.out.write(json.encode(History(tuple(lines))).decode() + "\n")
    elif lines:
        args.out.write(join_printable_lines(f"{_format_time(lines[0].at_ms)}  {lines[0].text}".splitlines()))
    else:
        args.out.write(
            join_printable_lines([f"No agent of {service} has failed on this node since it booted."])
        )
    return 0


def _read_logged_history(prefix: str, since_ms: int, until_ms: int, last: int) -> History:
    """Read the history from the local event log, which includes missed events copied from other nodes."""
    if since_ms:
        lines, _ = read_ledger(prefix, since_ms, until_ms)
    else:
        lines, _, _ = read_back_until_enough(prefix, until_ms, lambda lines, _: len(lines) >= last)
    return History(
        tuple(
            HistoryLine(
                at_ms=line.at_ms, event=line.event, subject=line.subject, text=_format_event_text(line)
            )
            for line in lines[-last:]
        )
    )


def _format_event_text(line: LedgerLine) -> str:
    text = f"{line.text}, by {line.operator}" if line.operator else line.text
    return f"{text}; was {line.previous}" if line.previous else text


def _merge_histories(own: Sequence[HistoryLine], shared: Sequence[HistoryLine]) -> tuple[HistoryLine, ...]:
    """Merge the daemon's in-memory history with the events that it missed."""
    times: dict[tuple[str, str], list[int]] = {}
    for line in own:
        times.setdefault((line.event, line.subject), []).append(line.at_ms)
    missed = (
        line
        for line in shared
        if not any(abs(at_ms - line.at_ms) < SAME_MS for at_ms in times.get((line.event, line.subject), ()))
    )
    return tuple(sorted((*own, *missed), key=lambda line: line.at_ms))


def render_history(history: History) -> str:
    """Return one line for each thing that happened: local time in milliseconds, event, subject and text."""
    rows = ((_format_time(line.at_ms), line.event, line.subject, line.text) for line in history.lines)
    return format_table([tuple(map(replace_unprintable, row)) for row in rows])


def _format_time(at_ms: int) -> str:
    seconds, milliseconds = divmod(at_ms, 1000)
    try:
        return f"{strftime('%Y-%m-%d %H:%M:%S', localtime(seconds))}.{milliseconds:03d}"
    except OverflowError, ValueError, OSError:
        return f"{at_ms} ms"
