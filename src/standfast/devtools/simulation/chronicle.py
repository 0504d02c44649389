"""The ground-truth history of a run, against which the rules are checked.

Steps describe machines, agents, disks and operators, not a daemon's view of them. The exceptions exist to be compared
between nodes, or to date what the cluster knew. Times are in virtual milliseconds.
"""

from enum import StrEnum

from msgspec import Struct

from standfast.cluster.locks.table import Claim
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.conf.model import Cluster, Service
from standfast.ids import NodeId, ServiceName
from standfast.resources.agent_call import AgentOperation
from standfast.wire.health import Problem
from standfast.wire.operations import Code

Point = tuple[int, int, int]
"""A log position: the epoch, the view in which it began, and the index."""


class ActualState(StrEnum):
    """The actual state of a service on a machine. A fully stopped service has none."""

    WHOLE = "whole"
    PART = "part"  # a start or stop did not complete
    DEAD = "dead"  # it exited without being stopped


class InitialSetup(Struct, frozen=True):
    """The initial votes and the config_version on each disk."""

    at_ms: int
    two_node: bool
    disks: tuple[tuple[NodeId, int], ...]


class PowerOn(Struct, frozen=True):
    """A machine has power."""

    at_ms: int
    nodeid: NodeId


class PowerOff(Struct, frozen=True):
    """A machine has no power: nothing runs on it any more."""

    at_ms: int
    nodeid: NodeId


class NodeHoldsNothing(Struct, frozen=True):
    """A self-fencing node has neither resources nor a cluster state, which is as good as being off."""

    at_ms: int
    nodeid: NodeId


class MachineReset(Struct, frozen=True):
    """A self-fencing node is reset by its watchdog or its watcher."""

    at_ms: int
    nodeid: NodeId


class LinkBecameLossy(Struct, frozen=True):
    """A machine's link begins to lose many packets."""

    at_ms: int
    nodeid: NodeId


class ShutdownBegan(Struct, frozen=True):
    """All machines are about to be shut down in order."""

    at_ms: int


class NodeCameOnline(Struct, frozen=True):
    """A self-fencing node may run services from now on."""

    at_ms: int
    nodeid: NodeId


class StorageAccessLost(Struct, frozen=True):
    """A machine lost access to shared storage but keeps running."""

    at_ms: int
    nodeid: NodeId


class StorageAccessRestored(Struct, frozen=True):
    """A machine, including everything that runs on it, has regained access to shared storage."""

    at_ms: int
    nodeid: NodeId


class MachineSuspended(Struct, frozen=True):
    """All processes on a machine are suspended."""

    at_ms: int
    nodeid: NodeId


class MachineResumed(Struct, frozen=True):
    """A suspended machine resumed."""

    at_ms: int
    nodeid: NodeId


class ClaimedIdentity(StrEnum):
    """The identity that a daemon claims."""

    TRUE = "true"
    NOT_LISTED = "not listed"  # it is not configured, or uses another node's name
    OTHER_CLUSTER = "other cluster"


class DaemonUp(Struct, frozen=True):
    """A daemon was started. `protocol` is the highest that its release speaks."""

    at_ms: int
    nodeid: NodeId
    claim: ClaimedIdentity = ClaimedIdentity.TRUE
    protocol: int = PROTOCOL_VERSION


class DaemonDown(Struct, frozen=True):
    """A daemon exited. Its services keep running."""

    at_ms: int
    nodeid: NodeId


class DaemonLeft(Struct, frozen=True):
    """A daemon left the cluster cleanly and exited."""

    at_ms: int
    nodeid: NodeId


class DaemonRejected(Struct, frozen=True):
    """The cluster rejected a daemon. `outnumbered`: it saw as many foreign nodes as its own cluster's."""

    at_ms: int
    nodeid: NodeId
    text: str
    outnumbered: bool = False


class LinksChanged(Struct, frozen=True):
    """Links were cut or restored. `cuts` are all that are down now."""

    at_ms: int
    cuts: tuple[tuple[NodeId, NodeId], ...] = ()


class ClientReachability(Struct, frozen=True):
    """Clients reach these machines from now on, as long as they have power."""

    at_ms: int
    nodes: tuple[NodeId, ...]
    fencing_ms: int = 0  # the longest time that the site's fence devices take


class ClockChanged(Struct, frozen=True):
    """A machine's monotonic clock jumped or changed speed."""

    at_ms: int
    nodeid: NodeId


class QuorumReachability(Struct, frozen=True):
    """Whether this machine and those that it can reach could form a quorum."""

    at_ms: int
    nodeid: NodeId
    quorate: bool


