"""What the sessions of tests/golden/ccs_tool do not show: root's secrets, real files, and what is loaded when."""

import io
import os
import subprocess
import sys
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.cli.rhcs.ccs_lists import render_fence_devices, render_nodes
from standfast.cli.rhcs.ccs_tool import COMMANDS, main
from standfast.cli.tests.config_daemon import MOODS, ConfigDaemon
from standfast.command_line.rhcs import render_rhcs_help
from standfast.conf.checks.machine import NO_MACHINE_FACTS, MachineFacts
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.conf.syntax.parse import parse
from standfast.wire.control.protocol import Acknowledged, Answer, Call, GetHistory
from standfast.wire.paths import paths_under

TEXT = (
    '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
    '<fencedevices><fencedevice name="d" agent="f" passwd="b0gus"/></fencedevices></cluster>\n'
)


def silent(call: Call) -> Answer:
    return Acknowledged(str(call))


def ccs_tool(prefix: Path, *argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    status = main(argv, silent, out, err, paths_under(str(prefix)))
    return status, out.getvalue(), err.getvalue()


@pytest.fixture
def prefix(tmp_path: Path) -> Path:
    (tmp_path / "etc/cluster").mkdir(parents=True)
    (tmp_path / "etc/cluster/cluster.conf").write_text(TEXT, encoding="utf-8")
    return tmp_path


@pytest.mark.skipif(os.geteuid() != 0, reason="for root only")
def test_root_may_see_the_secrets(prefix: Path) -> None:
    assert "passwd=b0gus" in ccs_tool(prefix, "lsfence", "-v", "--show-secrets")[1]
    assert (
        ccs_tool(prefix, "query", "--show-secrets", "/cluster/fencedevices/fencedevice/@passwd")[1]
        == "b0gus\n"
    )


def test_every_command_is_in_the_usage_and_has_its_own() -> None:
    assert [name for name in COMMANDS if f"    {name} " not in render_rhcs_help("ccs_tool")] == []
    assert [
        name
        for name in COMMANDS
        if not render_rhcs_help(f"ccs_tool {name}").startswith(f"usage: ccs_tool {name} ")
    ] == []


def test_version_is_printed() -> None:
    status, out, err = ccs_tool(Path("/nowhere"), "-V")
    assert (status, out.startswith("ccs_tool "), err) == (0, True, "")


def test_unreadable_characters_are_refused_and_nothing_is_written(prefix: Path) -> None:
    status, _, err = ccs_tool(prefix, "addnode", "-C", "-n", "2", "b\udcff")
    assert (status, err) == (1, "ccs_tool: node name contains a character that is not allowed in XML\n")
    assert (prefix / "etc/cluster/cluster.conf").read_text(encoding="utf-8") == TEXT


@given(
    st.lists(
        st.sampled_from(sorted(COMMANDS)) | st.sampled_from(["-n", "-1", "x=y", "-c", "-o", "-", "é", ""]),
        max_size=6,
    )
)
def test_any_command_line_ends_with_a_status(argv: list[str]) -> None:
    with TemporaryDirectory() as folder, chdir(folder):  # some of these make files
        assert ccs_tool(Path("/nowhere"), *argv)[0] in {0, 1}


def test_option_is_not_taken_for_the_name_of_a_file(tmp_path: Path) -> None:
    with chdir(tmp_path):
        status, _, err = ccs_tool(tmp_path, "create", "-c", "-o", "two")
        assert (status, err.partition("\n")[0]) == (
            1,
            "ccs_tool: -c requires a file, but -o looks like an option; for a file of that name, use ./-o",
        )
        assert ccs_tool(tmp_path, "create", "-c", "./-o", "two")[0] == 0
    assert [path.name for path in tmp_path.iterdir()] == ["-o"]


def test_typo_is_reported_although_the_file_is_not_activated(prefix: Path) -> None:
    machine = MachineFacts(fence_keys={"fence_x": frozenset({"ipaddr"})})
    asked: list[bytes] = []

    def see(data: bytes) -> MachineFacts:
        asked.append(data)
        return machine if data else NO_MACHINE_FACTS

    for argv, said in (
        (
            ("addfence", "-C", "pdu", "fence_x", "ipadr=10.0.0.9"),
            'does not support ipadr, so it has no effect; did you mean "ipaddr"? [I60]\n',
        ),
        (("addnode", "-C", "b", "-n", "2"), ""),
    ):
        err = io.StringIO()
        assert main(argv, silent, io.StringIO(), err, paths_under(str(prefix)), see=see) == 0
        assert (said in err.getvalue(), err.getvalue() == "") == (True, said == "")
    assert [bool(data) for data in asked] == [True, False]


PROGRAM = "import sys; from standfast.cli.rhcs.ccs_tool import run; status = run(); {after}; sys.exit(status)"


def run_program(prefix: Path, *argv: str, after: str = "pass") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", PROGRAM.format(after=after), *argv],
        env={**os.environ, "STANDFAST_PREFIX": str(prefix)},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


def test_program_edits_the_file_below_the_prefix_of_its_environment(prefix: Path) -> None:
    assert run_program(prefix, "addnode", "-C", "b", "-n", "2").returncode == 0
    assert 'name="b"' in (prefix / "etc/cluster/cluster.conf").read_text(encoding="utf-8")


def test_program_says_that_no_daemon_answers(prefix: Path) -> None:
    done = run_program(prefix, "update", str(prefix / "etc/cluster/cluster.conf"))
    assert done.returncode == 1
    assert done.stderr.startswith(
        "Unable to connect to the CCS daemon: No such file or directory\nccs_tool: "
    )
    assert done.stderr.endswith("\n\nFailed to update config file.\n")


def test_every_mood_of_the_tests_daemon_is_one_that_a_session_shows() -> None:
    sessions = "".join(
        path.read_text(encoding="utf-8")
        for path in (Path(__file__).resolve().parents[5] / "tests/golden/ccs_tool").glob("*.txt")
    )
    assert [mood for mood in MOODS if f"% daemon {mood}\n" not in sessions] == []


def test_tests_daemon_knows_only_the_configuration() -> None:
    cluster = load("f", TEXT.encode()).cluster
    assert isinstance(cluster, Cluster)
    assert getattr(ConfigDaemon(cluster)(GetHistory()), "code", "") == "not-known"


def test_update_waits_while_the_nodes_agree_on_who_is_there(prefix: Path) -> None:
    running = load("running", TEXT.encode()).cluster
    assert running
    daemon = ConfigDaemon(running)
    daemon.mood = "joining"
    asked: list[Call] = []

    def ask(call: Call) -> Answer:
        asked.append(call)
        if len(asked) == 3:
            daemon.mood = "quorate"
        return daemon(call)

    conf = prefix / "etc/cluster/cluster.conf"
    conf.write_text(TEXT.replace('config_version="1"', 'config_version="2"'), encoding="utf-8")
    out, err = io.StringIO(), io.StringIO()
    status = main(("update", str(conf)), ask, out, err, paths_under(str(prefix)))
    assert (status, "from version 1 to 2" in out.getvalue()) == (0, True), err.getvalue()


def test_nodes_and_devices_of_every_section_are_listed() -> None:
    node = '<clusternodes><clusternode name="{}"/></clusternodes>'
    device = '<fencedevices><fencedevice name="{}"/></fencedevices>'
    text = (
        f"<cluster>{node.format('n1')}{node.format('n2')}{device.format('d1')}{device.format('d2')}</cluster>"
    )
    root = parse("f", text.encode()).root
    nodes = render_nodes(root, verbose=False, with_secrets=False).splitlines()
    devices = render_fence_devices(root, verbose=False, with_secrets=False).splitlines()
    assert [line.split()[0] for line in (*nodes[-2:], *devices[-2:])] == ["n1", "n2", "d1", "d2"]
