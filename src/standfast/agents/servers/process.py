"""The process resource: a plain command that is to run, watched by its cluster.

Made for programs that stay in the foreground and bring no script of their own.
"""

import math
import shlex
import signal
import time
from collections.abc import Mapping
from typing import TextIO

from standfast.agents.contract import parameter, perform, required, run, whole_number
from standfast.agents.servers.data_users import end_data_users, note_data
from standfast.agents.servers.server_process import (
    Command,
    check_server,
    end_server,
    main_process,
    start_server,
)


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the process resource and return its exit code."""
    return perform("process", _OPERATIONS, operation, env, out)


def command_words(env: Mapping[str, str], example: str) -> tuple[str, ...]:
    """Return the words of the parameter `command`; raises OperationError."""
    return tuple(shlex.split(required(env, "command", example)))


def _command(env: Mapping[str, str]) -> Command:
    words = command_words(env, "/usr/bin/myserver --port 80")
    return Command(words=words, user=parameter(env, "user"), directory=parameter(env, "directory") or "/")


def _start(env: Mapping[str, str], out: TextIO) -> None:
    command = _command(env)
    wait_s = whole_number(env, "startup_wait")
    if main_process(env) is not None:
        return
    sound_at = time.monotonic() + wait_s
    start_server(env, command, out, lambda: time.monotonic() >= sound_at, within_s=wait_s + 1)
    _note_data(env)


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    wait_s = math.inf
    if parameter(env, "shutdown_wait"):
        wait_s = whole_number(env, "shutdown_wait")
    _note_data(env)
    end_server(env, out, wait_s=wait_s, number=_stop_signal(env))
    end_data_users(env, out, wait_s=wait_s, number=_stop_signal(env))


def _note_data(env: Mapping[str, str]) -> None:
    if (pid := main_process(env)) is not None:
        note_data(env, (pid,))


def _stop_signal(env: Mapping[str, str]) -> int:
    name = parameter(env, "stop_signal").upper().removeprefix("SIG") or "TERM"
    return signal.Signals[f"SIG{name}"]


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    check_server(env, _command(env).words[0])
    _note_data(env)


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    _command(env)


_OPERATIONS = {
    "start": _start,
    "stop": _stop,
    "status": _status,
    "monitor": _status,
    "validate-all": _validate,
}


if __name__ == "__main__":
    run(main)
