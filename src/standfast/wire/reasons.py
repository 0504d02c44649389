"""Reason codes: why the cluster made a decision or changed its state, and the text that people read for each.

Only a code's name and its arguments are replicated, so a text can be reworded if it keeps its placeholders. The
exception is a code that the previous release lacks: its text stands for it while that release is a member. Pure.
See docs/dev/decisions/reason-codes.md.
"""

from enum import Enum, unique
from typing import override

from standfast.wire.legacy.reasons import LEGACY_TEXTS
from standfast.wire.remedy_names import rename_commands

NESTED_ARGUMENTS = frozenset({"reason", "cause"})  # these arguments are reasons; all others are strings


class Reason:
    """An immutable reason code with its arguments. `str()` renders it for display.

    It is not a Struct because it is encoded as one string (reason_encoding.py). It equals `released`, its form for the
    previous release, in which each code that this release has added is a TEXT reason with the same sentence.
    """

    __slots__ = ("_key", "arguments", "code", "released_form")

    def __init__(self, code: ReasonCode, arguments: dict[str, str | Reason]) -> None:
        self.code = code
        self.arguments = dict(sorted(arguments.items()))
        self.released_form = _convert_for_previous_release(code, arguments)  # None if it is this reason
        self._key = (self.released.code.name, *self.released.arguments.values())

    @property
    def released(self) -> Reason:
        """This reason with only the codes of the previous release; the same object if it has no others."""
        return self.released_form or self

    @override
    def __str__(self) -> str:
        return rename_commands(self.code.value.format_map(self.arguments))

    @override
    def __repr__(self) -> str:
        return f"Reason{(self.code.name, *self.arguments.values())}"

    @override
    def __eq__(self, other: object) -> bool:
        return isinstance(other, Reason) and self._key == other._key

    @override
    def __hash__(self) -> int:
        return hash(self._key)

    def __bool__(self) -> bool:
        return self._key != ("TEXT", "")


