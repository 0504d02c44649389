"""The faults and operator actions of a simulation. Each is plain data that can be printed and replayed."""

from enum import StrEnum

from msgspec import Struct

from standfast.devtools.simulation.shared_disk import PathFault
from standfast.ids import NodeId
from standfast.wire.operations import Operation


class Crash(Struct, frozen=True, tag=True):
    """A machine loses its power; it is switched on again `off_ms` later."""

    nodeid: NodeId
    off_ms: int


class CrashPrimary(Struct, frozen=True, tag=True):
    """Each machine that runs a primary loses its power for `off_ms`."""

    off_ms: int


class EraseDisk(Struct, frozen=True, tag=True):
    """A machine loses its power for `off_ms`, and its copy of the database, its durable store, or both."""

    nodeid: NodeId
    off_ms: int
    data: bool
    records: bool


class PowerCut(Struct, frozen=True, tag=True):
    """All machines lose their power at once; each is switched on again after its own time, in the order of node ids."""

    off_ms: tuple[int, ...]


class KillDaemon(Struct, frozen=True, tag=True):
    """A daemon is killed; it is started again `away_ms` later (0: never by itself)."""

    nodeid: NodeId
    away_ms: int


class KillAfterSteps(Struct, frozen=True, tag=True):
    """A daemon is killed after so many effects and event loop callbacks, and started again `away_ms` later."""

    nodeid: NodeId
    steps: int
    away_ms: int


class KillAllDaemons(Struct, frozen=True, tag=True):
    """All daemons are killed at once; each is started again after its own time, in the order of node ids."""

    away_ms: tuple[int, ...]


class ForceDown(Struct, frozen=True, tag=True):
    """`standfast node stop --force` kills a daemon and its servers, and leaves the mounts; `up` follows `away_ms` later."""

    nodeid: NodeId
    away_ms: int


class NotesLost(Struct, frozen=True, tag=True):
    """A machine's record of possibly running services is lost before the next daemon reads it."""

    nodeid: NodeId


class Freeze(Struct, frozen=True, tag=True):
    """All processes on a machine are suspended for `ms`."""

    nodeid: NodeId
    ms: int


class Cut(Struct, frozen=True, tag=True):
    """The nodes in `side` are partitioned from the others for `ms`."""

    side: tuple[NodeId, ...]
    ms: int


class CutLink(Struct, frozen=True, tag=True):
    """The link between two nodes is down for `ms`."""

    a: NodeId
    b: NodeId
    ms: int


class LossyLink(Struct, frozen=True, tag=True):
    """For `ms`, a machine's link loses `percent` of the packets in each direction, and its engine stalls all others.

    Requires watchdog leases, as does `ShutDown`.
    """

    nodeid: NodeId
    percent: int
    ms: int


class Unplugged(Struct, frozen=True, tag=True):
    """For `ms`, a machine's link is down, which its kernel detects. Requires `wires`, as do the next two
    faults.
    """

    nodeid: NodeId
    ms: int


class SwitchesApart(Struct, frozen=True, tag=True):
    """For `ms`, the line between the two machines' switches is broken: both have a link, one has the router."""

    ms: int


class RouterOff(Struct, frozen=True, tag=True):
    """For `ms`, the router is down; the machines can still reach each other."""

    ms: int


class ServiceDies(Struct, frozen=True, tag=True):
    """A service crashes. `service` counts from 0."""

    service: int


class ResourceBroken(Struct, frozen=True, tag=True):
    """For `ms`, no start of a service succeeds, wherever it is tried (`service` counts from 0)."""

    service: int
    ms: int


class Defect(Struct, frozen=True, tag=True):
    """Every `start`, `stop` or `promote` of a service fails on these nodes, for longer than any retry interval.

    A defect outlasts the other faults and the scenario's operations.
    """

    service: int
    nodeids: tuple[NodeId, ...]
    action: str


class CrashLoop(Struct, frozen=True, tag=True):
    """For `ms`, a service fails right after each start."""

    service: int
    ms: int


class InstanceDies(Struct, frozen=True, tag=True):
    """One of the services or copies on a node crashes, or silently loses its primary role."""

    nodeid: NodeId
    number: int


class RoleActionsFail(Struct, frozen=True, tag=True):
    """For `ms`, every `promote`, `demote` or `notify` on a node fails."""

    nodeid: NodeId
    action: str
    ms: int


class SetAttribute(Struct, frozen=True, tag=True):
    """A node's health check gets another result, or an operator sets a durable attribute. None deletes it."""

    nodeid: NodeId
    name: str
    value: str | None


