"""The event log: one line per cluster event, with its cause and the request behind it.

Cluster events derive from the replicated log and are identical on every node. Other events are observed by one node,
which reports them to the rest. An event has the same id wherever it is stored.
"""

from collections.abc import Callable, Iterable, Sequence
from enum import StrEnum

from msgspec import Struct, json

from standfast.decoding import UnreadableError, from_json

LINE_BYTES_MAX = 64 * 1024  # longest line that is read; ours are much shorter
DAY_MS = 24 * 3600 * 1000
PART_SUFFIX = ".ledger"  # files are named by day since 1970 and sequence number: 20810-1.ledger
PART_BYTES_MAX = 4 * 1024 * 1024  # a file is rotated at this size
GAP_FILE = "gap.json"  # exists while this node lacks the events from its absence
HEARTBEAT_FILE = "alive.json"  # rewritten every second while the daemon runs
STATES_FILE = "states.jsonl"  # the last state of each service and node from deleted files


DAEMON_STARTED = "daemon.started"  # after `took_ms` of downtime; `silent_ms` marks a power loss
EXEMPT = "exempt"  # the outcome of fence.victim and fence.awaited if nothing requires the fencing
WOKE = "daemon.woke"  # a node or its daemon was stalled for `silent_ms`
MISSED = "member.missed"  # an inquorate node lost contact with another machine
DAEMONLESS = "its daemon had ended before"  # a stored marker on a MISSED event; never reword it
PROBED = "power.probed"  # the fence device of a silent node did not report it as off
FOUND_OFF = "power.found-off"  # it did; the node's last packet came within the last `unsure_ms`
STARTED_ALONE = "start.alone"  # a service started while this node could not report it
FAILED_ALONE = "fail.alone"  # a service failed while this node could not report it
PARTS_STOP = "parts.stopping"  # some resources of a service stop for a new cluster.conf, or for a restart
REQUESTED_RESTART = "requested restart"  # the `detail` of a PARTS_STOP that an operator has asked for
DUPLICATE_STOPPED = "duplicate.stopped"  # a node has stopped a second instance of a resource
DUPLICATE_SUSPECTED = "duplicate.suspected"  # it has failed to stop one, or is not certain of it
PART_DOWN = "part.down"  # a resource of a running service failed and will restart in place
ENDPOINT_FAILED = "endpoint.failed"  # a running service does not serve its clients
ENDPOINT_CHECKED = "endpoint.checked"  # all its endpoints have been checked, and none shows an outage
GUEST_PAUSED = "paused by an I/O error"  # the `detail` of an ENDPOINT_FAILED that a guest's agent reports
PLANNED = "planned"  # the `outcome` of ENDPOINT_FAILED during a freeze or maintenance
UNCONFIRMED = "unconfirmed"  # the `outcome` of a start after which the service must still answer
PROBATION = "probation"  # likewise if it has no endpoint and must stay up; protocol 6 has UNCONFIRMED instead
EARLY_EXIT = "early exit"  # the `outcome` of a failure before the service had recovered from the previous one
RECOVERY_CONFIRMED = "recovery.confirmed"  # a service without an endpoint has stayed up
STANDBY_EVENTS = frozenset({"node.drained", "node.undrained"})
PARTS_RUN = "parts.started"  # all resources are running again
STOPPED_ALONE = "stop.alone"  # a service is stopping while this node cannot report it
CALL_RECEIVED = "operator.called"  # a daemon was asked for a change; see ledger/operator_calls.py
CALL_FAILED = "operator.call-failed"
WAIT_BEGAN = "wait.began"  # a stopped service cannot start; `cause` is the node or service that it waits for
WAIT_ENDED = "wait.ended"  # that obstacle is gone; `cause` is what removed it
RENAMED = "service.renamed"  # the service replaces `source`, which had the same resources
NODE_REMOVED = "config.node-removed"  # a new cluster.conf no longer has this node
INTERNAL_ERROR = "internal error"  # the `detail` of a daemon.ended line after a crash
ORDERLY_EXITS = (  # stored markers in the `text` of a daemon.ended line; never reword them
    "it left the cluster",
    "it received a shutdown signal",
    "it stopped during maintenance, and left its services running",
)
FOLDED = "failures.folded"  # replaces the events of a service that kept failing for the next `took_ms`
REPLICATION_CHANGED = "replication.changed"  # after a promotion, its `detail` says whether writes were lost
CHANGES_MISSING = "directory.behind"  # a copy has taken over without the last pass; the text names the period
NO_WRITE_LOST = "no acknowledged write was lost"  # a stored marker in that `detail`; never reword it
CLONE_RESIZED = "clone.resized"  # a new cluster.conf asks for `wanted` copies


