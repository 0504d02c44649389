"""Finds and kills the processes that run under an application lock, even after their parent has died.

They inherit two markers, because programs commonly drop one of them: an environment variable and a file descriptor.
"""

import os
import signal
from contextlib import suppress

from standfast.linux.process_table import read_proc_file, scan_other_processes
from standfast.linux.waiting import pause

POLL_S = 0.02
CLEAN_SCANS = 2  # one scan can miss the child of a process that forks and exits meanwhile


def format_marker(claim_id: str) -> str:
    """Return the name of the environment variable and of the memfd that mark a claim's processes."""
    return f"STANDFAST_CLAIM_{claim_id}"


def kill_marked_processes(claim_id: str, known: dict[int, str]) -> bool:
    """Kill a claim's processes and their descendants, and return True if none was left. Raises OSError.

    `known` holds start times by PID. It is updated for the next call, because a dying process loses its markers.
    """
    marker = format_marker(claim_id)
    for _ in range(CLEAN_SCANS):
        alive = [stat for stat in scan_other_processes() if stat.is_alive]
        found = [s for s in alive if known.get(s.pid) == s.start_time or _is_marked(s.pid, marker)]
        for stat in found:  # the list grows
            found += [child for child in alive if child.parent == stat.pid and child not in found]
            known[stat.pid] = stat.start_time
            with suppress(ProcessLookupError, PermissionError):
                os.kill(stat.pid, signal.SIGKILL)
        if found:
            return False
        pause(POLL_S)
    return True


def _is_marked(pid: int, marker: str) -> bool:
    with suppress(FileNotFoundError, ProcessLookupError, PermissionError):
        if f"\0{marker}=".encode() in b"\0" + read_proc_file(pid, "environ"):
            return True
        with os.scandir(f"/proc/{pid}/fd") as descriptors:
            for descriptor in descriptors:
                with suppress(FileNotFoundError):
                    if os.readlink(descriptor).startswith(f"/memfd:{marker}"):  # noqa: PTH115
                        return True
    return False
