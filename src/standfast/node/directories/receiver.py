"""Receives the passes of a directory's owner on a standby."""

import grp
import os
import pwd
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path
from stat import S_ISDIR

from msgspec.structs import replace

from standfast.linux.file_replacement import sync_directory
from standfast.node.directories import set_aside, sqlite_files
from standfast.node.directories.channel import Channel, Commit, Hello, Pass, Reply, Transfer
from standfast.node.directories.confinement import CopyError, flush_file_system
from standfast.node.directories.local_copy import (
    FAILURES,
    LocalCopy,
    describe_failure,
    read_identity_file,
    start_thread,
)
from standfast.node.directories.rsync import (
    format_logged_time,
    list_log_options,
    read_logged_times,
    receive_files,
    require_rsync,
)
from standfast.node.directories.set_aside import REPLACED, WORK
from standfast.node.directories.tracker import OWN_PREFIX, read_status
from standfast.node.directories.versions import Identity, Note, get_version, select_recent_history

_LOG = WORK / "log"
_OPTIONS = ("--backup", f"--backup-dir={REPLACED}", f"--temp-dir={WORK}", *list_log_options(_LOG))


class Receiver:
    """One connection from the owner. Methods without `async` run in a confined thread."""

    def __init__(self, copy: LocalCopy, channel: Channel, hello: Hello) -> None:
        self._copy, self._channel, self._hello = copy, channel, hello
        self._history = hello.history | {hello.run: sys.maxsize}  # the sender has all of its own run
        self._is_fresh = False  # this connection has created the copy, and has not begun to fill it
        self._has_followed = False  # it has completed a full pass
        self._begun_ns: int | None = None  # the file system's time at the start of the present pass

    async def run(self) -> None:
        """Receive passes until the connection ends. Raises FAILURES."""
        copy, channel = self._copy, self._channel
        try:
            if copy.identity is None:
                await start_thread(self._refuse_shared_directory, lambda: None)
                await copy.create()
                self._is_fresh = True
        except FAILURES as error:
            await channel.send(Reply(error=describe_failure(error)))
            return
        await channel.send(Reply())
        while True:
            announced = await channel.expect(Pass)
            if not announced.is_empty:
                await self._receive_pass(announced)
                continue
            if copy.tracker.has_events():
                await copy.run(lambda: copy.check_standby_files(copy.tracker.take_changes(flush=True)[0]))
            if self._has_followed and not copy.is_damaged:
                identity = self._advance_identity(announced)
                if copy.identity and bool(copy.identity.synced_s) != bool(identity.synced_s):
                    await copy.run(
                        partial(copy.store_identity, identity)
                    )  # the service has stopped or started
                copy.identity = identity
            await channel.send(Reply(is_damaged=copy.is_damaged or not self._has_followed))

    async def _receive_pass(self, announced: Pass) -> None:
        copy, channel = self._copy, self._channel
        commit, error = Commit(is_successful=False, latest=sys.maxsize - 1), ""
        try:
            reply = await copy.run(partial(self._prepare, announced))
        except FAILURES as failure:
            reply = Reply(error=describe_failure(failure))
        try:
            await channel.send(reply)
            is_usable = copy.identity is not None and copy.identity.is_complete
            options = (*_OPTIONS, "--fsync") if is_usable else _OPTIONS  # a first copy is flushed at its end
            while not reply.error and isinstance(message := await channel.receive(), Transfer | Commit):
                if isinstance(message, Commit):
                    commit = replace(message, is_successful=message.is_successful and not error)
                    break
                error = await receive_files(channel, copy.run, message, options, ".") or error
        finally:
            # This also runs after a cancellation, so that a takeover finds no work directory.
            try:
                await copy.run(partial(self._finish, announced, commit))
            except FAILURES as failure:
                error = describe_failure(failure)
        if not reply.error:
            await channel.send(Reply(error=error, is_damaged=copy.is_damaged))

    def _refuse_shared_directory(self) -> None:
        with suppress(OSError):
            found = read_identity_file(Path(self._copy.blank.path))
            if found is not None and found.run == self._hello.run:
                raise CopyError(f"it is the same directory as on {found.node}; remove the directory resource")

    def _prepare(self, announced: Pass) -> Reply:
        """Check that the pass can succeed, and clear its way."""
        copy = self._copy
        require_rsync()
        for path in (*announced.paths, *announced.databases, *announced.deletions):
            if (
                {b"", b".", b".."}.intersection(path.split(b"/"))
                or path.startswith(OWN_PREFIX)
                or b"\0" in path
            ):
                raise CopyError(f"the other node has sent the invalid name {path!r}")
        for kind, names, find in (
            ("user", announced.users, pwd.getpwnam),
            ("group", announced.groups, grp.getgrnam),
        ):
            for name in names:
                try:
                    find(name)
                except KeyError:
                    raise CopyError(f'the {kind} "{name}" does not exist there; create it') from None
        copy.sort_replaced_files(self._history)
        WORK.mkdir(0o700)
        REPLACED.mkdir(0o700)
        self._begun_ns = REPLACED.lstat().st_ctime_ns
        size = announced.size
        if announced.is_full:
            size -= sum(status.st_blocks * 512 for _, status in set_aside.iter_files(Path())) if size else 0
        if not set_aside.has_room(Path(), size):
            self._delete(announced)
            raise CopyError(f"its disk has no room for {size // 1024**2 + 1} MiB; free some space there")
        for path in announced.databases:
            self._detach_journal(path)
        is_complete = copy.identity is not None and copy.identity.is_complete
        is_fresh, self._is_fresh = self._is_fresh, False
        return Reply(needs_checksums=not is_complete and not is_fresh, size=size)

    def _detach_journal(self, path: bytes) -> None:
        """Make a database independent of its journal, which would corrupt the file that replaces it."""
        table, status = self._copy.table, read_status(path)
        if status is not None and sqlite_files.is_database(path, status):
            note, version = table.get_note(path), sqlite_files.get_database_version(path, status)[0]
            sqlite_files.merge_journal(path)
            if note is not None and note.version == version and (status := read_status(path)):
                table.put_note(path, status.st_ino, replace(note, version=get_version(status)), {})
        if companions := [path + suffix for suffix in sqlite_files.COMPANIONS if read_status(path + suffix)]:
            for companion in companions:
                set_aside.move_to_replaced(companion)
            sync_directory(Path(os.fsdecode(path)).parent)

    def _delete(self, announced: Pass) -> None:
        for path in sorted(announced.deletions):
            status = read_status(path)
            for suffix in sqlite_files.COMPANIONS if sqlite_files.is_database(path, status) else ():
                if read_status(path + suffix) and path + suffix not in announced.paths:
                    set_aside.move_to_replaced(path + suffix)
            if status is not None:
                set_aside.move_to_replaced(path)

    def _finish(self, announced: Pass, commit: Commit) -> None:
        """Flush what has arrived, sort what it has replaced, note it, and advance the history, in that order."""
        copy, begun_ns, self._begun_ns = self._copy, self._begun_ns, None
        if begun_ns is None:
            return
        listed, deleted = {*announced.paths, *announced.databases}, set(announced.deletions)
        if commit.is_successful:
            self._delete(announced)
        if announced.is_full:
            flush_file_system()
        for parent in {Path(os.fsdecode(path)).parent for path in (*listed, *announced.deletions)}:
            if (status := read_status(os.fsencode(parent))) and S_ISDIR(status.st_mode):
                sync_directory(parent)
        sent = read_logged_times(_LOG)
        copy.sort_replaced_files(self._history)
        is_equal = announced.is_full and commit.is_successful
        copy.tracker.needs_scan |= is_equal
        others, recent = set[bytes](), select_recent_history(self._history, self._hello.run)
        lacks_files = False
        for path in (copy.tracker.take_changes(flush=True)[0] | listed | sent.keys()) - {b"", b"."}:
            status = read_status(path)
            if status is None and commit.is_successful and (is_equal or path in deleted or path in sent):
                copy.table.forget(path)
                lacks_files |= path in sent and path not in deleted
            elif (
                status is not None
                and (is_equal or status.st_ctime_ns >= begun_ns)
                and self._is_senders_version(path, status, sent, begun_ns)
            ):
                note = Note(get_version(status), self._hello.run, commit.latest)
                copy.table.put_note(path, status.st_ino, note, recent)
            else:
                others.add(path)
        if is_equal:
            self._has_followed, copy.is_damaged, copy.has_lost_files = True, False, False
        if lacks_files:
            copy.is_damaged = copy.has_lost_files = True
        if self._has_followed:
            copy.check_standby_files(others)
        copy.table.commit()
        if commit.is_successful and self._has_followed and not copy.is_damaged:
            copy.store_identity(self._advance_identity(announced))

    def _is_senders_version(
        self, path: bytes, status: os.stat_result, sent: dict[bytes, bytes], begun_ns: int
    ) -> bool:
        """Return False for a file that a program on this node has written, before or during the pass.

        The log has whole seconds. A write in the sender's second shows in inotify's events, or in a directory without a
        watch by its times: a write sets both at once, whereas rsync sets the modification time to the sender's.
        """
        if S_ISDIR(status.st_mode):
            return path in sent
        is_edited = path in self._copy.tracker.edited or status.st_mtime_ns == status.st_ctime_ns > begun_ns
        return not is_edited and sent.get(path) == format_logged_time(status)

    def _advance_identity(self, announced: Pass) -> Identity:
        hello = self._hello
        return replace(
            self._copy.blank,
            is_complete=True,
            history=hello.history | {hello.run: announced.number},
            newest=(hello.term, announced.changed_ms),
            synced_s=announced.synced_s,
        )
