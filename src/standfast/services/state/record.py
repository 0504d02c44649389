"""The replicated record of a service: its state, the nodes that may run it, and the operation in progress."""

from enum import IntFlag, StrEnum

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.conf.policy_model import Amounts
from standfast.conf.resource_identity import Identifier
from standfast.ids import InstanceKind, NodeId, ServiceName, get_instance_kind
from standfast.wire.guest_disks import GuestDisks
from standfast.wire.health import AgentFailure
from standfast.wire.reasons import DISABLING_FAILURES, NO_REASON, Reason

ENDPOINT_RECOVERIES_MAX = 2


class ServiceState(StrEnum):
    """The states that clustat prints."""

    STOPPED = "stopped"
    STARTING = "starting"
    STARTED = "started"
    STOPPING = "stopping"
    FAILED = "failed"
    RECOVERABLE = "recoverable"  # stopping after a failure
    RECOVERING = "recovering"  # stopped after a failure, to be started again
    MIGRATING = "migrating"  # live migration in progress; the guest may be on either node
    DISABLED = "disabled"


RUNNING_STATES = frozenset(
    {
        ServiceState.STARTING,
        ServiceState.STARTED,
        ServiceState.STOPPING,
        ServiceState.RECOVERABLE,
        ServiceState.MIGRATING,
    }
)
"""States in which a service has an owner."""


class Goal(StrEnum):
    """Why a service is being stopped or started: what is to happen next."""

    START = "start"  # automatically, or by enable
    STOP = "stop"  # stay stopped until the next membership event
    DISABLE = "disable"
    RESTART = "restart"  # on the same node
    RELOCATE = "relocate"  # anywhere but on the origin
    MIGRATE = "migrate"  # live migration to the target, with no fallback
    RECOVER = "recover"  # after a failure; the policy chooses the node
    FAILBACK = "failback"  # to a better node of its domain
    RECONFIGURE = "reconfigure"  # the definition changed
    REMOVE = "remove"  # the service is no longer in the configuration
    REPAIR = "convalesce"  # start resources stopped after a failure while the rest keeps running


class Intent(Struct, frozen=True, kw_only=True):
    """An operation in progress. It ends when the service starts, cannot be started, or stops as requested."""

    goal: Goal
    request: str | None = None  # the operator's request that is answered at the end
    target: NodeId | None = None  # tried first
    origin: NodeId | None = None  # the node that ran the service before
    tried: tuple[NodeId, ...] = ()  # nodes on which the start failed
    # Set for a fallback: a return to the origin, a restart after a failed migration, or a forced disable.
    last_resort: bool = False
    for_endpoint: bool = False  # a recovery that an endpoint has caused; with a `target`, it is a move


class Flag(IntFlag):
    """clustat's flags."""

    NONE = 0
    FROZEN = 1
    PARTIAL = 2


_FROZEN = int(Flag.FROZEN)  # enum arithmetic is too slow for this frequent test


class FailedStop(Struct, frozen=True):
    """What a failed stop was meant to achieve, and the service's owner then; None if it had none."""

    goal: Goal
    owner: NodeId | None


