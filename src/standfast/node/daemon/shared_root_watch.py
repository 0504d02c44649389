"""Whether the server answers from which a node without disks reads its root over NFS.

Source: Linux, fs/nfs/super.c, nfs_statfs: it asks the server each time, and on a hard mount that waits until it is back.
"""

import os
import time
from contextlib import suppress
from pathlib import Path

from standfast.engine.corosync.blocking import leave_behind
from standfast.node.files.files import read_file
from standfast.node.stall_detection import clock_ms

SHARED = "/run/standfast-root/shared"  # where the first stage of a boot mounts it
ASK_S = 5.0  # between two questions
SILENT_MS = 20_000


class SharedRootWatch:
    """Asks in a thread of its own, where there is such a root."""

    def __init__(self, mounts: str, folder: str = SHARED) -> None:
        """`mounts` is the text of /proc/self/mounts."""
        rows = (row.split(" ") for row in mounts.splitlines())
        self._server = next((row[0].partition(":/")[0] for row in rows if row[1:2] == [folder]), "")
        self._folder = folder
        self._answered_ms = clock_ms()
        if self._server:
            leave_behind(self._ask)

    def alarm(self, now_ms: int) -> str:
        """Return a sentence where the root was not to be had for too long, else ""."""
        if not self._server or now_ms - self._answered_ms < SILENT_MS:
            return ""
        return (
            f"its root is read over NFS from {self._server}, which does not serve it: services' programs hang or fail until "
            f"it does; see there: standfast boot check"
        )

    def _ask(self) -> None:
        while True:
            with suppress(OSError):  # it was removed, or is exported no more
                os.statvfs(self._folder)
                self._answered_ms = clock_ms()
            time.sleep(ASK_S)  # a server that goes away makes no event


def own_mounts() -> str:
    """Return this machine's table of mounts."""
    return read_file(Path("/proc/self/mounts")).decode(errors="replace")
