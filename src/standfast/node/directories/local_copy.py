"""One node's copy of a directory: its identity, its notes and the threads that work in it."""

import asyncio
import errno
import os
import shutil
import sqlite3
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from stat import S_ISDIR

from msgspec import json
from msgspec.structs import replace

from standfast.decoding import UnreadableError, collapse_to_line, from_json
from standfast.linux.file_replacement import open_descriptor, replace_file, sync_directory, write_file
from standfast.linux.files import read_file
from standfast.linux.uncached_read import BYTES_MAX, read_uncached
from standfast.node.directories import confinement
from standfast.node.directories.confinement import CopyError
from standfast.node.directories.rsync import require_rsync
from standfast.node.directories.set_aside import is_empty_redis_snapshot, list_set_aside, sort_replaced_files
from standfast.node.directories.tracker import Tracker, read_status
from standfast.node.directories.versions import (
    DIRECTORY_VERSION,
    History,
    Identity,
    VersionTable,
    get_version,
)
from standfast.wire.directories import (
    IDENTITY_FILE,
    SetAside,
    locate_copier_socket,
    locate_copy_state,
)

_UNIX_S_MAX = 2**36

FAILURES = (CopyError, OSError, sqlite3.Error)
"""What the work on a copy may raise."""


def describe_failure(error: Exception) -> str:
    """Return one of FAILURES as a line for the status."""
    text = str(error) or "no answer came in time"
    if isinstance(error, OSError) and error.strerror:
        name = os.fsdecode(error.filename) if isinstance(error.filename, bytes) else error.filename
        text = f"{name}: {error.strerror}" if name else error.strerror
        if name and error.errno == errno.ENAMETOOLONG:
            text = f"the path that begins with {str(name)[:100]} is too long to be copied, so shorten it"
    return collapse_to_line(text.encode(errors="backslashreplace").decode(), 300)


def read_identity_file(directory: Path) -> Identity | None:
    """Return the identity in a directory, or None if it is missing or damaged. Raises OSError."""
    try:
        found = from_json(read_uncached(directory / IDENTITY_FILE), Identity, bytes_max=BYTES_MAX)
    except FileNotFoundError, NotADirectoryError, UnreadableError:
        return None
    # The application can replace the file, and larger numbers can be neither sent nor shown.
    has_valid_numbers = all(0 <= number <= sys.maxsize for number in (*found.history.values(), *found.newest))
    return found if has_valid_numbers and abs(found.synced_s) <= _UNIX_S_MAX else None


