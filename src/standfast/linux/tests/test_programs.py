"""Running a program: its input, its output, its limits and its failures."""

import os
import select
import signal
import subprocess
import sys

import pytest

from standfast.linux.programs import (
    OutputLimitError,
    build_shell_guard,
    query_program,
    run_binary_program,
    run_program,
    try_program,
)


@pytest.mark.parametrize(("program", "is_copied"), [("cat", True), ("true", False)])
def test_input_may_exceed_the_pipe_and_need_not_be_read(program, is_copied):
    data = bytes(range(256)) * 4096
    assert run_binary_program((program,), timeout_s=60, stdin=data).stdout == data * is_copied


def test_text_survives_invalid_bytes_and_the_locale_is_fixed():
    done = run_program(
        ("sh", "-c", r'printf "$LC_ALL\r\n\377" >&2; exit 3'), timeout_s=60, env={"LANG": "de_DE"}
    )
    assert (done.returncode, done.stdout, done.stderr) == (3, "", "C.UTF-8\n\ufffd")


@pytest.mark.parametrize("script", ["exec sleep 600", "exec >&- 2>&-; exec sleep 600"])
def test_program_is_killed_at_its_timeout(script):
    with pytest.raises(subprocess.TimeoutExpired):
        run_program(("sh", "-c", script), timeout_s=0.1)


@pytest.fixture(name="fifo")
def _fifo(tmp_path):
    """A named pipe and its reading end, which reports the end of the file once every process that writes is gone."""
    os.mkfifo(tmp_path / "fifo")
    reader = os.open(tmp_path / "fifo", os.O_RDONLY | os.O_NONBLOCK)
    yield tmp_path / "fifo", reader
    os.close(reader)


def read_next(reader):
    assert select.select([reader], [], [], 20)[0], "a process has survived"
    return os.read(reader, 100)


def test_children_are_killed_at_the_timeout(fifo):
    path, reader = fifo
    with pytest.raises(subprocess.TimeoutExpired):
        run_program(("sh", "-c", f"exec >{path}; sleep 60 & echo up; wait"), timeout_s=1, kills_group=True)
    assert [read_next(reader), read_next(reader)] == [b"up\n", b""]


def test_children_are_killed_when_the_caller_dies(fifo):
    path, reader = fifo
    words = ("sh", "-c", f"exec >{path}; sleep 60 & echo up; wait")
    code = f"from standfast.linux.programs import *; run_program({words}, timeout_s=60, kills_group=True)"
    with subprocess.Popen((sys.executable, "-c", code)) as caller:
        assert read_next(reader) == b"up\n"
        caller.kill()
    assert read_next(reader) == b""


DIES_WHILE_STARTING = """
import signal, subprocess, sys
from standfast.linux.programs import start_process_group

def start(command, prepare):
    subprocess.Popen(command, start_new_session=True, preexec_fn=prepare)
    signal.pause()

with start_process_group(sys.argv[1:], start):
    pass
"""


def test_children_are_killed_when_the_caller_dies_before_the_start_returns(fifo):
    path, reader = fifo
    words = ("sh", "-c", f"exec >{path}; sleep 60 & echo up; wait")
    with subprocess.Popen((sys.executable, "-c", DIES_WHILE_STARTING, *words)) as caller:
        assert read_next(reader) == b"up\n"
        caller.kill()
    assert read_next(reader) == b""


@pytest.mark.parametrize("guard", ["", build_shell_guard(60)], ids=["python", "shell"])
def test_command_that_ends_in_time_keeps_its_status_errors_and_background_process(fifo, guard):
    path, reader = fifo
    background = f'(trap "echo alive; exit" USR1; echo up; while sleep 0.1; do :; done) >{path} 2>&1 &'
    script = f"{guard} sh -c '{background} echo $!; echo failed >&2; exit 3'"
    done = run_program(("sh", "-c", script), timeout_s=30, kills_group=True)
    assert (done.returncode, done.stderr, read_next(reader)) == (3, "failed\n", b"up\n")
    os.kill(int(done.stdout), signal.SIGUSR1)
    assert read_next(reader) == b"alive\n"


def test_shell_guard_kills_children_at_its_limit(fifo):
    path, reader = fifo
    script = f"{build_shell_guard(1)} sh -c 'exec >{path}; sleep 60 & echo up; wait'; echo $?"
    assert run_program(("sh", "-c", script), timeout_s=30).stdout == "137\n"
    assert [read_next(reader), read_next(reader)] == [b"up\n", b""]


def test_script_without_an_interpreter_line_is_run_by_the_shell(tmp_path):
    script = tmp_path / "script"
    script.write_text('echo "$1"\n')
    script.chmod(0o700)
    assert run_program((script, "a b"), timeout_s=60, kills_group=True).stdout == "a b\n"


def test_endless_output_is_cut_off():
    with pytest.raises(OutputLimitError):
        run_program(("yes",), timeout_s=60, bytes_max=2**20)


def test_queries_turn_failures_into_none():
    assert try_program(("/missing",), timeout_s=60) is None
    assert [query_program((name,), timeout_s=60) for name in ("false", "echo")] == [None, "\n"]
