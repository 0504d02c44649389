"""standfast replay: replays a daemon's recorded inputs on any machine, and shows its decisions and their reasons."""

import errno
import sys
from collections.abc import Sequence
from contextlib import suppress
from copy import deepcopy
from pathlib import Path
from typing import TextIO

from msgspec import json

from standfast.cli.rhcs import clustat
from standfast.cli.services import status
from standfast.cli.services.status_summary import render_summary
from standfast.cli.services.status_verdict import SummaryStyle
from standfast.cli.times import TimeError, parse_past_time
from standfast.cluster.explanation.status import build_cluster_status as status_of
from standfast.cluster.participant import Participant
from standfast.cluster.recording import RecordedEvent, ReplayStep
from standfast.command_line.declaration import Argument, Command, Invocation, Option
from standfast.errors import ConfError
from standfast.node.files.node_paths import build_node_paths
from standfast.node.files.record_reader import RecordReader
from standfast.replay.config_comparison import compare_configurations, read_alternative_config
from standfast.replay.old_segments import ListedStep
from standfast.replay.player import Player
from standfast.replay.redacted_copy import write_redacted_copy
from standfast.replay.step_text import TimelineLine, describe_replayed_step
from standfast.replay.times import parse_time, render_time
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import encode_answer
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast replay"
WRONG_OPTION = 2


@Command(
    PROGRAM,
    Argument("[<record>]", "A recording or its directory (default: this node's)", convert=Path),
    Option("--since <time>", "Omit earlier events"),
    Option("--until <time>", "Omit later events"),
    Option("--at <time>", 'Show the cluster state at that time, as "standfast status" does'),
    Option("--check", "Only verify that the replay reaches the recorded states"),
    Option(
        "--conf <file>", "Find the first decision that this cluster.conf would have changed", convert=Path
    ),
    Option("--share <file>", "Write a replayable copy with passwords redacted", convert=Path),
    Option("--hide <file>", "With --share, also redact these passwords, one per line; - is standard input"),
    Option("--json", "Print one JSON object per line"),
    description="Works on any machine. Times are local, in the form 20:31, 20:31:07 or 2026-05-01T20:31:07.",
    exit_status="0 if the replay matches the recording, 1 if it differs or cannot be read, 2 for a usage error.",
    exclusive=("--at", "--check", "--conf", "--share"),
)
def main(args: Invocation) -> int:
    """Replay the recording in the selected mode."""
    path = args.record or build_node_paths(args.environ.get(PREFIX_VARIABLE, "")).record
    try:
        reader = RecordReader(path)
    except OSError as failure:
        remedy = (
            "run this command as root"
            if failure.errno == errno.EACCES
            else ("specify a recording or its directory")
        )
        args.print_error(f"{path}: {failure.strerror or failure}; {remedy}")
        return 1
    first_ms, last_ms = reader.read_span_ms()
    if not last_ms:
        list(reader.iter_lines())
        args.err.writelines(f"{PROGRAM}: {remark}\n" for remark in reader.warnings)
        args.print_error(f"{path}: nothing to replay")
        return 1
    try:
        since_ms, until_ms, at_ms = (
            None if text is None else _parse_time_option(text, last_ms)
            for text in (args.since, args.until, args.at)
        )
    except ValueError as failure:
        args.print_error(failure)
        return WRONG_OPTION
    for asked_ms in (since_ms, until_ms, at_ms):
        if asked_ms is not None and not first_ms <= asked_ms <= last_ms:
            span = f"{render_time(first_ms)} to {render_time(last_ms)}"
            args.print_error(f"{render_time(asked_ms)} is outside the recording, which covers {span}")
    status = _run_mode(args, reader, since_ms or 0, until_ms, at_ms)
    return 1 if reader.is_damaged else status


def _run_mode(
    args: Invocation, reader: RecordReader, since_ms: int, until_ms: int | None, at_ms: int | None
) -> int:
    """Run the mode that the options select, and return the exit status."""
    needs_replay = args.check or args.conf is not None or args.share is not None
    probe = Player(deepcopy(reader))  # a copy, so that each warning is reported once
    start_ms = since_ms if args.share is not None else 0
    if needs_replay and next(probe.play(start_ms), None) is None and probe.old_until_ms:
        args.print_error(_explain_refusal(probe))
        return 1
    player = Player(reader)
    if at_ms is not None:
        step = _find_step_at_time(player, at_ms)
        if isinstance(step, ListedStep):
            args.print_error(_explain_refusal(player))
            return 1
        if step is not None:
            _print_state(step.after, at_ms, args.out, args.err, as_json=args.json)
    elif args.conf is not None:
        try:
            compare_configurations(
                player, args.conf, read_alternative_config(args.conf), args.out, as_json=args.json
            )
        except ConfError as failure:
            args.err.write(f"{failure}\n")
            return 1
    elif args.share is not None:
        try:
            write_redacted_copy(player.play(since_ms), args.share, _read_secrets(args.hide))
        except OSError as failure:
            args.print_error(
                f"{failure.filename or args.share}: {failure.strerror or failure}; no copy was made"
            )
            return 1
    elif args.check:
        for _ in player.play():
            pass
    else:
        _print_timeline(player, since_ms, until_ms, args.out, as_json=args.json)
    if player.old_until_ms and at_ms is None:
        shown = "it was left out" if needs_replay else "only its views, requests and decisions are listed"
        args.err.write(f"{PROGRAM}: {_describe_old_part(player)}; {shown}\n")
    return _print_summary(player, reader.warnings, args.out, args.err, is_asked=args.check)


