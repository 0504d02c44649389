"""fence_tool: shows the fence domain, and waits for this node to be in it.

A node is in the domain as long as it is a member of the cluster.
"""

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import TextIO

from msgspec import json

from standfast.cli.options import OptionError, read_options, render_usage
from standfast.errors import UnreachableError
from standfast.linux.command_wrapper import run_cli_main
from standfast.linux.waiting import pause
from standfast.operations.daemon_client import DaemonRequestSender, extract_status, make_daemon_client
from standfast.release import release
from standfast.wire.control.fencing import FenceReport, GetFencing
from standfast.wire.control.protocol import Failure, GetHistory, GetStatus, History, Status

PROGRAM = "fence_tool"
ANSWER_S_MAX = 10.0  # longest wait for the daemon
POLL_S = 1.0  # polling interval
POLLS_PER_MESSAGE = 10  # polls between progress messages
DUMP_LINES = 10_000


Sleep = Callable[[float], None]


def main(
    argv: Sequence[str], ask: DaemonRequestSender, out: TextIO, err: TextIO, sleep: Sleep = pause
) -> int:
    """Run the command and return its exit status."""
    try:
        given, rest = read_options(
            PROGRAM, _add_default_wait_timeout(argv), "nt:q:m:w:QhV", ["json", "strict", "help", "version"]
        )
        options = dict(given)
        waits = {name: _parse_seconds(name, text) for name, text in given if name in {"-t", "-q", "-m", "-w"}}
    except OptionError as error:
        err.write(f"{error}\n")
        return 1
    if options.keys() & {"-h", "--help"}:
        out.write(render_usage(PROGRAM))
        return 0
    if options.keys() & {"-V", "--version"}:
        out.write(f"{PROGRAM} {release()}\n")
        return 0
    if not rest:
        err.write(f"{PROGRAM}: no operation specified\n")
        return 1
    if len(rest) > 1 or rest[0] not in {"ls", "join", "leave", "dump"}:
        err.write(f"{PROGRAM}: unknown option {rest[-1]}\n")
        return 1
    waiting = _ClusterPoller(ask, err, sleep, strict="--strict" in options)
    if not waiting.wait_for_daemon(waits.get("-t", 0)):
        return 1
    try:
        match rest[0]:
            case "ls":
                return _print_domain(ask, out, err, options)
            case "dump":
                return _dump_events(ask, out, err)
            case "join":
                return waiting.join(waits, at_once="-Q" in options)
            case _:
                return _leave(ask, err)
    except UnreachableError as error:
        err.write(f"{PROGRAM}: {error}\n")
        return 1


def render_domain(report: FenceReport, *, nodes: bool) -> str:
    """Return what `fence_tool ls` prints."""
    rows = (
        ("member count", str(len(report.members))),
        ("victim count", str(len(report.victims))),
        ("victim now", str(report.victim_now)),
        ("master nodeid", str(report.master)),
        ("wait state", report.wait_state),
        ("members", "".join(f"{nodeid} " for nodeid in report.members)),
    )
    text = "fence domain\n" + "".join(f"{label:<14}{value}\n" for label, value in rows) + "\n"
    if nodes:
        text += "all nodes\n"
        text += "".join(
            f"nodeid {row.nodeid} member {int(row.member)} victim {int(row.victim)} "
            f"last fence master {row.last_master} how {row.how}\n"
            for row in report.nodes
        )
        text += "\n"
    return text


def run() -> int:
    """Run fence_tool as a program."""
    return run_cli_main(
        PROGRAM, lambda out, err: main(sys.argv[1:], make_daemon_client(os.environ), out, err)
    )