@unique
class ReasonCode(Enum):
    """The kinds of reason, each with its display text. "It" is the service or node that the reason is about."""

    def __call__(self, **arguments: object) -> Reason:
        """Return a reason with this code. The arguments are the placeholders of its text."""
        if self is ReasonCode.TEXT and (added := _ADDED_BY_TEXT.get(str(arguments["text"]))):
            return Reason(added, {})  # whether it is computed or decoded, a text has one form on all members
        return Reason(self, {k: v if isinstance(v, Reason) else str(v) for k, v in arguments.items()})

    # Primaries
    PROMOTION_AWAITS_FENCING = "no copy is promoted until {node} is fenced"
    PROMOTION_AWAITS_COPY = (
        "no copy is promoted until the copy on {node} is known to have started with the current configuration, "
        "or to have stopped"
    )
    PROMOTION_AWAITS_DEMOTION = "no copy is promoted until the surplus {service} is demoted"
    PROMOTION_BLOCKED = "no copy is promoted while {service} cannot be stopped"
    REPLICA_AWAITS_POSITIONS = "waiting for the final log position of {nodes}"
    REPLICA_AWAITS_PRIMARY = (
        "waiting for the data of {node}, the only copy known to have every acknowledged write"
    )
    REPLICA_AWAITS_STANDBYS = (
        "waiting for the data of the last primary {node}, or of {nodes}: others may lack writes"
    )
    REPLICA_AWAITS_ALL = (
        "waiting for {nodes}: without a current replication record, all copies must be compared"
    )
    REPLICA_DIVERGED = (
        "the data on {nodes} have diverged; choose a copy with: standfast replica promote --force"
    )
    REPLICA_NO_DATA = "no copy has any data; create or restore the database on one node"
    REPLICA_HAS_UPSTREAM = (
        "a standby cluster has no primary; to make it the active site, run: standfast replica promote --site"
    )
    REPLICA_NOT_IN_SYNC = (
        "the copy is not streaming, has not caught up, or is listed in nosync; see: standfast replica status"
    )
    REPLICA_UNUSABLE = (
        "the copy on {node} is not running, not ready, or has changed; see: standfast replica status"
    )
    REPLICA_NO_SUCCESSOR = (
        "no standby of {service} has caught up, so its primary would stop; wait for one (see: standfast replica status), "
        "or disable the service"
    )
    REPLICA_NO_SOURCE = "a reseed needs a running primary on another node"
    REPLICA_MAY_HAVE_PRIMARY = (
        "a primary may still be running; use standfast service move, or wait until its node is fenced"
    )
    REPLICA_AWAITS_DETACH = "waiting for {nodes} to stop receiving from the last primary {node}"
    REPLICA_AWAITS_MAJORITY = (
        "{nodes} could form a majority that lacks later writes; start them, or if they are lost for good, "
        "run: standfast replica promote --force"
    )
    REPLICA_PRIMARY_UNFENCED = (
        "{node} may still acknowledge writes; power it off, then run: standfast fence confirm {node}"
    )
    REPLICA_FORCE_NEEDLESS = "{nodes} can be promoted without force; see: standfast why"
    REPLICA_NOT_STOPPED = "a copy of {service} may still be running; see: standfast status"
    REPLICA_TERM_CHANGED = "a copy was promoted in the meantime; repeat the command"
    REPLICA_MAY_RETURN = (
        "{nodes} could boot alone and promote the old data; start it, or run: standfast node remove"
    )
    NOT_PROMOTABLE = "the copy on {node} cannot be promoted: {text}"
    PRIMARY_CONFLICT = "{nodes} were both found as primary; compare their data, then run: {command}"
    REPLICA_DROPPED = (
        "the copy of {service} on {node} may have the newest data; keep that node until another copy is in "
        "sync, or first choose another copy with: standfast replica promote --force"
    )
    RECORD_NOT_STORABLE = "{nodes} cannot store the replication record; check the disk with: standfast doctor"
    RESERVATION_PENDING = (
        "too few nodes have stored the replication record; check their disks with: standfast doctor"
    )
    WRITES_NEED_RECORD = (
        "{service} would accept no writes, because {nodes} cannot store its replication record; first fix the"
        " disk problem shown by: standfast status"
    )
    WRITES_NEED_AGENTS = "{service} would accept no writes, because {cause}"
    ROLE_NOT_PROMOTED = "the role is enabled, but not promoted: {cause}"
    NO_ELIGIBLE_COPY = "no copy is eligible; see: standfast why {service}"
    COPY_WAS_STALE = "the copy failed its replication check while the primary worked"
    COPY_NOT_CHECKED = "the copy did not pass its replication check before the demotion"

    # Failures of a service, and what followed
    START_FAILED = "start failed: {text}"
    CHECK_FAILED = "status check failed: {text}"
    STOP_FAILED = "stop failed: {text}"
    PART_NOT_STOPPED = "a resource could not be stopped: {text}"
    PART_NOT_STOPPED_AT_JOIN = "a resource could not be stopped when the daemon joined"
    PART_RUNS_AGAIN = "its stopped resources are running again"
    RECOVERY = "recovery: {reason}"
    RETRY = "retry: {reason}"
    START_AFTER_STOP = "{goal}: {reason}"
    DISABLED_BY_POLICY = "recovery policy disable: {reason}; fix the cause, then run: {command}"
    DISABLED_BY_RESTARTS = "restart threshold exceeded: {reason}; fix the cause, then run: {command}"
    RESTARTS_EXCEEDED = "restart threshold exceeded: {reason}"
    ALL_STARTS_FAILED_WITH = "the start failed on {nodes}, and no other node can run it; last error: {text}"
    ALL_STARTS_FAILED = "the start failed on {nodes}, and no other node can run it"
    ON_FAIL_BLOCK = "on_fail=block applies to its failed status check: {text}"
    ON_FAIL_FENCE = "on_fail=fence applies to its failed status check: {text}"
    FAILED_STOP_CLEARED = "its stop had failed, and it no longer runs on any node"
    FAILED_STOP_DISABLED = "its stop had failed, and it no longer runs on any node; enable it with: {command}"
    FAILED_ON_NODES = (
        "it failed on {nodes} ({reason}) and will not be retried; repeat the stop with: {disable}, then start"
        " it with: {enable}"
    )
    FAILED_AND_GONE = (
        "it failed ({reason}), is no longer running and will not be retried; start it with: {disable}, then "
        "{enable}"
    )
    MAY_STILL_RUN = (
        "it may still run on {nodes} ({reason}); if this persists, stop it there manually, then run: "
        "{command}"
    )
    BLOCKS_LEAVE = "{service} may still run on it ({reason}); stop it there manually, then run: {command}"
    MIGRATION_FAILED = "{reason}, and it could not migrate: {cause}"
    LOST_IN_MIGRATION = "it was lost during the migration and has been restarted"
    LAST_MIGRATION_FAILED = "its last migration failed"
    BLOCKED_ON_NODES = (
        "{cause}; it is left untouched on {nodes}; stop it with: {disable}, then start it with: {enable}"
    )
    BLOCKED_AND_GONE = "{cause}; clear the block with: {disable}, then start it with: {enable}"
    FAILED_STOP_GONE = "it failed ({cause}); {goal} as soon as no node can be running it"
    FAILED_STOP_ON_NODES = (
        "it failed on {nodes} ({cause}), and may still run there; {goal} after a reboot or fencing of "
        "{nodes}; or repeat the stop with: {disable}, then start it with: {enable}"
    )
    AWAITS_SLOW_AGENT = "it may still be running, and waits for a slow agent: {text}"
    AWAITS_LEADER_MOVE = "{cause}; it starts again once its leader has moved to another node"
    UNPROVEN_FOLLOWER = (
        "{cause}; it has never started with this definition, so its leader stays; correct the definition, or "
        "let the leader move with: standfast service cleanup {service}"
    )
    STOP_CONFIRMED = "an operator confirmed that it no longer runs there"
    SCHEDULING_DEFECT = "an internal error prevents its scheduling; see: standfast status"
    RECOVERED_AFTER_FENCING = "a service that caused a fencing has recovered"
    FAILBACK_DUE = "a failback delay has ended"
    STAYED_UP = "a service has stayed up after a failure"

    # Why a service starts, stops or moves
    NEVER_STARTED = "it has not run since the cluster started"
    AUTOSTART_OFF = "autostart is off"
    BEST_NODE = "it is enabled, and this is the best node"
    FOUND_RUNNING = "it was found running"
    FOUND_BY_PROBE = "it was found running there"
    RAN_BEFORE_UPGRADE = "it was already running there when the event log began"
    NOT_RUNNING_AT_JOIN = "it was not running when the daemon joined"
    MAY_RUN_UNMANAGED = "it may have been moved or started outside the cluster"
    REMOVED = "it is no longer in the configuration"
    FORGOTTEN = "no longer in the configuration"
    NO_BETTER_NODE = "no better node"
    BETTER_NODE = "{node} is preferred in its failover domain"
    HOME_UNDRAINED = "{node} is no longer in standby"
    DEPENDENCY_DOWN = "{service} is not started"
    REQUESTED = "an operator asked to {operation} it"
    REQUESTED_WHILE_LOST = "an operator asked to {operation} it while its owner was lost"
    STORED_DISABLE = "an operator disabled it"
    STORED_ENABLE = "an operator enabled it"
    STORED_STATE = "it was {state} earlier"
    OWNER_LEAVING = "its node is leaving the cluster"
    QUORUM_ENDING = "the nodes that its node needs for quorum are leaving"
    OWNER_LEFT = "its node left the cluster"
    OWNER_DRAINED = "its node is in standby"
    OWNER_MANAGER_STOPPED = "rgmanager is stopped on its node"
    OWNER_FENCED = "its node was fenced"
    OWNER_FENCED_MANUALLY = "its node was fenced by an operator"
    OWNER_DECLARED_OFF = "an operator declared its node powered off"
    OWNER_REBOOTED = "its node was rebooted"
    OWNER_LOST = "its node was lost, and it requires only quorum"
    STOP_STUCK = "its node cannot stop the failed database, which requires only quorum"
    OWNER_DOWN_IN_FULL_STOP = "its node went down during a full stop; run: standfast cluster start"
    DEBUG_START_ENDED = "its debug-start has ended"
    ADDRESS_WAIT_CANCELLED = "maintenance mode has ended its wait for an address"

    # Copies of clones
    COPY_WANTED = "its clone needs a copy on this node"
    COPY_NODE_OFFLINE = "its node is offline"
    SPARE_COPY = "it is a spare, because copies={number} is reached with {names}"
    SURPLUS_COPY = "more copies were running than copies={number} allows"
    COPY_CHANGE_DUE = "it is the next copy to be changed"
    COPY_IS_PINNED = "a copy runs only on its own node; name the copy of the other node"
    COPY_NOT_STARTED = "it is enabled, but not started: {reason}"
    NO_COPY_RUNNING = "no copy of the clone is running; enable it"
    MOVE_IS_AMBIGUOUS = "specify which instance of the clone to move: {names}"
    ABOUT_INSTANCE = "{service}: {cause}"
    IS_FROZEN = "it is frozen"
    COPY_STOP_UNCONFIRMED = "a node has not confirmed that its copy is stopped"
    SAME_SERVER = "{service} and {name} are the same server; {operation} the whole clone with: {command}"
    FAILED_AFTER_RESTART = "it failed after its restart: {cause}"
    RESTARTS_ABANDONED = "{cause}; the remaining copies were not restarted"

    # Why no node can run a service
    MANAGERS_STOPPED = "rgmanager is stopped on {nodes}; start it with: service rgmanager start"
    ALL_DRAINED = (
        "the nodes that could run it are in standby ({nodes}); end that with: standfast node unstandby NODE"
    )
    NO_EMPTY_NODE = "it is exclusive, and every node that could run it has other services"
    ALL_EXCLUSIVE = "every node that could run it has an exclusive service"
    DOMAIN_EMPTY = 'failover domain "{domain}" has no members; add a node to it'
    DOMAIN_OFFLINE = 'no member of failover domain "{domain}" is online; start {nodes}'
    ALL_OFFLINE = "no node that could run it is online"
    NO_OTHER_NODE = "no other node can run it"
    NO_AGENTS = "{node} cannot run agents; first fix the shortage shown by: standfast status"
    EPOCH_NOT_STORED = (
        "no service can start, because the disk of {nodes} has failed; a majority must store the new "
        "membership first, so repair that disk, or run on an offline node: standfast node start"
    )

    # Constraints
    COPY_UNUSABLE = "the node's copy of {text}"
    DIRECTORY_NOT_FORCED = (
        "the node is not online, or the service may still be running; see: standfast status"
    )
    BANNED = "{service} is banned from the node"
    NEEDS_ATTRIBUTE = "the service requires {text}, and the node has {current}"
    NEEDS_COLOCATION = "the service must share a node with {service}"
    NEEDS_SEPARATION = "the service must not share a node with {service}"
    NEEDS_CAPACITY = "the service needs {name} {text}, and the node has {current} free"
    HELD_BY_FOLLOWER = "the service must stay with {service}, which is frozen or failed"
    NO_PROMOTION_SCORE = "the copy has no promotion score"
    NEGATIVE_PROMOTION_SCORE = "the copy has the negative promotion score {current}"
    ALL_REFUSED = "no node meets its requirements: {text}"
    OTHERS_REFUSED = "no other node meets its requirements: {text}"
    TARGET_REFUSED = "it cannot run on {node}: {reason}"
    MUST_LEAVE = "it cannot stay on {node}: {reason}"
    PREFERRED_NODE = "it moves to {node} because it prefers {text}"
    AWAITS_DEPARTURE = "it waits until {service} has left {node}"
    HEALTH_CHECK_FAILS = "health check {name} fails there"
    RESOURCE_HELD = "{service} holds its {resource}"
    COPY_FROZEN = "{service} is frozen; unfreeze it first with: {unfreeze}"
    NO_FURTHER_DISPLACEMENT = (
        "the service has failed there, and displaces no other service again until you run: {cleanup}"
    )
    LEADER_HELD = "{service} {text}"

    # Answers to requests for a service
    NO_SUCH_SERVICE = "no such service"
    NOT_CONFIGURED = 'no service "{name}" is configured'
    SUPERSEDED = "it was superseded by a later request"
    SERVICES_LOCKED = "the services are locked; unlock them with: standfast service unlock"
    IS_DISABLED = "it is disabled; enable it"
    WRONG_STATE = "it is {state}"
    RUNS_ELSEWHERE = "it runs on {node}; move it with: {command}"
    NOT_MIGRATABLE = (
        "only a standalone virtual machine supports live migration; relocate this service with: "
        "standfast service move"
    )
    MIGRATION_NEEDS_START = "it is {state}, and only a started virtual machine can migrate"
    TARGET_OFFLINE = "the target is not online"
    TARGET_DRAINED = "{node} is in standby; end that with: standfast node unstandby {node}"
    TARGET_MANAGER_STOPPED = "rgmanager is stopped on {node}; start it there with: service rgmanager start"
    TARGET_OUTSIDE_DOMAIN = 'the target is not in failover domain "{domain}"'
    TARGET_RESTRICTED = 'the node is not in failover domain "{domain}", which is restricted'
    TARGET_EXCLUSIVE = "an exclusive service would have to share the target node"
    TARGET_NOT_PROBED = "the target has not yet confirmed that it is not running there"
    NOT_PROBED = "{nodes} has not yet reported whether it is running there"
    OWNER_NOT_FENCED = "its owner is not fenced yet"
    HOST_NOT_FENCED = "it may still run on a node that is not fenced yet"
    HOST_ABSENT = "it may still run on an unreachable node, and cannot start until that node is fenced"
    HOST_AWAITED = "it is waiting for a node on which it may still run"
    NOT_DURABLE = "the decision is not stored on enough nodes yet and may not hold ({text})"
    ALSO_NOT_DURABLE = "{reason}; the decision is not stored on enough nodes yet and may not hold ({text})"
    SEE_STATUS = "{cause}; see: standfast status"
    AWAITS_ADDRESS = "it starts once its address is free: {text}"
    DEPENDENT_STOPS_FIRST = "{service} must stop first, but {cause}"
    DEPENDENT_STAYS_STOPPED = (
        "{service} would stay stopped, because {node} cannot run agents; fix the shortage, or fail over with:"
        " standfast fence node {node}"
    )
    HOST_INACTIVE = (
        "{node} is not an active member; if it is powered off, run: standfast fence confirm {node}"
    )
    STOP_NOT_TRIED = "the cluster has not tried to stop it on {node}; stop it with: {command}"
    DEBUG_NODE_UNSETTLED = "this node is joining or leaving the cluster"
    NOT_DISABLED = "{service} is not disabled"
    MAY_RUN_ON_NODE = "{service} may be running on {node}"
    JUST_RECONFIGURED = "the configuration of {service} has just changed"
    PINNED_ELSEWHERE = "{service} belongs to another node"

    # Fencing
    UNRESPONSIVE = "its machine does not answer"  # released nodes look for this text in shared event logs
    ABSENT_AT_STARTUP = "it was absent when the cluster started"
    DAEMON_TIMED_OUT = "its daemon did not restart in time"
    KILLED = "an operator killed it from {node}"
    STALE_DLM_LOCKS = "its DLM locks conflicted with those of {node} after a network partition"
    FENCED_MANUALLY = "an operator fenced it from {node}"
    FENCE_DRILL = "an operator ran a fencing drill from {node}"
    FENCED_ON_FAIL = "on_fail=fence applies to {service}, which failed there"
    HARD_RECOVERY = "it could not stop {service}"
    FENCE_RETRY_DELAY = "fencing failed; the retry delay begins"
    CHECK_REQUESTED = "an operator asked for it"
    NOT_A_VICTIM = "{node} is not waiting to be fenced"
    VICTIM_RESPONDS = "{node} is still responding; power it off, and try again when it is unreachable"
    REQUESTER_INACTIVE = "{node} is not an active cluster member"
    ALREADY_FENCING = "{node} is already being fenced from {name}; wait for the result"
    DRILL_NEEDS_DRAIN = (
        "a service may run on {node} now; move it off first with: standfast node standby {node}"
    )
    DAEMON_HUNG = "its daemon does not answer, although its corosync does"
    BLOCKED_MOVE = "it could not run agents, which blocked {service}"
    BLOCKED_PRIMARY = "its {state} disk blocked the primary of {service}"
    LOCKS_NOT_RELEASED = "it did not release its locks after GFS2 had withdrawn from {path}"
    DRILL_NEEDS_NODE = (
        "the cluster would lose quorum without {node}, and stop all services; first run: standfast node start"
        " {name}"
    )
    DRILL_AWAITS_FENCING = (
        "the cluster would lose quorum without {node}, and stop all services; {name} is being fenced, so wait"
        " until standfast status shows it online again"
    )
    DRILL_BREAKS_QUORUM = (
        "the cluster would lose quorum without {node}, and stop all services; see: standfast forecast"
    )

    # Any request
    REQUEST_DEFECT = "an internal error prevents this request; see: standfast status"
    REQUEST_WITHDRAWN = "its command ended or lost its daemon before the request was carried out"
    MEMBERSHIP_UNSETTLED = "the membership is still being established"
    NOT_QUORATE = "this node has no quorum"
    QUORUM_LOST = "quorum was lost"
    NOT_SYNCED = "this node is not synced with the cluster yet"
    NODE_RESTARTING = "this node is restarting"
    DAEMON_STOPPING = "the local daemon is shutting down, so the result of the request is unknown"
    LEFT_BEFORE_STORED = (
        "this node left the cluster before the decision was stored; check it with: standfast status"
    )

    # Freezes and maintenance
    FREEZE_DUE = "a freeze or unfreeze is due"
    STAYS_FROZEN = "it stays frozen: {cause}"
    COPY_STAYS_FROZEN = "a copy stays frozen, because {cause}"
    NODE_IN_MAINTENANCE = "{node} is in maintenance; end it with: standfast node maintenance off {node}"
    NODE_STAYS_IN_MAINTENANCE = "{node} stays in maintenance: {cause}"
    NODE_UNAVAILABLE = (
        "{node} is offline or leaving; to keep services off it, run: standfast node standby {node}"
    )
    STANDBY_DEFERRED = "this takes effect later, because {cause}"
    RUNS_IN_MAINTENANCE = "{service} runs on {node}, and {cause}"
    FROZEN_RUNS = (
        "{service} is frozen and is running on {node}; unfreeze it first with: standfast service unfreeze "
        "{service}"
    )
    FROZEN_MAY_RUN = (
        "{service} is frozen and may be running on {node}; unfreeze it first with: standfast service unfreeze"
        " {service}"
    )
    FROZEN_NEEDS_PROBE = "a frozen service must be probed, but {cause}"
    FROZEN_PROBE_TIMED_OUT = (
        "the probe for a frozen service timed out on {nodes}; unfreeze it first with: standfast service "
        "unfreeze NAME"
    )
    AWAITS_FROZEN_RESOURCE = (
        "{name} waits for a resource of {service}, which is frozen; unfreeze it first with: standfast service"
        " unfreeze {service}"
    )
    NODE_NOT_FENCED = "{node} has not been fenced yet"
    DISARMED_NODE_ABSENT = (
        "{node} is absent, and its watchdog is disarmed; start it, or power it off and run:"
        " standfast fence confirm {node}"
    )
    NODE_UNSETTLED = "{node} is joining or leaving"
    SERVICE_UNSETTLED = "{service} is {state}"
    HAS_LEFTOVERS = "{service} still has resources of an earlier configuration"
    ROLLOUT_RUNNING = "a rollout is in progress"
    OTHER_REQUEST_RUNNING = "another request is in progress"
    SURVEY_OUTDATED = "the cluster has changed since it was probed; repeat: standfast maintenance off"
    SURVEY_CONFLICT = "{name} {text}"
    SURVEY_INCOMPLETE = "{node} could not be probed; run standfast up there, or have it fenced with --force"
    SURVEY_DUPLICATE = (
        "{service} runs on several nodes; stop it on all but one, or accept the plan with --force"
    )
    RESOURCES_FIXED = "the resources of {service} cannot be changed or removed: {cause}"
    NODE_FIXED = "{node} may be running services and cannot be removed: {cause}"
    WATCHDOG_FIXED = "watchdog fencing of {node} cannot be changed: {cause}"
    MAINTENANCE_ENDED = "maintenance mode has ended, so the services would be stopped"
    ABSENT_IN_MAINTENANCE = (
        "{node} is absent and may be running services; run standfast node start there, or: standfast fence "
        "node {node}"
    )

    # Membership and votes
    NEW_VIEW = "view {number}"
    OLDEST_PROTOCOL = "the oldest node speaks protocol version {version}"
    JOIN_WHILE_HALTING = "the cluster is being stopped; start it when all nodes have left"
    NODE_NOT_CONFIGURED = 'node "{name}" with id {number} is not in cluster.conf version {version}'
    NODE_NAME_DIFFERS = 'node id {number} is "{node}" in cluster.conf, not "{name}"'
    PROTOCOL_MISMATCH = "it speaks protocol versions {low} to {high}, the cluster speaks version {version}"
    VICTIM_RETURNED = "it was declared a victim and came back without a restart"
    NOT_A_MEMBER = "{node} is not a member"
    LEAVE_REQUESTED = "an operator asked it to leave"
    LEAVING_PERMANENTLY = "it is leaving the cluster permanently"
    FROZEN_ON_NODE = "{service} is frozen on it; unfreeze it first with: standfast service unfreeze {service}"
    LOCK_REQUESTED = "an operator locked the services"
    MAINTENANCE_REQUESTED = "an operator used standfast cluster maintenance"
    IN_MAINTENANCE = "the cluster is in maintenance mode; end it with: standfast cluster maintenance off"
    FOUND_AFTER_MAINTENANCE = "it was found running after maintenance"
    STOPPED_IN_MAINTENANCE = "it stopped during maintenance"
    UNLOCK_REQUESTED = "an operator unlocked the services"
    DRAIN_REQUESTED = "an operator put it in standby"
    UNDRAIN_REQUESTED = "an operator ended its standby"
    ROLLOUT_DRAIN_LIFTED = "a rollout had put it in standby, and no other node is left to run {service}"
    EXPECTED_VOTES_SET = "an operator set the expected votes to {votes}"
    VOTES_SET = "an operator set the node's votes to {votes}"
    TOO_FEW_VOTES = "the quorum would be {quorum} votes, and the members have {votes}"
    RELEASE_TOO_OLD = "it runs a release before {version}, which cannot join this cluster; upgrade that node"
    PROTOCOL_TOO_LOW = (
        "it speaks protocol version {version}, but the cluster requires version {low} because {text}; upgrade"
        " this node"
    )
    BEING_REMOVED = (
        '{node} is being removed; repeat the command when "standfast status" shows that this has ended'
    )
    MEMBERSHIP_CHANGING = (
        'another command is changing the membership; repeat the command when "standfast status" shows that '
        "this has ended"
    )
    REMOVAL_BREAKS_QUORUM = (
        "the cluster would lose quorum without {node}; unless another node is being removed, start the absent"
        " ones with: standfast cluster start"
    )

    # Configuration updates
    CONFIG_PROPOSED = "an operator proposed version {version}"
    CONFIG_OFFERED = "{node} started with the newer version {version}"
    CONFIG_STAGED = "every member has version {version}"
    CONFIG_NOT_STAGED = "{text}; nothing was changed on any node"
    CONFIG_NOT_NEWER = "version {version} is not newer than version {current}"
    CONFIG_CHANGED = "an operator has changed the configuration since the cluster started"
    CLUSTER_NAME_DIFFERS = 'cluster name "{name}" differs from running cluster "{current}"'
    NODE_ID_IN_USE = (
        "node id {number} belongs to {node}, which may still be running services; give {name} another one"
    )
    STALE_PLAN = "the cluster state has changed since the plan was made; nothing was changed; make a new plan"
    GUEST_WOULD_RUN_TWICE = (
        "{names} may run, and would be started a second time inside a service; disable it first"
    )
    CIRCULAR_HANDOVER = (
        "{names} would exchange resources while running; remove these resources first, and add them in the "
        "next version"
    )
    CONFIG_NEEDS_PROTOCOL = "the configuration requires protocol version {version}; upgrade all nodes first"
    ALL_ANSWERED = "every member has answered"
    DISTRIBUTION_TIMED_OUT = "the timeout has expired"
    HALT_REQUESTED = "an operator requested a full stop for version {version}"
    HALTING = "the cluster is being stopped"
    FENCING_PENDING = "{node} has not been fenced yet; wait until it is"
    SERVICE_FROZEN = "{service} is frozen; unfreeze it first with: standfast service unfreeze {service}"
    FEATURE_NEEDS_PROTOCOL = (
        "protocol version {version} is required ({text}), but the cluster speaks version {current}; upgrade "
        "{nodes} first"
    )
    VICTIM_UNARMED = (
        "{node} has not been fenced yet, and cannot arm its watchdog with the new settings; start it, or "
        "verify that it is off and run: standfast fence confirm {node}"
    )
    WAIVER_NOT_WITHDRAWN = (
        "{nodes} could not store that fencing is required; check its disk with: standfast doctor"
    )
    WAIVER_IN_USE = (
        "{service} cannot require fencing yet, because {node} may run it or one of its resources with "
        "requires=quorum; {command} {node}"
    )
    WAIVER_HOLDER_ABSENT = (
        "{service} cannot require fencing yet, because {node} is absent and could start services alone "
        "without fencing; {command} {node}"
    )
    CONFIG_NEEDS_NODES = (
        "the cluster would lose its quorum and stop all services: version {version} needs {quorum} votes, and"
        " the members have {votes}; start {nodes} first"
    )
    CONFIG_ADDS_TOO_MANY = (
        "the cluster would lose its quorum and stop all services: version {version} needs {quorum} votes, and"
        " the members have {votes}; add fewer nodes at a time, and start them before adding more"
    )
    DISK_VOTES_NEED_NODES = (
        "the quorum disk's votes can change only while all nodes are members; start {nodes} first"
    )
    DISK_ADDS_TOO_MANY = "the cluster would lose its quorum and stop all services; add fewer nodes at a time"
    DISK_HAS_TOO_MANY_VOTES = (
        "the cluster would lose its quorum and stop all services; give the disk fewer votes than the members "
        "have"
    )
    HALTING_START_FIRST = "the cluster is being stopped; run first: standfast cluster start"
    HALT_REPEATED = "an operator has repeated or cancelled the full stop"
    HALT_SERVICES_STOPPED = "the services have stopped"
    HALT_NOT_CANCELLABLE = "the full stop cannot be cancelled now; wait for it with: standfast cluster start"
    HALT_ROLES_AMBIGUOUS = (
        "the roles of {service} were ambiguous, so its copies were not adopted; check their data, then "
        "repeat: standfast cluster start"
    )

    # A member's last report
    LAST_EPOCH = "it had stored the membership"
    LAST_STORE = "it had written the durable store"
    LAST_FENCED = "it had fenced node {number}"
    LAST_FENCE_FAILED = "it had failed to fence node {number}"
    LAST_FENCE_CHECK = "it had checked its fence devices"
    LAST_CONFIG = "it had received a new cluster.conf"
    LAST_HEALTH = "it had reported the health of its disks and services"
    LAST_OFFER = "it had reported that its newer configuration was not activated"
    LAST_LINK_OR_MOUNT = "it had reported a link or mount change"
    LAST_DLM = "it had {state} the lock manager"
    LAST_MANAGER = "it had {state} rgmanager"
    LAST_ROLLOUT = "it had reported the progress of a rollout"
    LAST_VACANT = "it was no longer running any service"
    LAST_STARTED = "{service} had started there"
    LAST_START_FAILED = "{service} could not be started there"
    LAST_STOPPED = "{service} had stopped there"
    LAST_STOP_FAILED = "{service} could not be stopped there"
    LAST_CHANGED = "{service} had been reconfigured there"
    LAST_CHECK_FAILED = "{service} had failed its check there"
    LAST_FOUND = "{service} had been found running there"
    LAST_NOT_RUNNING = "{service} was not running there"
    LAST_PARTIAL = "{service} was running there without a failed resource"
    LAST_COMPLETE = "{service} was fully running there again"
    LAST_INTERRUPTION = "{service} was about to be changed there"
    LAST_LEFTOVERS = "{service} had stopped its old resources there"
    LAST_DELAYED = "{service} was waiting for a slow agent there"
    LAST_REPAIRED = "{service} had been repaired there"
    LAST_REPAIR_FAILED = "{service} could not be repaired there"
    LAST_SEEN_STOPPING = "it was last seen during a full stop"

    # Text that one node supplies and the others only copy, such as an agent's output
    TEXT = "{text}"