class ServiceActionBegan(Struct, frozen=True):
    """A daemon began to start or to stop a service."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    start: bool


class ServiceReconfigBegan(Struct, frozen=True):
    """A daemon began to change parts of a running service, and leave the others alone."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName


class StartedResourceCounts(Struct, frozen=True):
    """A service started with `parts` of its `named` resources; `foreign` of them used unsupported agents."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    named: int
    parts: int
    foreign: int


class ServiceActionEnded(Struct, frozen=True):
    """A start or stop succeeded or failed."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    start: bool
    ok: bool


class ServiceStateChanged(Struct, frozen=True):
    """The new actual state of a service on a machine; None if it is fully stopped."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    truth: ActualState | None


class AgentCalled(Struct, frozen=True):
    """An agent was called for a resource; status checks are recorded only while its start is incomplete.

    `is_owner`: the state that the node has names it as the service's owner.
    """

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    resource: str
    operation: AgentOperation
    is_owner: bool = True

    @property
    def starts(self) -> bool:
        """Whether the call brings the resource up."""
        return self.operation in (AgentOperation.START, AgentOperation.RECOVER)


class ResourceStateChanged(Struct, frozen=True):
    """The new actual state of a resource (file, address, mount point or guest) on a machine; None if absent."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    resource: str
    truth: ActualState | None


class RoleChanged(Struct, frozen=True):
    """The new actual state of a copy's primary role; None for a secondary. `service` names the clone's first primary."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    truth: ActualState | None


class Notified(Struct, frozen=True):
    """A copy's agent ended a `pre` notification, or began a `post` notification, of an action on `nodes`."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    is_pre: bool
    action: str
    nodes: tuple[NodeId, ...]


class AttributeChanged(Struct, frozen=True):
    """A node's health, promotion score or durable attribute changed."""

    at_ms: int
    service: str = ""  # that a ban concerns
    name: str = ""  # of an attribute other than a ban or a promotion score


class StartDecided(Struct, frozen=True):
    """A coordinator decided to start an instance, knowing this configuration, node's attributes and unfenced nodes."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    config: Cluster
    attributes: dict[str, str] = {}
    victims: tuple[NodeId, ...] = ()


class StopDecided(Struct, frozen=True):
    """A coordinator decided to stop an instance."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    goal: str


class PolicyActivated(Struct, frozen=True):
    """A node began to use a configuration, which may be the one that it had."""

    at_ms: int
    config: Cluster


class MembershipChanged(Struct, frozen=True):
    """A daemon became, or ceased to be, a quorate member in its own view."""

    at_ms: int
    nodeid: NodeId
    is_active: bool


class FenceBegan(Struct, frozen=True):
    """A node began to fence another."""

    at_ms: int
    nodeid: NodeId
    victim: NodeId


class FenceEnded(Struct, frozen=True):
    """A fence agent returned its result."""

    at_ms: int
    nodeid: NodeId
    victim: NodeId
    ok: bool


class FalseFenceReport(Struct, frozen=True):
    """A fence device wrongly reported a victim as off. `is_known`: the asking node knew its method to be wrong."""

    at_ms: int
    nodeid: NodeId
    victim: NodeId
    is_known: bool = False


class OutletSwitched(Struct, frozen=True):
    """A fence agent changed the state of a machine's outlet or BMC."""

    at_ms: int
    nodeid: NodeId
    device: str
    is_on: bool


class OutletReset(Struct, frozen=True):
    """An outlet or BMC came on without a fence agent: by itself, or with a machine that an operator switched on."""

    at_ms: int
    nodeid: NodeId
    device: str


class FencingOverridden(Struct, frozen=True):
    """An operator confirmed to a node that a machine is powered off."""

    at_ms: int
    nodeid: NodeId
    victim: NodeId


class OperatorRequestSent(Struct, frozen=True):
    """An operator sent a request to a daemon. `operation` is empty unless it concerns a service."""

    at_ms: int
    nodeid: NodeId
    request: str
    operation: str = ""
    service: str = ""

    @property
    def changes_votes(self) -> bool:
        """Whether it may let a partition be quorate without a majority of the configured votes."""
        return self.operation in ("expected", "votes", "remove")


class OperatorRequestAnswered(Struct, frozen=True):
    """A daemon replied to a request."""

    at_ms: int
    nodeid: NodeId
    request: str
    code: Code
    owner: NodeId | None = None


class OperatorRequestAbandoned(Struct, frozen=True):
    """The command that waited for a request was killed, so no reply is due."""

    at_ms: int
    request: str


class DecisionAcknowledged(Struct, frozen=True):
    """A decision is about to be answered with success and without a warning; `members` have stored it."""

    at_ms: int
    request: str
    is_permanent: bool
    members: tuple[NodeId, ...]


