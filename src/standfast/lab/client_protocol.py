"""The protocol between clients and the lab supervisor: one JSON record per message, plus descriptors for Execute."""

from enum import StrEnum

from msgspec import Struct, json

from standfast.decoding import from_json

MESSAGE_BYTES_MAX = 192 * 1024  # longest message either way; a longer command line is refused


class PowerState(StrEnum):
    """The power state of a machine."""

    ON = "on"
    OFF = "off"
    FROZEN = "frozen"


class DaemonAction(StrEnum):
    """An action on a node's daemon that leaves the machine running."""

    START = "start"
    STOP = "stop"  # SIGTERM
    KILL = "kill"  # SIGKILL


class DiskState(StrEnum):
    """How a shared disk responds to one node."""

    HEALTHY = "healthy"
    FAILED = "failed"
    HUNG = "hung"
    SLOW = "slow"  # cache flushes are delayed


class GetStatus(Struct, frozen=True, tag="status"):
    """Request the status of the lab."""


class Execute(Struct, frozen=True, tag="execute", kw_only=True):
    """Run a command on a machine.

    The message carries four descriptors: standard input, output and error, and a socket for status reports.
    With `terminal`, the first three are a pseudo-terminal that becomes the command's controlling terminal.
    """

    machine: str
    arguments: tuple[str, ...]
    environment: tuple[tuple[str, str], ...]
    directory: str
    terminal: bool


class PowerOffNode(Struct, frozen=True, tag="kill"):
    """Power off a node immediately."""

    node: str


class Freeze(Struct, frozen=True, tag="freeze"):
    """Suspend all processes of a node."""

    node: str


class Thaw(Struct, frozen=True, tag="thaw"):
    """Resume a frozen node."""

    node: str


class PowerOn(Struct, frozen=True, tag="power-on"):
    """Switch a node on and wait until it has booted."""

    node: str


class OperateDaemon(Struct, frozen=True, tag="daemon"):
    """Start, stop or kill a node's daemon. The reply is sent on completion."""

    node: str
    action: DaemonAction


class CutLink(Struct, frozen=True, tag="cut"):
    """Break the link between two machines."""

    one: str
    other: str


class RestoreLinks(Struct, frozen=True, tag="heal"):
    """Restore all links."""


class SetDiskState(Struct, frozen=True, tag="disk"):
    """Inject or end a fault on a node's path to a shared disk. Disks are numbered from 1; None selects all."""

    node: str
    state: DiskState
    disk: int | None


class GetAddressHistory(Struct, frozen=True, tag="addresses"):
    """Request all address changes since the lab started."""


class ShutDownLab(Struct, frozen=True, tag="down"):
    """Remove the lab."""


Call = (
    GetStatus
    | Execute
    | PowerOffNode
    | Freeze
    | Thaw
    | PowerOn
    | OperateDaemon
    | CutLink
    | RestoreLinks
    | SetDiskState
    | GetAddressHistory
    | ShutDownLab
)


class Done(Struct, frozen=True, tag="done"):
    """The reply to a successful request."""


class Refused(Struct, frozen=True, tag="refused"):
    """The reply to a rejected request, with the reason and a `code` from docs/reference/errors.md."""

    text: str
    code: str


class MachineStatus(Struct, frozen=True, kw_only=True):
    """The status of one machine. `daemon_pid` is in the machine's PID namespace, or None without a daemon."""

    name: str
    nodeid: int | None
    power: PowerState
    daemon_pid: int | None
    addresses: tuple[str, ...]


class LabStatus(Struct, frozen=True, tag="lab-status", kw_only=True):
    """The status of the lab. `fallback` is the reason why namespaces are unavailable, or ""."""

    directory: str
    machines: tuple[MachineStatus, ...]
    cuts: tuple[tuple[str, str], ...]
    fallback: str


class AddressEventKind(StrEnum):
    """The type of an address event."""

    ADDED = "added"
    REMOVED = "removed"
    POWERED_OFF = "powered off"  # all addresses of the node are released
    LOST_TRACK = "lost track"  # the kernel dropped events, so the history is incomplete


class AddressEvent(Struct, frozen=True, kw_only=True):
    """One address change. `address` is "" if the change affects all addresses of the node.

    `at_ms` is monotonic time and `unix_ms` is Unix time, both in milliseconds.
    """

    at_ms: float
    unix_ms: float
    node: str
    change: AddressEventKind
    address: str


class AddressHistory(Struct, frozen=True, tag="addresses"):
    """The answer to GetAddressHistory, in the order in which the kernel made the changes."""

    events: tuple[AddressEvent, ...]


Answer = Done | Refused | LabStatus | AddressHistory


class CommandStarted(Struct, frozen=True, tag="began"):
    """The command has started. `pid` is in the machine's PID namespace."""

    pid: int


class CommandExited(Struct, frozen=True, tag="ended"):
    """The command has exited. A negative status is the signal that killed it."""

    status: int


class CommandStartFailed(Struct, frozen=True, tag="not-begun"):
    """The command could not be started; `status` is what a shell would return, 126 or 127."""

    status: int
    text: str


Report = CommandStarted | CommandExited | CommandStartFailed


class Signal(Struct, frozen=True, tag="signal"):
    """The client asks the machine to send the command's process group a signal."""

    number: int


_calls: json.Decoder[Call] = json.Decoder(Call)
_answers: json.Decoder[Answer] = json.Decoder(Answer)
_reports: json.Decoder[Report] = json.Decoder(Report)


def decode_signal(data: bytes) -> Signal:
    """Decode a signal request. Raises UnreadableError."""
    return from_json(data, Signal, bytes_max=MESSAGE_BYTES_MAX)


def decode_call(data: bytes) -> Call:
    """Decode a client's request. Raises UnreadableError."""
    return from_json(data, _calls, bytes_max=MESSAGE_BYTES_MAX)


def decode_answer(data: bytes) -> Answer:
    """Decode the supervisor's reply. Raises UnreadableError."""
    return from_json(data, _answers, bytes_max=MESSAGE_BYTES_MAX)


def decode_command_status(data: bytes) -> Report:
    """Decode a command's status report. Raises UnreadableError."""
    return from_json(data, _reports, bytes_max=MESSAGE_BYTES_MAX)
