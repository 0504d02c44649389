"""Reads a standby's position from its files when SQL does not give it, so that the copy can still be promoted.

A primary that fails in mid-transaction can leave every copy unable to answer until one is promoted. They have all
replayed its lock on a catalog, or they cannot open for reading because it had more than 64 subtransactions. A standby
also answers nothing while it replays up to its consistent point.

The invariant: the position is the end of the last record that a promotion of this copy would replay. Both errors lose
acknowledged writes. If the position is too low, a copy that lacks this one's last commits is elected. If it is too high,
this copy is elected in place of one that has more. The invariant holds for these reasons:

- A promotion first replays pg_wal up to the first invalid record, and wal_records.py applies the same rules.
- Every record from the redo point on is checked, by the running server or here. The server reads in order, so it has
  accepted all that precedes the segment in its process title. Only the rest is read, which is usually one segment.
- The timeline is the newest one that has a complete record. A promotion removes the history files of later ones.
- Without a source, no new WAL receiver can log in. The WAL is therefore final if none ran before the files were read.

There is no position until the WAL reaches the end of the base backup and the minimum recovery point, because PostgreSQL
would refuse to end its recovery. Nor is there one during the crash recovery of a former primary: a secondary that is
ready should take over meanwhile.

Source: the PostgreSQL documentation, "Hot Standby"; WaitForWALToBecomeAvailable in PostgreSQL's xlogrecovery.c.
"""

import os
import re
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from msgspec import Struct

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import settings
from standfast.agents.postgresql.history_files import is_reachable
from standfast.agents.postgresql.instance import CheckedWal, ControlFile, Instance, is_recent
from standfast.agents.postgresql.observation import (
    StandbyView,
    observe_standby,
    read_history,
    read_newest_history,
)
from standfast.agents.postgresql.processes import list_children
from standfast.agents.postgresql.timelines import History, name_segment
from standfast.agents.postgresql.wal_records import Chain, WalLayout, WalReader
from standfast.linux.process_table import read_proc_file, read_start_time
from standfast.wire.postgresql_names import derive_standby_name

OPENING_S = 5.0  # an ordinary start is awaited, so that the copy does not come last in an election
READ_S_MAX = 3.0  # for one call; the next call continues

_OPENED_SEGMENT = re.compile(rb"startup (?:recovering|waiting for) [0-9A-F]{8}([0-9A-F]{8})([0-9A-F]{8})")


class WalEnd(Struct, frozen=True):
    """Where the WAL in a data directory ends."""

    history: History
    end: int  # of the last valid record
    awaited: int  # the page at which the next record fails


def inspect_standby(instance: Instance) -> StandbyView:
    """Query the local standby, or else read its files. Raises OperationError."""
    try:
        return observe_standby(instance)
    except OperationError:
        server, order = instance.find_postmaster(), instance.order
        is_attached = order.may_rebuild and instance.state.source == order.source
        # While it receives from a running primary, nobody needs its position, and the primary releases its locks.
        if server is None or (is_attached and list_children(server.pid, "walreceiver")):
            raise
        if (view := read_standby_files(instance)) is None:
            raise
        return view


def read_standby_files(instance: Instance) -> StandbyView | None:
    """Return the state of a running standby without a query, or None if its files have no position yet.

    Raises OperationError if they take more than one call to read.
    """
    server, started = instance.find_postmaster(), instance.data / "postmaster.opts"
    if server is None or server.status == "stopping" or not instance.read_control_file().is_in_recovery:
        return None
    startup = max(list_children(server.pid, "startup"), default=None)
    if startup is None or (server.status == "starting" and is_recent(started, OPENING_S)):
        return None
    receiver = max(list_children(server.pid, "walreceiver"), default=None)
    layout = WalLayout(*instance.read_wal_sizes())
    opened = _read_opened_segment(startup, layout)
    found = find_wal_end(instance, layout, opened, f"{startup} {read_start_time(startup)}")
    if found is None:
        return None
    is_replayed = not opened or found.end <= opened + layout.segment_bytes
    is_exhausted = is_replayed and receiver is None
    position = (is_exhausted and _find_wal_behind_damage(instance, layout, found)) or found.end
    return StandbyView(
        conninfo=settings.build_primary_conninfo(instance),
        slots=frozenset(map(derive_standby_name, instance.peers)),  # they cannot be repaired now
        receiver_pid=receiver,
        is_wal_exhausted=is_exhausted,
        is_blocked=False,
        is_paused=False,
        segment_bytes=layout.segment_bytes,
        sender="",
        received=max(position, found.awaited) if is_exhausted else position,
        pending_restart=(),
        replayed=found.end if is_replayed else opened,
        timeline=int(found.history[-1].name),
        position=position,
        is_from_files=True,
    )


