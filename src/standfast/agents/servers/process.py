"""The process resource: a plain command that is to run, watched by its cluster.

Made for programs that stay in the foreground and bring no script of their own.
"""

import os
import shlex
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    build_agent_entry_point,
    parameter,
    read_integer_parameter,
    require_parameter,
    run,
)
from standfast.agents.servers import server_process
from standfast.agents.servers.data_users import record_data_files, stop_data_users
from standfast.agents.servers.resource_processes import choose_stop_wait_s
from standfast.agents.servers.unit_environment import list_login_variables, read_environment_file
from standfast.linux.waiting import wait_until
from standfast.resources.declaration import RELOAD_SERVER
from standfast.this_machine.process_settings import parse_limits, parse_signal, parse_variables

RELOAD_S = 2.0  # how long a reloaded process must stay up

_EXAMPLE = "/usr/bin/myserver --port 80"


def split_command(env: Mapping[str, str], example: str) -> tuple[str, ...]:
    """Return the words of the parameter `command`; raises OperationError."""
    return tuple(shlex.split(require_parameter(env, "command", example)))


def _build_command(env: Mapping[str, str]) -> server_process.Command:
    user, file, umask = (parameter(env, name) for name in ("user", "environment_file", "umask"))
    return server_process.Command(
        words=split_command(env, _EXAMPLE),
        user=user,
        directory=parameter(env, "directory") or "/",
        environment=(
            *(() if user else list_login_variables("root")),
            *parse_variables(parameter(env, "environment")).items(),
            *(read_environment_file(file) if file else ()),
        ),
        limits=parse_limits(parameter(env, "limits")),
        umask=int(umask, 8) if umask else -1,
    )


def _start(env: Mapping[str, str], out: TextIO) -> None:
    wait_s = read_integer_parameter(env, "startup_wait")
    if server_process.find_main_pid(env) is not None:
        return
    command = _build_command(env)
    sound_at = time.monotonic() + wait_s
    server_process.start_server(env, command, out, lambda: time.monotonic() >= sound_at, within_s=wait_s + 1)
    _record_open_files(env)


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    wait_s = int(text) if (text := parameter(env, "shutdown_wait")) else choose_stop_wait_s(env)
    _record_open_files(env)
    server_process.stop_server(env, out, wait_s=wait_s, number=_get_stop_signal(env))
    stop_data_users(env, out, wait_s=wait_s, number=_get_stop_signal(env))


def _record_open_files(env: Mapping[str, str]) -> None:
    if (pid := server_process.find_main_pid(env)) is not None:
        record_data_files(env, (pid,))


def _get_stop_signal(env: Mapping[str, str]) -> int:
    return parse_signal(parameter(env, "stop_signal") or "TERM")


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    server_process.check_main_process_running(env, split_command(env, _EXAMPLE)[0])
    _record_open_files(env)


def _reload(env: Mapping[str, str], out: TextIO) -> None:
    _status(env, out)
    if not (name := parameter(env, "reload_signal")):
        raise OperationError(Exit.UNIMPLEMENTED, "it has no valid reload_signal")
    if (pid := server_process.find_main_pid(env)) is not None:
        with suppress(ProcessLookupError):
            os.kill(pid, parse_signal(name))
    if wait_until(lambda: server_process.find_main_pid(env) is None, RELOAD_S, RELOAD_S / 10):
        raise OperationError(
            Exit.GENERIC, "the process exited during the reload; see: standfast service logs"
        )


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    _build_command(env)


main = build_agent_entry_point("process", _start, _stop, _status, _validate, **{RELOAD_SERVER: _reload})


if __name__ == "__main__":
    run(main)
