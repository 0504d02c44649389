"""Collects this node's storage report. Each probe has its own thread, so a hung disk delays nothing else."""

import logging
import threading
import time
from collections.abc import Callable, Iterable, Iterator

from msgspec.structs import replace

from standfast.decoding import collapse_to_line
from standfast.engine.corosync.blocking import call_in_background
from standfast.node.daemon.health.health_probes import ProbeContext
from standfast.wire.health import Check, WarningFields
from standfast.wire.storage import Condition, StorageItem, StorageKind

INTERVAL_S = 1.0
HUNG_AFTER_S = 30.0
ITEMS_MAX = 48  # per node: they are part of the state that every joiner gets
WARNINGS_MAX = 8  # leaves room for other health warnings
MULTIPATH_ITEMS_MIN = 4  # further ones displace no other item or warning
CHARS_MAX = 200
LIST_MAX = 8  # devices or nodes per item

logger = logging.getLogger(__name__)

StorageProbe = Callable[[ProbeContext], Iterable[StorageItem]]
"""Returns the current items of one feature. It may block, and must be cheap enough to run every second."""

ProbeSelector = Callable[[ProbeContext], Iterable[tuple[StorageKind, StorageProbe]]]


class StorageWatch:
    """Runs the probes that the active configuration needs and keeps their latest results."""

    def __init__(self, get_context: Callable[[], ProbeContext], select: ProbeSelector) -> None:
        self._get_context = get_context
        self._select = select
        self._document: str | None = None
        self._threads: dict[StorageKind, _ProbeThread] = {}

    def follow_configuration(self) -> None:
        """Start and stop probes if the configuration has changed."""
        context = self._get_context()
        if context.document == self._document:
            return
        self._document = context.document
        probes = dict(self._select(context))
        for kind in self._threads.keys() - probes.keys():
            self._threads.pop(kind).stopped.set()
        for kind, probe in probes.items():
            if kind in self._threads:
                self._threads[kind].probe = probe
            else:
                self._threads[kind] = _ProbeThread(kind, probe, self._get_context)
                self._threads[kind].start()

    def list_items(self, now_s: float) -> tuple[StorageItem, ...]:
        """Return the report without blocking. `now_s` is monotonic.

        The size limit first drops all but a few multipath disks, of which a node can have hundreds, then healthy items.
        """
        items = [item for thread in self._threads.values() for item in thread.list_items(now_s)]
        items.sort(key=lambda item: (not item.has_problem, item.kind, item.name))
        surplus = set([item for item in items if item.kind == StorageKind.MULTIPATH][MULTIPATH_ITEMS_MIN:])
        items.sort(key=lambda item: item in surplus)
        return tuple(items[:ITEMS_MAX])


def list_storage_warnings(items: Iterable[StorageItem]) -> Iterator[tuple[Check, WarningFields]]:
    """Yield a health warning for each item with a problem."""
    for item in [item for item in items if item.has_problem][:WARNINGS_MAX]:
        remedy = item.remedy or "see: standfast storage status"
        yield (
            Check.STORAGE,
            WarningFields(item.summary, remedy, storage_kind=item.kind, storage_name=item.name),
        )


class _ProbeThread:
    def __init__(
        self, kind: StorageKind, probe: StorageProbe, get_context: Callable[[], ProbeContext]
    ) -> None:
        self.probe = probe
        self.stopped = threading.Event()
        self._kind = kind
        self._get_context = get_context
        self._items: tuple[StorageItem, ...] = ()
        self._returned_s = time.monotonic()

    def start(self) -> None:
        call_in_background(self._run)

    def _run(self) -> None:
        while not self.stopped.is_set():
            try:
                self._items = tuple(map(_limit_item, self.probe(self._get_context())))
            except Exception as failure:  # a thread that ended would leave a stale report
                logger.debug("storage.probe-failed", exc_info=True)
                self._items = self._mark_unknown(str(failure) or type(failure).__name__)
            self._returned_s = time.monotonic()
            self.stopped.wait(INTERVAL_S)

    def list_items(self, now_s: float) -> tuple[StorageItem, ...]:
        if now_s - self._returned_s > HUNG_AFTER_S:
            return self._mark_unknown(f"the check has not returned for {HUNG_AFTER_S:.0f} s")
        return self._items

    def _mark_unknown(self, detail: str) -> tuple[StorageItem, ...]:
        known = self._items or (StorageItem(kind=self._kind, name="status", condition=Condition.UNKNOWN),)
        return tuple(
            _limit_item(replace(item, condition=Condition.UNKNOWN, detail=detail, remedy="", waits_for=()))
            for item in known
        )


def _limit_item(item: StorageItem) -> StorageItem:
    """Return the item with bounded, printable texts."""
    texts = {
        name: collapse_to_line(getattr(item, name), CHARS_MAX)
        for name in ("kind", "name", "condition", "remedy", "identity", "lockspace", "volume_group")
    }
    return replace(
        item,
        **texts,
        detail=collapse_to_line(item.detail, CHARS_MAX).replace("; ", ", "),
        devices=tuple(collapse_to_line(path, CHARS_MAX) for path in item.devices[:LIST_MAX]),
        waits_for=item.waits_for[:LIST_MAX],
    )
