"""standfast config plan and apply: what they show, what they ask, and what they say of each end."""

import io
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.command_line.dispatch import dispatch_command
from standfast.conf.checks.machine import NO_MACHINE_FACTS, MachineFacts
from standfast.errors import UnreachableError
from standfast.wire.control.config import GetPlan, UpdateConfig, Updated, UpdateRejected
from standfast.wire.control.config_plan import Plan, ServicePlan
from standfast.wire.control.protocol import Acknowledged, Answer, Call, Failure

CONF = """<?xml version="1.0"?>
<cluster name="c" config_version="6">
<clusternodes><clusternode name="a" nodeid="1"><fence><method name="m"><device name="p"/></method></fence></clusternode>
</clusternodes><fencedevices><fencedevice name="p" agent="fence_lab"/></fencedevices></cluster>
"""
PLAN = Plan(
    id="1f",
    old=5,
    new=6,
    changes=('cman: port "5405" becomes "5406"',),
    messaging=("token 10000 becomes 8000: applied without a restart",),
    services=(
        ServicePlan(service="new", what="start", after="b", because="it is to run"),
        ServicePlan(service="odd", what="start"),
        ServicePlan(service="old", what="stop", before="a", because="it is gone"),
        ServicePlan(service="web", what="restart", before="a", after="a", outage_ms=2140),
        ServicePlan(service="ftp", what="relocate", before="a", after="b"),
        ServicePlan(
            service="db",
            what="change",
            after="a",
            stops=("ip:1",),
            starts=("ip:2",),
            outage_ms=90,
            is_bound=True,
        ),
        ServicePlan(service="dns", what="tell", after="a", tells=("ip:3",), outage_ms=0),
    ),
    untouched=("mail", "vpn"),
    needs=("copy it to c",),
)
DONE = Updated(old=5, new=6)
SHOWN = """\
FILE: version 5 becomes version 6

Configuration changes:
  cman: port "5405" becomes "5406"

Changes to corosync:
  token 10000 becomes 8000: applied without a restart

Service actions (concurrent unless noted):
  1. new: started on b (it is to run)
  2. odd: cannot be started anywhere
  3. old: stopped on a and not restarted (it is gone)
  4. web: restarted on a; interrupted for about 2.1 s
  5. ftp: moved from a to b; interrupted for an unknown time
  6. db: on a: stop ip:1, start ip:2; interrupted for less than 0.1 s
  7. dns: on a: reconfigure ip:3; not interrupted

Not interrupted:
  mail, vpn

Manual steps:
  copy it to c
"""


class Daemon:
    """Answers a plan and an update with what it was given, and remembers what was proposed."""

    def __init__(self, plan: Answer = PLAN, update: Answer = DONE) -> None:
        self.answers = {GetPlan: plan, UpdateConfig: update}
        self.proposed: list[str] = []
        self.fails: BaseException | None = None

    def __call__(self, call: Call, *, timeout_s: float | None = None, progress: object = None) -> Answer:
        if not isinstance(call, GetPlan | UpdateConfig):
            return Failure(code="not-known", text="this daemon only plans and updates")
        if self.fails is not None:
            raise self.fails
        if isinstance(call, UpdateConfig):
            self.proposed.append(call.plan)
        return self.answers[type(call)]


def unseen(_data: bytes) -> MachineFacts:
    """A look at a machine that shows nothing."""
    return NO_MACHINE_FACTS


def run(
    tmp_path: Path, word: str, *options: str, daemon: Daemon, text: str = CONF, said: str = "no"
) -> tuple[int, str, str]:
    """Run a command on a file; return its exit status, and what it wrote with FILE for the file's name."""
    file = tmp_path / "new.conf"
    file.write_text(text)
    out, err = io.StringIO(), io.StringIO()
    argv = [*options, str(file)]
    if word == "plan":
        status = dispatch_command("standfast config plan", argv, out, err, ask=daemon, see=unseen)
    else:
        status = dispatch_command(
            "standfast config apply", argv, out, err, ask=daemon, see=unseen, stdin=io.StringIO(f"{said}\n")
        )
    return status, out.getvalue().replace(str(file), "FILE"), err.getvalue().replace(str(file), "FILE")


def test_plan_says_what_is_done_in_its_order_and_how_to_do_it(tmp_path: Path) -> None:
    status, out, err = run(tmp_path, "plan", daemon=Daemon())
    assert (status, err) == (0, "")
    assert out == f"{SHOWN}\nTo apply exactly this plan: standfast config apply --plan 1f FILE\n"


def test_plan_reports_what_the_checks_of_this_machine_find(tmp_path: Path) -> None:
    file = tmp_path / "new.conf"
    file.write_text(CONF)
    out, err = io.StringIO(), io.StringIO()
    bare = replace(NO_MACHINE_FACTS, fence_agents=frozenset())
    assert (
        dispatch_command("standfast config plan", [str(file)], out, err, ask=Daemon(), see=lambda _: bare)
        == 0
    )
    assert "warning: fence device p: fence_lab is not installed here" in err.getvalue()


