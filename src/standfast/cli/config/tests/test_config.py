"""standfast config: the history, differences without secrets, and the way back."""

import io
import os
import shutil
from pathlib import Path

import pytest
from msgspec import json
from msgspec.structs import replace

from standfast.cli.config import config as command
from standfast.cli.tests.daemon_double import STATUS
from standfast.command_line.dispatch import dispatch_command
from standfast.conf.load import load
from standfast.errors import UnreachableError
from standfast.wire import ledger
from standfast.wire.control.config import GetPlan, UpdateConfig, Updated
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.protocol import Answer, Call, Failure, GetStatus
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

DAY_S = 86_400


def conf(version: int, more: str = "", port: int = 5405) -> str:
    return f"""<?xml version="1.0"?>
<!-- ours -->
<cluster name="c" config_version="{version}"><cman port="{port}"/>
<fencedevices><fencedevice name="p" agent="fence_ipmilan" passwd="canary{version}"/>{more}</fencedevices></cluster>
"""


class Daemon:
    """Runs by a version, and remembers what was proposed."""

    def __init__(self, version: int = 4) -> None:
        self.status: Answer = replace(STATUS, config_version=version)
        self.proposed = ""

    def __call__(self, call: Call, *, timeout_s: float | None = None, progress: object = None) -> Answer:
        match call:
            case GetStatus():
                return self.status
            case GetPlan():
                return Plan(id="1f", old=4, new=5)
            case UpdateConfig(document=document):
                self.proposed = document
                return Updated(old=4, new=5)
            case _:
                raise UnreachableError("nobody answers", code="daemon-down")


@pytest.fixture
def files(tmp_path: Path) -> command.ConfigPaths:
    """A node that has known versions 1, 2 and 4."""
    found = command.ConfigPaths(tmp_path / "versions", tmp_path / "cluster.conf")
    found.versions.mkdir()
    texts = {1: conf(1), 2: conf(2, '<fencedevice name="q" agent="fence_manual"/>'), 4: conf(4, port=6000)}
    for version, text in texts.items():
        path = found.versions / f"{version}.conf"
        path.write_text(text)
        os.utime(path, (DAY_S * version, DAY_S * version))
    found.cluster_conf.write_text(texts[4])
    return found


def run(
    files: command.ConfigPaths, *argv: str, daemon: Daemon | None = None, says_yes: bool = False
) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    status = dispatch_command(
        "standfast config",
        argv,
        out,
        err,
        files=files,
        ask=daemon or Daemon(),
        stdin=io.StringIO("yes" if says_yes else "no"),
    )
    assert "canary" not in out.getvalue() + err.getvalue()
    return status, out.getvalue(), err.getvalue()


@pytest.mark.system
@pytest.mark.skipif(shutil.which("fence_ipmilan") is None, reason="fence-agents is not installed")
def test_example_is_complete_and_has_no_findings(files: command.ConfigPaths, tmp_path: Path) -> None:
    status, text, _ = run(files, "example")
    file = tmp_path / "example.conf"
    file.write_text(text)
    out = io.StringIO()
    assert (status, dispatch_command("standfast config check", [str(file)], out, out), out.getvalue()) == (
        0,
        0,
        "Configuration validates\n",
    )
    cluster = load("f", text.encode()).cluster
    assert cluster is not None
    assert (len(cluster.nodes), len(cluster.rm.domains), len(cluster.rm.services)) == (2, 1, 3)
    assert all(node.methods for node in cluster.nodes)


def test_history_says_what_each_version_has_changed(files: command.ConfigPaths) -> None:
    status, out, err = run(files, "history")
    assert (status, "standfast config rollback VERSION" in err) == (0, True)
    assert [line[:8].strip() for line in out.splitlines()] == ["1", "2", "", "4", "", ""]
    assert [line[31:] for line in out.splitlines()] == [
        "",
        "fencedevices/fencedevice p: passwd **** becomes ****",
        "fencedevices/fencedevice q is added",
        'cman: port "5405" becomes "6000"',
        "fencedevices/fencedevice p: passwd **** becomes ****",
        "fencedevices/fencedevice q is removed",
    ]
    assert '"version":4,"since_s":345600' in run(files, "history", "--json")[1]
    assert "remove fence device q" in run(files, "history", "--json")[1]


def test_history_continues_after_a_version_that_a_loss_of_power_has_emptied(
    files: command.ConfigPaths,
) -> None:
    (files.versions / "2.conf").write_text("")
    status, said, _ = run(files, "history")
    first, damaged, *last = said.splitlines()
    assert (status, first.split()[0], "damaged: " in damaged, "2.conf" in damaged) == (0, "1", True, True)
    assert (last[0].split()[0], "port" in "".join(last)) == ("4", True)


def test_show_prints_a_version_without_its_secrets(files: command.ConfigPaths) -> None:
    assert 'config_version="4"' in run(files, "show")[1]
    status, out, _ = run(files, "show", "1")
    assert (status, 'passwd="****"' in out, "<!-- ours -->" in out) == (0, True, True)


@pytest.mark.parametrize(("time", "version"), [("1970-01-04T00:00Z", 2), ("1970-01-05T00:00Z", 4), ("1h", 4)])
def test_show_prints_the_version_of_a_past_time(files: command.ConfigPaths, time: str, version: int) -> None:
    assert f'config_version="{version}"' in run(files, "show", time)[1]


@pytest.mark.parametrize(
    ("time", "message"), [("1970-01-01T12:00Z", "has no version from"), ("soon", "is not a valid time")]
)
def test_show_refuses_a_time_without_a_version(files: command.ConfigPaths, time: str, message: str) -> None:
    status, out, err = run(files, "show", time)
    assert (status, out, message in err) == (1, "", True)


