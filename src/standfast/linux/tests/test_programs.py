"""Running a program: its input, its output, its limits and its failures."""

import subprocess

import pytest

from standfast.linux.programs import (
    OutputLimitError,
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


def test_endless_output_is_cut_off():
    with pytest.raises(OutputLimitError):
        run_program(("yes",), timeout_s=60, bytes_max=2**20)


def test_queries_turn_failures_into_none():
    assert try_program(("/missing",), timeout_s=60) is None
    assert [query_program((name,), timeout_s=60) for name in ("false", "echo")] == [None, "\n"]
