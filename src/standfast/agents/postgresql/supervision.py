"""Runs an action in a child process, which the agent can abandon if it hangs with a disk.

A thread would not do, because a process cannot exit while one of its threads hangs. Source: fcntl(2), O_ASYNC.
"""

import fcntl
import os
import select
import signal
from collections.abc import Callable

from standfast.agents.contract import Exit, OperationError, run_catching_errors
from standfast.wire.agent_calls import SHORTAGES


def supervise_action(action: Callable[[], None], on_delay: Callable[[], bool], interval_s: float) -> None:
    """Run `action`, and raise its OperationError. The child never outlives the agent, except in a blocked system call.

    `on_delay` runs after each interval. It ends the action by returning True, or by raising OperationError.
    """
    reader, writer = os.pipe()
    try:
        child = os.fork()
    except OSError:  # a shortage of processes is no failure of the server
        action()
        return
    if child == 0:
        status: int = Exit.GENERIC
        try:
            _exit_with_parent(reader, writer)
            status = run_catching_errors(lambda: _run_action(action, writer))
        finally:
            os._exit(status)
    os.close(writer)
    with os.fdopen(reader, "rb", buffering=0) as pipe:
        while not select.select([pipe], [], [], interval_s)[0]:
            if on_delay():
                return
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        if status < 0:  # the daemon repeats a monitor that was killed
            os.kill(os.getpid(), signal.SIGKILL)
        if status:
            raise OperationError(Exit(status), os.fsdecode(pipe.read()) or "the agent failed unexpectedly")


def _exit_with_parent(reader: int, writer: int) -> None:
    """Have the kernel kill this process when the parent closes the pipe. A change of user would clear PR_SET_PDEATHSIG."""
    fcntl.fcntl(writer, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(writer, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(writer, fcntl.F_SETFL, os.O_ASYNC)
    os.close(reader)


def _run_action(action: Callable[[], None], writer: int) -> int:
    try:
        action()
    except OperationError as error:
        os.write(writer, os.fsencode(str(error))[: select.PIPE_BUF])
        cause = error.__cause__ or error.__context__
        return Exit.SHORT if isinstance(cause, OSError) and cause.errno in SHORTAGES else error.status
    return Exit.SUCCESS