class ServiceRecord(Struct, frozen=True, kw_only=True):
    """The replicated state of one service.

    `generation` increases with each new step; proposals and reports for an older generation are dropped.
    `may_run_on` lists the nodes that may still run part of the service, and must be empty before a start.

    `definition` is the config_version that defined the service, and `running_definition` the one that it runs or
    last ran with (0: unknown). `leftovers` are old resources that it may hold until it runs its current definition.
    `takes_from` names the services that must release a resource before this one starts. `probed_generation` is the one
    for which all nodes were probed for an instance started outside the cluster.

    Times are cluster milliseconds, except `transition_s`, which is Unix time for display and tie-breaking (0: never).
    cluster/store/field_lifetimes.py declares which fields survive a restart of all daemons.
    """

    name: ServiceName
    state: ServiceState = ServiceState.STOPPED
    generation: int = 0
    owner: NodeId | None = None
    last_owner: NodeId | None = None
    restarts: int = 0
    transition_s: int = 0
    flags: int = 0
    may_run_on: tuple[NodeId, ...] = ()
    intent: Intent | None = None
    parked: bool = False  # stopped by an operator until the next membership event
    retry_at_ms: int | None = None  # when to retry after no node could start the service
    evaluate: int = 0  # number of events since the last search for a better node
    # The node from which the service was drained; the service returns once, if that node scores no worse.
    home: NodeId | None = None
    passed_over: tuple[
        NodeId, ...
    ] = ()  # preferred nodes where it failed, or that an operator did not choose
    failed_on: tuple[NodeId, ...] = ()  # oldest failure first; see `failed_nodes`
    attempted_on: tuple[NodeId, ...] = ()  # nodes for which it has interrupted a healthy instance
    failed_at_ms: int = 0  # when a node was last added to `failed_on`
    is_unproven: bool = (
        False  # a follower that has not run with its definition, so its failures blame no node
    )
    awaited_nodes: tuple[NodeId, ...] = ()  # better nodes to which it fails back once they are eligible
    failures_ms: tuple[int, ...] = ()  # recent recoveries, for max_restarts
    failing_since_ms: int | None = None  # on its present node; None unless it is on `probation`
    stable_at_ms: int | None = None  # when its probation ends if it keeps running
    unchecked_ms: int = 0  # how long its last failure may have gone unnoticed
    early_exits: int = 0  # failed status checks during its probation
    down_since_s: int = 0  # Unix time of the failure since which it has neither answered nor stayed up
    first_run_ms: int | None = None  # when it ceased to be unproven, unless it is known to have stayed up
    endpoint_recoveries: int = 0  # 1 after an endpoint has caused a restart; the maximum after a move
    definition: int = 0
    running_definition: int = 0
    restart_definition: int = 0  # the last one that may restart resources in place; only with endpoints
    running_digest: str = ""  # of the definition that it runs, while it has not begun to apply a newer one
    start_ms: int = 0  # durations of the last start and stop; 0: not measured yet
    stop_ms: int = 0
    removed: bool = False  # no longer configured; the record is dropped once the service stops
    last_demand: Amounts = ()  # of a removed service, which uses it until it has stopped
    because: Reason = NO_REASON
    agent_failure: AgentFailure | None = None  # the latest that `because` has quoted; only displayed
    probed_generation: int = field(default=-1, name="sought")
    takes_from: tuple[ServiceName, ...] = ()
    leftovers: tuple[Identifier, ...] = ()
    removed_in: int = 0  # the config_version that removed a whole resource among the leftovers; 0: none
    added_in: int = 0  # the last config_version that added a resource which has not been started yet; 0: none
    change_interrupts: bool = False  # it has dependents, and applying `definition` may stop a resource
    interrupted: bool = False  # that change is due or in progress, so the dependents must stop
    failed_stop: FailedStop | None = None
    has_left_last_owner: bool = False  # it has failed there, and that node has since stopped it or rebooted
    confirmed_stopped: tuple[NodeId, ...] = ()  # nodes in may_run_on where an operator has confirmed the stop
    delays: tuple[
        tuple[NodeId, str], ...
    ] = ()  # nodes in may_run_on that are slow to answer, each with the agent call
    disks: tuple[GuestDisks, ...] = ()  # of its guests, as their owner last reported them
    debug_node: NodeId | None = None  # the node in may_run_on where an operator has run debug-start
    pinned_to: NodeId | None = None  # for a copy of a clone: the only node that can run it
    joins_primary: bool = False  # this copy is starting, and a primary has served since that start began
    # While this role has no primary: the only nodes that may take it, the former primary first. Empty: any.
    successors: tuple[NodeId, ...] = ()
    awaited_checks: tuple[NodeId, ...] = ()  # the secondaries whose replication check its demotion awaits
    # The nodes whose replication check has failed while a primary worked, and has not passed since.
    stale_copies: tuple[NodeId, ...] = ()
    may_change: bool = False  # it is this copy's turn to apply `definition`
    failed_change: int = (
        0  # the definition with which this copy failed in its turn; 0 once it has started again
    )

    @property
    def frozen(self) -> bool:
        """Whether an operator has frozen the service."""
        return bool(self.flags & _FROZEN)

    @property
    def is_partial(self) -> bool:
        """Whether the service is running with some of its resources stopped.

        The flag alone is not enough: it stays set after the owner is fenced, as in every release that applies the
        same log.
        """
        return self.owner is not None and bool(self.flags & Flag.PARTIAL)

    @property
    def is_disabled_by_failure(self) -> bool:
        """Whether the cluster has disabled the service after a failure."""
        return self.state is ServiceState.DISABLED and self.because.code in DISABLING_FAILURES

    @property
    def awaits_restart(self) -> bool:
        """Whether it has yet to apply a change after which its endpoints get their `startup_wait` again."""
        return 0 < self.running_definition < self.restart_definition <= self.definition

    @property
    def is_new(self) -> bool:
        """Whether no decision has been made about the service yet."""
        return self.generation == 0

    def is_allowed_on(self, nodeid: NodeId) -> bool:
        """Return True unless the record is another node's copy of a clone."""
        return self.pinned_to is None or self.pinned_to == nodeid

    def is_held_only_by(self, nodeid: NodeId) -> bool:
        """Return True if the node owns the service and no other node may be running any part of it."""
        return self.owner == nodeid and self.may_run_on == (nodeid,)


def is_guest(name: ServiceName) -> bool:
    """Return True if the service is a virtual machine, which may run on a node where the cluster never started it."""
    return get_instance_kind(name) is InstanceKind.VM


def is_assigned(record: ServiceRecord | None, nodeid: NodeId) -> bool:
    """Return True if the service is starting or started on the node."""
    if record is None or record.owner != nodeid:
        return False
    return record.state in (ServiceState.STARTING, ServiceState.STARTED)


def get_migration_target(record: ServiceRecord) -> NodeId | None:
    """Return the target node of a migrating service, or None if the service is not migrating.

    The target becomes the owner as soon as the service is known to have left the source node.
    """
    if record.state is not ServiceState.MIGRATING or record.intent is None:
        return None
    return record.intent.target


def get_drain_target(intent: Intent | None) -> NodeId | None:
    """Return the node that the cluster chose for a service when it began to stop it for a drain; otherwise None."""
    if intent is None or intent.goal is not Goal.RELOCATE or intent.request is not None or intent.tried:
        return None
    return intent.target


def add_possible_host(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    """Return the record with the node added to `may_run_on`, unless it is another node's copy."""
    if nodeid in record.may_run_on or not record.is_allowed_on(nodeid):
        return record
    return replace(record, may_run_on=tuple(sorted((*record.may_run_on, nodeid))))


def remove_possible_host(record: ServiceRecord, nodeid: NodeId) -> ServiceRecord:
    """Return the record with the node removed from `may_run_on`."""
    if nodeid not in record.may_run_on:
        return record
    if record.debug_node == nodeid:
        record = replace(record, debug_node=None)
    return replace(record, may_run_on=tuple([n for n in record.may_run_on if n != nodeid]))


def get_constraining_hosts(record: ServiceRecord) -> tuple[NodeId, ...]:
    """Return `may_run_on` without the node of a debug-start, which must not block the failover of other services."""
    if record.debug_node is None:
        return record.may_run_on
    return tuple(n for n in record.may_run_on if n != record.debug_node)
