"""standfast fence (history, device check and drill), and the daemon queries of standfast why --node."""

from collections.abc import Callable
from typing import TextIO

from msgspec import Struct, json

from standfast.cli.fencing import fence_text
from standfast.cli.rhcs.fence_ack_manual import prompt_for_confirmation
from standfast.cli.rhcs.fence_node import render_result
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option
from standfast.conf.fencing.fence_agent_quirks import WATCHDOG
from standfast.errors import UnreachableError
from standfast.linux.waiting import pause
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    make_daemon_client,
)
from standfast.text import describe_unknown_node, join_printable_lines, list_matching_nodes, match_node_name
from standfast.wire.control import fencing
from standfast.wire.control.protocol import Acknowledged, Call

PROGRAM = "standfast fence"
ANSWER_S_MAX = 10.0  # timeout for queries that run no fence agent
REJOIN_S_MAX = 900  # longest wait for a node that was switched off in a drill
POLL_S = 1.0  # polling interval


WARNING = """\
About to switch {node} off to test its fence devices. Anything running on it outside the cluster will be killed.
"""

Sleep = Callable[[float], None]


class FenceRefusedError(Exception):
    """The daemon refused the request. The exception text is the message for the user."""


class NodeFencingStatus(Struct, frozen=True):
    """A node's pending fencing and last fencing, and the names of all nodes."""

    name: str
    now: fencing.VictimReport | None
    last: fencing.FenceRecord | None
    nodes: tuple[str, ...]


# Every subcommand accepts these options; each lists those that affect it.
@Command(PROGRAM, *map(Option, ("--json", "--last", "--yes")), getopt=True)
def main(args: Invocation, ask: DaemonRequestSender | None = None, **dependencies: object) -> int:
    """Run the subcommand and report its errors."""
    try:
        return args.run_subcommand(ask or make_daemon_client(args.environ), **dependencies)
    except (UnreachableError, FenceRefusedError) as error:
        args.err.write(f"{args.command_name if args.is_brief else PROGRAM}: {args.format_message(error)}\n")
        return 1


@Command(f"{PROGRAM} history", Argument("[<node>]", "List only the fencing of this node"), JSON)
def _print_history(args: Invocation, ask: DaemonRequestSender) -> int:
    report = _fetch_report(ask, fencing.GetFencing())
    name = None if args.node is None else _resolve_node_name(report, args.node)
    records = tuple(r for r in report.history if name in (None, r.victim))
    if args.json:
        args.out.write(json.encode(records).decode() + "\n")
    else:
        records = tuple(record for record in records if not fence_text.is_late_join(record))
        args.out.write(
            fence_text.render_history(records, is_brief=args.is_brief)
            if records
            else "No fencing is recorded on this node.\n"
        )
    return 0


@Command(
    f"{PROGRAM} check",
    Argument("[<node>]", "Show only this node's devices"),
    Option("--last", "Show the previous check instead of running a new one"),
    JSON,
    exit_status="0 if every device responds to every node, otherwise 1.",
)
def _check_devices(args: Invocation, ask: DaemonRequestSender) -> int:
    report = _fetch_report(ask, fencing.GetFencing())
    name = None if args.node is None else _resolve_node_name(report, args.node)
    if not args.last:
        report = _fetch_report(
            ask,
            fencing.CheckFencing(),
            progress=lambda text: args.print_note(text, PROGRAM),
        )
    if args.json:
        args.out.write(json.encode(report).decode() + "\n")
    else:
        args.out.write(fence_text.render_device_check_results(report, name, with_times=args.last))
    return 0 if fence_text.is_fencing_ready(report, name) else 1


def fetch_node_fencing(ask: DaemonRequestSender, node: str) -> NodeFencingStatus:
    """Fetch a node's fencing state. Raises UnreachableError, or FenceRefusedError for an unknown node."""
    report = _fetch_report(ask, fencing.GetFencing())
    name = _resolve_node_name(report, node)
    now = next((victim for victim in report.victims if victim.name == name), None)
    return NodeFencingStatus(
        name, now, _find_last_fencing(report, node), tuple(row.name for row in report.nodes)
    )


def render_fencing_explanation(of: NodeFencingStatus) -> str:
    """Explain the pending fencing and the result of the last one."""
    text = "" if of.now is None else fence_text.explain_pending_fencing(of.now)
    if of.last is not None:
        return f"{text}{'' if of.now is None else 'Previously, '}{fence_text.explain_fencing(of.last)}"
    return text or f"{of.name} was never fenced, as far as this node knows.\n"


