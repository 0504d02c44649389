"""On a diskless node: offer the configuration and decisions to the boot servers, and track whether one has stored them."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from standfast.cluster.state import ClusterState, is_epoch_durable
from standfast.cluster.store.boot_decisions import BootDecisions, make_decisions_receipt, select_boot_records
from standfast.cluster.store.durable_store import Store
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.wire.boot_receipt import (
    DECISIONS_OFFER_NAME,
    DECISIONS_RECEIPT_PATH,
    OFFER_NAME,
    RAM_ONLY,
    RECEIPT_PATH,
    make_receipt,
)
from standfast.wire.checksum import encode_with_checksum
from standfast.wire.health import WarningFields
from standfast.wire.paths import paths_under

WAIT_S_MAX = 5.0  # how long a change waits for a boot server
POLL_S, OVERDUE_POLL_S = 0.05, 1.0  # between two reads of the receipt, during and after that wait


class BootServerOffer:
    """One file that is offered to the boot servers, and the wait for its receipt."""

    def __init__(
        self, file: Path, receipt_file: Path, tasks: asyncio.TaskGroup, on_change: Callable[[], None]
    ) -> None:
        self.is_wanted = receipt_file.exists()  # this node has booted from a server that stores the file
        self.receipt = b""  # what confirms the current offer
        self.warning: WarningFields | None = None  # set while the confirmation is overdue
        self._file = file
        self._receipt_file = receipt_file
        self._tasks = tasks
        self._on_change = on_change
        self._settled = asyncio.Event()
        self._settled.set()
        self._deadline = 0.0
        self._waiters: list[Callable[[str], None]] = []
        self._tracking: asyncio.Task[None] | None = None

    def replace_content(self, content: bytes, receipt: bytes, problem: str) -> None:
        """Offer new content. `problem` begins the warning if `receipt` does not arrive in time."""
        if receipt != self.receipt:
            if not self._waiters:  # further changes must not prolong a command's wait
                self._deadline = asyncio.get_running_loop().time() + WAIT_S_MAX
            self.receipt = receipt
            self._settled.clear()
        if self._tracking is not None:
            self._tracking.cancel()
        self._tracking = self._tasks.create_task(self._wait_for_receipt(content, problem))

    def discard_receipt(self) -> None:
        """Empty the receipt, so that it does not count if the same content is offered again later."""
        with suppress(OSError):
            self._receipt_file.write_bytes(b"")

    def call_when_stored(self, callback: Callable[[str], None]) -> None:
        """Call back with "" once the offer is stored, or with a warning after WAIT_S_MAX."""
        if self._settled.is_set():
            callback(self.warning.text if self.warning else "")
        else:
            self._waiters.append(callback)

    async def wait_for_callbacks(self) -> None:
        """Return when no command is waiting for this offer any more."""
        if self._waiters:
            await self._settled.wait()

    async def _wait_for_receipt(self, content: bytes, problem: str) -> None:
        while not self._write_offer_and_check_receipt(content):
            if not self._settled.is_set() and asyncio.get_running_loop().time() >= self._deadline:
                self._notify_waiters(
                    WarningFields(
                        f"{problem} on this diskless node: no boot server has "
                        "confirmed storing it, so a power failure of all nodes can undo it",
                        "run on the boot server: standfast boot check",
                    )
                )
            await asyncio.sleep(OVERDUE_POLL_S if self._settled.is_set() else POLL_S)
        self._notify_waiters(None)

    def _write_offer_and_check_receipt(self, content: bytes) -> bool:
        """Write the offer unless it is in place, and return whether its receipt has arrived."""
        with suppress(OSError):  # for example a full root file system; the next poll tries again
            if not self._file.exists() or read_file(self._file) != content:
                self._file.parent.mkdir(mode=0o700, exist_ok=True)
                replace_file(self._file, content)
            return read_file(self._receipt_file) == self.receipt
        return False

    def _notify_waiters(self, warning: WarningFields | None) -> None:
        if warning != self.warning:
            self.warning = warning
            self._on_change()
        self._settled.set()
        waiters, self._waiters = self._waiters, []
        for callback in waiters:
            callback(warning.text if warning else "")


class BootServerConfigSync:
    """The state of the boot server's copies. On a node with a disk nothing waits and nothing is reported."""

    def __init__(self, prefix: str, tasks: asyncio.TaskGroup) -> None:
        self.on_change: Callable[[], None] = lambda: None
        root, offers = Path(prefix or "/"), Path(paths_under(prefix).versions)
        self._config = BootServerOffer(offers / OFFER_NAME, root / RECEIPT_PATH, tasks, self._report_change)
        self.decisions = BootServerOffer(
            offers / DECISIONS_OFFER_NAME, root / DECISIONS_RECEIPT_PATH, tasks, self._report_change
        )
        self._document = ""
        self._store: Store | None = None  # the last one that was examined
        self._offered = BootDecisions()

    @property
    def warning(self) -> WarningFields | None:
        """The warning about an overdue confirmation, or None."""
        return self._config.warning or self.decisions.warning

    def offer_config(self, state: ClusterState | None) -> None:
        """Offer the configuration that the next boot needs: the active one, or the one for which the cluster is stopping."""
        if state is None or not self._config.is_wanted:
            return
        version, document = state.config.config_version, state.document
        if state.halt is not None and state.halt.begun:
            version, document = state.halt.version, state.halt.document
        if document != self._document:
            self._document, content = document, document.encode()
            self._config.replace_content(content, make_receipt(content), f"version {version} of {RAM_ONLY}")

    def offer_decisions(self, state: ClusterState) -> None:
        """Offer the decisions of a quorate cluster when they change, and in each epoch, which may follow a partition."""
        is_same_epoch = state.begun_view == self._offered.position[0]
        if (
            not self.decisions.is_wanted
            or (is_same_epoch and state.store is self._store)
            or not is_epoch_durable(state)
        ):
            return
        self._store, records = state.store, select_boot_records(state.store)
        if is_same_epoch and records == self._offered.records:
            return
        self._offered = BootDecisions((state.begun_view, state.index), records)
        receipt = make_decisions_receipt(records)
        if self.decisions.receipt not in (b"", receipt):
            self.decisions.discard_receipt()
        problem = "an operator's decision exists only in RAM"
        self.decisions.replace_content(encode_with_checksum(self._offered), receipt, problem)

    def call_when_config_stored(self, callback: Callable[[str], None]) -> None:
        """Call back with "" once the offered configuration is stored, or with a warning after WAIT_S_MAX."""
        self._config.call_when_stored(callback)

    async def wait_for_callbacks(self) -> None:
        """Return when no command is waiting for a boot server any more."""
        await self._config.wait_for_callbacks()
        await self.decisions.wait_for_callbacks()

    def _report_change(self) -> None:
        self.on_change()
