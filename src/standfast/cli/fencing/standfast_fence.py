"""standfast fence (history, device check and drill), and the daemon queries of standfast why --node."""

from collections.abc import Callable
from typing import TextIO

from msgspec import Struct, json

from standfast.cli.fencing import fence_text
from standfast.cli.rhcs.fence_ack_manual import prompt_for_confirmation
from standfast.cli.rhcs.fence_node import render_result
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option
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
About to switch {node} off, once with each of its fence methods. Anything running on it outside the cluster will be killed.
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
    Option("--method <name>", "Test only this fence method", default=""),
    YES,
    description="Really fences the node with each of its fence methods in turn, and waits for it to rejoin each time.",
    exit_status="0 if every tested method is proven, otherwise 1.",
)
def _run_drill(args: Invocation, ask: DaemonRequestSender, sleep: Sleep = pause) -> int:
    if not args.yes and not _confirm_drill(ask, args.node, args.out, args.stdin):
        args.out.write("Aborted.\n")
        return 1
    report = _fetch_report(ask, fencing.GetFencing())
    node, members = _resolve_node_name(report, args.node), set(report.members)
    methods, status = _select_methods(report, node, args.method), 0
    for method in methods:
        if not members.issubset(report.members):
            args.out.write("The drill has stopped, because a node is down; see: standfast status\n")
            return 1
        before = _find_last_fencing(report, node)
        is_fenced = _fence_with_method(args, ask, node, method)
        if is_fenced and not _wait_for_rejoin(args.out, ask, node, before, sleep):
            return 1
        report = _fetch_report(ask, fencing.GetFencing())
        if not is_fenced or _report_missing_proof(args.out, report, node, method):
            status = 1
    return status


def _select_methods(report: fencing.FenceReport, node: str, name: str) -> list[fencing.MethodReport]:
    """Return the methods to drill. If none can be tested, the attempt with the first one shows why."""
    methods = _list_methods(report, node)
    if not name:
        return methods or [fencing.MethodReport(number=0, name="")]
    if selected := [method for method in methods if method.name == name]:
        return selected
    known = ", ".join(method.name for method in methods) or "none"
    raise FenceRefusedError(f'{node} has no fence method "{name}" that a drill can test; available: {known}')


def _list_methods(report: fencing.FenceReport, node: str) -> list[fencing.MethodReport]:
    return [method for row in report.nodes if row.name == node for method in row.methods]


def _fence_with_method(
    args: Invocation, ask: DaemonRequestSender, node: str, method: fencing.MethodReport
) -> bool:
    """Fence a node with one method, print the result, and return True if the node was fenced."""
    how = f' with method "{method.name}"' if method.name else ""
    args.print_note(f"fencing {node}{how}, and waiting for it to go down", PROGRAM)
    answer = ask(fencing.FenceNode(nodename=node, drill=True, method=method.number))
    if not isinstance(answer, fencing.Fenced):
        raise FenceRefusedError(describe_unexpected_response(answer))
    args.err.write(
        join_printable_lines(fence_text.summarize_agent_runs(answer))
        if args.is_brief
        else render_result(answer, "fence", 2)
    )
    if answer.result != "success":
        args.out.write(f"{node} could not be fenced{how}; fix its fence devices before it fails\n")
        return False
    off_ms = sum(run.ms for run in answer.runs if run.action not in {"on", "enable"})
    args.out.write(f"{node} was confirmed off after {off_ms / 1000:.1f} s\n")
    return True


def _wait_for_rejoin(
    out: TextIO, ask: DaemonRequestSender, node: str, before: fencing.FenceRecord | None, sleep: Sleep
) -> bool:
    out.write("Waiting for the node to rejoin; press Ctrl-C to stop waiting\n")
    out.flush()
    for look in range(int(REJOIN_S_MAX / POLL_S)):
        if has_rejoined(ask, node, before):
            out.write(f"{node} rejoined after {look * POLL_S:.0f} s\n")
            return True
        sleep(POLL_S)
    out.write(f"{node} did not rejoin within {REJOIN_S_MAX} s; check its console\n")
    return False


def _report_missing_proof(
    out: TextIO, report: fencing.FenceReport, node: str, drilled: fencing.MethodReport
) -> bool:
    """Say so and return True if a method has fenced a node in a drill, but is not proven."""
    for method in _list_methods(report, node):
        if method.number == drilled.number and method.proof is not fencing.Proof.PROVEN:
            cause = method.failure or f"something else may have taken {node} down"
            out.write(
                f'Method "{method.name}" is still unproven, because {cause}; '
                f"repeat the test with: standfast fence drill {node}\n"
            )
            return True
    return False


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