def _explain_refusal(player: Player) -> str:
    return (
        f"{_describe_old_part(player)}; use this option with the release that recorded it, "
        "or omit the option to list the views, requests and decisions"
    )


def _describe_old_part(player: Player) -> str:
    by = f" (release {', '.join(player.old_releases)})" if player.old_releases else ""
    return f"the recording up to {render_time(player.old_until_ms)}{by} is too old to be replayed"


def _read_secrets(file: str | None) -> list[str]:
    """Return the lines of a file. Raises OSError."""
    if file is None:
        return []
    text = sys.stdin.read() if file == "-" else Path(file).read_text(errors="replace")
    return text.splitlines()


def _parse_time_option(text: str, last_ms: int) -> int:
    with suppress(ValueError):  # unlike other commands, replay takes milliseconds and later times
        return parse_time(text, last_ms)
    try:
        return parse_past_time(text, last_ms)
    except TimeError:
        raise ValueError(f'"{text}" is not a valid time; use 20:31:07 or 2026-05-01T20:31:07') from None


def _print_timeline(
    player: Player, since_ms: int, until_ms: int | None, out: TextIO, *, as_json: bool
) -> None:
    """Print the events that changed something."""
    quorum = ""  # quorum is reported again in each view
    for step in player.play_or_list(since_ms):
        if until_ms is not None and player.now_ms > until_ms:
            return
        for line in step.timeline if isinstance(step, ListedStep) else describe_replayed_step(step):
            is_news = line.event != "quorum" or line.text != quorum
            quorum = line.text if line.event == "quorum" else quorum
            if is_news and player.now_ms >= since_ms:
                out.write(json.encode(line).decode() + "\n" if as_json else _format_timeline_line(line))


def _format_timeline_line(line: TimelineLine) -> str:
    text = f"{line.text}, because: {line.because}" if line.because else line.text
    words = f"{replace_unprintable(line.event):<18}  {replace_unprintable(line.subject):<16}  {replace_unprintable(text)}"
    return f"{render_time(line.at_ms)}  {words.rstrip()}\n"


def _find_step_at_time(player: Player, at_ms: int) -> ReplayStep | ListedStep | None:
    found = None
    for step in player.play_or_list(at_ms):
        if found is not None and isinstance(step.line, RecordedEvent) and player.now_ms > at_ms:
            break
        found = step
    return found


def _print_state(node: Participant, at_ms: int, out: TextIO, err: TextIO, *, as_json: bool) -> None:
    time_s = at_ms // 1000
    found = status_of(node, time_s, addresses={}, clients=0)
    if out.isatty() and not as_json:
        out.write(render_summary(found, SummaryStyle(shows_all=True)))
        return
    line = encode_answer(found)
    screen = clustat.DisplayEnvironment(now_s=lambda: time_s)
    status.main(["--json"] if as_json else [], lambda _: line, out, err, screen)


def _print_summary(
    player: Player, remarks: Sequence[str], out: TextIO, err: TextIO, *, is_asked: bool
) -> int:
    """Report the problems found during the replay and, if requested, also success."""
    err.writelines(f"{PROGRAM}: {remark}\n" for remark in remarks)
    err.writelines(f"{PROGRAM}: the recording has a gap before {render_time(ms)}\n" for ms in player.gaps_ms)
    if player.defect:
        err.write(f"{PROGRAM}: internal error after {render_time(player.now_ms)}: {player.defect}\n")
    if player.other_ms is not None:
        releases = ", ".join(player.releases)
        text = (
            f"the state differs from the recording after {render_time(player.other_ms)} (recorded by "
            f"release {releases})"
        )
        err.write(f"{PROGRAM}: {text}\n")
    is_well = (
        (player.moments > 0 or player.old_until_ms > 0) and not player.defect and player.other_ms is None
    )
    if is_asked and is_well:
        span = f"{player.moments} events from {render_time(player.began_ms)} to {render_time(player.now_ms)}"
        out.write(f"{span}: {player.fingerprints} state fingerprints, all as recorded\n")
    return 0 if is_well else 1
