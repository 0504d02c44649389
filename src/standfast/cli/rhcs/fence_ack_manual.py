"""fence_ack_manual: confirms that a victim is powered off, so that recovery can proceed."""

import os
import sys
from collections.abc import Sequence
from typing import TextIO

from msgspec import json

from standfast.cli.options import OptionError, read_options, render_usage
from standfast.errors import UnreachableError
from standfast.linux.command_wrapper import run_cli_main
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    make_daemon_client,
)
from standfast.release import release
from standfast.text import describe_unknown_node, match_node_name
from standfast.wire.control.fencing import FenceReport, GetFencing
from standfast.wire.control.protocol import Acknowledged, AcknowledgeFencing

PROGRAM = "fence_ack_manual"
CONSENT = "absolutely"
ANSWER_S_MAX = 10.0  # longest wait for the list of victims


WARNING = """\
About to override the fencing of {nodename}: the cluster will start its services elsewhere.
If {nodename} is not powered off, both may write to the same file systems and destroy them.

"""


def main(
    argv: Sequence[str],
    ask: DaemonRequestSender,
    out: TextIO,
    err: TextIO,
    answers: TextIO | None,
    *,
    program: str = PROGRAM,
) -> int:
    """Run the command and return its exit status. The user's confirmation is read from `answers`."""
    try:
        options, rest = read_options(PROGRAM, argv, "n:eOqhV?", ["json", "help", "version"])
    except OptionError as error:
        err.write(f"{error}\n")
        out.write(render_usage(PROGRAM))
        return 1
    names = {name for name, _ in options}
    nodenames = [value for name, value in options if name == "-n"] + rest
    if names & {"-V", "--version"}:
        out.write(f"{PROGRAM} version {release()}\n")
        return 0
    if names & {"-h", "-?", "--help"} or not nodenames:
        out.write(render_usage(PROGRAM))
        return 1
    if len(nodenames) > 1:
        err.write(
            f"{program}: {len(nodenames)} nodes named ({', '.join(nodenames)}); acknowledge one at a time\n"
        )
        return 1
    if "--json" in names and "-O" not in names:
        err.write(f"{program}: --json cannot prompt for confirmation; add -O if the node is powered off\n")
        return 1
    if "-O" not in names and (objection := _find_refusal_reason(nodenames[0], ask)):
        err.write(f"{program}: {objection}\n")
        return 1
    if "-O" not in names and not prompt_for_confirmation(WARNING.format(nodename=nodenames[0]), out, answers):
        out.write("Aborted.\n")
        return 1
    try:
        answer = ask(AcknowledgeFencing(nodenames[0]))
    except UnreachableError as error:
        err.write(f"{program}: {error}\n")
        return 1
    if "--json" in names:
        out.write(json.encode(answer).decode() + "\n")
    if isinstance(answer, Acknowledged):
        if "--json" not in names:
            out.write(f"{answer.text}\nDone\n" if answer.text else "Done\n")
        return 0
    err.write(f"{program}: {describe_unexpected_response(answer)}\n")
    return 1


def run() -> int:
    """Run fence_ack_manual as a program."""
    return run_cli_main(
        PROGRAM,
        lambda out, err: main(sys.argv[1:], make_daemon_client(os.environ), out, err, sys.stdin),
    )


def _find_refusal_reason(nodename: str, ask: DaemonRequestSender) -> str:
    """Return why there is nothing to acknowledge, or "". This is checked before prompting for confirmation."""
    try:
        report = ask(GetFencing(), timeout_s=ANSWER_S_MAX)
    except UnreachableError as error:
        return str(error)
    if not isinstance(report, FenceReport) or report.wait_state == "messages":
        return ""  # the daemon gives a better message, or has recovered by then
    if report.wait_state == "quorum":
        return "this node has no quorum; start more nodes"
    victims = [victim.name for victim in report.victims]
    names = dict.fromkeys((*(row.name for row in report.nodes), *victims))
    meant = match_node_name(nodename, names)
    if meant is None:
        return describe_unknown_node(nodename, names, "cluster.conf")
    if meant not in victims:
        waiting = f"; current victims: {', '.join(victims)}" if victims else ""
        return f"{nodename} is not waiting to be fenced{waiting}"
    if any(victim.answers for victim in report.victims if victim.name == meant):
        return f"{nodename} is still responding; power it off, and try again once it has stopped responding"
    return ""


def prompt_for_confirmation(warning: str, out: TextIO, answers: TextIO | None) -> bool:
    """Print the warning and return True if the user types the confirmation word."""
    out.write(f"{warning}Continue [NO/{CONSENT}]? ")
    out.flush()
    answer = answers.readline() if answers else ""
    if not answer.endswith("\n"):
        out.write("\n")
    return answer.rstrip("\n") == CONSENT
