"""Decides when a server that is running, but accepts no connections, has failed.

Source: pg_isready(1); the PostgreSQL documentation, "Shutting Down the Server"; proc(5).
"""

import math
import subprocess
import time
from collections.abc import Mapping
from contextlib import suppress
from enum import IntEnum

from standfast.agents.contract import (
    Exit,
    OperationError,
    get_check_depth,
    get_operation_timeout_s,
    get_probe_timeout_s,
    time_left_s,
)
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.instance import Instance, Postmaster, read_text
from standfast.agents.postgresql.processes import list_children
from standfast.agents.postgresql.progress import read_activity
from standfast.agents.servers.server_agent import ANSWER_DEPTH

SHUTDOWN_S_MAX = 20.0  # a shutdown cannot be cancelled, and a smart one waits for sessions without a limit
STALL_S_MAX = 60.0  # of a crash recovery
DEFAULT_PING_S = 20  # the default monitor timeout would delay the failover of a hung primary by minutes

_STAMP = "rejecting"  # the server's progress while it rejects connections; its modification time is the last change


class Ping(IntEnum):
    """The exit statuses of pg_isready that mean a fault."""

    REJECTED = 1
    NO_RESPONSE = 2


def ping_server(instance: Instance, limit_s: int) -> int:
    """Return the exit status of pg_isready."""
    words = (
        instance.find_program("pg_isready"),
        f"--timeout={limit_s}",
        "-d",
        sql.build_local_conninfo(instance),
    )
    return instance.spawn(words, subprocess.DEVNULL, subprocess.DEVNULL).wait()


def get_ping_timeout_s(env: Mapping[str, str]) -> int:
    """Return how long a primary has to answer: the monitor's timeout if one is configured, else DEFAULT_PING_S."""
    # Unless the timeout is configured, the daemon allows far more time than the agent declares.
    is_configured = time_left_s(env) <= get_operation_timeout_s(env)
    return math.ceil(get_probe_timeout_s(env)) if is_configured else DEFAULT_PING_S


def check_liveness(instance: Instance) -> None:
    """Raise OperationError if a shutdown does not end, or a primary does not respond or recover."""
    server = instance.find_postmaster()
    if server and server.status == "stopping":
        if _measure_stall_s(instance, f"{server.pid} stopping") > SHUTDOWN_S_MAX:
            raise OperationError(
                Exit.GENERIC,
                f"PostgreSQL has been shutting down for more than {SHUTDOWN_S_MAX:.0f} s, and rejects connections",
            )
    elif get_check_depth(instance.env) >= ANSWER_DEPTH and not instance.is_standby():
        answer = ping_server(instance, get_ping_timeout_s(instance.env))
        if answer == Ping.NO_RESPONSE:
            raise OperationError(Exit.GENERIC, "PostgreSQL is running but not responding")
        if answer != Ping.REJECTED or server is None:
            with suppress(OSError):
                (instance.work / _STAMP).unlink()
        elif _measure_stall_s(instance, _read_recovery_progress(server)) > STALL_S_MAX:
            raise OperationError(
                Exit.GENERIC,
                f"PostgreSQL rejects connections, and its recovery has made no progress for {STALL_S_MAX:.0f} s",
            )


def _measure_stall_s(instance: Instance, progress: str) -> float:
    """Return for how long the checks have seen this progress. Raises OSError, so a failed disk fails the check."""
    stamp = instance.work / _STAMP
    if read_text(stamp) != progress:
        stamp.write_text(progress)
    return time.time() - stamp.stat().st_mtime


def _read_recovery_progress(server: Postmaster) -> str:
    """Return a text that changes while a crash recovery reads, writes or computes."""
    return str(
        [
            server.pid,
            *(
                (pid, read_activity(pid).counters)
                for pid in list_children(server.pid, "startup|checkpointer")
            ),
        ]
    )
