"""/etc/default/standfast: commands read it as systemd does, and doctor reports lines that mislead."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st
from tests.corosync.booted import CONF, some_machines
from tests.support.waiting import eventually

from standfast.cli.doctor.settings_checks import check_agents_environment, check_settings_file
from standfast.this_machine.node_settings import DEFAULTS, find_name_override, parse_settings

pytestmark = pytest.mark.system

FILES = {  # content, and what doctor says about it
    b"CMAN_NODENAME = a\n": "",
    b'CMAN_NODENAME=b\r\nCMAN_NODENAME="a # b"\r\n': "",
    b"#CMAN_NODENAME=a\n": "",
    b"CMAN_NODENAME=a\\\nb": "",
    b"\nCMAN_NODENAME=a  # note\n": ":2: systemd includes the comment",
    b'CMAN_NODENAME="a" # note\n': ":1: systemd includes the comment",
    b"export CMAN_NODENAME=a\n": ":1: systemd ignores",
    b"\xef\xbb\xbfCMAN_NODENAME=a\n": ":1: systemd ignores",
    b"CMAN_NODENAME: a\n": ":1: systemd ignores",
    b"CMAN_NODENAME=$(hostname)\n": "does not expand",
    b'CMAN_NODENAME="a\nB=b\n': "no closing quote",
    "CMAN_NODENAME=a\n".encode("utf-16"): "save it as UTF-8",
}


@pytest.mark.parametrize(("data", "expected"), FILES.items())
def test_doctor_reports_misleading_lines(data: bytes, expected: str) -> None:
    assert [expected in one.what for one in check_settings_file(data)] == ([True] if expected else [])


@seed(1)
@given(st.lists(st.sampled_from(list(FILES)) | st.binary(max_size=4)).map(b"".join))
def test_findings_are_printable_for_any_file(data: bytes) -> None:
    assert all(one.what.isprintable() for one in check_settings_file(data))


@pytest.mark.lab
def test_values_are_those_that_systemd_reads() -> None:
    with some_machines(1) as (machine,):
        machine.install_free()
        machine.power_on()
        run = ("systemd-run", "--quiet", "--pipe", f"--property=EnvironmentFile=-{DEFAULTS}", "printenv")
        eventually(lambda: machine.run(*run).returncode == 0, what="it has booted")
        for data in FILES:
            machine.write(DEFAULTS, data)
            real = machine.run(*run, "CMAN_NODENAME").stdout.removesuffix("\n")
            assert parse_settings(data).get("CMAN_NODENAME", "") == real, data


def test_commands_take_the_node_name_from_the_file(tmp_path: Path) -> None:
    files = {
        "default/standfast": "CMAN_NODENAME = vapp2\nexport A=1\n",
        "cluster/cluster.conf": CONF.format(services=""),
    }
    for name, text in files.items():
        (tmp_path / "etc" / name).parent.mkdir(parents=True)
        (tmp_path / "etc" / name).write_text(text.replace("vapp", "127.0.0."))
    environ = {"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(tmp_path)}

    def run(program: str, *words: str) -> str:
        command = (Path(sys.executable).with_name(program), *words)
        done = subprocess.run(command, env=environ, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    report = run("standfast", "doctor")
    assert "127.0.0.2, node id 2" in report
    assert "standfast:2: systemd ignores" in report
    assert "the daemon is not running" in run("ccs", "-h", "127.0.0.2", "--getversion")
    assert find_name_override(environ | {"CMAN_NODENAME": "b"}) == "b"
    assert find_name_override(environ | {"CMAN_NODENAME": "b"}, "c") == "c"


@pytest.mark.parametrize(
    ("text", "mode", "remedies"),
    [
        ("\ufeffA=1\n", 0o600, []),
        ("export A=1\nB=2 # two\n", 0o600, ['remove "export"', "move it to a line of its own"]),
        ("A=1\n", 0o664, ["give it the owner root and the mode 600"]),
        ('A="1\n', 0o600, ["write each setting as NAME=value"]),
    ],
)
def test_doctor_reports_variables_that_do_not_reach_the_agents(
    tmp_path: Path, text: str, mode: int, remedies: list[str]
) -> None:
    file = tmp_path / "agents.env"
    assert not list(check_agents_environment(file))
    file.write_text(text)
    file.chmod(mode)
    assert [one.cure for one in check_agents_environment(file)] == remedies
