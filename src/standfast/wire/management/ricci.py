"""The protocol between a console and ricci, a node's management agent: JSON lines over TLS, with `v` first.

The node sends a `Greeting`. The console then sends one call at a time and reads lines up to the final response:
`Paired`, `Failure`, `CommandExited`, `ClusterFiles` or `Acknowledged`. `NodeReport` and `Output` lines may precede it. The
peers identify each other by certificate fingerprint. A console requests `PROTOCOL_NAME` in the TLS handshake, which
distinguishes it from a legacy XML client.
"""

from enum import StrEnum

from msgspec import Struct, json
from msgspec.structs import asdict, replace

from standfast.decoding import from_json
from standfast.wire.control.protocol import Acknowledged, Failure, ServiceStatus, Status
from standfast.wire.management.alert_receiver import AlertReceiver
from standfast.wire.management.machine_load import MachineLoad

PROTOCOL_NAME = "standfast"  # for TLS (ALPN)
PROTOCOL_VERSION = 1
PORT = 11111
STATUS_PORT = 16851  # of modclusterd, for legacy clients
LINE_BYTES_MAX = 16 * 1024 * 1024
REPORT_BYTES_MAX = 1024 * 1024  # the longest report that a console accepts
HEARTBEAT_S = 2.0  # the longest interval between two reports to a console


class Right(StrEnum):
    """A user's permissions on a cluster, matching luci's roles."""

    VIEW = "view"  # see it
    MEMBERSHIP = "membership"  # add and delete nodes
    CONFIG = "config"  # change cluster.conf
    NODE_CMD = "node_cmd"  # start, stop, drain and fence nodes
    SERVICE_CMD = "service_cmd"  # start, stop, move services
    REMOVE = "remove"  # take the cluster out of the console


class Daemon(StrEnum):
    """The state of a node's daemon."""

    RUNNING = "running"
    DOWN = "down"
    SILENT = "silent"  # running but unresponsive


class Greeting(Struct, frozen=True, tag="greeting", kw_only=True):
    """The first line that a node sends. Unpaired clients learn only the node's name."""

    nodename: str  # from cluster.conf, or else the host name
    paired: bool
    release: str = ""
    cluster: str = ""  # "" if the node is not in a cluster


class Pair(Struct, frozen=True, tag="pair"):
    """Request pairing with the code that `standfast node pair` printed on the node. `console` is a display name.

    `proof` is `pairing.console_proof`: the code itself is never sent.
    """

    proof: str
    console: str


class Unpair(Struct, frozen=True, tag="unpair"):
    """Forget this console."""


class SubscribeToReports(Struct, frozen=True, tag="follow"):
    """Send a `NodeReport` now, at each change, and at least every HEARTBEAT_S; ends with the connection."""


class RunCommand(Struct, frozen=True, tag="run", kw_only=True):
    """Run a Standfast command as root for `user`, who connects from `host` and has the permissions `rights`.

    `arguments` starts with the program name, such as `clusvcadm`. No shell is involved.
    """

    arguments: tuple[str, ...]
    stdin: str = ""
    user: str
    host: str = ""
    rights: frozenset[Right] = frozenset()


class InterruptCommand(Struct, frozen=True, tag="interrupt"):
    """Send SIGTERM to the command that runs on this connection. It has no response."""


class ReadFiles(Struct, frozen=True, tag="read-files", kw_only=True):
    """Ask for the node's cluster.conf as it is, passwords included, and for the cluster's key.

    The file needs `Right.CONFIG` or `Right.MEMBERSHIP`, the key the latter: a console gives both to a new node.
    With `version`, the node returns that archived version if it has it.
    """

    user: str
    host: str = ""
    rights: frozenset[Right] = frozenset()
    version: int | None = None


Call = Pair | Unpair | SubscribeToReports | RunCommand | InterruptCommand | ReadFiles


class Paired(Struct, frozen=True, tag="paired"):
    """The node trusts the console, which does the same if `proof` is `pairing.compute_node_proof`."""

    nodename: str
    proof: str


class NodeReport(Struct, frozen=True, tag="node", kw_only=True):
    """A node's report on itself and its cluster. If `status` is None, `because` gives the reason."""

    nodename: str
    cluster: str
    config_version: int
    daemon: Daemon
    status: Status | None = None
    because: str = ""
    time_ms: int  # Unix time on the node's clock
    load: MachineLoad | None = None  # None if it cannot be measured
    alert_receivers: tuple[AlertReceiver, ...] | None = None  # None also if alerts.toml is invalid
    is_planned_stop: bool = False  # the daemon is down because it was stopped on request
    departure_id: str = ""  # changes whenever the node leaves a cluster for good; "" if it never has


class Output(Struct, frozen=True, tag="output"):
    """A chunk of a command's output, sent as soon as it is printed."""

    text: str
    is_error: bool = False


class CommandExited(Struct, frozen=True, tag="ended"):
    """The command ended with this exit status."""

    status: int


class ClusterFiles(Struct, frozen=True, tag="files", kw_only=True):
    """The response to ReadFiles. `key` is base64-encoded, or "" if the user lacks permission."""

    cluster_conf: str
    key: str = ""


Answer = Greeting | Paired | NodeReport | Output | CommandExited | ClusterFiles | Acknowledged | Failure


class CallLine(Struct, frozen=True):
    """The envelope of one request line from a console."""

    v: int
    call: Call


class AnswerLine(Struct, frozen=True):
    """The envelope of one response line to a console."""

    v: int
    answer: Answer


class _SparseServiceStatus(ServiceStatus, frozen=True, kw_only=True, omit_defaults=True):
    """A row that is encoded without its default values, to keep a large report within REPORT_BYTES_MAX."""


def encode_call(call: Call) -> bytes:
    """Return the line for a call, newline included."""
    return json.encode(CallLine(PROTOCOL_VERSION, call)) + b"\n"


def encode_answer(answer: Answer) -> bytes:
    """Return the line for an answer, newline included."""
    line = json.encode(AnswerLine(PROTOCOL_VERSION, answer)) + b"\n"
    if (
        len(line) > REPORT_BYTES_MAX
        and isinstance(answer, NodeReport)
        and answer.status
        and answer.status.services
    ):
        rows = tuple(_SparseServiceStatus(**asdict(row)) for row in answer.status.services)
        answer = replace(answer, status=replace(answer.status, services=rows))
        return json.encode(AnswerLine(PROTOCOL_VERSION, answer)) + b"\n"
    return line


def decode_call(line: bytes) -> Call:
    """Read a console's line; raises UnreadableError on anything else."""
    return from_json(line, CallLine, bytes_max=LINE_BYTES_MAX).call


def decode_answer(line: bytes) -> Answer:
    """Read a node's line; raises UnreadableError on anything else."""
    return from_json(line, AnswerLine, bytes_max=LINE_BYTES_MAX).answer
