"""Decides when a server that is running, but accepts no connections, has failed.

Source: the PostgreSQL documentation, "Shutting Down the Server"; proc(5).
"""

import time
from contextlib import suppress

from standfast.agents.contract import (
    Exit,
    OperationError,
    get_check_depth,
    get_hang_timeout_s,
    read_integer_parameter,
)
from standfast.agents.postgresql.instance import Instance, Postmaster, read_text
from standfast.agents.postgresql.login import LoginOutcome, attempt_login
from standfast.agents.postgresql.processes import list_children, mark_unresponsive
from standfast.agents.postgresql.progress import DEFAULT_TIMEOUT_S, read_activity
from standfast.agents.servers.resource_processes import is_suspended
from standfast.agents.servers.server_agent import ANSWER_DEPTH

SHUTDOWN_S_MAX = 20.0  # a shutdown cannot be cancelled, and a smart one waits for sessions without a limit
STALL_S_MAX = 60.0  # of a crash recovery

_STAMP = "rejecting"  # the server's progress while it rejects connections; its modification time is the last change


def check_liveness(instance: Instance) -> None:
    """Raise OperationError if a shutdown does not end, or a primary does not respond or recover.

    A longer `stall_timeout` extends each limit, because a frozen disk can cause any of these.
    """
    stall_s = read_integer_parameter(instance.env, "stall_timeout")
    shutdown_s, recovery_s = max(SHUTDOWN_S_MAX, stall_s), max(STALL_S_MAX, stall_s)
    server = instance.find_postmaster()
    if server and server.status == "stopping":
        if _measure_stall_s(instance, f"{server.pid} stopping") > shutdown_s:
            raise OperationError(
                Exit.GENERIC,
                f"PostgreSQL has been shutting down for more than {shutdown_s:.0f} s, and rejects connections",
            )
    elif get_check_depth(instance.env) >= ANSWER_DEPTH and not instance.is_standby():
        limit_s = get_hang_timeout_s(instance.env, max(DEFAULT_TIMEOUT_S, stall_s))
        answer = attempt_login(instance, limit_s).outcome
        if answer is LoginOutcome.SILENT:
            mark_unresponsive(instance)
            raise OperationError(Exit.GENERIC, "PostgreSQL is running but not responding")
        if answer is not LoginOutcome.REJECTED or server is None:
            with suppress(OSError):
                (instance.work / _STAMP).unlink()
        elif _measure_stall_s(instance, _read_recovery_progress(server)) > recovery_s:
            raise OperationError(
                Exit.GENERIC,
                f"PostgreSQL rejects connections, and its recovery has made no progress for {recovery_s:.0f} s",
            )


def is_suspension_observed(instance: Instance) -> bool:
    """Return whether a signal has stopped a server that was accepting connections, and the observer is running."""
    server, order = instance.find_postmaster(), instance.order
    if server is None or server.status != "ready" or not is_suspended(server.pid):
        return False
    return instance.observer.fetch_findings(order.nodes, is_primary=order.is_primary) is not None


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
