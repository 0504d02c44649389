"""What the daemon, the `directory` agent and the commands exchange with a node's copier.

Each record is one line of JSON. The daemon writes `Orders` to the copier's standard input, and reads a tuple of
`CopyStatus` from its standard output. The others send one `CopierCall` to its socket, and read a `CopierAnswer`.
Times in milliseconds are those of the node's monotonic clock.
"""

from enum import StrEnum

from msgspec import Struct

from standfast.decoding import from_json
from standfast.wire.paths import paths_under, quote_file_name

IDENTITY_FILE = ".standfast-directory"  # in the directory; never copied
SET_ASIDE = "set-aside:"  # with the path, the resource whose parts in the status are what was set aside
LINE_BYTES_MAX = 16 * 1024 * 1024


class DirectoryOrder(Struct, frozen=True, kw_only=True):
    """What a node does with its copy. It sends if it is the `source`, and accepts files from no other node or term."""

    path: str
    source: str = ""  # "": nobody may send
    term: int = 0
    peers: tuple[str, ...] = ()  # the other members that keep a copy
    followers: tuple[str, ...] = ()  # those for which a stop waits
    may_serve: bool = False  # the cluster has granted the claim of this node
    refusal: str = ""  # why the cluster will not grant it
    is_recorded: bool = False  # the cluster has stored what follows from the status with `revision`
    revision: int = 0


class Orders(Struct, frozen=True, kw_only=True):
    """All orders of a node, with what its copier needs to reach the others."""

    cluster: str
    node: str
    key_file: str
    port: int
    addresses: dict[str, tuple[str, ...]]
    directories: tuple[DirectoryOrder, ...]


class CopyPhase(StrEnum):
    """How the local service uses a copy."""

    IDLE = "idle"
    CLAIMING = "claiming"  # the start waits for the cluster
    SERVING = "serving"  # includes the last pass of a stop
    STOPPED = "stopped"  # the last pass has ended, with or without success


class LinkStatus(Struct, frozen=True, kw_only=True):
    """The source's view of another copy, which has every change before `synced_ms`."""

    node: str
    synced_ms: int | None = None
    percent: int | None = None  # of a pass over all files
    problem: str = ""


class SetAside(Struct, frozen=True, kw_only=True):
    """Files that one pass would have destroyed. `id` is the node's name, a dash and a time."""

    id: str
    files: int
    size: int


class CopyStatus(Struct, frozen=True, kw_only=True):
    """A copier's view of its copy. `revision` rises with each change of the phase."""

    path: str
    revision: int = 0
    phase: CopyPhase = CopyPhase.IDLE
    is_intact: bool = False  # it has its identity, is readable, and its first pass is complete
    size: int = 0  # of its contents: bytes plus the number of files
    newest: tuple[int, int] = (0, 0)  # the term and the source's Unix time in ms of its last change
    term: int = 0  # in which it sends
    links: tuple[LinkStatus, ...] = ()
    changed_ms: int = 0  # of the last change that it has to send
    stopped_ms: int = 0  # when its last pass began, in CopyPhase.STOPPED
    problem: str = ""
    set_aside: tuple[SetAside, ...] = ()
    missing_since_s: int = (
        0  # after a takeover without a last pass: the Unix time up to which it had all changes
    )


class CopierAction(StrEnum):
    """What a caller asks of the copier."""

    START = "start"
    STOP = "stop"
    LIST = "list"
    RESTORE = "restore"
    DROP = "drop"


class CopierCall(Struct, frozen=True, tag=True, kw_only=True):
    """A call about the copy of `path` on `node`, which is this node if empty."""

    action: CopierAction
    path: str
    node: str = ""
    set_aside: str = ""
    limit_s: float = 0


class CopierAnswer(Struct, frozen=True, tag=True, kw_only=True):
    """The result of a call. `names` are the files that were listed, or restored under another name."""

    error: str = ""
    warning: str = ""
    names: tuple[str, ...] = ()


def decode_line[Record](line: bytes, kind: type[Record]) -> Record:
    """Return the record in a line to or from the copier. Raises UnreadableError."""
    return from_json(line, kind, bytes_max=LINE_BYTES_MAX)


def locate_copier_socket(prefix: str) -> str:
    """Return the path of the copier's socket, which only root can reach."""
    return f"{paths_under(prefix).run_dir}/directories/socket"


def locate_serving_file(prefix: str, path: str) -> str:
    """Return the file that exists from the start of a directory resource until its stop begins."""
    return f"{paths_under(prefix).run_dir}/directories/{quote_file_name(path)}"


def locate_copy_state(prefix: str, path: str) -> str:
    """Return the directory with a copy's file versions, SQLite snapshots and files that were set aside."""
    return f"{paths_under(prefix).state_dir}/directories/{quote_file_name(path)}"
