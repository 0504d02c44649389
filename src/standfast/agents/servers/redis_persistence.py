"""Makes Redis load its current data, whether or not it last ran with an append-only file (AOF).

Redis loads only the AOF if `appendonly` is on, and only the snapshot otherwise, even if that file is outdated or
missing. A record beside the data therefore says which of the two is current:

- `yes`: the AOF.
- `no`: the snapshot.
- `yes CHECKSUM`, `no CHECKSUM`: the snapshot while the AOF has this checksum, and the AOF once it has changed. The first
  follows a conversion, and the second covers a `CONFIG SET appendonly yes` between two monitors.
- `both:CHECKSUM`: either, because the server has saved the snapshot with this checksum as it exited.

Release 0.4.0 reads the same record: it refuses to start in the other mode than `yes` or `no`, and accepts `both`.

A snapshot is also a valid AOF in the single-file format of Redis 6, which later versions migrate themselves. So the
conversion to an AOF is one hard link, which needs neither time nor space. The only conversion back is a clean stop.

Source: Redis 7.0, aof.c: loadAppendOnlyFiles, loadSingleAppendOnlyFile and aofUpgradePrepare.
"""

import errno
import os
import shlex
import stat
import zlib
from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import Enum, auto
from itertools import pairwise
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.linux.file_replacement import open_descriptor, sync_directory
from standfast.wire.paths import quote_file_name

CONFIG_BYTES_MAX = 4 * 1024 * 1024

_LINE_CHARS_MAX = 20_000  # more than any escaped path; shlex takes quadratic time
_RECORD_BYTES = 16  # fixed, so that the record can be overwritten in place on a full disk
_SNAPSHOT_SIGNATURES = (b"REDIS0", b"VALKEY")
_SNAPSHOT_CRC_BYTES = 8  # a snapshot ends with its own checksum
_UNTRUSTED = os.O_NOFOLLOW | os.O_NONBLOCK  # the data directory is not root's
_DEFAULTS = {
    "dir": "/",
    "appendonly": "no",
    "appendfilename": "appendonly.aof",
    "appenddirname": "appendonlydir",
    "dbfilename": "dump.rdb",
    "logfile": "",
    "requirepass": "",
    "protected-mode": "yes",
    "aclfile": "",
    "user": "",
}


class AofAccess(Enum):
    """How a running server has its AOF open."""

    NONE = auto()
    LOADING = auto()
    APPENDING = auto()