class SetScore(Struct, frozen=True, tag=True):
    """The agents on a node report another promotion score from now on, or none."""

    nodeid: NodeId
    value: str | None


class Agents(StrEnum):
    """Which agent a machine has installed for one resource type."""

    OURS = "ours"
    NONE = "none"  # not installed
    PACEMAKERS = "pacemaker's"  # a third-party agent that requires Pacemaker


class AgentsDiffer(Struct, frozen=True, tag=True):
    """For `ms`, a machine has no agent for a part of its services, or one that cannot run here."""

    nodeid: NodeId
    agents: Agents
    ms: int


class AgentsFail(Struct, frozen=True, tag=True):
    """For `ms`, agents on a node fail, hang or are slow. Percentages."""

    nodeid: NodeId
    ms: int
    start_fails: int
    stop_fails: int
    hangs: int
    slow: int


class FencingFails(Struct, frozen=True, tag=True):
    """For `ms`, fence agents fail, take long, or report a failure although the power is off. Percentages."""

    ms: int
    fails: int
    slow: int
    lies: int = 0


class Ask(Struct, frozen=True, tag=True):
    """An operator requests a service operation on a node."""

    nodeid: NodeId
    operation: Operation
    service: int
    target: NodeId | None
    permanent: bool = False


class AskOverride(Struct, frozen=True, tag=True):
    """An operator overrides fencing for each victim seen to be powered off, or mistakenly for a healthy node."""

    nodeid: NodeId
    mistaken: NodeId | None = None


class AskVotes(Struct, frozen=True, tag=True):
    """An operator changes votes (`expected`, `votes`), removes a node (`remove`) or kills it (`kill`) for
    `ms`.

    Expected votes are lowered only if all absent nodes are powered off.
    """

    nodeid: NodeId
    what: str
    number: int
    target: NodeId
    ms: int


class UpdateFile(Struct, frozen=True, tag=True):
    """An operator proposes a new configuration in which `service` is changed (or added, or removed)."""

    nodeid: NodeId
    service: int
    kind: str  # change, add, remove, touch; replication: switch between the synchronous settings


class Restructure(Struct, frozen=True, tag=True):
    """An operator proposes a configuration with the structural edits that `seed` draws."""

    nodeid: NodeId
    seed: int


class Edit(StrEnum):
    """A change to one service."""

    PRIMARIES = "primaries"  # another number of primaries
    DOMAIN = "domain"  # a new restricted failover domain
    ON_FAIL = "on_fail"
    HARD_RECOVERY = "hardrecovery"
    RENAME = "rename"
    BAD_CHANGE = "bad change"  # a resource gets a value with which no start succeeds
    TYPO = "typo"  # a new resource, whose agent rejects every action
    FAILBACK_DELAY = "failback_delay"  # with a new failover domain that prefers one node
    REQUIRES = "requires"  # from fencing to quorum, or back


class EditService(Struct, frozen=True, tag=True):
    """An operator proposes a configuration in which one service is changed; `seed` draws the new value."""

    nodeid: NodeId
    service: int
    edit: Edit
    seed: int


class BanService(Struct, frozen=True, tag=True):
    """An operator bans a service or its primary role from `target`, or clears that ban if it exists."""

    nodeid: NodeId
    service: int
    target: NodeId
    is_for_primary: bool


class Drain(Struct, frozen=True, tag=True):
    """An operator drains or undrains the node `target`."""

    nodeid: NodeId
    target: NodeId
    drained: bool


class Maintain(Struct, frozen=True, tag=True):
    """An operator turns maintenance mode on, or off with --force."""

    nodeid: NodeId
    is_on: bool


class StopCluster(Struct, frozen=True, tag=True):
    """An operator requests a full stop."""

    nodeid: NodeId


class StartCluster(Struct, frozen=True, tag=True):
    """An operator cancels a full stop, if there is one, and starts the daemons that have exited."""

    nodeid: NodeId


class AbandonRequests(Struct, frozen=True, tag=True):
    """The commands on a node that wait for a freeze, an unfreeze or a change of maintenance mode are killed."""

    nodeid: NodeId


class MoveByHand(Struct, frozen=True, tag=True):
    """During maintenance, an operator stops a service and starts it on `target`."""

    service: int
    target: NodeId


class SwapFile(Struct, frozen=True, tag=True):
    """A machine loses its power, and boots `off_ms` later with a file that is `versions` newer (or older) than its own."""

    nodeid: NodeId
    off_ms: int
    versions: int


class LeaveOrderly(Struct, frozen=True, tag=True):
    """A node leaves cleanly and is restarted `away_ms` later."""

    nodeid: NodeId
    away_ms: int


