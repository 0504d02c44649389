"""One copy of a replicated PostgreSQL database: its paths, its programs, and the agent's state on disk.

The database's user owns all these files and could replace them with symbolic links, so the agent accesses them as
that user.
"""

import copy
import os
import pwd
import re
import shutil
import struct
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from msgspec import Struct, json

from standfast.agents.contract import PROGRAM_PATH, Exit, OperationError, parameter, read_integer_parameter
from standfast.agents.postgresql.observer_socket import ObserverClient, Query, QueryResult
from standfast.agents.postgresql.timelines import parse_lsn
from standfast.agents.postgresql.wal_records import Chain
from standfast.agents.programs import RUN_S_MAX, summarize_failure
from standfast.agents.servers.server_process import require_user
from standfast.decoding import UnreadableError, from_json
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.mount_table import list_mounts
from standfast.wire.control.replicas import get_base_identity, make_declared_identity
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.postgresql_formats import CHECKPOINT_BYTES
from standfast.wire.postgresql_names import derive_site_name, derive_standby_name
from standfast.wire.replica_agent import ORDER_VARIABLE, Branch, ReplicaOrder, Upstream

JSON_BYTES_MAX = 4 * 2**20
HOLDING = "pgsql_tmp.standfast"  # the agent's directory on a volume; the prefix keeps it out of backups
LOST_AND_FOUND = "lost+found"
DECLARATION_FILE = "standfast_declaration"  # in the data directory, so that seeds and rewinds copy its token
TAKEOVER_FILE = "archive-takeover.json"  # in the agent's directory; it applies to one `data_id`

_DEBIAN_DATA = re.compile(r"/var/lib/postgresql/([0-9]+/[^/]+)")
_BINDIRS = ("/usr/lib/postgresql/{}/bin", "/usr/pgsql-{}/bin")
_LABEL_CHECKPOINT = re.compile(r"^CHECKPOINT LOCATION: ([0-9A-F]{1,8}/[0-9A-F]{1,8})$", re.MULTILINE)
# The parts of the control file: before checkPointCopy, its beginning, and after it.
_CONTROL_HEAD = struct.Struct("=QI4xi12xQ")  # system_identifier, pg_control_version, state and checkPoint
_CHECKPOINT_HEAD = struct.Struct("=QI")  # redo and ThisTimeLineID
_CONTROL_TAIL = struct.Struct("=8xQI4xQ")  # minRecoveryPoint, its timeline, and backupStartPoint
_SEGMENT_HEADER = struct.Struct("=32xII")  # xlp_seg_size and xlp_xlog_blcksz
_DB_SHUTDOWNED, _DB_SHUTDOWNED_IN_RECOVERY, _DB_IN_ARCHIVE_RECOVERY, _DB_IN_PRODUCTION = 1, 2, 5, 6


class ArchiveSettings(Struct, frozen=True):
    """The administrator's settings for the WAL archive."""

    mode: str  # off, on or always
    command: str
    library: str
    restore_command: str


class ArchiveProgress(Struct, frozen=True):
    """What a primary has archived: all segments up to `newest`, and the history of its timeline, except `pending`."""

    newest: str = ""
    pending: tuple[str, ...] = ()


class FileTimes(Struct, frozen=True):
    """Times in nanoseconds that reveal manual work in a data directory. They are 0 for a missing file."""

    signal_changed: int = 0  # the change time of standby.signal, which also advances with a rename
    started: int = 0  # the modification time of postmaster.opts


class Following(Struct, frozen=True):
    """The newest timeline that a copy has received from another one, and its files when it was last seen as a standby."""

    identity: str
    timeline: int
    times: FileTimes = FileTimes()
    checkpoint: int = 0


class CheckedWal(Struct, frozen=True):
    """WAL records that standby_files.py has found valid."""

    server: str  # the startup process that was running, and its start time
    branch: Branch
    chain: Chain


