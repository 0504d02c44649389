"""On a diskless node: offer each configuration to the boot servers, and track whether one of them has stored it."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from standfast.cluster.state import ClusterState
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.wire.boot_receipt import OFFER_NAME, RAM_ONLY, RECEIPT_PATH, make_receipt
from standfast.wire.health import WarningFields
from standfast.wire.paths import paths_under

WAIT_S_MAX = 5.0  # how long a configuration change waits for a boot server
POLL_S, OVERDUE_POLL_S = 0.05, 1.0  # between two reads of the receipt, during and after that wait


class BootServerConfigSync:
    """The state of the boot server's copy of cluster.conf. On a node with a disk nothing waits and nothing is reported."""

    def __init__(self, prefix: str, tasks: asyncio.TaskGroup) -> None:
        self.warning: WarningFields | None = None  # set while the confirmation is overdue
        self.on_change: Callable[[], None] = lambda: None
        self._receipt = Path(prefix or "/", RECEIPT_PATH)
        self._offer = Path(paths_under(prefix).versions, OFFER_NAME)
        self._is_diskless = self._receipt.exists()
        self._tasks = tasks
        self._document = ""
        self._settled = asyncio.Event()
        self._settled.set()
        self._waiters: list[Callable[[str], None]] = []
        self._tracking: asyncio.Task[None] | None = None

    def offer_config(self, state: ClusterState | None) -> None:
        """Offer the configuration that the next boot needs: the active one, or the one for which the cluster is stopping."""
        if state is None or not self._is_diskless:
            return
        version, document = state.config.config_version, state.document
        if state.halt is not None and state.halt.begun:
            version, document = state.halt.version, state.halt.document
        if document != self._document:
            self._document = document
            self._settled.clear()
            if self._tracking is not None:
                self._tracking.cancel()
            self._tracking = self._tasks.create_task(
                self._wait_until_config_stored(version, document.encode())
            )

    def call_when_config_stored(self, callback: Callable[[str], None]) -> None:
        """Call back with "" once the offered configuration is stored, or with a warning after WAIT_S_MAX."""
        if self._settled.is_set():
            callback(self.warning.text if self.warning else "")
        else:
            self._waiters.append(callback)

    async def wait_for_callbacks(self) -> None:
        """Return when no command is waiting for a boot server any more."""
        if self._waiters:
            await self._settled.wait()

    async def _wait_until_config_stored(self, version: int, document: bytes) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + WAIT_S_MAX
        while not self._write_offer_and_check_receipt(document):
            if not self._settled.is_set() and loop.time() >= deadline:
                self._notify_waiters(
                    WarningFields(
                        f"version {version} of {RAM_ONLY} on this diskless node: no boot server has "
                        "confirmed storing it, so a power failure of all nodes can undo it",
                        "run on the boot server: standfast boot check",
                    )
                )
            await asyncio.sleep(OVERDUE_POLL_S if self._settled.is_set() else POLL_S)
        self._notify_waiters(None)

    def _write_offer_and_check_receipt(self, document: bytes) -> bool:
        """Write the offer unless it is in place, and return whether the receipt is for this document."""
        with suppress(OSError):  # for example a full root file system; the next poll tries again
            if not self._offer.exists() or read_file(self._offer) != document:
                self._offer.parent.mkdir(mode=0o700, exist_ok=True)
                replace_file(self._offer, document)
            return read_file(self._receipt) == make_receipt(document)
        return False

    def _notify_waiters(self, warning: WarningFields | None) -> None:
        if warning != self.warning:
            self.warning = warning
            self.on_change()
        self._settled.set()
        waiters, self._waiters = self._waiters, []
        for callback in waiters:
            callback(warning.text if warning else "")
