import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from standfast.node.control.caller_identity import COMMAND_CHARS_MAX, identify_caller
from standfast.node.control.peer_credentials import PeerCredentials
from standfast.wire.control.rollout import PROGRAM
from standfast.wire.paths import ASKED_BY_VARIABLE

WAIT = "import sys; print('ready', flush=True); sys.stdin.read()"


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (["-r", "web"], "-r web"),
        (["user=", "--reason", "new fans", "at=* * *"], "user= --reason 'new fans' at='* * *'"),
        (["command=sh -c 'exit 2'"], "command=\"sh -c 'exit 2'\""),
        (["community=very geheim", "--secret", "it's geheim", "x"], " x"),
        (["ipmitool", "-Pgeheim$", "command=$app --secret 'very geheim'", "x"], " x"),
        (["--password", "geheim", "-p", "geheim", "x"], "--password *** -p *** x"),
        (
            ["token=", "stall_tolerance=3s", "password=", "passwd=geheim"],
            "token= stall_tolerance=3s password= passwd=***",
        ),
        (["passwd=geheim", "login=anna"], "passwd=*** login=anna"),
        (["--secret", "geheim", "community=geheim", "name=ipmi"], "--secret **** community=**** name=ipmi"),
    ],
)
def test_caller_is_recorded_with_host_and_command_and_without_secrets(words: list[str], told: str) -> None:
    environment = {
        "PATH": os.environ["PATH"],
        "SSH_CONNECTION": "10.1.4.9 50000 10.1.4.1 22",
        "SUDO_USER": "anna",
    }
    with subprocess.Popen(
        [sys.executable, "-c", WAIT, *words], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()
        said = identify_caller(PeerCredentials(pid=process.pid, uid=0, gids=frozenset())).text

    assert said.startswith("anna as root from 10.1.4.9: ")
    assert said.endswith(told)
    assert "geheim" not in said


@contextmanager
def asking(words: Sequence[str], environment: Mapping[str, str]) -> Iterator[str]:
    """What is told of a process whose first line is its number, or that of the one that asks for it."""
    with subprocess.Popen(
        words, env=dict(environment), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        yield identify_caller(
            PeerCredentials(pid=int(process.stdout.readline()), uid=0, gids=frozenset())
        ).text


def test_program_in_python_is_reported_as_it_was_typed(tmp_path: Path) -> None:
    program = tmp_path / "clusvcadm"
    program.write_text("import os, sys; print(os.getpid(), flush=True); sys.stdin.read()")
    with asking([sys.executable, "-u", str(program), "-r", "web"], {}) as said:
        assert said == "root: clusvcadm -r web"
    with asking([sys.executable, str(program), *["web"] * 100], {}) as said:
        assert (len(said), said[-1]) == (len("root: ") + COMMAND_CHARS_MAX, "…")


@pytest.mark.parametrize(
    ("nearer", "told"),
    [
        ("SSH_CONNECTION='10.0.0.2 1 x 22'", "anna as root from 10.0.0.2"),
        ("SUDO_USER=bert", "bert as root from 10.0.0.1"),
    ],
)
def test_login_is_found_through_nested_shells(nearer: str, told: str) -> None:
    asks = "env -i sh -c 'echo \\$\\$; read x'; true"
    inner = f'env -i {nearer} sh -c "{asks}"; true'
    outer = {"PATH": os.environ["PATH"], "SSH_CONNECTION": "10.0.0.1 1 x 22", "SUDO_USER": "anna"}
    with asking(["sh", "-c", inner], outer) as said:
        assert said.startswith(f"{told}: sh -c")


def test_child_of_the_daemon_has_no_remote_origin() -> None:
    code = """
import subprocess
from standfast.node.control.peer_credentials import PeerCredentials
from standfast.wire.control.rollout import PROGRAM
from standfast.node.control.caller_identity import identify_caller
with subprocess.Popen(["cat"], env={}, stdin=subprocess.PIPE) as child:
    print(identify_caller(PeerCredentials(pid=child.pid, uid=0, gids=frozenset())).text.partition(":")[0])
"""
    environment = {"SSH_CONNECTION": "10.0.0.1 1 x 22", "PATH": os.environ["PATH"]}
    said = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True
    )
    assert said.stdout == "root\n"


def test_login_counts_more_than_sudo_and_is_not_told_twice() -> None:
    code = """
import os, sys
try:
    open("/proc/self/loginuid", "w").write(sys.argv[1])
except OSError:
    print(0)
else:
    print(os.getpid(), flush=True)
    sys.stdin.read()
"""
    for uid, name in (("1", "daemon as root"), ("0", "root")):
        with subprocess.Popen(
            [sys.executable, "-c", code, uid],
            env={"SUDO_USER": "anna"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as process:
            assert process.stdout is not None
            pid = int(process.stdout.readline())
            if not pid:
                pytest.skip("this machine keeps no login ids, or not for us")
            assert identify_caller(PeerCredentials(pid=pid, uid=0, gids=frozenset())).text.startswith(
                f"{name}: "
            )


def test_user_without_a_name_is_reported_by_number() -> None:
    process = subprocess.Popen(["true"])
    process.wait()
    assert identify_caller(PeerCredentials(pid=process.pid, uid=54321, gids=frozenset())).text == "user 54321"


def test_process_that_is_gone_is_reported_by_its_user() -> None:
    process = subprocess.Popen(["true"])
    process.wait()
    assert identify_caller(PeerCredentials(pid=process.pid, uid=0, gids=frozenset())).text == "root"


@pytest.mark.parametrize(
    ("uid", "sudo", "told"),
    [
        (0, {}, "anna by the console: "),
        (0, {"SUDO_USER": "bert"}, "bert as root: "),
        (os.getuid() + 4321, {}, f"user {os.getuid() + 4321}: "),
    ],
    ids=["root", "root by sudo", "somebody else"],
)
def test_only_a_program_of_root_says_for_whom_it_acts(uid: int, sudo: dict[str, str], told: str) -> None:
    environment = {ASKED_BY_VARIABLE: "anna: by the console", **sudo}
    with subprocess.Popen(
        [sys.executable, "-c", WAIT], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()
        assert identify_caller(PeerCredentials(pid=process.pid, uid=uid, gids=frozenset())).text.startswith(
            told
        )


def test_rollout_worker_is_shown_as_the_command_that_starts_it() -> None:
    script = "-cimport os, sys; print(os.getpid(), flush=True); sys.stdin.read()"
    worker = [sys.executable, script, PROGRAM, "vapp3", "943036fc"]
    with asking(worker, {ASKED_BY_VARIABLE: "the rollout of root"}) as caller:
        assert caller == "the rollout of root: standfast cluster rollout"
