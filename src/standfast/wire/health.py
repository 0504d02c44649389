"""The health model: the conditions of services and nodes, the warnings of each node, and the cluster's problems.

Records carry the values of the string enumerations as plain strings, so a later release can add more.
"""

from enum import IntEnum, StrEnum

from msgspec import Struct

STALLED = "daemon.stalled"  # a ledger event; the stall began `unsure_ms` before it
STALL_MS_MIN = 1000  # shorter stalls are not recorded
REBOOT_S_MAX = 300  # how long a node that has left cleanly may stay away without an alert


class Check(StrEnum):
    """The kinds of health warning."""

    QUORUM_DEVICE = "quorum-device"
    LINK = "link"
    NETWORK = "network"
    NETWORK_PATH = "network-path"
    HEALTHCHECK = "healthcheck"
    MANAGER = "rgmanager"
    AGENTS = "agents"
    DISK_FAILURE = "disk-failure"
    DISK_SLOW = "disk-slow"
    CLOCK = "clock"
    STORAGE = "storage"
    DISK_SPACE = "disk-space"
    SHARED_ROOT = "shared-root"
    INTERNAL_ERROR = "internal-error"
    DAMAGED_FILE = "damaged-file"
    LOG_LOSS = "log-loss"
    KEY = "key"
    COROSYNC_SETTINGS = "corosync-settings"
    CONFIG_DRIFT = "config-drift"
    CONFIG_STORAGE = "config-storage"
    CONFIG_PENDING = "config-pending"
    DNS = "dns"
    NAMES = "names"
    PROGRAMS = "programs"
    PACEMAKER_COMMANDS = "pacemaker-commands"
    RESTART = "restart"
    START_AT_BOOT = "start-at-boot"
    UNIT_GUARD = "unit-guard"
    ALERT_DELIVERY = "alert-delivery"
    ALERT_SERVICE = "alert-service"


ADVISORY = frozenset({Check.NAMES, Check.PACEMAKER_COMMANDS, Check.RESTART, Check.START_AT_BOOT})
"""Checks whose warnings are displayed but do not send an alert."""

IMPAIRING = frozenset(
    {
        Check.NETWORK,
        Check.AGENTS,
        Check.DISK_FAILURE,
        Check.DISK_SLOW,
        Check.CLOCK,
    }
)
"""Checks whose warnings make their node impaired, and thus the last choice for new work."""


class OverdueAction(StrEnum):
    """The labels of warnings about an agent call of a service."""

    MONITOR = "monitor-overdue"  # it has not answered
    START = "start-overdue"  # it waits, because another machine answers for its address
    STOP = "stop-overdue"  # the node has long lacked the resources to run it


class WarningFields(Struct, frozen=True, omit_defaults=True):
    """What a warning says, as the check that found it describes it."""

    problem: str
    remedy: str = ""
    link: int = 0  # the number of the link that is down, if there are `peers`
    peers: tuple[str, ...] = ()  # the nodes that this link does not reach
    storage_kind: str = ""  # with `storage_name`, the item of the node's storage report that has the problem
    storage_name: str = ""
    blocks_store: bool = False  # the state directory is full, so the next write of the store may fail

    @property
    def text(self) -> str:
        """The problem and its remedy as one text."""
        return join_remedy(self.problem, self.remedy) if self.remedy else self.problem