@Command(
    f"{PROGRAM} drill",
    Argument("<node>"),
    YES,
    description="Really fences the node, reports how long that took, and waits for the node to rejoin.",
)
def _run_drill(args: Invocation, ask: DaemonRequestSender, sleep: Sleep = pause) -> int:
    node, out = args.node, args.out
    if not args.yes and not _confirm_drill(ask, node, out, args.stdin):
        out.write("Aborted.\n")
        return 1
    before = _find_last_fencing(_fetch_report(ask, fencing.GetFencing()), node)
    args.print_note(f"fencing {node}, and waiting for it to go down", PROGRAM)
    answer = ask(fencing.FenceNode(nodename=node, drill=True))
    if not isinstance(answer, fencing.Fenced):
        raise FenceRefusedError(describe_unexpected_response(answer))
    args.err.write(
        join_printable_lines(fence_text.summarize_agent_runs(answer))
        if args.is_brief
        else render_result(answer, "fence", 2)
    )
    off_ms = sum(run.ms for run in answer.runs if run.action not in {"on", "enable"})
    if answer.result != "success":
        out.write(f"{answer.nodename} could not be fenced; fix its fence devices before it fails\n")
        return 1
    out.write(f"{answer.nodename} was confirmed off after {off_ms / 1000:.1f} s\n")
    out.write("Waiting for the node to rejoin; press Ctrl-C to stop waiting\n")
    out.flush()
    for look in range(int(REJOIN_S_MAX / POLL_S)):
        if has_rejoined(ask, answer.nodename, before):
            out.write(f"{answer.nodename} rejoined after {look * POLL_S:.0f} s\n")
            return _report_unproven_watchdog(ask, answer, out)
        sleep(POLL_S)
    out.write(f"{answer.nodename} did not rejoin within {REJOIN_S_MAX} s; check its console\n")
    return 1


def _report_unproven_watchdog(ask: DaemonRequestSender, drill: fencing.Fenced, out: TextIO) -> int:
    """Say so if a drill has left a node's watchdog unproven, and return the drill's exit status."""
    node = drill.nodename
    if not drill.runs or drill.runs[-1].agent != WATCHDOG:
        return 0
    rows = _fetch_report(ask, fencing.GetFencing()).nodes
    if not any(row.needs_watchdog_drill for row in rows if row.name == node):
        return 0
    out.write(
        f"The watchdog of {node} is still unproven, because the node went down before its lease had expired; "
        f"repeat the test with: standfast fence drill {node}\n"
    )
    return 1


def has_rejoined(ask: DaemonRequestSender, node: str, before: fencing.FenceRecord | None) -> bool:
    """Return True if a fenced node is a member again. `before` is its previous fencing."""
    report = _fetch_report(ask, fencing.GetFencing())
    is_back = any(row.member for row in report.nodes if row.name == node)
    # A node can reboot before its loss is detected, so also wait for the history entry.
    return is_back and _find_last_fencing(report, node) != before


def _find_last_fencing(report: fencing.FenceReport, node: str) -> fencing.FenceRecord | None:
    name = _resolve_node_name(report, node)
    own = (record for record in reversed(report.history) if record.victim == name)
    return next((record for record in own if not fence_text.is_late_join(record)), None)


def _confirm_drill(ask: DaemonRequestSender, node: str, out: TextIO, answers: TextIO | None) -> bool:
    """Prompt for confirmation, unless the daemon would refuse the request anyway."""
    answer = ask(fencing.FenceNode(nodename=node, drill=True, ask_only=True), timeout_s=ANSWER_S_MAX)
    if isinstance(answer, fencing.Fenced):
        raise FenceRefusedError(f"{answer.nodename} has no fence method; add one in cluster.conf")
    if not isinstance(answer, Acknowledged):
        raise FenceRefusedError(describe_unexpected_response(answer))
    return prompt_for_confirmation(WARNING.format(node=node), out, answers)


def _fetch_report(
    ask: DaemonRequestSender, call: Call, progress: Callable[[str], None] | None = None
) -> fencing.FenceReport:
    answer = ask(
        call, timeout_s=ANSWER_S_MAX if isinstance(call, fencing.GetFencing) else None, progress=progress
    )
    if not isinstance(answer, fencing.FenceReport):
        raise FenceRefusedError(describe_unexpected_response(answer))
    return answer


def _resolve_node_name(report: fencing.FenceReport, node: str) -> str:
    """Return a node's full name. Removed nodes are found in the history."""
    names = [*(row.name for row in report.nodes), *(record.victim for record in report.history)]
    if name := match_node_name(node, names):
        return name
    shown = list_matching_nodes(node, names) or [row.name for row in report.nodes]
    raise FenceRefusedError(describe_unknown_node(node, shown, "cluster.conf"))
