"""The override file of old scripts: who writes a victim's name into it declares that the node is off.

It counts only while a fencing that has failed is waited for, and is there as long as the daemon runs: the fence_ack_manual
of the package fence-agents, which a shell may find before ours, waits until the file exists (read in 4.12.1). Left waiting,
it would acknowledge the next fencing of that node, which nobody has looked at.
"""

import asyncio
import os
import re
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster
from standfast.node.control.control_socket import Reply
from standfast.node.control.peer_credentials import Rights
from standfast.node.files.event_history import NodeHistory
from standfast.wire.control import AcknowledgeFencing, Answer, Call, Failure, Progress

USUAL_PATH = "/run/cluster/fenced_override"
READ_BYTES_MAX = 4096  # of what is written at once
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")


class OverrideFile:
    """A FIFO, at the place that the configuration names."""

    def __init__(
        self, take_call: Callable[[Call, Rights, Reply], None], history: NodeHistory, prefix: str
    ) -> None:
        """`take_call` acts on what an operator asks; `prefix` is that of all files that cluster.conf does not name."""
        self._prefix = prefix
        self._is_awaited = self._is_closed = False
        self._take_call = take_call
        self._history = history
        self._path = ""
        self._opened: int | None = None

    def look(self, state: ClusterState | None, at_start: Cluster) -> None:
        """Have the file where the cluster's configuration says, and without one where that of the daemon's start does."""
        was_awaited = self._is_awaited
        self._is_awaited = state is not None and any(victim.last_failure for victim in state.fence.victims)
        config = at_start if state is None else state.config
        path = config.fence_daemon.override_path or f"{self._prefix}{USUAL_PATH}"
        is_missed = self._is_awaited and not was_awaited and not self._is_there()
        if self._is_closed or (path == self._path and not is_missed):
            return
        self._remove()
        self._path = path
        try:
            self._opened = _open(Path(path))
        except OSError as failure:
            if self._is_awaited:
                text = f"{path} cannot be made: {failure.strerror}; use fence_ack_manual"
                self._history.add("fence.no-override-file", "", text)
            return
        asyncio.get_running_loop().add_reader(self._opened, self._read, self._opened)

    def close(self) -> None:
        """Remove the file for good."""
        self._is_closed = True
        self._remove()

    def _is_there(self) -> bool:
        with suppress(OSError):
            return self._opened is not None and os.path.samestat(os.fstat(self._opened), os.lstat(self._path))
        return False

    def _remove(self) -> None:
        if self._opened is not None:
            asyncio.get_running_loop().remove_reader(self._opened)
            os.close(self._opened)
            with suppress(OSError):
                Path(self._path).unlink()
        self._opened, self._path = None, ""

    def _read(self, opened: int) -> None:
        with suppress(BlockingIOError):
            for line in os.read(opened, READ_BYTES_MAX).decode(errors="replace").splitlines():
                name = _CONTROL.split(line)[0].strip()
                if name:
                    self._acknowledge(name)

    def _acknowledge(self, name: str) -> None:
        def note(answer: Answer | Progress) -> None:
            text = answer.text if isinstance(answer, Failure) else "somebody wrote into the override file"
            self._history.add("fence.override", name, text)

        if self._is_awaited:
            self._take_call(AcknowledgeFencing(name), Rights.ALL, note)  # only root can write there
        else:
            text = (
                "somebody wrote into the override file while no fencing has failed; nothing is acknowledged"
            )
            self._history.add("fence.override", name, text)


def _open(path: Path) -> int:
    """Return the open FIFO; one that an earlier daemon has left is used, anything else is not touched."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with suppress(FileExistsError):
        os.mkfifo(path, 0o600)
    # Open for writing, too, so that it never ends when a script has written.
    opened = os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC)
    found = os.fstat(opened)
    if not stat.S_ISFIFO(found.st_mode) or found.st_uid != os.geteuid():
        os.close(opened)
        raise FileExistsError(17, "something else is there")
    os.fchmod(opened, 0o600)
    return opened