class LocalState(Struct, kw_only=True):
    """What the agent remembers between calls. It is outside the data directory, and its loss must be harmless."""

    is_rewound: bool = False  # or restored by seed_command, and has not streamed since
    is_restored: bool = False  # the data came from seed_command
    archive_settings: ArchiveSettings | None = None
    archive_digest: str = ""  # of the files that these were read from
    archive_progress: ArchiveProgress = ArchiveProgress()  # as last known
    data_id: str = ""
    fingerprint: str = ""  # of the files that `data_id` was assigned to
    checkpoint: int = 0  # at the last start or stop; an earlier one reveals a restore
    hba_file: str = ""
    settings: dict[str, str] = {}  # from the administrator's files
    settings_digest: str = ""  # of these files
    source: str = ""
    following: Following | None = None  # see left_recovery.py
    checked_wal: tuple[CheckedWal, ...] = ()
    promotion_origin: str = ""  # of the last timeline that the agent has begun on this copy
    standby_names: str = ""  # synchronous_standby_names, as last written
    loaded_standby_names: str = ""  # the last written value that the server has shown
    barrier: tuple[int, int, int] | None = None  # term, revision and position
    shared_slots: tuple[
        str, ...
    ] = ()  # other tools' slots that came from a primary, which decides when they end
    syncs_slots: bool = False  # the server is to copy logical slots
    ready_slots: tuple[str, ...] = ()  # as in the report, after the last transfer
    missing_slots: tuple[str, ...] = ()
    lagging_slots: tuple[str, ...] = ()  # missing ones that can be transferred once their consumers advance
    upstream: Upstream | None = None  # as in the last order; see upstream.py
    upstream_slot: str = ""  # on `source`; "" if the copy has none there
    is_complete: bool = False  # as in the last order, since the server's start
    skips_timelines: bool = False  # the next promotion is that of a standby cluster
    problem: str = ""  # why the last seed or rewind failed


class ControlFile(Struct, frozen=True):
    """The relevant fields of global/pg_control. Of an unknown format, only the first two are read."""

    identity: str = ""
    format_version: int = 0
    is_shut_down: bool = False  # as a primary, with its shutdown checkpoint written
    is_in_production: bool = False  # a primary is running, or has crashed
    checkpoint: int = 0
    timeline: int = 0  # of the checkpoint
    is_in_recovery: bool = False  # a standby is running, has crashed, or was shut down
    checkpoint_data: bytes = b""  # the content of the checkpoint's WAL record
    redo: int = 0  # where a recovery from that checkpoint begins
    recovery_point: int = 0  # a standby is consistent once it has replayed up to here
    recovery_timeline: int = 0  # of that point
    awaits_backup_end: bool = False  # the recovery of a base backup has not reached its end


class Postmaster(Struct, frozen=True):
    """A running server, according to postmaster.pid."""

    pid: int
    port: str
    socket_directory: str
    status: str  # starting, standby, ready or stopping


@contextmanager
def switch_user(account: pwd.struct_passwd) -> Iterator[None]:
    """Change the effective user and groups temporarily. Does nothing unless the real user is root."""
    if os.getuid() != 0:
        yield
        return
    before = os.geteuid(), os.getegid(), os.getgroups()
    _set_effective_ids(account.pw_uid, account.pw_gid, os.getgrouplist(account.pw_name, account.pw_gid))
    try:
        yield
    finally:
        _set_effective_ids(*before)


def _set_effective_ids(uid: int, gid: int, groups: Sequence[int]) -> None:
    os.seteuid(0)
    os.setgroups(groups)
    os.setegid(gid)
    os.seteuid(uid)


def read_text(path: Path) -> str:
    """Return a file's text with every byte preserved, or "" if it does not exist."""
    try:
        return os.fsdecode(path.read_bytes())
    except FileNotFoundError, NotADirectoryError:
        return ""


def is_recent(stamp: Path, limit_s: float) -> bool:
    """Return whether a file exists and was modified within the last `limit_s` seconds."""
    return stamp.exists() and 0 <= time.time() - stamp.stat().st_mtime < limit_s


def update_file(path: Path, text: str) -> bool:
    """Replace a file durably, keeping its permissions. Return False if it already has this text."""
    exists = path.exists()
    if exists and read_text(path) == text:
        return False
    replace_file_durably(
        path.resolve(), os.fsencode(text), mode=path.stat().st_mode & 0o777 if exists else 0o600
    )
    return True


def is_mount_point(path: Path) -> bool:
    """Return whether a resolved path is a mount point, including that of a bind mount."""
    return any(mount.point == str(path) for mount in list_mounts())


def find_wal_volume(data: Path) -> Path | None:
    """Return the WAL directory of a data directory whose pg_wal is a link or a mount point."""
    wal = data / "pg_wal"
    return wal.resolve() if wal.is_symlink() or is_mount_point(wal) else None


def list_contents(directory: Path) -> list[Path]:
    """Return the entries of a data or WAL directory, except those that belong to the disk layout or to the agent."""
    paths = sorted(directory.iterdir()) if directory.exists() else []
    return [
        path
        for path in paths
        if path.name not in {HOLDING, LOST_AND_FOUND}
        and not (path.name == "pg_wal" and find_wal_volume(directory))
    ]