class Persistence:
    """The persistence settings and files of one server. All methods raise OSError."""

    def __init__(self, config: str, options: Sequence[str], pid: int | None = None) -> None:
        """`options` is the command line after the configuration file; `pid` is the server, if it runs."""
        settings = _DEFAULTS | dict(_read_directives(Path(config), ())) | parse_options(options)
        self.is_aof_configured = settings["appendonly"].lower() == "yes"
        self.password = settings["requirepass"]
        has_login = self.password or settings["aclfile"] or settings["user"]
        self.refuses_remote_clients = settings["protected-mode"].lower() == "yes" and not has_login
        self.directory = Path("/", settings["dir"]) if pid is None else Path(f"/proc/{pid}/cwd").readlink()
        self.logs = (str(self.directory / settings["logfile"]),) if settings["logfile"] else ()
        self.aof_name = settings["appendfilename"]
        self._single_aof = self.directory / self.aof_name
        self._aof_directory = self.directory / settings["appenddirname"]
        self._manifest = self._aof_directory / f"{self.aof_name}.manifest"
        self._snapshot = self.directory / settings["dbfilename"]
        self._record = self.directory / f".standfast-appendonly.{quote_file_name(settings['dbfilename'])}"

    def needs_aof(self) -> bool:
        """Return whether only the AOF has the current data, so that the server must start with `appendonly yes`."""
        return self._is_aof_current() and not (self._is_saved_at_exit() and self._snapshot.exists())

    def prepare_start_without_aof(self) -> None:
        """Record that the AOF, if there is one, is about to become outdated."""
        if self._list_aof_files():
            self._write_record(f"no {self._checksum_aof_file_sizes()}")

    def prepare_start_with_aof(self) -> str:
        """Ensure that the AOF has the current data, and return a description of the conversion, or "".

        After a crash at any step, the record still names a file with the current data, and the next start repeats
        the conversion. Raises OperationError if the snapshot is invalid, or if only the operator can choose.
        """
        if self._is_aof_current():
            self._refuse_replaced_snapshot()
            self._write_record("yes")
            return ""
        has_snapshot = self._snapshot.exists()
        if has_snapshot:
            self._check_snapshot_signature()
        self._write_record("no")
        for file in self._list_aof_files():
            outdated = file.with_name(f"outdated.{file.name}")
            outdated.unlink(missing_ok=True)  # rename(2) does nothing if both are links to one file
            file.rename(outdated)
            sync_directory(file.parent)
        if not has_snapshot:
            self._write_record("yes")
            return ""
        os.link(self._snapshot, self._single_aof, follow_symlinks=False)
        sync_directory(self.directory)
        self._write_record(f"yes {self._checksum_aof_data_sizes()}")
        return f"converted {self._snapshot} to an append-only file"

    def record_running_mode(self, *, is_appending: bool) -> None:
        """Record the mode of a server that has loaded its data."""
        if is_appending:
            self._write_record("yes")
        # After CONFIG SET appendonly no, the AOF has the latest data until the next snapshot.
        elif self._read_record() != "yes" or not self._is_aof_newer():
            self._write_record(f"no {self._checksum_aof_file_sizes()}")

    def record_final_save(self, *, was_appending: bool) -> None:
        """Record that the server has saved a snapshot as it exited."""
        self._write_record(f"both:{self._checksum_snapshot()}" if was_appending else "no")

    def identify_snapshot(self) -> tuple[int, int] | None:
        """Return a value that every save changes, or None if there is no snapshot."""
        with suppress(FileNotFoundError):
            found = self._snapshot.stat()
            return found.st_ino, found.st_mtime_ns
        return None

    def _is_aof_current(self) -> bool:
        if not (self._single_aof.exists() or self._manifest.exists()):
            return False
        match self._read_record().partition(" "):
            case ("yes", _, checksum):
                return checksum != self._checksum_aof_data_sizes()
            case ("no", _, checksum):
                return checksum not in {"", self._checksum_aof_file_sizes()}
            case _:  # without a record, the server last ran outside the cluster
                return self._is_saved_at_exit() or self.is_aof_configured or self._is_aof_newer()

    def _is_saved_at_exit(self) -> bool:
        return self._read_record().startswith("both:")

    def _is_aof_newer(self) -> bool:
        _, saved_ns = self.identify_snapshot() or (0, -1)
        return any(file.stat().st_mtime_ns > saved_ns for file in self._list_aof_files())

    def _refuse_replaced_snapshot(self) -> None:
        """Raise OperationError if the snapshot has changed while the server was stopped, as by a restore."""
        if not (self._is_saved_at_exit() and self._snapshot.exists()):
            return
        if self._read_record() != f"both:{self._checksum_snapshot()}":
            aof = self._aof_directory if self._manifest.exists() else self._single_aof
            raise OperationError(
                Exit.NOT_CONFIGURED,
                f"{self._snapshot} was replaced after the last stop; remove {aof} to load it, or remove it to keep "
                "the previous data",
            )

    def _check_snapshot_signature(self) -> None:
        """Raise OperationError for a file that is no snapshot. As an AOF, an empty one would be loaded as valid."""
        with open_descriptor(self._snapshot, os.O_RDONLY | _UNTRUSTED) as snapshot:
            head = os.read(snapshot, len(_SNAPSHOT_SIGNATURES[0]))
        if head not in _SNAPSHOT_SIGNATURES:
            raise OperationError(
                Exit.GENERIC,
                f"{self._snapshot} is {'not a snapshot' if head else 'empty'}; restore it from a backup, or remove "
                "it to start without data",
            )

    def _read_record(self) -> str:
        with suppress(FileNotFoundError), open_descriptor(self._record, os.O_RDONLY | _UNTRUSTED) as record:
            return os.read(record, _RECORD_BYTES).decode(errors="replace").strip()
        return ""

    def _write_record(self, text: str) -> None:
        if text != (previous := self._read_record()):
            with open_descriptor(self._record, os.O_WRONLY | os.O_CREAT | _UNTRUSTED, 0o644) as record:
                os.write(record, f"{text:{_RECORD_BYTES - 1}}\n".encode())
                os.fsync(record)
            if not previous:
                sync_directory(self.directory)

    def _list_aof_files(self) -> list[Path]:
        """Return the single file of Redis 6, or the parts of later versions."""
        files = (self._single_aof, *self._aof_directory.glob("*"))
        return sorted(file for file in files if file.name.startswith(self.aof_name) and file.exists())

    def _checksum_aof_file_sizes(self) -> str:
        return _checksum([(file.name, file.stat().st_size) for file in self._list_aof_files()])

    def _checksum_aof_data_sizes(self) -> str:
        """Return a checksum that a write changes, but the server's migration of a single file does not."""
        sizes = (file.stat().st_size for file in self._list_aof_files() if file != self._manifest)
        return _checksum(sorted(filter(None, sizes)))

    def _checksum_snapshot(self) -> str:
        """Return a checksum that copying the data directory preserves."""
        with open_descriptor(self._snapshot, os.O_RDONLY | _UNTRUSTED) as snapshot:
            size = os.fstat(snapshot).st_size
            return _checksum(
                (size, os.pread(snapshot, _SNAPSHOT_CRC_BYTES, max(0, size - _SNAPSHOT_CRC_BYTES)))
            )