class FreezesAndDrainsObserved(Struct, frozen=True):
    """An operator reads from the complete cluster which of its services and nodes are frozen or drained."""

    at_ms: int
    subjects: tuple[str, ...]
    in_effect: tuple[tuple[str, str], ...]


class DisablePolicyTriggered(Struct, frozen=True):
    """A daemon found that a service with recovery="disable" has failed."""

    at_ms: int
    service: ServiceName


class ServiceDisabled(Struct, frozen=True):
    """A daemon wrote into its history that a service is disabled."""

    at_ms: int
    service: str


class ConfigUpdateAcknowledged(Struct, frozen=True):
    """An update was acknowledged; `members` were active at the time, and `content` identifies its contents."""

    at_ms: int
    version: int
    content: int
    members: tuple[NodeId, ...]


class ConfigWrittenToDisk(Struct, frozen=True):
    """A configuration was written to disk. `by_hand` means that the daemon was bypassed."""

    at_ms: int
    nodeid: NodeId
    version: int
    by_hand: bool = False


class DisklessFilesLost(Struct, frozen=True):
    """A diskless machine lost power, and with it all its files."""

    at_ms: int
    nodeid: NodeId


class BootConfigFetched(Struct, frozen=True):
    """A machine without a disk boots with this version from the boot server."""

    at_ms: int
    nodeid: NodeId
    version: int


class ConfigStagedOnDisk(Struct, frozen=True):
    """A proposed configuration was staged on disk. `content` identifies its contents."""

    at_ms: int
    nodeid: NodeId
    version: int
    content: int


class ConfigCommitted(Struct, frozen=True):
    """A node saw a proposed configuration take effect for `members` at this log position."""

    at_ms: int
    nodeid: NodeId
    version: int
    content: int
    members: tuple[NodeId, ...]


class ConfigActivatedOnNode(Struct, frozen=True):
    """A node uses this configuration from now on."""

    at_ms: int
    nodeid: NodeId
    version: int
    content: int
    services: tuple[Service, ...] = ()


class StateAtPosition(Struct, frozen=True):
    """A node's state at a log position. `content` identifies the state; `cluster_ms` is the cluster time."""

    at_ms: int
    nodeid: NodeId
    point: Point
    content: int
    cluster_ms: int = 0


class RunningServiceListLost(Struct, frozen=True):
    """A machine's record of possibly running services was lost."""

    at_ms: int
    nodeid: NodeId


class MaintenanceChanged(Struct, frozen=True):
    """All nodes have confirmed maintenance mode to an operator, or the operator has asked to end it."""

    at_ms: int
    is_on: bool


class ManagementSwitched(Struct, frozen=True):
    """A daemon has suspended or resumed the management of its services, or resumed that of `scope`."""

    at_ms: int
    nodeid: NodeId
    is_suspended: bool
    scope: tuple[ServiceName, ...] | None = None


class StoppedByHand(Struct, frozen=True):
    """An operator is stopping a resource of a service, or demoting a primary, for which `resource` is empty."""

    at_ms: int
    nodeid: NodeId
    resource: str
    service: ServiceName


class StartedByHand(Struct, frozen=True):
    """An operator is starting a service or promoting a copy."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName
    config: Cluster


class ConditionsChanged(Struct, frozen=True):
    """A fault of agents, disks or devices began or ended. It may cost `nodes` their services without a visible failure."""

    at_ms: int
    nodes: tuple[NodeId, ...] = ()


class NodeExpelled(Struct, frozen=True):
    """A coordinator decided to have a member fenced because of a service."""

    at_ms: int
    nodeid: NodeId
    service: ServiceName


class OperationBegan(Struct, frozen=True):
    """The next of a scenario's operations begins, on a cluster that is idle."""

    at_ms: int


class OperationsEnded(Struct, frozen=True):
    """The scenario's operations are over, and its defects end."""

    at_ms: int


class PlanShown(Struct, frozen=True):
    """An operator accepted a plan that stops, demotes or changes the `interrupted` instances, and fences `fenced`."""

    at_ms: int
    interrupted: tuple[tuple[ServiceName, NodeId], ...]
    fenced: tuple[NodeId, ...] = ()


class BecameIdle(Struct, frozen=True):
    """All nodes are members, and nothing has happened for some seconds.

    `facts` describe what runs where and the decisions in effect. `deferred` are services with a change that has to wait.
    """

    at_ms: int
    running: tuple[tuple[ServiceName, NodeId], ...] = ()
    facts: tuple[str, ...] = ()
    deferred: tuple[ServiceName, ...] = ()
    frozen: tuple[ServiceName, ...] = ()