class Instance:
    """The copy that an agent's environment describes. Call its methods within `switch_user(account)`."""

    def __init__(self, env: Mapping[str, str]) -> None:
        self.env = env
        self.account = require_user(parameter(env, "user") or "postgres")
        directory = Path(parameter(env, "directory"))
        self.data = directory.resolve()
        self.work = Path(f"{self.data}.standfast")
        debian = _DEBIAN_DATA.fullmatch(str(directory))
        usual = Path("/etc/postgresql", debian[1]) if debian else self.data
        self.config = Path(parameter(env, "config_file") or usual / "postgresql.conf")
        self.port = read_integer_parameter(env, "port") or 5432
        self.order = from_json(
            env.get(ORDER_VARIABLE) or '{"node":""}', ReplicaOrder, bytes_max=JSON_BYTES_MAX
        )
        self.peers = tuple(node for node in self.order.nodes if node != self.order.node)
        self.state = LocalState()
        self.observer = ObserverClient(env)
        # The observer itself replaces this with its connections.
        self.run_query: Callable[[Query], QueryResult | None] = self.observer.run_query

    def relocate(self, data: Path) -> Instance:
        """Return this copy with another data directory."""
        moved = copy.copy(self)
        moved.data, directory = data, self.config.parent.resolve()
        if directory.is_relative_to(self.data):
            moved.config = data / directory.relative_to(self.data) / self.config.name
        return moved

    def derive_receiver_name(self) -> str:
        """Return the application name under which this copy streams from its source."""
        upstream, node = self.state.upstream, self.order.node
        return derive_site_name(upstream.cluster, node) if upstream else derive_standby_name(node)

    def get_source_slot(self) -> str:
        """Return this copy's slot on its source, or "" if it has none."""
        return self.state.upstream_slot if self.state.upstream else derive_standby_name(self.order.node)

    def load_state(self) -> None:
        """Read the agent's state. If it is lost, the data gets a new `data_id`, so the cluster does not rely on it."""
        with suppress(UnreadableError):
            self.state = from_json(read_text(self.work / "state.json"), LocalState, bytes_max=JSON_BYTES_MAX)

    def save_state(self) -> None:
        """Write the agent's state durably, if it has changed."""
        update_file(self.work / "state.json", json.encode(self.state).decode())

    def is_empty(self) -> bool:
        """Return whether the data directory is missing or has no contents."""
        return not (self.data / "PG_VERSION").exists() and not list_contents(self.data)

    def is_standby(self) -> bool:
        """Return whether the server is, or would start, in standby mode. A promotion removes the file."""
        if not (self.data / "standby.signal").exists():
            return False
        # A running primary ignores the file. The order of these two reads matters while a crashed primary starts.
        server = self.find_postmaster()
        return not (server and server.status == "ready" and self.read_control_file().is_in_production)

    def read_control_file(self) -> ControlFile:
        """Return the control file, with an empty identity if there is none."""
        try:
            content = (self.data / "global/pg_control").read_bytes()
            number, version, state, checkpoint = _CONTROL_HEAD.unpack_from(content)
            start = _CONTROL_HEAD.size
            end = start + CHECKPOINT_BYTES.get(version, 0)
            redo, timeline = _CHECKPOINT_HEAD.unpack_from(content, start)
            point, point_timeline, backup = _CONTROL_TAIL.unpack_from(content, end)
        except FileNotFoundError, NotADirectoryError, struct.error:
            return ControlFile()
        token = "".join(filter(str.isalnum, read_text(self.data / DECLARATION_FILE)[:32]))
        identity = make_declared_identity(str(number), token)
        if version not in CHECKPOINT_BYTES:
            return ControlFile(identity, version)
        return ControlFile(
            identity,
            version,
            state == _DB_SHUTDOWNED,
            state == _DB_IN_PRODUCTION,
            checkpoint,
            timeline,
            state in (_DB_SHUTDOWNED_IN_RECOVERY, _DB_IN_ARCHIVE_RECOVERY),
            content[start:end],
            redo,
            point,
            point_timeline,
            backup != 0,
        )

    def has_recorded_lineage(self) -> bool:
        """Return whether the data are the cluster's database, though perhaps from before a restore."""
        found = get_base_identity(self.read_control_file().identity)
        return bool(found) and get_base_identity(self.order.identity) in {"", found}

    def read_control_data(self) -> dict[str, str]:
        """Return the output of pg_controldata, by label."""
        output = self.run((self.find_program("pg_controldata"), str(self.data)))
        return dict(re.findall(r"^([^:\n]+): +(.*)$", output, re.MULTILINE))

    def read_segment_bytes(self) -> int:
        """Return the size of a WAL segment."""
        return self.read_wal_sizes()[0]

    def read_wal_sizes(self) -> tuple[int, int]:
        """Return the sizes of a WAL segment and of its pages, if possible from a segment's header, without a program."""
        for path in self.data.glob("pg_wal/0*"):
            with suppress(OSError, struct.error), path.open("rb") as segment:
                segment_bytes, page_bytes = _SEGMENT_HEADER.unpack(segment.read(_SEGMENT_HEADER.size))
                if 0 < page_bytes < segment_bytes == path.stat().st_size:
                    return segment_bytes, page_bytes
        control = self.read_control_data()
        return int(control["Bytes per WAL segment"]), int(control["WAL block size"])

    def read_fingerprint(self) -> str:
        """Return a text that changes when the data directory is replaced, even by a copy of itself."""
        files = [str(path) for path in (self.data, self.data / "global/pg_control") if path.exists()]
        fingerprint = self.run(("stat", "--format=%.9W", *files)) if files else ""
        if len(files) > 1:  # not every file system records the time of creation
            fingerprint += str(Path(files[1]).stat().st_ino)
        return fingerprint

    def refresh_data_id(self) -> None:
        """Assign a new `data_id` if the files were replaced or set back. The server must not be running."""
        state, fingerprint, checkpoint = self.state, self.read_fingerprint(), self._read_start_checkpoint()
        if not state.data_id or fingerprint != state.fingerprint or checkpoint < state.checkpoint:
            state.data_id = os.urandom(8).hex()
        state.fingerprint, state.checkpoint = fingerprint, checkpoint
        self.save_state()

    def _read_start_checkpoint(self) -> int:
        """Return the checkpoint at which recovery begins.

        After a seed or rewind, backup_label names it, and the first start sets the control file back to it.
        """
        label = _LABEL_CHECKPOINT.search(read_text(self.data / "backup_label"))
        return parse_lsn(label[1]) if label else self.read_control_file().checkpoint

    def find_postmaster(self) -> Postmaster | None:
        """Return the server that runs in the data directory, whoever started it."""
        with suppress(OSError, ValueError):
            lines = [*read_text(self.data / "postmaster.pid").splitlines(), *[""] * 8]
            process = Path("/proc", str(int(lines[0])))
            is_server = read_text(process / "comm").strip() in {"postgres", "postmaster"}
            if is_server and (process / "cwd").samefile(self.data):
                return Postmaster(int(lines[0]), lines[3], str(self.data / lines[4]), lines[7].strip())
        return None

    def read_version(self) -> str:
        """Return the major version of the data, or "" if there is none."""
        return read_text(self.data / "PG_VERSION").strip()

    def find_program(self, name: str, version: str = "") -> str:
        """Return the path of a PostgreSQL program for a major version, by default that of the data."""
        if bindir := parameter(self.env, "bindir"):
            return f"{bindir}/{name}"
        version = version or self.read_version() or "*"
        found = [
            path
            for directory in _BINDIRS
            for path in Path("/").glob(f"{directory.format(version)[1:]}/{name}")
        ]
        if program := str(max(found)) if found else shutil.which(name):
            return program
        raise OperationError(
            Exit.NOT_INSTALLED,
            f'"{name}" of PostgreSQL {version} is not installed; install it, or set bindir',
        )

    def spawn(
        self,
        words: Sequence[str],
        output: int | IO[bytes],
        errors: int,
        *,
        detach: bool = False,
        directory: Path = Path("/"),
        variables: Mapping[str, str] | None = None,
    ) -> subprocess.Popen[bytes]:
        """Start a program as the database's user, with a pipe as its input. `variables` replace a minimal environment."""
        # These variables let a stop find the program where there are no control groups.
        marks = {
            name: self.env[name] for name in ("OCF_RESOURCE_INSTANCE", PREFIX_VARIABLE) if name in self.env
        }
        return subprocess.Popen(
            words,
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=errors,
            cwd=directory,
            env=variables or {"PATH": PROGRAM_PATH, "LC_ALL": "C", "HOME": self.account.pw_dir, **marks},
            user=os.geteuid(),
            group=os.getegid(),
            umask=0o077,
            start_new_session=detach,
        )

    def run(self, words: Sequence[str], text: str = "", limit_s: float = RUN_S_MAX) -> str:
        """Run a program as the database's user, with `text` as input, and return its output. Raises OperationError."""
        name = Path(words[0]).name
        with self.spawn(words, subprocess.PIPE, subprocess.PIPE) as process:
            try:
                output, errors = (
                    stream.decode(errors="replace") for stream in process.communicate(text.encode(), limit_s)
                )
            except subprocess.TimeoutExpired:
                process.kill()
                raise OperationError(Exit.GENERIC, f"{name} timed out after {limit_s:.0f} s") from None
        if process.returncode:
            ended = subprocess.CompletedProcess(words, process.returncode, "", errors)
            raise OperationError(Exit.GENERIC, f"{name} failed: {summarize_failure(ended)}")
        return output.strip()