def parse_options(options: Sequence[str]) -> dict[str, str]:
    """Return the first value of each setting on a server's command line."""
    return {name[2:].lower(): value for name, value in pairwise(options) if name.startswith("--")}


def parse_directives(text: str) -> Iterator[tuple[str, str]]:
    """Yield the includes of a redis.conf and the settings that the agent needs; the server reports malformed lines."""
    for line in text.splitlines():
        name = "".join(line.split()[:1]).lower()
        if (name == "include" or name in _DEFAULTS) and len(line) <= _LINE_CHARS_MAX:
            with suppress(ValueError):
                _, value = shlex.split(line)[: 2 if name == "user" else None]  # a user's rules follow
                yield name, value


def find_aof_access(pid: int, aof_name: str) -> AofAccess:
    """Return how the server has its AOF open. Unlike CONFIG GET, this needs no password, and it reads no disk."""
    access = AofAccess.NONE
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            if descriptor.readlink().name.startswith(aof_name):
                if descriptor.lstat().st_mode & stat.S_IWUSR:
                    return AofAccess.APPENDING
                access = AofAccess.LOADING
    return access


def _checksum(value: object) -> str:
    return f"{zlib.crc32(ascii(value).encode()):08x}"


def _read_directives(file: Path, including: tuple[Path, ...]) -> Iterator[tuple[str, str]]:
    with file.open("rb") as stream:
        data = stream.read(CONFIG_BYTES_MAX + 1)
    if len(data) > CONFIG_BYTES_MAX:
        raise OSError(errno.EFBIG, f"it is longer than {CONFIG_BYTES_MAX} bytes", str(file))
    directory = Path("/")  # `dir` takes effect at once, also for a relative include
    for name, value in parse_directives(data.decode(errors="replace")):
        if name == "dir":
            directory /= value
        if name != "include":
            yield name, value
        elif pattern := str(directory / value).lstrip("/"):
            for included in sorted(Path("/").glob(pattern)):
                if included not in including:
                    yield from _read_directives(included, (*including, included))
