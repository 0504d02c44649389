"""The morning after a night in which much went wrong: each question of an operator is answered by one command.

Each is asked of a node that was away when it happened, wherever one was.
"""

import re
import time
from collections.abc import Callable, Iterator
from functools import cache

import pytest
from msgspec import Struct
from tests.corosync.night import DEATHS, QUEUE, WORDS, Night, night
from tests.corosync.storm_lab import need_corosync
from tests.corosync.storm_report import check_report
from tests.corosync.storm_rig import SERVICE

pytestmark = [pytest.mark.lab, pytest.mark.long]

WEB = f"service:{SERVICE}"
Ask = Callable[[str, str], tuple[int, str]]


class Question(Struct, frozen=True):
    """What somebody wants to know, the node and command that tell, and what the answer has to say."""

    text: str
    ask: Callable[[Night], tuple[str, str]]
    answer: Callable[[Night], tuple[str, ...]]
    status: int = 0


def then(of: Night) -> str:
    """The time after the first fencing, as a person types it."""
    return time.strftime("%H:%M:%S", time.localtime(of.calm_s))


QUESTIONS = (
    Question(
        "which services were interrupted?",
        lambda n: (n.dead, "report"),
        lambda _: (rf"{WEB}: interrupted \d+ times", rf"service:{QUEUE}: interrupted \d+ times"),
    ),
    Question(
        "how long each time?",
        lambda n: (n.dead, f"report --service {SERVICE}"),
        lambda n: (
            r"interrupted \d+ times, \d+ s",
            rf"\d+\.\d s: {n.dead} was lost.*; since then on {n.dark}",
        ),
    ),
    Question(
        "why was it moved then?",
        lambda n: (n.dead, f"why {SERVICE} --at {then(n)}"),
        lambda n: (f"was running on {n.dark} at .* because {n.dead} was lost", f"{n.dead} was fenced by"),
    ),
    Question(
        "who moved it, and by which command?",
        lambda n: (n.dead, "report"),
        lambda n: (f"root asked to move {WEB} to {n.sick}", f"clusvcadm -r {SERVICE} -m {n.sick}"),
    ),
    Question(
        "why is it here, and not on the others?",
        lambda n: (n.hit, f"why {SERVICE}"),
        lambda n: (
            f"because the daemon of {n.hit} exited: lost the connection to corosync",
            f"not on {n.hit}: ",
        ),
    ),
    Question(
        "why was that node fenced, and who still heard whom?",
        lambda n: (n.dead, f"why --node {n.dead} --at {then(n)}"),
        lambda n: (f"{n.dark} .* lost contact with {n.dead}, and reaches", f"{n.dead} no report"),
    ),
    Question(
        "how long did the fencing take, and what did the device say?",
        lambda n: (n.hit, f"why --node {n.hit}"),
        lambda _: (r"took \d+\.\d s from node loss", "Powered OFF", "lost the connection to corosync"),
    ),
    Question(
        "why did it take so long?",
        lambda n: (n.dead, f"why --node {n.dead} --at {then(n)}"),
        lambda _: ("failed after .* No such file", "succeeded after", r"\d+\.\d s between the attempts"),
    ),
    Question(
        "what is not well, and what must I do?",
        lambda n: (n.hit, "status"),
        lambda _: (
            f"{WEB}: it has failed {DEATHS} times",
            f"standfast service cleanup {QUEUE}",
        ),
    ),
    Question(
        "did anybody change the configuration, who, and what?",
        lambda n: (n.dead, "report"),
        lambda _: ('version 1 to 2, by root on vapp.: ccs_tool update .* post_join_delay "3" becomes "4"',),
    ),
    Question(
        "can I go back, and whom would that interrupt?",
        lambda n: (n.dead, "config rollback -n 1"),
        lambda _: ('post_join_delay "4" becomes "3"', f"Not interrupted: {WEB}"),
    ),
    Question(
        "what happens if this node dies now?",
        lambda n: (n.hit, f"forecast {n.rig.owner()}"),
        lambda n: (f"If {n.rig.owner()} fails now", f"{WEB} .*vapp"),
    ),
    Question(
        "which single failure would leave something down?",
        lambda n: (n.hit, "forecast"),
        lambda n: ("If this fails", f"{n.rig.owner()} {WEB} -> ", "fence device power"),
    ),
    Question(
        "are the fence devices all right, and were they when they were needed?",
        lambda n: (n.dead, "fence check"),
        lambda n: (
            "proven",
            f"{n.dead}: an attempt to fence it failed before .* No such file",
        ),
    ),
    Question(
        "which node decides at present?",
        lambda n: (n.dead, "status"),
        lambda _: (r"vapp\d \d Online, .*decides",),
    ),
    Question(
        "was there a moment without quorum?",
        lambda n: (n.dead, "report"),
        lambda n: (rf"Without quorum [\d:]+ {n.dark}, \d+.* s: it can reach no other node",),
    ),
    Question(
        "which agent failed, and with which words?",
        lambda n: (n.dead, f"report --service {QUEUE}"),
        lambda n: (f"it failed on {n.unable}: {WORDS}",),
    ),
    Question(
        "will the failed service be tried again?",
        lambda n: (n.hit, f"why {QUEUE}"),
        lambda _: (
            "until a reboot or fencing of",
            f"standfast service cleanup {QUEUE}",
        ),
    ),
    Question(
        "is the software the same everywhere?",
        lambda n: (n.dead, "cluster version"),
        lambda _: (r"vapp\d, vapp\d: same version",),
    ),
    Question(
        "what do I hand to somebody who helps me?",
        lambda n: (n.dead, "report --bundle --yes /run/help.tar.gz"),
        lambda _: ("/run/help.tar.gz",),
    ),
    Question(
        "what ran where at that time?",
        lambda n: (n.dead, f"why --at {then(n)}"),
        lambda n: (f"{WEB} was running on {n.dark}", rf"service:{QUEUE} was running on vapp\d"),
    ),
    Question(
        "which nodes were away, and for how long?",
        lambda n: (n.hit, "report"),
        lambda n: (rf"Offline nodes .*{n.dead}, \d+.* s: .*{n.hit}, \d+.* s: ",),
    ),
    Question(
        "why is it not on the node where it was yesterday?",
        lambda n: (n.hit, f"why {SERVICE} {n.hit}"),
        lambda n: (f"{WEB} is not on {n.hit}: ",),
    ),
    Question(
        "which nodes have been fenced?",
        lambda n: (n.dead, "fence history"),
        lambda n: (f"{n.dead} agent vapp. 2 ", f" {n.hit} agent"),
    ),
    Question(
        "who has emptied that node?",
        lambda n: (n.dead, "report"),
        lambda n: (
            rf"root on vapp.: put {n.drained} in standby \(standfast node standby {n.drained} --yes\)",
        ),
    ),
    Question(
        "has this one been interrupted before?",
        lambda n: (n.dead, f"report --service {QUEUE} --since 7d"),
        lambda _: (f"service:{QUEUE}: interrupted", "and still down"),
    ),
    Question(
        "what happened while this node was off, one after the other?",
        lambda n: (n.dead, "report --events"),
        lambda n: (f"fence.failed {n.dead} .* fence.done {n.dead} .* daemon.started {n.dead}",),
    ),
    Question(
        "is this machine itself all right again?",
        lambda n: (n.hit, "doctor"),
        lambda _: ("ok daemon running and quorate", "ok corosync version"),
        status=1,  # a lab's machine has no watchdog
    ),
    Question(
        "what did this node see, and what was decided?",
        lambda n: (n.dead, "replay"),
        lambda n: (f"view {n.dead} members:", f"decided {n.hit} fence it from"),
    ),
    Question(
        "what do I show to those who ask me?",
        lambda n: (n.dead, "report --html -"),
        lambda n: ("<html", SERVICE, f"{n.dead} was lost"),
    ),
)


@pytest.fixture(scope="module")
def last_night() -> Iterator[Night]:
    need_corosync()
    with night() as found:
        yield found


@pytest.fixture(scope="module")
def ask(last_night: Night) -> Ask:
    """What a command says on a node; several questions may have the same."""

    @cache
    def told(node: str, command: str) -> tuple[int, str]:
        found = last_night.rig.node(node).run(["standfast", *command.split()], timeout_s=60)
        return found.returncode, " ".join(f"{found.stdout}\n{found.stderr}".split())

    return told


def test_every_node_reports_each_interruption_as_long_as_the_client_had_it(last_night: Night) -> None:
    check_report(last_night.rig, last_night.since_ms, at_least=3)


@pytest.mark.parametrize("question", QUESTIONS, ids=lambda question: question.text)
def test_one_command_answers(last_night: Night, ask: Ask, question: Question) -> None:
    node, command = question.ask(last_night)
    status, page = ask(node, command)

    assert status == question.status, page
    for words in question.answer(last_night):
        assert re.search(words, page), f"{words!r} is not in what {command!r} says on {node}: {page}"
