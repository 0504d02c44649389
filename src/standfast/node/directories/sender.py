"""Collects the changes of a directory on its owner, in numbered batches, and sends them to each other copy."""

import asyncio
import grp
import os
import pwd
import secrets
import shutil
import sys
import time
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from stat import S_ISDIR, S_ISREG

from msgspec import Struct
from msgspec.structs import replace

from standfast.decoding import collapse_to_line
from standfast.linux.files import read_file
from standfast.node.directories import sqlite_files
from standfast.node.directories.channel import Channel, Commit, Hello, Pass, Reply
from standfast.node.directories.confinement import CopyError, flush_file_system
from standfast.node.directories.local_copy import FAILURES, LocalCopy, describe_failure
from standfast.node.directories.rsync import format_exclusion, send_files
from standfast.node.directories.tracker import GONE, OWN_PREFIX, read_clock_ms, read_status
from standfast.node.directories.versions import Note, begin_run, get_version, select_recent_history
from standfast.wire.directories import LinkStatus

GATHER_S = 0.03  # between the first event of a batch and its collection
HEARTBEAT_S = 1.0
RETRY_S_MAX = 5.0
LOCKED_MS_MAX = 30_000
FLUSH_MS = 30_000  # how often the history in the identity file catches up
SCAN_MS_MIN = 600_000  # between two passes over all files
SCAN_COST_FACTOR = 2000  # that interval is at least this multiple of the time that listing them took
URGENT_SCAN_MS_MIN = 5000  # without enough watches, or after a refusal
PATHS_MAX = 20_000  # in one pass; for more, a full one is faster
SETTLE_NS = 5 * 10**9  # a commit to a write-ahead log becomes visible after its write, without an event
_DYNAMIC_IDS = range(61184, 65520)  # systemd's DynamicUser=, which exist only while their unit runs


class _Snapshot(Struct, frozen=True):
    """The last snapshot of a database. Unless it `is_settled`, it may lack a commit without any change of `attributes`."""

    attributes: str = ""
    is_settled: bool = False
    next_ms: int = 0  # a large database must not be copied all the time
    busy_ms: int = 0  # since when each attempt has failed


class Link:
    """What one other copy has yet to receive."""

    def __init__(self) -> None:
        self.pending: set[bytes] = set()
        self.needs_full_pass = True
        self.synced_ms: int | None = None
        self.failures = 0
        self.problem = ""
        self.measure_percent: Callable[[], int] | None = None
        self.wakeup = asyncio.Event()