class ShutDown(Struct, frozen=True, tag=True):
    """All machines are shut down, each after its own delay, and started again after `off_ms`.

    Meanwhile, each running resource on the `slow` machines needs `stop_ms` to stop.
    """

    delays_ms: tuple[int, ...]
    slow: tuple[NodeId, ...]
    stop_ms: int
    off_ms: int


class ClockJumps(Struct, frozen=True, tag=True):
    """A machine's monotonic clock changes its offset and speed (per mille)."""

    nodeid: NodeId
    offset_ms: int
    per_mille: int


class DiskFull(Struct, frozen=True, tag=True):
    """For `ms`, nothing can be written on a machine."""

    nodeid: NodeId
    ms: int


class Stranger(Struct, frozen=True, tag=True):
    """For `ms`, a machine that is not in the configuration starts a daemon again and again."""

    ms: int


class WrongName(Struct, frozen=True, tag=True):
    """A daemon is killed, and started for `ms` with another node's name, or with another cluster's file."""

    nodeid: NodeId
    ms: int
    of_cluster: bool


class SecondDaemon(Struct, frozen=True, tag=True):
    """A second daemon starts with the ID of a running node."""

    nodeid: NodeId


class Corrupt(Struct, frozen=True, tag=True):
    """A daemon's replicated state is silently corrupted."""

    nodeid: NodeId


class Moment(StrEnum):
    """The event that triggers a fault: an entry is sent, or a task starts or finishes."""

    HELLO = "Hello"
    OPEN = "Open"
    SNAPSHOT = "Snapshot"
    INVENTORY = "Inventory"
    REQUEST = "Request"
    BARRIER = "Barrier"
    BEGIN_EPOCH = "BeginEpoch"
    DECLARE_VICTIM = "DeclareVictim"
    EVICT = "Evict"
    BEGIN_FENCING = "BeginFencing"
    ACTIVATE_CONFIG = "ActivateConfig"
    FINISH_DISTRIBUTION = "FinishDistribution"
    BEGIN_LEAVE = "BeginLeave"
    OVERRIDE = "Override"
    START = "Start"
    STOP = "Stop"
    SETTLE = "Settle"
    RAN = "Ran"
    FAILED = "Failed"
    GONE = "Gone"
    CLEARED = "Cleared"
    FENCE_RESULT = "FenceResult"
    CONFIG_WRITTEN = "ConfigWritten"
    EPOCH_KEPT = "EpochKept"
    VACANT = "Vacant"
    START_SERVICE = "StartService"
    STOP_SERVICE = "StopService"
    START_ATTEMPT = "StartAttempt"
    WRITE_CONFIG = "WriteConfig"
    KEEP_EPOCH = "KeepEpoch"
    TAKE_INVENTORY = "TakeInventory"
    DAEMON_UP = "DaemonUp"
    SERVICE_STARTED = "ServiceStarted"
    SERVICE_STOPPED = "ServiceStopped"
    POWERED_OFF = "PoweredOff"
    ANSWER_REQUEST = "AnswerRequest"
    AGENT_CALLED = "AgentCalled"


class Whom(StrEnum):
    """The node that a triggered fault affects."""

    ACTOR = "actor"  # the node that caused the event
    SUBJECT = "subject"  # the event's subject, or the actor if there is none
    OTHER = "other"  # the lowest machine that is neither


class Blow(StrEnum):
    """The effect of a triggered fault."""

    CRASH = "crash"
    KILL = "kill"
    FREEZE = "freeze"
    CUT_OFF = "cut off"
    SERVICES_DIE = "services die"  # all services on the node crash
    UPDATE = "update"  # an operator proposes a new configuration there
    RELOCATE = "relocate"  # an operator requests relocation of the first service on the node


class LosePrimary(Struct, frozen=True, tag=True):
    """Each machine that runs a primary is paused, is isolated, or loses its daemon or its power for `ms`."""

    blow: Blow
    ms: int


class HangPrimaryDisk(Struct, frozen=True, tag=True):
    """The data disk of each primary hangs for `ms`: its checks fail, and it can be neither demoted nor stopped.

    The server keeps accepting writes, as if the disk resumed at the worst moments.
    """

    ms: int
    stop_hangs: bool = False  # otherwise it fails at once
    affects_followers: bool = False  # they cannot be stopped on that machine either


class Aimed(Struct, frozen=True, tag=True):
    """A fault that ignores `skip` trigger events, fires `wait_ms` after the next one, and lasts `ms`."""

    moment: Moment
    skip: int
    whom: Whom
    wait_ms: int
    blow: Blow
    ms: int


