"""standfast why --node: shows a node's state and its last fencing, with each attempt and the timing."""

from collections.abc import Sequence

from msgspec import json
from msgspec.structs import replace

from standfast.cli.fencing import standfast_fence
from standfast.cli.fencing.fence_text import format_seconds, is_last_contact_detection_time
from standfast.cli.ledger import query_context, why_incidents
from standfast.cli.ledger.why_text import SAME_LOSS_MS, render_node, render_node_state
from standfast.cli.times import TimeError, format_local_time
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.errors import UnreachableError
from standfast.ledger.fencing_timeline import FencingTimeline, find_last_fencing
from standfast.ledger.service_location import list_known_nodes
from standfast.messages.instance_names import replace_instance_names
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.operations.ledger_files import read_back_until_enough
from standfast.text import (
    describe_unknown_node,
    join_printable_lines,
    match_node_name,
    replace_unprintable,
)
from standfast.wire.control.fencing import FenceRecord, VictimReport
from standfast.wire.ledger import Gap, LedgerLine

PROGRAM = "standfast why --node"


@Command(
    PROGRAM,
    Argument("<node>"),
    Option(
        "--at <time>", 'Explain the last fencing before this time: 03:12, "2026-12-22 22:00", 2h or 3d (ago)'
    ),
    why_incidents.VERBOSE,
    JSON,
    description="Explains the node's state and its last fencing, or what a pending one is waiting for.",
    exit_status="0 on success. If the daemon is unreachable, the local event log is used and the status is 1.",
    getopt=True,
)
def main(
    args: Invocation, ask: DaemonRequestSender | None = None, here: query_context.QueryContext | None = None
) -> int:
    """Explain a node's state and fencing. With --at, only the event log is used."""
    ask = ask or make_daemon_client(args.environ)
    here = here or query_context.make_query_context(args.environ)
    now_ms = here.now_ms()
    at_ms: int | None = None
    known: standfast_fence.NodeFencingStatus | None = None
    is_alone = False
    try:
        if args.at is not None:
            at_ms = query_context.parse_query_time(args.at, now_ms)
        else:
            known = standfast_fence.fetch_node_fencing(ask, args.node)
    except (standfast_fence.FenceRefusedError, TimeError) as error:
        args.print_error(error)
        return 1
    except UnreachableError as error:
        is_alone = True
        args.print_error(error)
    lines, gap = _read_fencing_events(here, args.node, now_ms, now_ms if at_ms is None else at_ms)
    nodes = list_known_nodes(lines) if known is None else known.nodes
    name = known.name if known else match_node_name(args.node, nodes)
    if name is None:
        if lines or not is_alone:
            args.err.write(f"{args.command_name}: {describe_unknown_node(args.node, nodes)}\n")
        return 1
    found = find_last_fencing(lines, name, nodes, now_ms, at_ms)
    if known is not None and known.now is not None:
        known = replace(known, now=_backdate_last_contact(known.now, name, lines))
    if known is not None and known.last is not None:
        known = replace(known, last=_backdate_last_contact(known.last, name, lines))
    if args.json:
        parts = {"now": known and known.now, "last": known and known.last, "ledger": found}
        args.out.write(json.encode(parts).decode() + "\n")
    else:
        blocks = [
            ""
            if known is None
            else standfast_fence.render_fencing_explanation(_use_logged_duration(known, found)),
            "" if found is None else render_fencing_timeline(found),
        ]
        last = known.last if known and known.last and known.last.how not in ("member", "left") else None
        event_ms = found.lost_ms if found else now_ms
        log = why_incidents.load_incident_log(here, last.since_s * 1000 if last else event_ms, at_ms)
        # The daemon can remember a fencing that the event log lacks.
        is_logged = last is None or any(
            fencing.node == name and not fencing.is_cancelled for fencing in log.report.fencings
        )
        if why_incidents.is_brief_output(args) and is_logged:
            blocks = [render_node(name, known, log)]
        else:
            state = render_node_state(name, log, is_current=known is not None)
            blocks = [state, *blocks] if any(blocks) else [state, _describe_never_fenced(name, at_ms)]
        args.out.write(replace_instance_names("\n".join(filter(None, blocks))))
        notes = query_context.list_gap_and_skew_caveats(lines, gap, now_ms)
        args.err.writelines(f"{args.command_name}: {replace_unprintable(note)}\n" for note in notes)
    return 1 if is_alone else 0


