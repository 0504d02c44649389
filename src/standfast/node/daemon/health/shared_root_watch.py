"""Monitors the NFS server that provides the root file system of a diskless node.

Source: Linux, fs/nfs/super.c, nfs_statfs: each call contacts the server and, on a hard mount, blocks until it responds.
"""

import os
from contextlib import suppress
from pathlib import Path

from standfast.engine.corosync.blocking import call_in_background
from standfast.linux.files import read_file
from standfast.linux.waiting import pause
from standfast.node.stall_detection import read_boottime_ms
from standfast.wire.health import WarningFields

SHARED_ROOT_MOUNT = "/run/standfast-root/shared"  # mounted by the first boot stage
POLL_S = 5.0  # polling interval
SILENT_MS = 20_000


class SharedRootWatch:
    """Polls the shared root in a dedicated thread, if this node has one."""

    def __init__(self, mounts: str, directory: str = SHARED_ROOT_MOUNT) -> None:
        """`mounts` is the text of /proc/self/mounts."""
        rows = (row.split(" ") for row in mounts.splitlines())
        self._server = next((row[0].partition(":/")[0] for row in rows if row[1:2] == [directory]), "")
        self._directory = directory
        self._answered_ms = read_boottime_ms()
        if self._server:
            call_in_background(self._poll_root_filesystem)

    def get_warning(self, now_ms: int) -> WarningFields | None:
        """Return a warning if the shared root has been unavailable for too long."""
        if not self._server or now_ms - self._answered_ms < SILENT_MS:
            return None
        return WarningFields(
            f"its NFS root is not being served by {self._server}, so service processes may hang or fail",
            "run on that server: standfast boot check",
        )

    def _poll_root_filesystem(self) -> None:
        while True:
            with suppress(OSError):  # the root was removed or is no longer exported
                os.statvfs(self._directory)
                self._answered_ms = read_boottime_ms()
            pause(POLL_S)  # a server failure produces no event


def read_mount_table() -> str:
    """Return the contents of /proc/self/mounts."""
    return read_file(Path("/proc/self/mounts")).decode(errors="replace")