class CauseKind(StrEnum):
    """The kinds of cause that an event can have; the cause's `subject` identifies the instance."""

    NODE = "node"  # it joined, failed, left or was drained
    REQUEST = "request"  # an operator's request, by ID
    CONFIG = "config"  # a version of cluster.conf
    SERVICE = "service"
    EVENT = "event"  # the line with this ID
    PREVIOUS = "previous"  # the service's previous state, whose operation continues; no subject
    FAILURE = "failure"  # the service itself failed, which is a root cause; no subject
    REQUIREMENT = (
        "requirement"  # a ban, an attribute or a rule has changed whether this node may run the service
    )
    PREFERENCE = "preference"  # this node has become a better place for the service


WAIT_FOR_ENABLE = "to be enabled"  # the `text` of the OPERATOR wait of a service that was stopped on request


class WaitKind(StrEnum):
    """The kinds of obstacle that keep a stopped service from starting."""

    MAINTENANCE = "maintenance"
    OPERATOR = "operator"  # it is frozen or stopped on request, or the services are locked
    NODE = "node"  # no node can run it
    SPARE = "spare"  # its clone has enough copies
    DEPENDENCY = "dependency"
    RETRY = "retry"
    FENCING = "fencing"
    PROBE = "probe"
    PROMOTION = "promotion"


class RequestKind(StrEnum):
    """The requests that readers tell apart, other than the operations on a service."""

    DRAIN = "drain"
    UNDRAIN = "undrain"
    RESTART_DAEMON = "restart-daemon"
    RECORD_FENCING = "record-fencing"  # the result of a fence agent that an operator ran, as in a drill
    RECORD_FAILED_FENCING = "record-failed-fencing"


class Requester(Struct, frozen=True, omit_defaults=True):
    """Who made a request. `origin` is how the user connected, such as "from 10.1.4.9". Unknown parts are ""."""

    user: str = ""
    origin: str = ""
    command: str = ""

    @property
    def caller(self) -> str:
        """The user and the origin."""
        return f"{self.user} {self.origin}" if self.origin else self.user

    @property
    def text(self) -> str:
        """The form of `LedgerLine.operator`, which earlier releases parse."""
        return f"{self.caller}: {self.command}" if self.command else self.caller


class Cause(Struct, frozen=True, array_like=True):
    """An event's cause: the latest earlier event on this subject. `kind` is a CauseKind or a later release's value."""

    kind: str
    subject: str


class RejectedNode(Struct, frozen=True, array_like=True):
    """A node that was considered for a service, and why it was not chosen."""

    node: str
    because: str