class _ClusterPoller:
    """Polls until a condition holds or the timeout expires."""

    def __init__(self, ask: DaemonRequestSender, err: TextIO, sleep: Sleep, *, strict: bool) -> None:
        self._ask = ask
        self._err = err
        self._sleep = sleep
        self._late = 1 if strict else 0

    def wait_for_daemon(self, seconds: int) -> bool:
        """Wait until the daemon responds. On timeout, print the reason and return False."""
        reasons: list[str] = []

        def answers() -> bool:
            try:
                self._fetch_status()
            except UnreachableError as error:
                reasons.append(str(error))
                return False
            return True

        if self._poll_until(answers, seconds, "retrying cman connection"):
            return True
        self._err.write(f"{PROGRAM}: can't connect to cman: {reasons[-1]}\n")
        return False

    def join(self, waits: Mapping[str, int], *, at_once: bool) -> int:
        """Wait for the conditions that the options select. The node joins automatically."""
        late = 0
        quorum_s = 0 if at_once else waits.get("-q", 0)
        if not self._poll_until(lambda: self._fetch_status().quorate, quorum_s, "delaying for quorum"):
            if at_once:
                self._print_message("no quorum")
                return 1
            if "-q" in waits:
                self._print_message("continuing without quorum")
                late = self._late
        if "-m" in waits and not self._poll_until(self._are_all_online, waits["-m"], "delaying for members"):
            self._print_message("continuing without all members")
            late = self._late
        if "-w" in waits and not self._poll_until(
            self._has_joined, waits["-w"], "waiting for the fence domain"
        ):
            self._print_message("join not complete")
            late = self._late
        return late

    def _poll_until(self, is_so: Callable[[], bool], seconds: int, doing: str) -> bool:
        looks = 0
        while not is_so():
            if 0 <= seconds <= looks * POLL_S:
                return False
            looks += 1
            if looks % POLLS_PER_MESSAGE == 0:
                self._print_message(doing)
            self._sleep(POLL_S)
        return True

    def _fetch_status(self) -> Status:
        return extract_status(self._ask(GetStatus(local=True), timeout_s=ANSWER_S_MAX))

    def _are_all_online(self) -> bool:
        return all(node.online for node in self._fetch_status().nodes if not node.estranged)

    def _has_joined(self) -> bool:
        local = self._fetch_status().local
        report = self._ask(GetFencing(), timeout_s=ANSWER_S_MAX)
        return isinstance(report, FenceReport) and local in report.members

    def _print_message(self, text: str) -> None:
        self._err.write(f"{PROGRAM}: {text}\n")


def _print_domain(ask: DaemonRequestSender, out: TextIO, err: TextIO, options: Mapping[str, str]) -> int:
    report = ask(GetFencing(), timeout_s=ANSWER_S_MAX)
    if isinstance(report, Failure):
        err.write(f"{PROGRAM}: {report.text}\n")
    if not isinstance(report, FenceReport) or not report.members:
        return 1
    if "--json" in options:
        out.write(json.encode(report).decode() + "\n")
    else:
        out.write(render_domain(report, nodes="-n" in options))
    return 0


def _dump_events(ask: DaemonRequestSender, out: TextIO, err: TextIO) -> int:
    answer = ask(GetHistory(DUMP_LINES), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, History):
        text = f": {answer.text}" if isinstance(answer, Failure) else ""
        err.write(f"{PROGRAM}: dump: can't communicate with fenced{text}\n")
        return 1
    about = ("fence.", "unfence.", "member.", "node.", "daemon.", "cluster.")
    for line in answer.lines:
        if line.event.startswith(about):
            out.write(f"{line.at_ms // 1000} {line.event} {line.subject} {line.text}".rstrip() + "\n")
    return 0


def _leave(ask: DaemonRequestSender, err: TextIO) -> int:
    status = extract_status(ask(GetStatus(local=True), timeout_s=ANSWER_S_MAX))
    here = next((node.name for node in status.nodes if node.local), "")
    services = [s.name for s in status.services or () if s.owner == here]
    err.writelines(f"{PROGRAM}: found {service} on this node\n" for service in services)
    if services:
        err.write(f"{PROGRAM}: cannot leave due to active systems\n")
        return 1
    err.write(
        f"{PROGRAM}: a node leaves the fence domain only when it leaves the cluster; run: standfast node stop\n"
    )
    return 0


def _add_default_wait_timeout(argv: Sequence[str]) -> list[str]:
    """Add the default timeout to a bare `-w`, as older scripts use it."""
    words: list[str] = []
    for place, word in enumerate(argv):
        words.append(word)
        following = argv[place + 1] if place + 1 < len(argv) else ""
        if word == "-w" and not following.lstrip("-").isdigit():
            words.append("-1")
    return words


def _parse_seconds(option: str, text: str) -> int:
    if text.lstrip("-").isdigit() and text.isascii() and -1 <= int(text) <= 10**6:
        return int(text)
    raise OptionError(f"{PROGRAM}: {option} {text}: not a number of seconds (-1: no limit)")