def find_wal_end(instance: Instance, layout: WalLayout, opened: int, server: str) -> WalEnd | None:
    """Return the end of the WAL, or None if a recovery could not end there. Raises OperationError after READ_S_MAX.

    `opened` is the start of the segment that the running server has reached, or 0. `server` identifies that server.
    """
    control, deadline = instance.read_control_file(), time.monotonic() + READ_S_MAX
    if control.awaits_backup_end or (instance.data / "backup_label").exists():
        return None
    for timeline in range(int(read_newest_history(instance)[-1].name), control.timeline - 1, -1):
        history = read_history(instance, timeline)
        if not is_reachable(history, control):
            continue
        reader = _open_wal(instance, layout, history)
        start = reader.find_record_before(opened, control.redo)
        end = _follow_chain(instance, reader, CheckedWal(server, history[-1], Chain(start, start)), deadline)
        if end > history[-1].start:
            return WalEnd(history, end, reader.awaited) if _is_consistent(control, end) else None
    return None


def _is_consistent(control: ControlFile, end: int) -> bool:
    return end > control.checkpoint and end >= control.recovery_point


def _follow_chain(instance: Instance, reader: WalReader, begun: CheckedWal, deadline: float) -> int:
    """Return the end of the records that extend an empty chain. Those that an earlier call has checked are skipped."""
    chain, others, is_late = begun.chain, [], False
    for checked in instance.state.checked_wal:
        if checked.server == begun.server and checked.branch != begun.branch:
            others.append(checked)
        elif checked.server == begun.server and checked.chain.start <= chain.start <= checked.chain.end:
            chain = checked.chain
    for longer in reader.extend_chain(chain):
        chain, is_late = longer, time.monotonic() > deadline
        if is_late:
            break
    instance.state.checked_wal = (*others, CheckedWal(begun.server, begun.branch, chain))
    with suppress(OSError):  # a full disk must not hide the copy's position
        instance.save_state()
    if is_late:
        raise OperationError(
            Exit.GENERIC, "PostgreSQL answers no query, so its position is being read from pg_wal"
        )
    return chain.end


def _find_wal_behind_damage(instance: Instance, layout: WalLayout, found: WalEnd) -> int:
    """Return a position beyond the end up to which this server has received WAL, or 0.

    A receiver writes in order, so such WAL shows that a file is damaged. A gap from before the server's start is taken
    for unflushed WAL that a power loss has torn, as PostgreSQL does.
    """
    later = _open_wal(instance, layout, found.history).find_page_after(found.end)
    written = _locate_segment(instance, layout, found.history, later)
    is_received = later and written.stat().st_mtime > (instance.data / "postmaster.opts").stat().st_mtime
    return later if is_received else 0


def _read_opened_segment(startup: int, layout: WalLayout) -> int:
    """Return the start of the segment that the startup process reads, or 0 if its title does not say."""
    with suppress(OSError):
        if found := _OPENED_SEGMENT.search(read_proc_file(startup, "cmdline")):
            return int(found[1], 16) << 32 | int(found[2], 16) * layout.segment_bytes
    return 0


def _open_wal(instance: Instance, layout: WalLayout, history: History) -> WalReader:
    return WalReader(partial(_read_page, instance, layout, history), layout)


def _read_page(instance: Instance, layout: WalLayout, history: History, address: int) -> bytes:
    """Return a page, or nothing if its file does not exist. Any other error must not be taken for the end of the WAL."""
    try:
        with _locate_segment(instance, layout, history, address).open("rb", buffering=0) as segment:
            return os.pread(segment.fileno(), layout.page_bytes, address % layout.segment_bytes)
    except FileNotFoundError:
        return b""


def _locate_segment(instance: Instance, layout: WalLayout, history: History, position: int) -> Path:
    return instance.data / "pg_wal" / name_segment(history, position, layout.segment_bytes)