def test_plan_that_cannot_be_done_says_why_and_not_how(tmp_path: Path) -> None:
    refused = Plan(id="1f", old=5, new=6, refusals=("two_node is removed: stop all",))
    status, out, _ = run(tmp_path, "plan", daemon=Daemon(refused))
    assert (status, "apply" in out) == (1, False)
    assert "Cannot be done while the cluster runs:\n  two_node is removed: stop all\n" in out
    assert "only the version number" in out
    assert run(tmp_path, "apply", daemon=Daemon(refused), said="yes")[0] == 1


def test_plan_that_touches_no_service_reports_it(tmp_path: Path) -> None:
    assert "noted):\n  nothing\n" in run(tmp_path, "plan", daemon=Daemon(Plan(id="1", old=1, new=2)))[1]


@pytest.mark.parametrize("word", ["plan", "apply"])
def test_answer_for_programs_is_json(tmp_path: Path, word: str) -> None:
    options = ["--json"] if word == "plan" else ["--json", "--yes"]
    status, out, _ = run(tmp_path, word, *options, daemon=Daemon())
    assert status == 0
    assert out.startswith('{"type":"plan","id":"1f","old":5,"new":6,')


def test_apply_shows_the_plan_and_does_nothing_without_a_yes(tmp_path: Path) -> None:
    daemon = Daemon()
    status, out, err = run(tmp_path, "apply", daemon=daemon)
    assert (status, err, daemon.proposed) == (1, "standfast config apply: nothing was done\n", [])
    assert out.startswith(SHOWN)
    status, out, err = run(tmp_path, "apply", daemon=daemon, said="yes")
    assert (status, err, daemon.proposed) == (0, "", ["1f"])
    assert out.endswith("Version 6 is active on every member (previously version 5)\n")


def test_apply_of_a_plan_that_was_seen_does_not_ask(tmp_path: Path) -> None:
    daemon = Daemon()
    status, out, _ = run(tmp_path, "apply", "--plan", "77", daemon=daemon)
    assert (status, daemon.proposed) == (0, ["77"])
    assert out == "Version 6 is active on every member (previously version 5)\n"


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (UpdateRejected(reason="not-newer", current=6, findings=("old",)), "old\nFILE: raise config_version to 7 or more\n"),
        (UpdateRejected(reason="invalid", findings=("bad",)), "bad\n"),
        (UpdateRejected(reason="not-synced"), "FILE: refused (not-synced); nothing was changed\n"),
        (Failure(code="x", text="no quorum"), "FILE: no quorum\n"),
        (Acknowledged(), "FILE: unexpected response from the daemon; restart it\n"),
    ],
)  # fmt: skip
def test_refusal_says_why(tmp_path: Path, answer: Answer, text: str) -> None:
    assert run(tmp_path, "plan", daemon=Daemon(answer)) == (1, "", text)
    told = run(tmp_path, "apply", "--yes", daemon=Daemon(update=answer))
    assert (told[0], told[2]) == (1, text.replace("FILE", "standfast config apply"))


def test_file_that_cannot_be_used_is_not_proposed(tmp_path: Path) -> None:
    status, _, err = run(tmp_path, "plan", daemon=Daemon(), text="<cluster")
    assert (status, "FILE has errors; nothing was done" in err) == (1, True)
    out = io.StringIO()
    assert (
        dispatch_command(
            "standfast config plan", [str(tmp_path / "none")], out, out, ask=Daemon(), see=unseen
        )
        == 1
    )
    assert "cannot read: No such file or directory" in out.getvalue()


def test_daemon_that_is_not_there_and_an_impatient_person(tmp_path: Path) -> None:
    gone = Daemon()
    gone.fails = UnreachableError("nobody answers", code="daemon-down")
    assert run(tmp_path, "plan", daemon=gone) == (1, "", "standfast config plan: nobody answers\n")
    gone.fails = KeyboardInterrupt()
    status, _, err = run(tmp_path, "apply", "--yes", daemon=gone)
    assert (status, "will continue" in err) == (130, True)


@pytest.mark.parametrize(
    "argv", [[], ["a", "b"], ["--nonsense", "a"]], ids=["no file", "two files", "unknown option"]
)
def test_wrong_use_is_reported_with_the_usage(argv: list[str]) -> None:
    out, err = io.StringIO(), io.StringIO()
    assert dispatch_command("standfast config plan", argv, out, err, ask=Daemon(), see=unseen) == 1
    assert "usage: standfast config plan [--json] [--verbose] <file>" in err.getvalue()
    assert dispatch_command("standfast config apply", ["--help"], out, err, ask=Daemon(), see=unseen) == 0
    assert out.getvalue().startswith("usage: standfast config apply [<options>] <file>")


def test_apply_for_a_program_needs_a_decision(tmp_path: Path) -> None:
    status, _, err = run(tmp_path, "apply", "--json", daemon=Daemon())
    assert (status, "needs --yes or --plan" in err) == (1, True)
