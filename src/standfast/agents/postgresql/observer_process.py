"""Starts, replaces and stops the observer of a copy. No fault of the observer fails an action of the agent."""

import math
import os
import shutil
import signal
import socket
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import TextIO

from standfast.agents.contract import OperationError, build_helper_environment, read_integer_parameter
from standfast.agents.postgresql.instance import Instance, is_recent
from standfast.agents.postgresql.observer_socket import VERSION, Findings, ObserverClient
from standfast.agents.postgresql.processes import POLL_S, switch_to_root
from standfast.agents.servers import server_process
from standfast.agents.servers.control_group import remove_group
from standfast.agents.servers.resource_processes import is_suspended
from standfast.linux.process_table import read_proc_file
from standfast.linux.waiting import wait_until

SILENT_S_MAX = 60.0  # a replacement interrupts the health checks, so a busy node must not cause one
EXIT_S_MAX = 2.0

_HELPER = (
    "health"  # earlier releases record their health server under this name, so each release stops the other's
)
_SILENT_SINCE = "silent"  # in the socket's directory


def maintain_observer(instance: Instance, out: TextIO, findings: Findings | None = None) -> str:
    """Start the observer unless a current one is running and answers. Return a problem for the report, or ""."""
    env, directory = build_helper_environment(instance.env, _HELPER), instance.observer.directory
    port = read_integer_parameter(env, "health_port")
    # The last two arguments only reveal an outdated process.
    arguments = ("-m", f"{__package__}.observer", str(directory), VERSION, str(port))
    try:
        with switch_to_root():
            pid, has_exited = server_process.find_main_pid(env), server_process.has_main_process_ended(env)
            if pid and _has_arguments(pid, arguments) and not _is_hung(instance, pid):
                if findings is None or not findings.port_error:
                    return ""
                if not _is_port_free(port):
                    return f"health checks cannot use port {port}: {findings.port_error}; check that health_port is free"
            stop_observer(instance.env)
            directory.mkdir(0o700, parents=True, exist_ok=True)
            command = server_process.Command(words=(sys.executable, *arguments))
            server_process.start_server(
                {**env, "OCF_RESKEY_password": ""}, command, out, lambda: True, math.inf
            )
    except (OperationError, OSError) as error:
        return f"the observer cannot be started: {error}"
    return "the observer has exited, and was started again" if has_exited else ""


def stop_observer(resource: Mapping[str, str]) -> None:
    """Kill the observer, and abandon it if it hangs with a disk."""
    env = build_helper_environment(resource, _HELPER)
    with switch_to_root():
        if pid := server_process.find_main_pid(env):
            with suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
            wait_until(lambda: server_process.find_main_pid(env) is None, EXIT_S_MAX, POLL_S)
        server_process.forget_main_process(env)
        remove_group(env)
        shutil.rmtree(ObserverClient(resource).directory, ignore_errors=True)


def _has_arguments(pid: int, arguments: tuple[str, ...]) -> bool:
    return read_proc_file(pid, "cmdline").endswith(os.fsencode("\0".join((*arguments, ""))))


def _is_hung(instance: Instance, pid: int) -> bool:
    stamp = instance.observer.directory / _SILENT_SINCE
    if not instance.observer.has_timed_out:
        stamp.unlink(missing_ok=True)
        return False
    if not stamp.exists():
        stamp.touch()
    return is_suspended(pid) or not is_recent(stamp, SILENT_S_MAX)


def _is_port_free(port: int) -> bool:
    is_dual = socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual else socket.AF_INET
    with suppress(OSError), socket.create_server(("", port), family=family, dualstack_ipv6=is_dual):
        return True
    return False