class HealthWarning(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One warning about a node. `check` is "" if it was relayed by a release that does not label warnings."""

    node: str
    check: str
    text: str
    fields: WarningFields | None = None

    @property
    def line(self) -> str:
        """The warning as `standfast status` prints it."""
        return f"{self.node}: {self.text}"


class ServiceCondition(StrEnum):
    """What a service or a copy is really doing. Its RHCS state says only what the cluster has recorded."""

    RUNNING = "running"
    STARTING = "starting"
    STOPPING = "stopping"
    STOPPED = "stopped"  # it should run, but does not; also an idle copy
    DISABLED = "disabled"
    FAILED = "failed"  # it could not be stopped, or is blocked
    WAITING = "waiting"  # for fencing, a dependency or its first probe
    UNKNOWN = "unknown"  # there is no quorum, it cannot be checked, or its node is absent during maintenance


class NodeCondition(StrEnum):
    """The state of a node."""

    ONLINE = "online"
    OFFLINE = "offline"
    LOST = "lost"  # not yet fenced
    STANDBY = "standby"
    MAINTENANCE = "maintenance"


class CauseKind(StrEnum):
    """Why a service is not running, or only in part."""

    FAILURE = "failure"  # of an agent's action
    FENCING = "fencing"  # `node` must be fenced first
    PROBE = "probe"  # a node has not reported whether the service runs there; `node` is set if it is overdue
    DEPENDENCY = "dependency"  # `service` must run first
    STARTUP = "startup"  # it has never run, and other services are still starting
    IMPAIRMENT = "impairment"  # `node` is impaired, and blocks its start, stop or probe
    ADDRESS = "address"  # its start on `node` waits, because another machine answers for its address
    UNCHECKED = "unchecked"  # it was started on `node`, but its monitor cannot run or does not answer
    UNORDERED_STOP = "unordered-stop"  # `node` is completing a stop that the cluster has not ordered
    FROZEN = "frozen"  # it is frozen, and its status check fails on `node`
    OTHER = "other"


class Cause(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Why a service is not running, or only in part. `text` is one clause: for a failure, the agent's message."""

    kind: str
    text: str
    node: str = ""
    service: str = ""
    action: str = ""  # the agent's action that failed, such as "stop"
    resource_type: str = ""
    resource: str = ""
    is_unproven: bool = False  # a follower has failed that has never started with its definition
    public_text: str = ""  # `text` for every local user, without a program's output; "" if there is none


class AgentFailure(Struct, frozen=True, kw_only=True):
    """The failed agent call that a node's report about a service is about."""

    text: str  # of that report; the fields apply to any reason that quotes it
    action: str
    resource_type: str
    resource: str
    result: str  # such as "returned 1 (generic error)", and how the resource's process ended
    agent_message: str  # and what the node has added, such as how a process ended; may be ""

    def to_cause(self, node: str) -> Cause:
        """Return this failure on `node` as a cause, with the agent's message or else the result of the call."""
        return Cause(
            kind=CauseKind.FAILURE.value,
            text=self.agent_message or self.public_text,
            node=node,
            action=self.action,
            resource_type=self.resource_type,
            resource=self.resource,
            public_text=self.public_text,
        )

    @property
    def public_text(self) -> str:
        """The failed call and its result, without the agent's message."""
        return f"{self.action} of the {self.resource_type} resource {self.result}"


class FencingPhase(StrEnum):
    """How far the fencing of a lost node has come."""

    PENDING = "pending"  # a delay is running, or the cluster has no quorum
    RUNNING = "running"
    FAILED = "failed"  # and is retried
    MANUAL = "manual"  # only an operator can end it
    SUSPENDED = "suspended"  # by maintenance mode


class FencingProgress(Struct, frozen=True, kw_only=True):
    """The fencing of a lost node. `cause` is why the last attempt failed, or else why the node is lost."""

    phase: str
    cause: str
    failures: int = 0
    device: str = ""  # that failed last
    is_expelled: bool = False  # its daemon has killed its services and exited
    is_exempt: bool = False  # it has no fence method, and nothing requires one
    blocked_address: str = ""  # a service of only virtual IPs that waits for it, if it has no fence method
    remedy: Remedy | None = None  # ends the wait of a node that defers the fencing


class Severity(IntEnum):
    """The severity of a problem, worst first. Webhooks use names: 0 is "down", 1 "danger" and 2 "hint"."""

    DOWN = 0  # a service is unavailable, or data is unprotected
    DANGER = 1  # the next failure will cause an outage
    HINT = 2  # not urgent, or planned; never triggers an alert


class ProblemKind(StrEnum):
    """The kinds of problem."""

    NO_QUORUM = "no-quorum"
    QUORUM_AT_RISK = "quorum-at-risk"
    MAINTENANCE = "maintenance"
    FULL_STOP = "full-stop"
    SERVICES_LOCKED = "services-locked"
    NODE_LOST = "node-lost"
    FENCING_FAILED = "fencing-failed"
    NODE_OFFLINE = "node-offline"
    NODE_STANDBY = "node-standby"
    NODE_MAINTENANCE = "node-maintenance"
    FENCE_DEVICE_FAILED = "fence-device-failed"
    FENCE_DEVICE_MISSING = "fence-device-missing"
    FENCE_DEVICE_UNTESTED = "fence-device-untested"
    ENDPOINT_FAILED = "endpoint-failed"
    ENDPOINT_UNCERTAIN = "endpoint-uncertain"
    RESOURCE_DEGRADED = "resource-degraded"
    SERVICE_FAILED = "service-failed"
    SERVICE_STOPPED = "service-stopped"
    SERVICE_RECOVERING = "service-recovering"
    SERVICE_WAITING = "service-waiting"
    SERVICE_DEGRADED = "service-degraded"
    SERVICE_DISABLED = "service-disabled"
    SERVICE_FROZEN = "service-frozen"
    SERVICE_UNSTABLE = "service-unstable"
    SERVICE_NOT_READY = "service-not-ready"
    FILE_DIFFERS = "file-differs"
    CERTIFICATE_EXPIRES = "certificate-expires"
    REPLICATION = "replication"
    STORAGE = "storage"
    LINK = "link"
    ROLLOUT = "rollout"
    OVERRIDE = "override"  # a safeguard is set aside, and the operator must ensure what it did
    WARNING = "warning"


class RemedyOperation(StrEnum):
    """The operations that remedy problems, each named as its `standfast` command."""

    CLEANUP = "service cleanup"
    CHECK_READINESS = "service check"
    COPY_FILES = "service copy-files"
    ENABLE = "service enable"
    DISABLE = "service disable"
    REPAIR = "service repair"
    UNFREEZE = "service unfreeze"
    UNLOCK = "service unlock"
    CONFIRM_FENCING = "fence confirm"
    FENCE_NODE = "fence node"
    CHECK_FENCING = "fence check"
    DRILL_FENCING = "fence drill"
    START_CLUSTER = "cluster start"
    START_NODE = "node start"
    UNSTANDBY = "node unstandby"
    END_NODE_MAINTENANCE = "node maintenance off"
    END_MAINTENANCE = "cluster maintenance off"


class Remedy(Struct, frozen=True):
    """An operation, and the services (by their full names) or nodes to apply it to."""

    operation: str
    targets: tuple[str, ...] = ()
    node: str = ""  # on which it must run; "" for any

    @property
    def command(self) -> tuple[str, ...]:
        """The words of the command."""
        return (
            "standfast",
            *self.operation.split(),
            *(target.removeprefix("service:") for target in self.targets),
        )


class Place(Struct, frozen=True):
    """The console page, and the item on it, where a problem can be fixed."""

    page: str  # "nodes", "services", "fencing", "storage", "configuration"
    name: str = ""  # of the node, service or device; "": the page as a whole


class Acknowledgement(Struct, frozen=True, kw_only=True):
    """An operator's note that a problem is known. It applies until a Unix time, unless the problem gets worse."""

    problem: str  # its key
    reason: str
    until_s: int
    severity: Severity  # with `extent` and `kind`, that of the problem when it was acknowledged
    extent: int
    kind: str = ""


class Problem(Struct, frozen=True, kw_only=True):
    """One root cause, with what it affects and its remedy. `text`, `cure` and `about` repeat other fields."""

    severity: Severity
    text: str  # the whole problem as one line
    place: Place
    cure: tuple[str, ...] = ()  # a command with the aim of `remedy` that every release knows, if any
    cure_node: str = ""  # the node on which to run the command; "" for any
    about: str = ""  # distinguishes problems with the same location
    key: str = ""  # unique in a cluster, and unchanged while the problem lasts, even if its kind changes
    kind: str = ProblemKind.WARNING.value
    subject: str = ""  # for display, such as "mail", "vapp2" or "12 services"; "" for the whole cluster
    subjects: tuple[str, ...] = ()  # the full names of the services or nodes that have the problem
    state: str = ""  # such as "stop failed on vapp2"
    cause: str = ""  # such as "target is busy"
    public_cause: str = ""  # replaces `cause` for those who may not read a program's output
    action: str = ""  # the agent's action whose failure is the cause, such as "stop"
    node: str = ""  # where it happened
    since_s: int = 0  # Unix time; 0 if unknown
    planned: bool = False  # an operator intends it
    affected: tuple[str, ...] = ()  # other services that are down or degraded as a result
    risk: str = ""  # what else follows from it, such as "one more node failure would lose quorum"
    advice: str = ""  # what to do by hand, before `remedy` or instead of it
    remedy: Remedy | None = None
    acknowledgement: Acknowledgement | None = None  # with one, it raises no alert
    grace_s: int = 0  # it may be routine, such as a reboot, and raises an alert only if it lasts this long

    @property
    def extent(self) -> int:
        """The number of services and nodes that have the problem or are affected."""
        return len(self.subjects) + len(self.affected)

    @property
    def urgency(self) -> Severity:
        """The severity for the cluster's overall health. An acknowledged risk does not count, but an outage does."""
        return Severity.HINT if self.acknowledgement and self.severity is Severity.DANGER else self.severity

    @property
    def headline(self) -> str:
        """The subject and its state, such as "mail: stop failed on vapp2"."""
        return ": ".join(filter(None, (self.subject, self.state))) if self.state else self.text


def join_remedy(problem: str, remedy: str) -> str:
    """Return a problem and its remedy as one text. Released nodes send and store this layout."""
    return f"{problem}; {remedy}"


def decode_agent_message(line: str) -> WarningFields:
    """Decode a warning or error of a built-in agent. Agents are processes, and write `PROBLEM` or `PROBLEM; REMEDY`."""
    return WarningFields(*split_remedy(line))


def decode_fields(text: str, fields: WarningFields | None) -> WarningFields:
    """Return the fields that come with a text, or else those of its layout, `PROBLEM` or `PROBLEM; REMEDY`."""
    return WarningFields(*split_remedy(text)) if fields is None else fields


def split_remedy(text: str) -> tuple[str, str]:
    """Return the problem and the remedy from a text in the layout of `join_remedy`."""
    return text.partition("; ")[::2]