class FenceDisksFail(Struct, frozen=True, tag=True):
    """The paths from some nodes to some fence disks are impaired."""

    nodeids: tuple[NodeId, ...]
    disks: tuple[int, ...]
    how: PathFault
    ms: int


class ChangeFenceDisks(Struct, frozen=True, tag=True):
    """An operator configures other fence disks, or with none a watchdog lease."""

    nodeid: NodeId
    disks: tuple[int, ...]


class QuorumDiskFails(Struct, frozen=True, tag=True):
    """The paths from some nodes to the quorum disk are impaired."""

    nodeids: tuple[NodeId, ...]
    how: PathFault
    ms: int


class QdiskdStalls(Struct, frozen=True, tag=True):
    """qdiskd is suspended on some nodes, while everything else runs."""

    nodeids: tuple[NodeId, ...]
    ms: int


class HeuristicFails(Struct, frozen=True, tag=True):
    """The quorum disk score of some nodes is too low."""

    nodeids: tuple[NodeId, ...]
    ms: int


MachineFault = (
    Crash
    | CrashPrimary
    | LosePrimary
    | EraseDisk
    | PowerCut
    | KillDaemon
    | KillAfterSteps
    | KillAllDaemons
    | ForceDown
    | NotesLost
    | Freeze
    | SwapFile
    | ClockJumps
    | DiskFull
    | Corrupt
)
NetworkFault = (
    Cut | CutLink | LossyLink | Unplugged | SwitchesApart | RouterOff | Stranger | WrongName | SecondDaemon
)
ServiceFault = (
    CrashLoop
    | Defect
    | ServiceDies
    | InstanceDies
    | RoleActionsFail
    | HangPrimaryDisk
    | ResourceBroken
    | AgentsDiffer
    | AgentsFail
    | SetAttribute
    | SetScore
)
DeviceFault = FencingFails | FenceDisksFail | QuorumDiskFails | QdiskdStalls | HeuristicFails
OperatorAction = (
    Ask
    | AskOverride
    | AskVotes
    | UpdateFile
    | Restructure
    | EditService
    | Drain
    | LeaveOrderly
    | ShutDown
    | BanService
    | ChangeFenceDisks
    | Maintain
    | StopCluster
    | StartCluster
    | AbandonRequests
    | MoveByHand
)
Fault = MachineFault | NetworkFault | ServiceFault | DeviceFault | OperatorAction | Aimed


class RestartDaemons(Struct, frozen=True, tag=True):
    """These daemons restart at once, each after its own time. The run is compared with one that skips the restart.

    `variant` selects the pause that follows, and the random delays of agents from then on.
    """

    nodeids: tuple[NodeId, ...]
    away_ms: tuple[int, ...]
    is_skipped: bool = False
    variant: int = 0


class ManualWork(StrEnum):
    """What an operator does while the cluster does not manage a service."""

    NOTHING = "nothing"
    SWITCH = "switch"  # a switchover of its primary, or in maintenance mode a move of the service
    STOP_PART = "stop part"  # stop one of its resources
    RESTART_DAEMONS = "restart daemons"
    ABANDON = "abandon"  # ask to resume while a daemon is away, and kill that command


class Suspend(Struct, frozen=True, tag=True):
    """An operator freezes a service or enters maintenance mode, works by hand, and resumes management."""

    nodeid: NodeId
    service: int
    target: NodeId
    is_freeze: bool
    work: ManualWork


class MaintainNode(Struct, frozen=True, tag=True):
    """An operator puts `target` into maintenance or standby, and ends that after a fault."""

    nodeid: NodeId
    target: NodeId
    is_standby: bool
    fault: Crash | Cut | KillAllDaemons | LeaveOrderly


class RollBack(Struct, frozen=True, tag=True):
    """An operator gives a service a value with which no start succeeds, and then restores the previous file."""

    nodeid: NodeId
    service: int


class ConfirmStop(Struct, frozen=True, tag=True):
    """An operator stops by hand what the cluster has failed to stop, and confirms that."""

    nodeid: NodeId


class ReplaceNode(Struct, frozen=True, tag=True):
    """An operator removes a node, or restores a file that omits it while it runs, and later adds it again."""

    nodeid: NodeId
    by_restore: bool
    confirms_off: bool = (
        False  # after the restore, the operator powers the node off and overrides its fencing
    )


IdleOperation = Fault | RestartDaemons | Suspend | MaintainNode | RollBack | ConfirmStop | ReplaceNode
"""What may happen to an idle cluster."""
