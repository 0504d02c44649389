"""Finds the paths that have changed in a directory tree, with inotify. Paths are relative, and bytes.

Source: inotify(7), in particular "Limitations and caveats".
"""

import errno
import os
import select
import time
from contextlib import suppress
from stat import S_ISDIR, S_ISLNK, S_ISREG

from inotify_simple import INotify, flags

from standfast.node.directories.versions import VersionTable
from standfast.wire.directories import IDENTITY_FILE

OWN_PREFIX = os.fsencode(IDENTITY_FILE)  # of the copier's own names at the top of a directory
NAME_BYTES_MAX = 255
OPEN_FILE_DELAY_MS = 2000  # a file that is being written is sent when it is closed, or after this time

_MOVES = flags.CREATE | flags.DELETE | flags.MOVED_FROM | flags.MOVED_TO
_WATCHED = _MOVES | flags.MODIFY | flags.ATTRIB | flags.CLOSE_WRITE | flags.ONLYDIR | flags.EXCL_UNLINK
GONE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)  # the path, or a directory on its way, no longer exists


def read_clock_ms() -> int:
    """Return the monotonic time, which the daemon shares."""
    return time.monotonic_ns() // 1_000_000


def read_status(path: bytes) -> os.stat_result | None:
    """Return the status of a file, link or directory; None for anything else, which is not copied. Raises OSError."""
    try:
        status = os.lstat(path)
    except OSError as error:
        # The journal of a database with a long name has a name that cannot exist.
        if error.errno in GONE or len(path.rpartition(b"/")[2]) > NAME_BYTES_MAX:
            return None
        raise
    return status if S_ISREG(status.st_mode) or S_ISDIR(status.st_mode) or S_ISLNK(status.st_mode) else None


class Tracker:
    """Watches the working directory of the threads that call `take_changes`, one at a time."""

    def __init__(self, table: VersionTable) -> None:
        self.needs_scan = True
        self.lacks_watches = False  # so only a scan finds all changes
        self.edited: set[bytes] = (
            set()
        )  # files of the last changes that were written or renamed within the tree
        self._table = table
        self._inotify = INotify(nonblocking=True)
        self._directories: dict[int, bytes] = {}  # by watch
        self._deferred: dict[bytes, tuple[int | None, int]] = {}  # when each has changed, and when it is due

    def fileno(self) -> int:
        """Return the descriptor that is readable while events are queued."""
        return int(self._inotify.fileno())

    def close(self) -> None:
        """Stop watching."""
        self._inotify.close()

    def has_events(self) -> bool:
        """Return True if the kernel has queued events."""
        poll = select.poll()
        poll.register(self.fileno(), select.POLLIN)
        return bool(poll.poll(0))

    def find_next_due_ms(self) -> int | None:
        """Return when the first deferred path is due."""
        return min((due_ms for _, due_ms in self._deferred.values()), default=None)

    def find_oldest_change_ms(self) -> int | None:
        """Return the time of the oldest change that is deferred."""
        return min((at_ms for at_ms, _ in self._deferred.values() if at_ms is not None), default=None)

    def defer(self, path: bytes, changed_ms: int | None, due_ms: int) -> None:
        """Return a path again later. `changed_ms` is None if no change is known."""
        if self._deferred.get(path, (None, 0))[0] is None:
            self._deferred[path] = changed_ms, due_ms

    def take_changes(self, *, flush: bool) -> tuple[set[bytes], bool]:
        """Return the paths that may have changed, and whether that is all of them. `flush` includes the deferred ones.

        After an OSError, the next call scans.
        """
        needs_scan, self.needs_scan = self.needs_scan, True
        paths, trees, now_ms = set[bytes](), set[bytes](), read_clock_ms()
        self.edited, renames = set(), set[int]()
        for event in self._inotify.read(timeout=0):
            parent, name = self._directories.get(event.wd), os.fsencode(event.name)
            path = parent + b"/" + name if parent else name
            if event.mask & flags.MOVED_FROM:
                renames.add(event.cookie)
            elif event.mask & flags.MODIFY or event.cookie in renames:
                self.edited.add(path)
            elif event.mask & flags.MOVED_TO:  # from elsewhere, as rsync's files are
                self.edited.discard(path)
            if event.mask & flags.Q_OVERFLOW:
                needs_scan = True
            elif event.mask & flags.IGNORED:
                self._directories.pop(event.wd, None)
            elif parent is None or (not parent and name.startswith(OWN_PREFIX)):
                continue
            elif not name:
                paths.add(parent)
            elif event.mask & flags.ISDIR and event.mask & _MOVES:
                trees.add(path)
            elif event.mask & (flags.MODIFY | flags.CREATE) and _may_be_open(path, event.mask):
                self.defer(path, now_ms, now_ms + OPEN_FILE_DELAY_MS)
            else:
                paths.add(path)
        paths.update(path for path, (_, due_ms) in self._deferred.items() if flush or due_ms <= now_ms)
        for path in paths:
            self._deferred.pop(path, None)
        if needs_scan:
            trees, self.lacks_watches = {b""}, False
        if trees:
            self._watch_trees(trees, paths)
        self.needs_scan = False
        return paths, needs_scan

    def _watch_trees(self, trees: set[bytes], paths: set[bytes]) -> None:
        """Add all present and noted paths of the trees. A directory is watched before it is listed, so nothing is missed."""
        prefixes = tuple(tree + b"/" if tree else b"" for tree in trees)
        earlier = {watch for watch, path in self._directories.items() if (path + b"/").startswith(prefixes)}
        pending = list(trees)
        for tree in trees:
            paths.update(self._table.list_paths(tree), (tree,))
        while pending:
            directory = pending.pop()
            try:
                earlier.discard(self._add_watch(directory))
                with os.scandir(directory or b".") as entries:
                    for entry in entries:
                        if directory or not entry.name.startswith(OWN_PREFIX):
                            path = entry.path if directory else entry.name
                            paths.add(path)
                            if entry.is_dir(follow_symlinks=False):
                                pending.append(path)
            except OSError as error:
                if error.errno not in GONE:
                    raise
        for watch in earlier:  # moved out of the tree
            del self._directories[watch]
            with suppress(OSError):
                self._inotify.rm_watch(watch)

    def _add_watch(self, directory: bytes) -> int:
        try:
            watch = int(self._inotify.add_watch(directory or b".", _WATCHED))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                error.filename = directory
                raise
            self.lacks_watches = True
            return -1
        self._directories[watch] = directory
        return watch


def _may_be_open(path: bytes, mask: int) -> bool:
    """Return False for the creation of a symbolic or hard link, which no close follows."""
    status = read_status(path) if mask & flags.CREATE else None
    return status is None or (S_ISREG(status.st_mode) and status.st_nlink == 1)