def test_difference_is_that_of_two_versions_or_of_one_with_the_active_one(files: command.ConfigPaths) -> None:
    status, out, _ = run(files, "diff", "1", "2")
    assert (status, out.splitlines()[:2]) == (1, ["--- version 1", "+++ version 2"])
    assert '+    <fencedevice name="q" agent="fence_manual"/>' in out or "fence_manual" in out
    assert run(files, "diff", "1")[1].splitlines()[1] == "+++ version 4"
    assert run(files, "diff", "2", "2") == (0, "", "")


def test_difference_without_a_version_is_that_of_this_nodes_file(files: command.ConfigPaths) -> None:
    assert run(files, "diff") == (0, "", "")
    assert "standfast config history" in run_on_terminal(files, "diff")
    files.cluster_conf.write_text(conf(4, port=7000))
    status, out, _ = run(files, "diff")
    assert (status, "-" in out, "7000" in out, "6000" in out) == (1, True, True, True)


def test_difference_names_the_passwords_that_differ_and_shows_none(files: command.ConfigPaths) -> None:
    assert "fencedevices/fencedevice p: passwd **** becomes ****\n" in run(files, "diff", "1", "4")[1]
    files.cluster_conf.write_text(conf(4, port=6000).replace("canary4", "canary5"))
    assert run(files, "diff") == (1, "fencedevices/fencedevice p: passwd **** becomes ****\n", "")


def test_difference_only_in_layout_is_reported_as_such(files: command.ConfigPaths) -> None:
    files.cluster_conf.write_text(conf(4, port=6000).replace("><cman", ">\n\n<cman"))
    assert run(files, "diff") == (1, "only comments, layout or the order of attributes differ\n", "")


def test_rollback_is_a_new_version_with_the_old_content(files: command.ConfigPaths) -> None:
    daemon = Daemon()
    assert run(files, "rollback", "1", daemon=daemon)[0] == 1
    assert daemon.proposed == ""
    status, out, _ = run(files, "rollback", "-n", "--json", "1", daemon=daemon, says_yes=True)
    assert (status, daemon.proposed, '"new":5' in out) == (0, "", True)
    status, out, _ = run(files, "rollback", "1", daemon=daemon, says_yes=True)
    assert (status, daemon.proposed) == (0, conf(1).replace('config_version="1"', 'config_version="5"'))
    assert out.startswith("rollback to version 1: version 4 becomes version 5\n")


@pytest.mark.parametrize(
    ("argv", "status", "text"),
    [
        (("diff", "3"), 2, "version 3 is not stored on this node; stored versions: 1, 2, 4"),
        (("rollback", "x"), 1, '"x" is not a version number'),
        (("show", "1", "2"), 1, "usage: standfast config"),
        (("history", "--nonsense"), 1, "usage: standfast config"),
        ((), 1, "usage: standfast config"),
    ],
)
def test_wrong_use_is_reported(
    files: command.ConfigPaths, argv: tuple[str, ...], status: int, text: str
) -> None:
    code, out, err = run(files, *argv)
    assert (code, out, text in err) == (status, "", True)


def test_missing_and_broken_files_are_reported(files: command.ConfigPaths) -> None:
    (files.versions / "2.conf").write_text("<cluster")
    status, _, err = run(files, "diff", "2", "4")
    assert (status, f"{files.versions}/2.conf:1:" in err) == (2, True)
    for path in files.versions.iterdir():
        path.unlink()
    assert "no versions are stored on this node yet" in run(files, "show")[2]
    files.versions.rmdir()
    assert "no versions are stored on this node yet" in run(files, "history")[2]


def test_daemon_that_cannot_say_what_is_active_is_reported(files: command.ConfigPaths) -> None:
    daemon = Daemon()
    daemon.status = Failure(code="daemon-busy", text="too many clients are connected")
    assert "too many clients are connected" in run(files, "diff", "1", daemon=daemon)[2]
    assert run(files, "--help")[1].startswith("usage: standfast config <command>")


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def run_on_terminal(files: command.ConfigPaths, *argv: str) -> str:
    out, environ = Terminal(), {PREFIX_VARIABLE: str(files.versions.parent)}
    assert not dispatch_command(
        "standfast config", argv, out, out, environ=environ, files=files, ask=Daemon()
    )
    return out.getvalue()


def test_control_characters_are_escaped_only_for_a_terminal(files: command.ConfigPaths) -> None:
    (files.versions / "4.conf").write_text(conf(4, '<fencedevice name="é\x9b2J\u202e"/>'))

    assert 'name="é&#x9B;2J&#x202E;"' in run_on_terminal(files, "show")
    assert "é\x9b2J\u202e" in run(files, "show")[1]


def test_history_names_the_author_on_a_terminal(files: command.ConfigPaths, tmp_path: Path) -> None:
    asked = ledger.LedgerLine(
        id="a", at_ms=2 * DAY_S * 1000, event="operator.asked", subject="c", request="r", operator="bob"
    )
    cause = ledger.Cause(kind=ledger.CauseKind.REQUEST, subject="r")
    activated = replace(asked, id="b", event="config.activated", operator="", version=2, cause=cause)
    (directory := Path(paths_under(str(tmp_path)).ledger)).mkdir(parents=True)
    (directory / ledger.make_log_file_name(2, 0)).write_bytes(json.Encoder().encode_lines((asked, activated)))

    assert [line.split()[0] for line in run_on_terminal(files, "history").splitlines() if "bob" in line] == [
        "2"
    ]