class LedgerLine(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry of the event log, with the event name and subject used by `standfast report --events`.

    `node` is where the event occurred, `operator` who requested it, and `told_by` its only observer ("" if all nodes
    saw it). It began unnoticed `silent_ms` earlier, or up to `unsure_ms` before that.
    """

    id: str
    at_ms: int  # Unix time, by the clock of the node that keeps the line
    event: str
    subject: str
    text: str = ""
    node: str = ""
    cause: Cause | None = None
    request: str = ""
    operator: str = ""
    previous: str = ""  # the value that the operator's request replaces
    words: str = ""  # output of the agent or device
    took_ms: int = 0
    silent_ms: int = 0
    unsure_ms: int = 0
    passed: tuple[RejectedNode, ...] = ()
    told_by: str = ""
    reason: str = ""  # the encoded Reason of a service's state or a node's loss; earlier releases have none
    # Earlier releases have none of the following; ledger/migration.py derives them from `text`.
    wait: str = ""  # a WaitKind or a later release's value
    wanted: int = 0  # of a copy: how many copies its clone should run
    source: str = ""  # the node that fences or that a guest migrates from, or a service's old name
    attempt: int = 0  # the number of a fencing attempt
    outcome: str = ""  # how a fencing ended, as in `Fencing.how`; the error code of a refusal
    detail: str = ""  # the substance of `text` or `words`: no observer's name, agent call or remedy
    requester: Requester | None = None  # the parts of `operator`
    operation: str = ""  # of a request: a service's Operation, a RequestKind, or "" for any other
    target: str = ""  # the node to which a request sends a service
    version: int = 0  # of the cluster.conf that was activated
    previous_version: int = 0  # of the one that it replaced
    result: str = ""  # of the failed agent call that `words` or `reason` quotes, without its output
    has_fields: bool = False  # an empty field is really empty, so the text is never parsed


class Gap(Struct, frozen=True, kw_only=True):
    """A period of absence for which this node has not received the events yet."""

    since_ms: int
    until_ms: int


def encode_line(line: LedgerLine) -> bytes:
    """Encode an event as one line of a log file."""
    return json.encode(line) + b"\n"


def read_lines(data: bytes) -> list[LedgerLine]:
    """Parse an event log file, skipping lines that are truncated (crash, full disk) or in a later release's format.

    The lines are returned as they are stored. To interpret them, use `read_events` of ledger/migration.py.
    """
    found: list[LedgerLine] = []
    for text in data.split(b"\n"):
        if text:
            try:
                found.append(from_json(text, _decoder, bytes_max=LINE_BYTES_MAX))
            except UnreadableError:
                continue
    return found


def parse_gap_file(data: bytes) -> Gap | None:
    """Parse the gap file; return None if it is corrupt."""
    try:
        return from_json(data, Gap, bytes_max=LINE_BYTES_MAX)
    except UnreadableError:
        return None


def make_log_file_name(day: int, number: int) -> str:
    """Return the name of the event log file with this day and sequence number."""
    return f"{day}-{number}{PART_SUFFIX}"


def select_log_files(
    names: Iterable[str], since_ms: int = 0, until_ms: int | None = None
) -> list[tuple[int, int]]:
    """Return the day and sequence number of the files that may cover the period, oldest first."""
    found: list[tuple[int, int]] = []
    for name in names:
        day, dash, number = name.removesuffix(PART_SUFFIX).partition("-")
        if name.endswith(PART_SUFFIX) and dash and _is_number(day) and _is_number(number):
            found.append((int(day), int(number)))
    last = None if until_ms is None else until_ms // DAY_MS
    return sorted(p for p in found if p[0] >= since_ms // DAY_MS and (last is None or p[0] <= last))


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= 9


def merge_log_lines(lines: Iterable[LedgerLine]) -> list[LedgerLine]:
    """Merge events from several sources, without duplicates and oldest first.

    The earliest timestamp of an event wins, because the other nodes may have been stalled.
    """
    by_id: dict[str, LedgerLine] = {}
    for line in lines:
        known = by_id.get(line.id)
        if known is None or line.at_ms < known.at_ms:
            by_id[line.id] = line
    return sorted(by_id.values(), key=lambda line: (line.at_ms, _parse_log_position(line.id)))


def find_last_index(
    lines: Sequence[LedgerLine], end: int, is_match: Callable[[LedgerLine], bool]
) -> int | None:
    """Return the index of the last matching line before the index `end`."""
    return next((n for n in range(end - 1, -1, -1) if is_match(lines[n])), None)


def _parse_log_position(name: str) -> tuple[int, ...]:
    """Return the log position in an event ID, which orders events with equal timestamps."""
    return tuple(int(part) for part in name.split(".") if part.isdecimal() and part.isascii())


_decoder: json.Decoder[LedgerLine] = json.Decoder(LedgerLine)