def start_thread[Result](call: Callable[[], Result], on_end: Callable[[], None]) -> asyncio.Future[Result]:
    """Call a function in a new thread, which may hang with its disk. `on_end` runs even after a cancellation."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[Result] = loop.create_future()

    def finish(settle: Callable[[], None]) -> None:
        on_end()
        if not future.done():
            settle()

    def run() -> None:
        try:
            result = call()
        except Exception as error:  # noqa: BLE001 - it is raised again in the event loop
            settle = partial(future.set_exception, error)
        else:
            settle = partial(future.set_result, result)
        with suppress(RuntimeError):  # the event loop has been closed
            loop.call_soon_threadsafe(finish, settle)

    threading.Thread(target=run, daemon=True).start()
    return future


class LocalCopy:
    """The state that sending and receiving share. Methods without `async` block, and run in a confined thread."""

    table: VersionTable
    tracker: Tracker

    def __init__(self, prefix: str, blank: Identity) -> None:
        """`blank` is the identity that this copy gets when it is created."""
        self.blank = blank
        self.identity: Identity | None = None  # it may have a later position than the file
        self.state_directory = Path(locate_copy_state(prefix, blank.path))
        self.shelf = self.state_directory / "set-aside"
        self.set_aside: tuple[SetAside, ...] = ()
        self.size = 0  # as in CopyStatus, as of the last scan
        self.is_damaged = False  # a standby's files differ from what it has received
        self.has_lost_files = False  # some of them were deleted or overwritten
        self.is_open = False
        self._view = Path(locate_copier_socket(prefix)).with_name("view")
        self._lock = asyncio.Lock()

    async def run[Result](self, call: Callable[[], Result], *, is_new: bool = False) -> Result:
        """Call a function in a confined thread, after all earlier ones. Unless the copy `is_new`, it needs its identity."""

        def run_confined() -> Result:
            confinement.enter_directory(self.blank.path, self._view)
            if not is_new and self.read_identity(Path()) is None:
                raise CopyError(self.describe_missing_identity())
            return call()

        await self._lock.acquire()
        return await start_thread(run_confined, self._lock.release)

    async def load(self) -> None:
        """Read the copy afresh, as at the start and after its disk was replaced. Raises FAILURES."""
        await self._lock.acquire()
        self.identity = None
        identity = await start_thread(self._open, self._lock.release)
        if identity is not None:
            self.identity = await self.run(lambda: self._scan(identity))

    async def create(self) -> None:
        """Give a directory without an identity that of an incomplete copy. Raises FAILURES."""
        await start_thread(self._prepare_creation, lambda: None)
        await self.run(lambda: self.store_identity(self.blank), is_new=True)
        self.tracker.needs_scan = True

    def probe(self) -> tuple[int, int] | None:
        """Return the device and inode of the directory if it has its identity. Not confined. Raises FAILURES."""
        real = confinement.resolve_path(self.blank.path)
        if self.read_identity(real) is None:
            return None
        status = real.stat()
        return status.st_dev, status.st_ino

    def check_suitability(self) -> str:
        """Return the mount point, or raise CopyError if a new copy must not be made here. Not confined."""
        require_rsync()
        real = confinement.resolve_path(self.blank.path)
        point = confinement.find_mount_point(real)
        with suppress(FileNotFoundError):
            earlier = read_file(self.state_directory / "mount").decode()
            if len(earlier) > len(point) and real.is_relative_to(earlier):
                raise CopyError(f"{earlier} is not mounted; mount it, or remove {self.state_directory}/mount")
        if real.exists() and not real.is_dir():
            raise CopyError(f"{real} is not a directory; name the directory that contains it")
        confinement.refuse_databases(real)
        return point

    def describe_missing_identity(self) -> str:
        """Return the problem of a directory that has lost its identity."""
        return f"{self.blank.path}/{IDENTITY_FILE} is missing or is not this node's; check that its disk is mounted"

    def read_identity(self, directory: Path) -> Identity | None:
        """Return the stored identity if it is this copy's. Raises OSError."""
        if (found := read_identity_file(directory)) is None:
            return None
        own = self.blank
        return found if (found.cluster, found.node, found.path) == (own.cluster, own.node, own.path) else None

    def store_identity(self, identity: Identity) -> None:
        """Write the identity durably."""
        temporary = Path(f"{IDENTITY_FILE}.new")
        temporary.unlink(missing_ok=True)
        try:
            write_file(temporary, json.encode(identity), 0o644, flags=os.O_EXCL)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            # A full disk is a reason to move, so its owner must be able to send. A torn identity counts as missing.
            with open_descriptor(IDENTITY_FILE, os.O_WRONLY | os.O_NONBLOCK | os.O_SYNC) as descriptor:
                data = json.encode(identity).ljust(os.fstat(descriptor).st_size)
                if os.write(descriptor, data) < len(data):
                    raise
        else:
            temporary.rename(IDENTITY_FILE)
            sync_directory(Path())
        self.identity = identity

    def restore_identity(self, root: tuple[int, int]) -> None:
        """Write a lost identity again, if the directory still has this device and inode, and is not empty.

        The files may have been wiped by mistake, so it gets no history: the other copies set aside what they lose.
        """
        status, names = Path().stat(), (entry.name for entry in Path().iterdir())
        has_files = any(name != "lost+found" and not name.startswith(IDENTITY_FILE) for name in names)
        if self.identity and (status.st_dev, status.st_ino) == root and has_files:
            self.store_identity(replace(self.identity, history={}))

    def sort_replaced_files(self, history: History) -> None:
        """Empty the work directory of a pass, and set aside the files that `history` does not cover."""
        if sort_replaced_files(self.table, history, self.shelf, self.blank.node):
            self.set_aside = list_set_aside(self.shelf)

    def check_standby_files(self, paths: set[bytes]) -> None:
        """Compare paths that no pass has written with their notes."""
        missing = 0
        for path in paths - {b""}:
            status, note = read_status(path), self.table.get_note(path)
            version = None if status is None else get_version(status)
            noted = None if note is None else note.version
            if version != noted and not {version, noted} <= {None, DIRECTORY_VERSION}:
                self.is_damaged = True
                self.has_lost_files |= noted not in (None, DIRECTORY_VERSION)
            missing += status is None and note is not None
        if self.identity and self.has_lost_files and missing and 2 * missing > self.table.count_notes():
            self.store_identity(replace(self.identity, is_complete=False, history={}))

    def _open(self) -> Identity | None:
        self.state_directory.mkdir(0o700, parents=True, exist_ok=True)
        self._view.mkdir(exist_ok=True)
        shutil.rmtree(self.state_directory / "databases", ignore_errors=True)
        if self.is_open:
            self.tracker.close()
        else:
            self.table = VersionTable(self.state_directory / "versions.db")
        self.tracker, self.is_open = Tracker(self.table), True
        self.set_aside = list_set_aside(self.shelf)
        self.is_damaged = self.has_lost_files = False
        real = confinement.resolve_path(self.blank.path)
        identity = self.read_identity(real)
        if identity is None:
            self.check_suitability()
            names = (parent / name for parent, _, files in real.walk() for name in files)
            found = ((name, read_status(os.fsencode(name))) for name in names if name.name != IDENTITY_FILE)
            self.size = sum(
                1 + status.st_size
                for name, status in found
                if status and not is_empty_redis_snapshot(name, status)
            )
        else:
            confinement.find_mount_point(real)
        return identity

    def _scan(self, identity: Identity) -> Identity:
        self.identity = identity
        try:
            paths, _ = self.tracker.take_changes(flush=True)
            if identity.is_complete and not identity.run:
                self.check_standby_files(paths)
            statuses = filter(None, map(read_status, paths))
            self.size = sum(1 + status.st_size for status in statuses if not S_ISDIR(status.st_mode))
            return self.identity
        except OSError:
            if not identity.run:
                raise
            return identity  # an owner serves on, and its sender reports the error
        finally:
            self.identity = None

    def _prepare_creation(self) -> None:
        point = self.check_suitability()
        confinement.resolve_path(self.blank.path).mkdir(0o755, parents=True, exist_ok=True)
        replace_file(self.state_directory / "mount", point.encode(), sync=True)