class ProblemsShown(Struct, frozen=True):
    """A node's status lists these problems."""

    at_ms: int
    nodeid: NodeId
    problems: tuple[Problem, ...]
    unfit: frozenset[str] = frozenset()  # faulty fence devices, and each "SERVICE on NODE" found not ready


class StateCorrupted(Struct, frozen=True):
    """A node's state was deliberately corrupted."""

    at_ms: int
    nodeid: NodeId


class PartitionOnlyEntry(Struct, frozen=True):
    """A node applied a log entry that only its partition received."""

    at_ms: int
    nodeid: NodeId
    point: Point


class DivergenceDetected(Struct, frozen=True):
    """A node detected that its state has diverged from that of the deciding nodes."""

    at_ms: int
    nodeid: NodeId


class JobBegan(Struct, frozen=True):
    """A scheduled job began. `is_durable`: a majority of the disks had recorded that."""

    at_ms: int
    nodeid: NodeId
    due_ms: int
    is_durable: bool


class LockTaken(Struct, frozen=True):
    """An application began to work under a lock."""

    at_ms: int
    claim: Claim


class LockReleased(Struct, frozen=True):
    """An application stopped working under a lock."""

    at_ms: int
    claim: Claim


class DiskVoteChanged(Struct, frozen=True):
    """A node's vote for the quorum disk in a membership; None while corosync waits for it."""

    at_ms: int
    nodeid: NodeId
    members: tuple[NodeId, ...]
    casts: bool | None
    is_healthy: bool  # it had no recent fault, and the votes would give it quorum


class DiskClaimWritten(Struct, frozen=True):
    """A partition without the `excluded` nodes claims the quorum disk's votes."""

    at_ms: int
    excluded: tuple[NodeId, ...]


class ReplicaPromoted(Struct, frozen=True):
    """A copy became writable, with `missing` acknowledged writes absent and `rivals` other writable copies."""

    at_ms: int
    nodeid: NodeId
    missing: int
    rivals: int


class DemotedCopyRecovers(Struct, frozen=True):
    """A demoted copy has to replay its log before it can report its position."""

    at_ms: int
    nodeid: NodeId


class WriteLost(Struct, frozen=True):
    """A deposed primary acknowledged a write that its successor does not have."""

    at_ms: int
    nodeid: NodeId


class InvalidAction(Struct, frozen=True):
    """An invalid action that the simulator could not carry out."""

    at_ms: int
    text: str


class RecoveryPeriodEnded(Struct, frozen=True):
    """The faults have ended and the cluster has had time to recover. A history without this step was aborted."""

    at_ms: int


Step = (
    InitialSetup
    | PowerOn
    | PowerOff
    | NodeHoldsNothing
    | MachineReset
    | LinkBecameLossy
    | ShutdownBegan
    | MaintenanceChanged
    | ManagementSwitched
    | StoppedByHand
    | StartedByHand
    | ConditionsChanged
    | NodeExpelled
    | OperationBegan
    | OperationsEnded
    | PlanShown
    | BecameIdle
    | ProblemsShown
    | NodeCameOnline
    | StorageAccessLost
    | StorageAccessRestored
    | MachineSuspended
    | MachineResumed
    | DaemonUp
    | DaemonDown
    | DaemonLeft
    | DaemonRejected
    | LinksChanged
    | ClientReachability
    | ClockChanged
    | QuorumReachability
    | ServiceActionBegan
    | ServiceReconfigBegan
    | StartedResourceCounts
    | ServiceActionEnded
    | ServiceStateChanged
    | AgentCalled
    | ResourceStateChanged
    | RoleChanged
    | Notified
    | AttributeChanged
    | StartDecided
    | StopDecided
    | PolicyActivated
    | MembershipChanged
    | FenceBegan
    | FenceEnded
    | FalseFenceReport
    | OutletSwitched
    | OutletReset
    | FencingOverridden
    | OperatorRequestSent
    | OperatorRequestAnswered
    | OperatorRequestAbandoned
    | DecisionAcknowledged
    | FreezesAndDrainsObserved
    | DisablePolicyTriggered
    | ServiceDisabled
    | ConfigUpdateAcknowledged
    | ConfigWrittenToDisk
    | DisklessFilesLost
    | BootConfigFetched
    | ConfigStagedOnDisk
    | ConfigCommitted
    | ConfigActivatedOnNode
    | StateAtPosition
    | StateCorrupted
    | RunningServiceListLost
    | PartitionOnlyEntry
    | DivergenceDetected
    | JobBegan
    | LockTaken
    | LockReleased
    | DiskVoteChanged
    | DiskClaimWritten
    | InvalidAction
    | ReplicaPromoted
    | DemotedCopyRecovers
    | WriteLost
    | RecoveryPeriodEnded
)