def _backdate_last_contact[Loss: (FenceRecord, VictimReport)](
    loss: Loss, node: str, lines: Sequence[LedgerLine]
) -> Loss:
    """Move `heard_s` back by the failure detection time that the ledger recorded for this loss."""
    for line in reversed(lines) if is_last_contact_detection_time(loss) else ():
        is_near = abs(line.at_ms - loss.since_s * 1000) < SAME_LOSS_MS
        if is_near and (line.event, line.subject) == ("member.lost", node):
            return replace(loss, heard_s=loss.heard_s - round(line.silent_ms / 1000))
    return loss


def _use_logged_duration(
    known: standfast_fence.NodeFencingStatus, found: FencingTimeline | None
) -> standfast_fence.NodeFencingStatus:
    """Measure the last fencing by the clock of its timeline. The cluster's time can lag behind that clock."""
    last = known.last
    if last is None or found is None or found.ended_ms is None:
        return known
    took_ms = found.ended_ms - found.lost_ms
    is_same = max(abs(found.lost_ms - last.since_s * 1000), abs(took_ms - last.took_ms)) < SAME_LOSS_MS
    return replace(known, last=replace(last, took_ms=took_ms)) if is_same else known


def _read_fencing_events(
    here: query_context.QueryContext, typed: str, now_ms: int, at_ms: int
) -> tuple[list[LedgerLine], Gap | None]:
    """Return the ledger from before the last fencing of a node that had begun at `at_ms`."""

    def is_enough(lines: Sequence[LedgerLine], _since_ms: int) -> bool:
        return any(
            line.event == "fence.victim"
            and line.subject.casefold() == typed.casefold()
            and line.at_ms <= at_ms
            for line in lines
        )

    lines, gap, _ = read_back_until_enough(here.prefix, now_ms, is_enough)
    return lines, gap


def render_fencing_timeline(found: FencingTimeline) -> str:
    """Format the node reachability, attempts and timing of a fencing, as recorded in the local event log."""
    end = (
        "it still has to be fenced"
        if found.ended_ms is None
        else f"this was resolved at {format_local_time(found.ended_ms)}"
    )
    width = max((len(name) for name in (*found.silent, *(said.node for said in found.heard))), default=0)
    lines = [
        f"{found.node} was lost at {format_local_time(found.lost_ms)}, and {end}.",
        "",
        "Connectivity reported by each node:",
    ]
    lines += [f"  {said.node:<{width}}  {format_local_time(said.at_ms)}  {said.text}" for said in found.heard]
    lines += [f"  {name:<{width}}  {_explain_missing_report(name, found)}" for name in found.silent]
    if found.attempts:
        lines += ["", "Attempts:"]
    attempts = []
    for attempt in found.attempts:
        took = (
            "" if attempt.ended_ms is None else f" after {format_seconds(attempt.ended_ms - attempt.at_ms)}"
        )
        how = "in progress" if attempt.ended_ms is None else "succeeded" if attempt.is_done else "failed"
        words = f": {attempt.words}" if attempt.words else ""
        attempts.append(f"  {format_local_time(attempt.at_ms)}  by {attempt.by}, {how}{took}{words}")
    lines += query_context.elide_middle_lines(attempts)
    if found.stretches:
        lines += ["", "Timing:"]
    lines += [f"  {format_seconds(stretch.ms):>9}  {stretch.text}" for stretch in found.stretches]
    return join_printable_lines(lines)


def _explain_missing_report(name: str, found: FencingTimeline) -> str:
    if name == found.node and found.alive_ms is not None:
        return f"isolated but alive: it was still running at {format_local_time(found.alive_ms)}"
    if name == found.node:
        return "no report: a crashed node sends none, and an isolated node reports when it rejoins"
    return "reported no change"


def _describe_never_fenced(name: str, at_ms: int | None) -> str:
    before = "" if at_ms is None else f" before {format_local_time(at_ms)}"
    return f"{name} was never fenced{before}, according to this node's event log.\n"
