"""Reading the end of a service's logs on any node."""

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.wire.readiness import ResourceToCheck

LOG_READER = "standfast.agents.log_reader"  # the module that the daemon runs
LINES_DEFAULT = 50
LINES_MAX = 1000  # of each log
LOGS_BYTES_MAX = 128 * 1024  # of all logs on one node, which travel through the ordered log
READ_S_MAX = 15.0
LOGS_NODE_S_MAX = READ_S_MAX + 5  # how long a daemon waits for another node's answer
LOGS_CALL_S_MAX = LOGS_NODE_S_MAX + 5  # how long a command waits for its daemon


class GetLogs(Struct, frozen=True, tag="read-logs", kw_only=True):
    """Ask for the last `lines` of each log that a configured service has on a node."""

    service: ServiceName
    nodename: str
    lines: int = LINES_DEFAULT


class LogRequest(Struct, frozen=True):
    """The input of the log reader. The resources come from the node's own configuration, never from the caller."""

    service: ServiceName
    resources: tuple[ResourceToCheck, ...]
    lines: int


class ResourceLog(Struct, frozen=True):
    """The end of one log, as printable text without secrets. `resource` is TYPE:NAME, or "" for the whole service."""

    resource: str
    source: str  # a path, or another description
    lines: tuple[str, ...] = ()
    error: str = ""


class NodeLogs(Struct, frozen=True, tag="node-logs", kw_only=True):
    """The answer to GetLogs. Empty logs are omitted."""

    node: str = ""
    logs: tuple[ResourceLog, ...] = ()
    error: str = ""


class LogsOutput(Struct, frozen=True):
    """The JSON output of `standfast service logs`."""

    service: ServiceName
    nodes: tuple[NodeLogs, ...]