class Sender:
    """One run of a directory's owner. Methods without `async` that touch files run in a confined thread."""

    def __init__(
        self,
        copy: LocalCopy,
        term: int,
        connect: Callable[[str], Awaitable[Channel]],
        notify: Callable[[], None],
    ) -> None:
        """`notify` is called after each change that the status may show."""
        self.term, self.changed_ms, self.problem = term, read_clock_ms(), ""
        self.is_stopped = False  # the service has stopped here, so a copy that is up to date lacks nothing
        self.links: dict[str, Link] = {}
        self._copy, self._connect, self._notify = copy, connect, notify
        self._run = secrets.token_hex(8)
        self._history: dict[str, int] = {}
        self._number = self._flushed_number = 0
        self._cut_ms = 0  # every change before it is in a batch
        self._changed_unix_ms = time.time_ns() // 1_000_000
        self._is_collecting = False
        self._final_ms = 0  # deferred changes from before this time are due at once
        self._scanned_ms = self._scan_cost_ms = 0
        self._wants_scan = False
        self._snapshots = copy.state_directory / "databases"
        self._databases: dict[bytes, _Snapshot] = {}
        self._size, self._users, self._groups = 0, set[int](), set[int]()
        self._peers: Collection[str] = ()
        self._wakeup, self._flush_wakeup = asyncio.Event(), asyncio.Event()

    async def begin(self) -> None:
        """Record in the identity that this copy is the source. Raises FAILURES."""
        await self._copy.run(self._begin_run)

    async def run(self) -> None:
        """Send until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._keep_history_current())
            running: dict[str, asyncio.Task[None]] = {}
            while True:
                for node in running.keys() - set(self._peers):
                    running.pop(node).cancel()
                    self.links[node].problem, self.links[node].measure_percent = "", None
                await self._collect_batch()
                for node in set(self._peers) - running.keys() if self._number else ():
                    running[node] = tasks.create_task(self._supply(node, self.links.setdefault(node, Link())))
                await self._await_changes()

    def set_peers(self, peers: Collection[str]) -> None:
        """Send to these nodes from now on."""
        if peers != self._peers:
            self._peers = peers
            self._wakeup.set()

    def begin_last_pass(self) -> int:
        """Send everything now, and return the time that a copy must reach to lack nothing."""
        self._final_ms = self.changed_ms = read_clock_ms()
        self.is_stopped = True
        self._copy.tracker.needs_scan |= self._copy.tracker.lacks_watches
        self._wakeup.set()
        for link in self.links.values():
            link.failures = 0
        return self._final_ms

    def is_last_pass_over(self, nodes: Iterable[str]) -> bool:
        """Return True if each of these peers lacks nothing, or has failed repeatedly."""
        links = [self.links.get(node, Link()) for node in nodes if node in self._peers]
        return all(link.failures > 1 or (link.synced_ms or 0) >= self.changed_ms for link in links)

    def flush_soon(self) -> None:
        """Bring the stored history up to date, as before a reboot."""
        self._flush_wakeup.set()

    def list_links(self) -> tuple[LinkStatus, ...]:
        """Return the progress of each copy."""
        return tuple(
            LinkStatus(
                node=node,
                synced_ms=link.synced_ms,
                percent=link.measure_percent() if link.measure_percent else None,
                problem=link.problem,
            )
            for node, link in sorted(self.links.items())
        )

    def find_locked_database(self) -> str:
        """Return the name of a database of which no snapshot has been possible for a while, or ""."""
        limit_ms = read_clock_ms() - LOCKED_MS_MAX
        locked = (path for path, last in self._databases.copy().items() if 0 < last.busy_ms < limit_ms)
        return collapse_to_line(next(locked, b"").decode(errors="backslashreplace"), 100)

    async def _await_changes(self) -> None:
        tracker, loop = self._copy.tracker, asyncio.get_running_loop()
        due_ms, descriptor = tracker.find_next_due_ms(), tracker.fileno()
        limit_s = HEARTBEAT_S if due_ms is None else min(HEARTBEAT_S, (due_ms - read_clock_ms()) / 1000)
        if not self.problem:
            loop.add_reader(descriptor, self._wakeup.set)
        try:
            await _wait(self._wakeup, HEARTBEAT_S if self.problem else limit_s)
        finally:
            loop.remove_reader(descriptor)
        if self._cut_ms >= self._final_ms and tracker.has_events():
            await asyncio.sleep(GATHER_S)

    async def _collect_batch(self) -> None:
        tracker, now_ms = self._copy.tracker, read_clock_ms()
        is_urgent = tracker.lacks_watches or self._wants_scan
        interval_ms = max(SCAN_MS_MIN, SCAN_COST_FACTOR * self._scan_cost_ms)
        if now_ms - self._scanned_ms >= (
            max(URGENT_SCAN_MS_MIN, 10 * self._scan_cost_ms) if is_urgent else interval_ms
        ):
            tracker.needs_scan = True
        due_ms, is_final = tracker.find_next_due_ms(), self._cut_ms < self._final_ms
        if (
            tracker.needs_scan
            or is_final
            or tracker.has_events()
            or (due_ms is not None and due_ms <= now_ms)
        ):
            self._is_collecting = True
            try:
                paths, is_scan = await self._copy.run(partial(self._note_changes, is_final=is_final))
            except FAILURES as error:
                self.problem, tracker.needs_scan, self.changed_ms = describe_failure(error), True, now_ms
                for link in self.links.values():
                    link.failures += 1
                self._notify()
                return
            finally:
                self._is_collecting = False
            self._number, self.problem = self._number + 1, ""
            if paths and (self._number > 1 or not is_scan):
                self.changed_ms, self._changed_unix_ms = (
                    max(self.changed_ms, now_ms),
                    time.time_ns() // 1_000_000,
                )
            if is_scan:
                self._scanned_ms, self._scan_cost_ms, self._wants_scan = (
                    now_ms,
                    read_clock_ms() - now_ms,
                    False,
                )
            for link in self.links.values():
                link.needs_full_pass |= is_scan or b"" in paths or len(link.pending) + len(paths) > PATHS_MAX
                link.pending = set() if link.needs_full_pass else link.pending | paths
        oldest_ms = tracker.find_oldest_change_ms()
        self._cut_ms = self._scanned_ms if tracker.lacks_watches else min(now_ms, oldest_ms or now_ms)
        if oldest_ms is not None:
            self.changed_ms = max(self.changed_ms, oldest_ms + 1)
        for link in self.links.values():
            link.wakeup.set()

    async def _keep_history_current(self) -> None:
        while True:
            await _wait(self._flush_wakeup, FLUSH_MS / 1000)
            if (number := self._number) != self._flushed_number:
                with suppress(*FAILURES):  # the history is only too short
                    await self._copy.run(partial(self._flush, number))
                    self._flushed_number = number

    async def _supply(self, node: str, link: Link) -> None:
        """Keep one copy up to date. A new connection begins with a full pass."""
        failing_since_ms = None
        while True:
            try:
                with closing(await self._connect(node)) as channel:
                    link.needs_full_pass = True
                    hello = Hello(
                        path=self._copy.blank.path,
                        node=self._copy.blank.node,
                        term=self.term,
                        run=self._run,
                        history=self._history,
                    )
                    await channel.send(hello)
                    if error := (await channel.expect(Reply)).error:
                        raise CopyError(error)
                    while True:
                        if error := await self._send_pass(channel, link):
                            failing_since_ms = await self._pause(link, error, failing_since_ms)
                        else:
                            link.failures, link.problem, failing_since_ms = 0, "", None
                            self._notify()
                            await link.wakeup.wait()
            except FAILURES as failure:
                failing_since_ms = await self._pause(link, describe_failure(failure), failing_since_ms)

    async def _pause(self, link: Link, error: str, since_ms: int | None) -> int:
        """Count a failure, and wait before the next attempt. Only a lasting one is a problem."""
        since_ms = since_ms or read_clock_ms()
        link.failures, link.measure_percent = link.failures + 1, None
        if read_clock_ms() - since_ms >= RETRY_S_MAX * 1000:
            link.problem = error
        self._notify()
        final_ms, until_ms = (
            self._final_ms,
            read_clock_ms() + min(RETRY_S_MAX * 1000, 50 << min(link.failures, 8)),
        )
        while final_ms == self._final_ms and (left_ms := until_ms - read_clock_ms()) > 0:
            await _wait(link.wakeup, left_ms / 1000)
        return since_ms

    async def _send_pass(self, channel: Channel, link: Link) -> str:
        """Send what a copy lacks, and return the error, or "". Raises FAILURES if the connection must end."""
        link.wakeup.clear()
        paths, is_full, number, cut_ms = link.pending, link.needs_full_pass, self._number, self._cut_ms
        link.pending, link.needs_full_pass = set(), False
        is_final = self.is_stopped and cut_ms >= self.changed_ms
        synced_s = 0 if is_final else int(time.time() - (read_clock_ms() - cut_ms) / 1000)
        announced = Pass(number=number, changed_ms=self._changed_unix_ms, synced_s=synced_s, is_full=is_full)
        if paths or is_full:
            announced = await self._copy.run(partial(self._describe_pass, announced, paths))
        await channel.send(announced)
        reply = await channel.expect(Reply)
        self._wants_scan |= is_full and bool(reply.error)  # its sizes and owners may be out of date
        if not reply.error and not announced.is_empty:
            if is_full:
                start, size = channel.sent_bytes, max(1, reply.size)
                link.measure_percent = lambda: min(99, 100 * (channel.sent_bytes - start) // size)
            error = await self._transfer(channel, announced, needs_checksums=reply.needs_checksums)
            tracker = self._copy.tracker
            is_changing = (
                self._is_collecting or tracker.has_events() or tracker.find_oldest_change_ms() is not None
            )
            await channel.send(Commit(is_successful=not error, latest=self._number + is_changing))
            reply = await channel.expect(Reply)
            reply, link.measure_percent = replace(reply, error=reply.error or error), None
        if reply.error or reply.is_damaged:
            link.pending |= paths
            link.needs_full_pass |= is_full or reply.is_damaged
            return reply.error or "its files keep changing there; stop the program that writes to the copy"
        link.synced_ms = cut_ms
        return ""

    async def _transfer(self, channel: Channel, announced: Pass, *, needs_checksums: bool) -> str:
        error, spawn = "", self._copy.run
        options = ["--checksum"] if needs_checksums else []
        if announced.is_full:
            suffixes = (b"", *sqlite_files.COMPANIONS)
            excluded = [
                format_exclusion(path + suffix) for path in announced.databases for suffix in suffixes
            ]
            listed = ("--exclude-from", [b"/" + OWN_PREFIX + b"*", *excluded])
            error = await send_files(channel, spawn, (*options, "-r", "--delete"), "./", listed)
        else:
            options.append("--ignore-times")
        options.append("--ignore-missing-args")
        if announced.paths:
            error = await send_files(channel, spawn, options, "./", _list_names(announced.paths))
        if announced.databases and not error:
            options.append("--no-implied-dirs")
            error = await send_files(
                channel, spawn, options, f"{self._snapshots}/", _list_names(announced.databases)
            )
        return error

    def _begin_run(self) -> None:
        copy = self._copy
        if copy.identity is not None and copy.identity.is_complete and not copy.identity.run:
            copy.check_standby_files(copy.tracker.take_changes(flush=True)[0])
        identity = copy.identity or copy.blank
        with suppress(*FAILURES):  # what an interrupted pass has left stays where it is
            copy.sort_replaced_files(identity.history)
        if copy.has_lost_files:
            identity = replace(identity, history={})
        boot = read_file(Path("/proc/sys/kernel/random/boot_id")).decode().strip()
        identity = replace(begin_run(identity, self._run, boot), newest=(self.term, sys.maxsize))
        copy.store_identity(identity)
        self._history, copy.tracker.needs_scan = identity.history, True
        copy.is_damaged = copy.has_lost_files = False
        shutil.rmtree(self._snapshots, ignore_errors=True)

    def _flush(self, number: int) -> None:
        flush_file_system()
        if (identity := self._copy.identity) is not None and identity.run == self._run:
            self._copy.store_identity(replace(identity, history=identity.history | {self._run: number}))

    def _note_changes(self, *, is_final: bool) -> tuple[set[bytes], bool]:
        """Note the versions of the next batch. Return its paths, and whether all files were scanned."""
        table, recent = self._copy.table, select_recent_history(self._history, self._run)
        paths, is_scan = self._copy.tracker.take_changes(flush=is_final)
        if is_scan:
            paths.discard(b"")
            self._size, self._users, self._groups = 0, set(), set()
        paths.update(
            self._databases if is_final or is_scan else filter(None, map(self._find_database, list(paths)))
        )
        changed = paths & {b""}
        for path in sorted(paths - {b""}):  # a database precedes its journals
            status, note = read_status(path), table.get_note(path)
            if self._find_database(path):
                table.forget(path)
                continue
            version = self._take_snapshot(path, status, is_final=is_final)
            if version == "":
                continue
            if status is None:
                table.forget(path)
            else:
                version = version or get_version(status)
                table.put_note(path, status.st_ino, Note(version, self._run, self._number + 1), recent)
                self._size += status.st_blocks * 512 if is_scan and not S_ISDIR(status.st_mode) else 0
                self._users.add(status.st_uid)
                self._groups.add(status.st_gid)
                if S_ISREG(status.st_mode) and status.st_nlink > 1 and not is_scan:
                    for other in table.list_hard_links(status.st_ino):  # they get no event of their own
                        if (linked := read_status(other)) and linked.st_ino == status.st_ino:
                            table.put_note(
                                other, status.st_ino, Note(version, self._run, self._number + 1), recent
                            )
                            changed.add(other)
            if not is_scan or version != (note and note.version):
                changed.add(path)
        table.commit()
        if is_final:  # the events that the last snapshots have caused
            more, _ = self._copy.tracker.take_changes(flush=False)
            for path in more - self._databases.keys():
                if not self._find_database(path):
                    self._copy.tracker.defer(path, read_clock_ms(), 0)
        return changed, is_scan

    def _find_database(self, path: bytes) -> bytes:
        """Return the database of which a path is a journal, or b""."""
        stem, dash, suffix = path.rpartition(b"-")
        return stem if dash + suffix in sqlite_files.COMPANIONS and stem in self._databases else b""

    def _take_snapshot(self, path: bytes, status: os.stat_result | None, *, is_final: bool) -> str | None:
        """Return the version of a database's new snapshot, "" if there is no new one, and None for any other file."""
        if status is None or not sqlite_files.is_database(path, status):
            if self._databases.pop(path, None) is not None:
                with suppress(OSError):
                    (self._snapshots / os.fsdecode(path)).unlink()
            return None
        tracker, now_ms = self._copy.tracker, read_clock_ms()
        version, written_ns = sqlite_files.get_database_version(path, status)
        attributes = f"{version} {status.st_mode} {status.st_uid} {status.st_gid}"
        last = self._databases.setdefault(path, _Snapshot())
        is_settled = is_final or abs(time.time_ns() - written_ns) > SETTLE_NS
        is_settled = is_settled or version == get_version(status)  # it has no log
        if attributes == last.attributes and (last.is_settled or not is_settled):
            if not last.is_settled:
                tracker.defer(path, None, now_ms + 1000)
            return ""
        if now_ms < last.next_ms and not is_final:
            tracker.defer(path, now_ms, last.next_ms)
            return ""
        target, temporary = self._snapshots / os.fsdecode(path), self._snapshots.with_suffix(".new")
        if target.is_dir():
            shutil.rmtree(target)  # the snapshots of a directory that had this name
        target.parent.mkdir(0o700, parents=True, exist_ok=True)
        temporary.unlink(missing_ok=True)
        try:
            sqlite_files.write_snapshot(path, temporary)
        except sqlite_files.DatabaseBusyError:
            self._databases[path] = replace(last, busy_ms=last.busy_ms or now_ms)
            tracker.defer(path, min(now_ms, self._cut_ms or now_ms), read_clock_ms() + 1000)
            return ""
        except OSError as error:
            if error.errno not in GONE:
                raise
            return ""  # another event follows
        temporary.rename(target)
        ended_ms = read_clock_ms()
        self._databases[path] = _Snapshot(
            attributes, is_settled, ended_ms + max(200, 4 * (ended_ms - now_ms))
        )
        if not is_settled:
            tracker.defer(path, None, ended_ms + 1000)
        return version if is_settled else f"{version} unsettled"

    def _describe_pass(self, announced: Pass, paths: set[bytes]) -> Pass:
        """Sort the paths into files, databases and deletions, as they are now."""
        if announced.is_full:
            root = Path().stat()
            return replace(
                announced,
                databases=tuple(sorted(self._databases)),
                size=self._size,
                users=_list_names_of(pwd.getpwuid, self._users | {root.st_uid}),
                groups=_list_names_of(grp.getgrgid, self._groups | {root.st_gid}),
            )
        present = {path: status for path in sorted(paths) if (status := read_status(path))}
        return replace(
            announced,
            paths=tuple(
                path for path in present if path not in self._databases and not self._find_database(path)
            ),
            databases=tuple(path for path in present if path in self._databases),
            deletions=tuple(paths - present.keys()),
            size=sum(status.st_blocks * 512 for status in present.values() if S_ISREG(status.st_mode)),
            users=_list_names_of(pwd.getpwuid, {status.st_uid for status in present.values()}),
            groups=_list_names_of(grp.getgrgid, {status.st_gid for status in present.values()}),
        )


async def _wait(event: asyncio.Event, limit_s: float) -> None:
    with suppress(TimeoutError):
        await asyncio.wait_for(event.wait(), max(0.001, limit_s))
    event.clear()


def _list_names(paths: Iterable[bytes]) -> tuple[str, list[bytes]]:
    return "--files-from", [b"./" + path for path in paths]  # rsync takes a leading # or ; for a comment


def _list_names_of(find: Callable[[int], tuple[object, ...]], ids: Iterable[int]) -> tuple[str, ...]:
    """Return the names of users or groups. An ID without a name is copied as a number."""
    names = []
    for number in ids:
        with suppress(KeyError):
            names += [] if number in _DYNAMIC_IDS else [str(find(number)[0])]
    return tuple(names)
