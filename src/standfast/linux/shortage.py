"""Tests whether this process could start another one, without running a program from a disk that may hang."""

import _thread
import os

SHORTAGE_REMEDY = "free memory, processes or file descriptors on that node"


def probe_shortage() -> str:
    """Return which resource is lacking, or "". A thread counts against the same limits as a process."""
    try:
        for descriptor in os.pipe():
            os.close(descriptor)
        _thread.start_new_thread(int, ())  # Thread.start can hang without memory
    except OSError as failure:
        return str(failure.strerror)
    except RuntimeError, MemoryError:
        return "out of processes or memory"
    return ""
