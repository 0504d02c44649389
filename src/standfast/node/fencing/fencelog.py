"""The fencing history on this node's disk. Every node stores all fencings, because diskless nodes lose their logs."""

import logging
from functools import partial
from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.explanation.fence_status import build_fence_record
from standfast.cluster.state import ClusterState
from standfast.decoding import UnreadableError, from_json
from standfast.fencing.record import Fencing
from standfast.ids import NodeId
from standfast.linux.file_replacement import open_for_appending, replace_file
from standfast.linux.files import read_file_tail
from standfast.node.files.log_queue import FILE_QUEUE
from standfast.wire.control.fencing import FenceRecord

RECORDS_MAX = 500  # fencings retained; the file is compacted when it holds twice as many
FILE_BYTES_MAX = 16 * 1024 * 1024  # read limit, well above the normal file size

logger = logging.getLogger(__name__)


class FenceLog:
    """The persistent log of completed fencings, oldest first."""

    def __init__(self, path: Path) -> None:
        """Load the existing log, skipping unreadable lines."""
        self._path = path
        lines = _read_fence_records(path)
        self._records = {_get_record_key(record): record for record in lines[-RECORDS_MAX:]}
        self._lines = len(lines)
        self._known: tuple[Fencing, ...] = ()
        self._pending: tuple[FenceRecord, ...] | None = None

    @property
    def records(self) -> tuple[FenceRecord, ...]:
        """All retained fencing records, oldest first."""
        return tuple(self._records.values())

    def record_new_fencings(self, state: ClusterState | None) -> None:
        """Store the fencings that the cluster has completed since the previous call."""
        if state is None or state.fence.history is self._known:
            return
        self._known = state.fence.history
        for done in self._known:
            old = self._records.get(_get_record_key(done))
            # Agent runs may be reported later, and the cluster state drops them after a while.
            is_completed = old is not None and old.power_on_pending and done.runs not in ((), old.runs)
            if old is None or len(done.runs) > len(old.runs) or is_completed:
                record = build_fence_record(state, done)
                self.add(replace(record, power_on_pending=done.giving_back))

    def list_pending_power_ons(self) -> tuple[FenceRecord, ...]:
        """Return the latest fencing of each node that is still to be switched on again."""
        if self._pending is None:
            latest = {record.nodeid: record for record in self._records.values()}
            self._pending = tuple(record for record in latest.values() if record.power_on_pending)
        return self._pending

    def add(self, record: FenceRecord) -> None:
        """Store a fencing, replacing an earlier record of the same one."""
        self._pending = None
        self._records[_get_record_key(record)] = record
        if len(self._records) > RECORDS_MAX:
            del self._records[next(iter(self._records))]
        self._lines += 1
        is_compacted = self._lines > 2 * RECORDS_MAX
        if is_compacted:
            self._lines = len(self._records)
        data = b"".join(
            json.encode(fence_record) + b"\n"
            for fence_record in (self.records if is_compacted else (record,))
        )
        FILE_QUEUE.submit(partial(self._write, data, is_compacted=is_compacted), len(data))

    def _write(self, data: bytes, *, is_compacted: bool) -> None:
        try:
            if is_compacted:
                replace_file(self._path, data, sync=True)
            else:
                with open_for_appending(self._path) as file:
                    file.write(data)
        except OSError as failure:
            logger.warning(
                "fence-history.not-written", extra={"file": str(self._path), "reason": failure.strerror}
            )


def _get_record_key(fencing: Fencing | FenceRecord) -> tuple[NodeId, int, int]:
    return fencing.nodeid, fencing.generation, fencing.since_s


def _read_fence_records(path: Path) -> list[FenceRecord]:
    try:
        data = read_file_tail(path, FILE_BYTES_MAX)
    except OSError:
        return []
    records: list[FenceRecord] = []
    for line in data.splitlines():
        try:
            records.append(from_json(line, FenceRecord, bytes_max=FILE_BYTES_MAX))
        except UnreadableError:  # truncated by a power failure, or written by another release
            continue
    return records
