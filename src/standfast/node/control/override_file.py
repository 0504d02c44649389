"""The legacy fence override FIFO. Writing a victim's name to it declares that the node is powered off.

A write takes effect only while a failed fencing is pending, but the FIFO exists whenever the daemon runs. The reason is
that fence_ack_manual from fence-agents (4.12.1), which may precede ours in PATH, waits until the file exists. If left
waiting, it would acknowledge a later fencing of that node that no operator has verified.
"""

import asyncio
import os
import re
import stat
from contextlib import suppress
from functools import partial
from pathlib import Path

from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster
from standfast.node.control.call_gate import Caller, CallGate
from standfast.node.control.control_socket import HandleCall
from standfast.node.control.peer_credentials import AccessLevel
from standfast.node.files.event_history import NodeHistory
from standfast.wire.control.protocol import AcknowledgeFencing, Answer, Failure, Progress
from standfast.wire.ledger import Requester

DEFAULT_PATH = "/run/cluster/fenced_override"
READ_BYTES_MAX = 4096  # per read from the FIFO
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")


class FenceOverrideFifo:
    """Maintains the override FIFO at the configured path and handles writes to it."""

    def __init__(
        self,
        gate: CallGate,
        handle_call: HandleCall,
        history: NodeHistory,
        prefix: str,
    ) -> None:
        """`handle_call` handles the acknowledgement as an operator's call. `prefix` applies only to the default path."""
        self._prefix = prefix
        self._has_failed_fencing = self._is_closed = False
        self._gate = gate
        self._handle_call = handle_call
        self._history = history
        self._path = ""
        self._descriptor: int | None = None

    def sync_with_config(self, state: ClusterState | None, at_start: Cluster) -> None:
        """Create or move the FIFO according to the active configuration, or to `at_start` if there is no state yet."""
        had_failed_fencing = self._has_failed_fencing
        self._has_failed_fencing = state is not None and any(
            victim.last_failure for victim in state.fence.victims
        )
        config = at_start if state is None else state.config
        path = config.fence_daemon.override_path or f"{self._prefix}{DEFAULT_PATH}"
        is_missed = self._has_failed_fencing and not had_failed_fencing and not self._is_fifo_intact()
        if self._is_closed or (path == self._path and not is_missed):
            return
        self._remove()
        self._path = path
        try:
            self._descriptor = _open_fifo(Path(path))
        except OSError as failure:
            if self._has_failed_fencing:
                text = f"cannot create {path}: {failure.strerror}; use standfast fence confirm"
                self._history.add("fence.no-override-file", "", text)
            return
        asyncio.get_running_loop().add_reader(self._descriptor, self._read_node_names, self._descriptor)

    def close(self) -> None:
        """Remove the FIFO and do not create it again."""
        self._is_closed = True
        self._remove()

    def _is_fifo_intact(self) -> bool:
        with suppress(OSError):
            return self._descriptor is not None and os.path.samestat(
                os.fstat(self._descriptor), os.lstat(self._path)
            )
        return False

    def _remove(self) -> None:
        if self._descriptor is not None:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            os.close(self._descriptor)
            with suppress(OSError):
                Path(self._path).unlink()
        self._descriptor, self._path = None, ""

    def _read_node_names(self, opened: int) -> None:
        with suppress(BlockingIOError):
            for line in os.read(opened, READ_BYTES_MAX).decode(errors="replace").splitlines():
                name = _CONTROL.split(line)[0].strip()
                if name:
                    self._acknowledge_manual_fencing(name)

    def _acknowledge_manual_fencing(self, name: str) -> None:
        def note(answer: Answer | Progress) -> None:
            text = answer.text if isinstance(answer, Failure) else "acknowledged through the override file"
            self._history.add("fence.override", name, text)

        if self._has_failed_fencing:
            call = AcknowledgeFencing(name)
            caller = Caller(
                AccessLevel.ALL, lambda: Requester("root", command=f"a write to {self._path}")
            )  # only root can write there
            self._gate.pass_call(call, caller, note, partial(self._handle_call, call, caller.level))
        else:
            text = "ignored a write to the override file because no fencing has failed"
            self._history.add("fence.override", name, text)


def _open_fifo(path: Path) -> int:
    """Create or reuse the FIFO and return its descriptor. Raises OSError if another file is in its place."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with suppress(FileExistsError):
        os.mkfifo(path, 0o600)
    # Open for writing too, so that reads see no EOF when a script closes the FIFO.
    opened = os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC)
    found = os.fstat(opened)
    if not stat.S_ISFIFO(found.st_mode) or found.st_uid != os.geteuid():
        os.close(opened)
        raise FileExistsError(17, "another file exists at this path")
    os.fchmod(opened, 0o600)
    return opened
