"""fence_node: fences or unfences a node immediately, using its methods in cluster.conf."""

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
from standfast.text import replace_unprintable
from standfast.wire.control.fencing import AgentRun, Fenced, FenceNode

PROGRAM = "fence_node"
STATUSES = {"success": 0, "failed": 1, "undefined": 2}


def main(
    argv: Sequence[str], ask: DaemonRequestSender, out: TextIO, err: TextIO, *, verify: bool = False
) -> int:
    """Run the command and return its exit status. With `verify`, it fails if the node keeps running."""
    try:
        options, rest = read_options(PROGRAM, argv, "UvOhV", ["json", "help", "version"])
    except OptionError as error:
        err.write(f"{error}\n{render_usage(PROGRAM)}")
        return 1
    names = [name for name, _ in options]
    if "-V" in names or "--version" in names:
        out.write(f"{PROGRAM} {release()}\n")
        return 0
    if "-h" in names or "--help" in names:
        out.write(render_usage(PROGRAM))
        return 0
    unfence = "-U" in names
    if len(rest) > 1 or (not rest and not unfence):
        what = f"{len(rest)} nodes named; one at a time" if rest else "no node specified"
        err.write(f"{PROGRAM}: {what}\n{render_usage(PROGRAM)}")
        return 1
    try:
        answer = ask(FenceNode(nodename=rest[0] if rest else None, unfence=unfence, verify=verify))
    except UnreachableError as error:
        err.write(f"{PROGRAM}: cannot connect to cman: {error}\n")
        return 1
    if "--json" in names:
        out.write(json.encode(answer).decode() + "\n")
    if not isinstance(answer, Fenced):
        err.write(f"{PROGRAM}: {describe_unexpected_response(answer)}\n")
        return 1
    err.write(render_result(answer, "unfence" if unfence else "fence", names.count("-v")))
    return STATUSES[answer.result]


def render_result(answer: Fenced, word: str, verbosity: int) -> str:
    """Format the result for standard error. Verbose output adds a line per device."""
    lines = [
        line
        for run in answer.runs
        if verbosity
        for line in _describe_agent_run(answer.nodename, word, run, verbosity)
    ]
    if answer.text and (answer.result == "failed" or verbosity):
        lines.append(replace_unprintable(answer.text))
    return "".join(f"{line}\n" for line in (*lines, f"{word} {answer.nodename} {answer.result}"))


def run() -> int:
    """Run fence_node as a program."""
    return run_cli_main(
        PROGRAM, lambda out, err: main(sys.argv[1:], make_daemon_client(os.environ), out, err)
    )


def _describe_agent_run(nodename: str, word: str, run: AgentRun, loudness: int) -> list[str]:
    lines = [f"{word} {nodename} dev {run.method}.{run.step} agent {run.agent} result: {run.result}"]
    if loudness > 1:
        lines.append(
            f"agent output: {replace_unprintable(run.said)} ({run.action or 'default action'}, {run.ms} ms)"
        )
    return lines
