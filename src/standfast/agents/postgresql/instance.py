"""One copy of a replicated PostgreSQL database: its paths, its programs, and the agent's state on disk.

The database's user owns all these files and could replace them with symbolic links, so the agent accesses them as
that user.
"""

import os
import pwd
import re
import shutil
import struct
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from enum import StrEnum
from pathlib import Path
from typing import IO

from msgspec import Struct, json

from standfast.agents.contract import PROGRAM_PATH, Exit, OperationError, parameter, read_integer_parameter
from standfast.agents.programs import RUN_S_MAX, summarize_failure
from standfast.agents.servers.server_process import require_user
from standfast.decoding import UnreadableError, from_json
from standfast.wire.replica_agent import ORDER_VARIABLE, ReplicaOrder

VERSION_MIN = 15
JSON_BYTES_MAX = 4 * 2**20

_DEBIAN_DATA = re.compile(r"/var/lib/postgresql/([0-9]+/[^/]+)")
_BINDIRS = ("/usr/lib/postgresql/{}/bin", "/usr/pgsql-{}/bin")
_CONTROL = struct.Struct("=Q8xi12xQ")  # system_identifier, state and checkPoint of ControlFileData
_DB_SHUTDOWNED = 1


class Condition(StrEnum):
    """Whether the data can be trusted."""

    INTACT = "intact"
    DAMAGED = "damaged"  # a rewind has begun and has not succeeded
    REWOUND = "rewound"  # and has not streamed since


class LocalState(Struct, kw_only=True):
    """What the agent remembers between calls. It is outside the data directory, which pg_rewind overwrites."""

    condition: Condition = Condition.INTACT
    data_id: str = ""
    fingerprint: str = ""  # of the files that `data_id` was assigned to
    checkpoint: int = 0  # at the last start or stop; an earlier one reveals a restore
    timeline: int = 0  # the last one that this copy wrote or received
    timeline_writer: str = ""  # the node that wrote it
    hba_file: str = ""
    source: str = ""
    uses_slot: bool = False
    standby_names: str = ""  # synchronous_standby_names, as last written
    loaded_standby_names: str = ""  # the last written value that the server has shown
    barrier: tuple[int, int, int] | None = None  # term, revision and position
    problem: str = ""  # why the last seed or rewind failed


class ControlFile(Struct, frozen=True):
    """The relevant fields of global/pg_control."""

    identity: str = ""
    is_shut_down: bool = False  # as a primary, with its shutdown checkpoint written
    checkpoint: int = 0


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
    except (FileNotFoundError, NotADirectoryError):
        return ""


def update_file(path: Path, text: str) -> bool:
    """Replace a file durably, keeping its permissions. Return False if it already has this text."""
    exists = path.exists()
    if exists and read_text(path) == text:
        return False
    path = path.resolve()
    new = path.with_name(f".{path.name}.new")
    new.unlink(missing_ok=True)
    mode = path.stat().st_mode & 0o777 if exists else 0o600
    with os.fdopen(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        os.fchmod(file.fileno(), mode)
        file.write(os.fsencode(text))
        file.flush()
        os.fsync(file)
    new.replace(path)
    sync_directory(path.parent)
    return True


def sync_directory(directory: Path) -> None:
    """Make the renames in a directory durable."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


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
        self.state = LocalState()

    def load_state(self) -> None:
        """Read the agent's state. If it is lost, the data gets a new `data_id`, so the cluster does not rely on it."""
        with suppress(UnreadableError):
            self.state = from_json(read_text(self.work / "state.json"), LocalState, bytes_max=JSON_BYTES_MAX)

    def save_state(self) -> None:
        """Write the agent's state durably, if it has changed."""
        update_file(self.work / "state.json", json.encode(self.state).decode())

    def is_empty(self) -> bool:
        """Return whether the data directory is missing or has no entries."""
        return not self.data.exists() or not any(self.data.iterdir())

    def is_standby(self) -> bool:
        """Return whether the server is, or would start, in standby mode. A promotion removes the file."""
        return (self.data / "standby.signal").exists()

    def read_control_file(self) -> ControlFile:
        """Return the control file, with an empty identity if there is none."""
        try:
            identity, state, checkpoint = _CONTROL.unpack_from((self.data / "global/pg_control").read_bytes())
        except (FileNotFoundError, NotADirectoryError, struct.error):
            return ControlFile()
        return ControlFile(str(identity), state == _DB_SHUTDOWNED, checkpoint)

    def refresh_data_id(self) -> None:
        """Assign a new `data_id` if the files were replaced or set back. The server must not be running."""
        files = [str(path) for path in (self.data, self.data / "global/pg_control") if path.exists()]
        fingerprint = self.run(("stat", "--format=%.9W", *files)) if files else ""
        if len(files) > 1:  # not every file system records the time of creation
            fingerprint += str(Path(files[1]).stat().st_ino)
        state, checkpoint = self.state, self.read_control_file().checkpoint
        if not state.data_id or fingerprint != state.fingerprint or checkpoint < state.checkpoint:
            state.data_id = os.urandom(8).hex()
        state.fingerprint, state.checkpoint = fingerprint, checkpoint
        self.save_state()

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
        found = [path for one in _BINDIRS for path in Path("/").glob(f"{one.format(version)[1:]}/{name}")]
        if program := str(max(found)) if found else shutil.which(name):
            return program
        raise OperationError(
            Exit.NOT_INSTALLED,
            f'"{name}" of PostgreSQL {version} is not installed; install it, or set bindir',
        )

    def spawn(
        self, words: Sequence[str], output: int | IO[bytes], errors: int, *, detach: bool = False
    ) -> subprocess.Popen[bytes]:
        """Start a program as the database's user, with a pipe as its input."""
        return subprocess.Popen(
            words,
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=errors,
            cwd="/",
            env={"PATH": PROGRAM_PATH, "LC_ALL": "C", "HOME": self.account.pw_dir},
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
                    one.decode(errors="replace") for one in process.communicate(text.encode(), limit_s)
                )
            except subprocess.TimeoutExpired:
                process.kill()
                raise OperationError(Exit.GENERIC, f"{name} timed out after {limit_s:.0f} s") from None
        if process.returncode:
            ended = subprocess.CompletedProcess(words, process.returncode, "", errors)
            raise OperationError(Exit.GENERIC, f"{name} failed: {summarize_failure(ended)}")
        return output.strip()
