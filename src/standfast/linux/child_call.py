"""Calls a function in a child process, because a process cannot exit while one of its threads waits for a hung disk."""

import os
from collections.abc import Callable
from typing import cast

from standfast.errors import StandfastError


def call_in_child[T](function: Callable[[], T]) -> T:
    """Return the function's result, without waiting for threads that it leaves behind. Raises StandfastError if it fails.

    The child inherits no open file, so it keeps no pipeline waiting. It is not reaped: use this in short-lived programs.
    """
    import pickle  # imported here, because the fork server of every node loads this module

    readable, writable = os.pipe()
    if os.fork() == 0:
        try:
            os.closerange(0, writable)
            os.closerange(writable + 1, os.sysconf("SC_OPEN_MAX"))
            for _ in range(3):  # a disk must not be opened as a standard stream
                os.open(os.devnull, os.O_RDWR)
            with os.fdopen(writable, "wb") as answer:
                try:
                    pickle.dump((function(), "", ""), answer)
                except StandfastError as error:
                    pickle.dump((None, error.code, str(error)), answer)
        finally:
            os._exit(0)
    os.close(writable)
    with os.fdopen(readable, "rb") as pipe:
        try:
            result, code, text = pickle.load(pipe)  # noqa: S301 - written by the child above
        except EOFError, pickle.UnpicklingError:
            raise StandfastError(
                "the process for disk I/O exited unexpectedly; see: dmesg", code="disk-unreadable"
            ) from None
    if code:
        raise StandfastError(text, code=code)
    return cast("T", result)