_ADDED_BY_TEXT = {
    code.value: code for code in ReasonCode if code.name not in LEGACY_TEXTS and "{" not in code.value
}
"""The codes without arguments that the previous release lacks, by the text that it uses for each."""


def _convert_for_previous_release(code: ReasonCode, arguments: dict[str, str | Reason]) -> Reason | None:
    """Return a reason without the codes that the previous release lacks, or None if it has no such code."""
    nested = {k: v.released_form for k, v in arguments.items() if isinstance(v, Reason) and v.released_form}
    if code.name in LEGACY_TEXTS:
        return Reason(code, arguments | nested) if nested else None
    # That release built one sentence, and renamed only the commands in the texts of its own codes.
    texts = {k: v.arguments["text"] for k, v in nested.items() if v.code is ReasonCode.TEXT}
    return Reason(ReasonCode.TEXT, {"text": code.value.format_map(arguments | texts)})


OWNER_LOST = ReasonCode.OWNER_LOST()
STOP_STUCK = ReasonCode.STOP_STUCK()
DAEMON_HUNG = ReasonCode.DAEMON_HUNG()
DISABLING_FAILURES = frozenset(
    {
        ReasonCode.DISABLED_BY_POLICY,
        ReasonCode.DISABLED_BY_RESTARTS,
        ReasonCode.FAILED_STOP_DISABLED,
        ReasonCode.PRIMARY_CONFLICT,
    }
)
EXPULSIONS = frozenset({ReasonCode.KILLED, ReasonCode.FENCED_ON_FAIL, ReasonCode.HARD_RECOVERY})
"""The reasons for a node's loss after which its daemon kills its services and exits."""
LAST_SEEN_STOPPING = ReasonCode.LAST_SEEN_STOPPING()
"""The last report of a node that is absent when one that went down during a full stop starts alone."""
NO_REASON = ReasonCode.TEXT(text="")
