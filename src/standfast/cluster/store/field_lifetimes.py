"""What becomes of each field of the replicated state when all daemons restart, and the state is rebuilt.

Every field is stored, rebuilt or safe to lose. For `ServiceRecord`, this table determines what stored_fields.py
writes and restores. The configuration model is not listed: it is parsed again from cluster.conf.
Source: docs/dev/decisions/durable-store.md.
"""

from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import get_args

from msgspec import Struct

from standfast.cluster.state import OperatorRequest
from standfast.conf.model import Cluster
from standfast.services.state import lasting_values as lasting
from standfast.services.state.record import ServiceRecord


class Unit(Enum):
    """What a stored number refers to, if the new cluster state counts it differently."""

    PLAIN = auto()
    CLUSTER_TIME = auto()  # milliseconds, or a tuple of them; cluster time begins again at 0
    DEFINITION = auto()  # a config_version that is compared with `ServiceRecord.definition`


class Stored(Struct, frozen=True, kw_only=True):
    """The field is kept in the durable store, unless it has its default value.

    `select` returns the value to store in place of the field's own, or None for nothing. It is needed if most
    services have a value in normal operation, because each change costs a write on every node.
    """

    unit: Unit = Unit.PLAIN
    is_permanent: bool = False  # it also survives a cold start
    select: Callable[[ServiceRecord, Cluster], object] | None = None


class Rebuilt(Struct, frozen=True):
    """The new cluster state derives the field from `source`."""

    source: str


class Lost(Struct, frozen=True):
    """The field is safe to lose, for this `reason`."""

    reason: str


Lifetime = Stored | Rebuilt | Lost

STORED = Stored()

_CONFIG = Rebuilt("cluster.conf")
_HELLO = Rebuilt("each node's Hello")
_INVENTORY = Rebuilt("each node's inventory")
_ROLLBACK = Lost("the plan of a rollback then shows the services that would start")
_REPORT = Rebuilt("reports that each daemon repeats when it has joined")
_LOG = Rebuilt("the new log, to which alone it refers")
_DISPLAY = Lost("it is only displayed, and the event log has the past")
_REQUEST = Lost("a request ends with its daemon, and its command reports that no answer came")
_UPDATE = Lost("an update that is not on disk was not acknowledged, and the newest file founds the cluster")
_VOTES = Lost("changed votes vouch for absent nodes, so a new cluster counts only those in cluster.conf")
_BARRIER = Rebuilt("the records of the copies; an interrupted notification is repeated")


def _declare(lifetime: Lifetime, names: str) -> dict[str, Lifetime]:
    return dict.fromkeys(names.split(), lifetime)


_SERVICE_RECORD: Mapping[str, Lifetime] = {
    **_declare(_CONFIG, "name definition pinned_to"),
    # Otherwise these follow from the inventories, and from the stored decision to enable or disable the service.
    "state": Stored(select=lasting.select_state),
    "owner": Stored(select=lasting.select_owner),
    "intent": Stored(select=lasting.select_intent),
    "because": Stored(select=lasting.select_reason),
    "agent_failure": Stored(select=lasting.select_agent_failure),
    "last_owner": Stored(select=lasting.select_last_owner),
    "has_left_last_owner": STORED,
    "failed_stop": STORED,
    "confirmed_stopped": _REQUEST,
    "debug_node": Lost("a new daemon stops what a debug-start has left"),
    "parked": STORED,
    "retry_at_ms": Stored(unit=Unit.CLUSTER_TIME),
    "restarts": STORED,
    "endpoint_recoveries": STORED,
    "failures_ms": Stored(unit=Unit.CLUSTER_TIME),
    **_declare(Stored(unit=Unit.CLUSTER_TIME), "failing_since_ms stable_at_ms"),
    **_declare(STORED, "unchecked_ms early_exits down_since_s"),
    "first_run_ms": Stored(unit=Unit.CLUSTER_TIME, select=lasting.select_first_run),
    "evaluate": Stored(select=lasting.select_pending_failback),
    "home": STORED,
    "passed_over": STORED,
    "failed_on": STORED,
    "attempted_on": STORED,
    "disks": Stored(is_permanent=True),
    "is_unproven": Stored(is_permanent=True),
    "failed_at_ms": Stored(unit=Unit.CLUSTER_TIME),
    "awaited_nodes": STORED,
    "last_demand": STORED,
    "failed_change": Stored(unit=Unit.DEFINITION, select=lasting.select_unproven_change),
    "running_digest": Stored(select=lasting.select_running_digest),
    "flags": Rebuilt("the stored freeze, and the owner's status checks"),
    **_declare(_LOG, "generation probed_generation"),
    **_declare(_INVENTORY, "may_run_on running_definition removed delays change_interrupts interrupted"),
    **_declare(_INVENTORY, "takes_from leftovers"),
    **_declare(Rebuilt("the inventories and the stored versions of handovers"), "removed_in added_in"),
    "may_change": Rebuilt("the next decision; an unfinished turn is stored as `failed_change`"),
    "successors": STORED,
    "awaited_checks": STORED,
    "stale_copies": STORED,
    "joins_primary": Lost("a daemon restart interrupts the start that it describes"),
    "restart_definition": Lost("its loss only denies the endpoints of a changing service their startup_wait"),
    "transition_s": Lost("it breaks ties between surplus copies, and its loss only prolongs a fencing limit"),
    **_declare(Lost("it only refines forecasts, and is measured again"), "start_ms stop_ms"),
}

LIFETIMES: Mapping[str, Mapping[str, Lifetime]] = {
    "ClusterState": {
        **_declare(_LOG, "epoch begun_by begun_view kept index now_ms wall_s store_index"),
        **_declare(_CONFIG, "document config ballot awaited_configs"),
        **_declare(_HELLO, "protocol members boots"),
        "fence": Rebuilt("the nodes that are absent"),
        "services": Rebuilt("cluster.conf, the stored fields and the inventories"),
        "rollback_point": _ROLLBACK,
        **_declare(STORED, "store locked drained rollout maintenance removed_edges"),
        "attributes": Rebuilt("each node's Hello; durable attributes are records of the store"),
        "tokens": Rebuilt("a new block, above the stored number of the last one"),
        "replicas": Rebuilt("the stored replication records, and the reports of the copies"),
        "directories": Rebuilt("the stored records of the directories, and the reports of the copies"),
        "notifications": _BARRIER,
        **_declare(_REQUEST, "requests outcomes"),
        **_declare(_UPDATE, "staging distribution halt"),
        "estranged": Rebuilt("the stored node list, for the nodes that may still run services"),
        "fail_counts": _DISPLAY,
    },
    "ServiceRecord": _SERVICE_RECORD,
    "Intent": {**_declare(STORED, "goal target origin tried last_resort for_endpoint"), "request": _REQUEST},
    "AgentFailure": _declare(STORED, "text action resource_type resource result agent_message"),
    "GuestDisks": _declare(STORED, "guest current outdated nodeid"),
    "DiskImage": _declare(STORED, "target source"),
    "FailedStop": _declare(STORED, "goal owner"),
    "Dependency": _declare(STORED, "service role is_local is_required is_hard stops_last"),
    "FailCount": _declare(
        _DISPLAY, "service times repeats since_s last_s nodeid text agent_failure definition"
    ),
    "Member": {
        **_declare(_HELLO, "nodeid incarnation boot_id protocol"),
        **_declare(_LOG, "status away_until_ms joined_epoch store_index attribute_writes"),
        "endpoints": _REPORT,
        "has_been_online": STORED,
        "joined_ms": Rebuilt("the stored time of the join, if a service has a failback delay"),
        **_declare(_INVENTORY, "watchdog_ms offered_version manager_stopped awaits_readiness"),
        **_declare(_REPORT, "readiness directories has_alert_service stuck_stops"),
        **_declare(_REPORT, "remarks storage resources links_and_mounts store_error uses_dlm uses_locks"),
        **_declare(_REQUEST, "leaving removing is_being_removed survey"),
        "killed": Lost("an absent node is fenced, and a service that could not be stopped stays failed"),
        **_declare(_DISPLAY, "joined_s heard_s last_report"),
    },
    "Boot": _declare(_HELLO, "nodeid boot_id"),
    "ServiceResult": _declare(_REPORT, "name findings facts listeners"),
    "ReadinessFinding": _declare(_REPORT, "readiness resource cause remedy kind"),
    "NodeFact": _declare(_REPORT, "kind name value"),
    "Listener": _declare(_REPORT, "address port"),
    "ResourceState": _declare(
        _REPORT, "summary parts problem remedy is_outage is_pending disks service resource"
    ),
    "ResourcePart": _declare(_REPORT, "name state detail has_failed lag_s"),
    "Remark": _declare(_REPORT, "service text check fields"),
    "RollbackPoint": _declare(_ROLLBACK, "version decisions disabled"),
    "WarningFields": _declare(_REPORT, "problem remedy link peers storage_kind storage_name blocks_store"),
    "StorageItem": {
        **_declare(_REPORT, "kind name condition detail remedy waits_for devices identity size_bytes"),
        **_declare(_REPORT, "lockspace volume_group journals votes is_master timeout_ms driver"),
    },
    "Survey": _declare(
        _REQUEST, "key running partial promoted scope tolerated failures agent_failures changes unanswered"
    ),
    "EndpointResults": _declare(_REPORT, "generation definition by_name demotion stale_copies"),
    "EndpointResult": _declare(_REPORT, "outcome text delay_ms is_lasting reaches_router since_s"),
    "PendingChange": _declare(_REQUEST, "service stops starts"),
    "Ballot": {**_declare(_CONFIG, "table present quorum"), **_declare(_VOTES, "expects leaving")},
    "VoteTable": {
        **_declare(_CONFIG, "votes expected_votes two_node arbiter quorum_min"),
        **_declare(_VOTES, "expects leaving"),
    },
    "FenceDomain": {
        "victims": Rebuilt("the nodes that are absent, unless the store shows that they run nothing"),
        **_declare(_LOG, "generations checks_asked"),
        **_declare(_REPORT, "reports device_changes"),
        "cuts": Lost("a node whose fencing was not confirmed is absent, and is fenced again"),
        "history": STORED,  # for the nodes that have not returned; the rest is only displayed
        "device_failures": Lost("a device that still fails does so again at its next use or check"),
    },
    "Victim": {
        **_declare(
            Rebuilt("startup fencing, which begins again"),
            "nodeid generation reason since_ms hold_until_ms pause_ms attempt attempts due_ms view_id is_released",
        ),
        **_declare(
            Lost("without them the node must be fenced, or report an inventory"),
            "incarnation boot_id evicted watchdog_ms",
        ),
        **_declare(_DISPLAY, "last_failure deferral since_s heard_s told"),
    },
    "Attempt": _declare(
        Lost("its agents end with the daemon, and fencing begins again"), "number by begun_ms"
    ),
    "Fencing": {
        **_declare(STORED, "nodeid at_ms how by text generation reason view_id since_ms since_s ended_s"),
        **_declare(STORED, "heard_s attempts last_failure told incarnation boot_id"),
        **_declare(_DISPLAY, "runs waited"),
        "giving_back": Rebuilt("the fence log, from which a node resumes the power-on"),
    },
    "AgentRun": _declare(_DISPLAY, "method step device agent action result said ms"),
    "Cut": _declare(_REQUEST, "nodeid incarnation by because drill method until_ms heard text runs"),
    "CheckReport": _declare(_REPORT, "by round version at_s joined_s paths evidence is_physical"),
    "DeviceEvidence": _declare(STORED, "nodeid device target kind text"),
    "FencePath": _declare(_REPORT, "victim method device agent proof text ms"),
    "DeviceFailure": _declare(_DISPLAY, "nodeid device times by at_s round said"),
    **{
        kind.__name__: _declare(_REQUEST, " ".join(kind.__struct_fields__))
        for kind in get_args(OperatorRequest)
    },
    "StepResult": _declare(_REQUEST, "service code text owner"),
    "ChangeReplica": _declare(_REQUEST, "action service node data_id identity term"),
    "Outcome": _declare(_REQUEST, "request asked_by code owner text reason old_version new_version"),
    "Staging": _declare(_UPDATE, "request deadline_ms waiting failures"),
    "Distribution": _declare(
        _UPDATE, "version old_version request asked_by deadline_ms waiting written failures"
    ),
    "Halt": _declare(_UPDATE, "version document asked_by begun keeps_members failure"),
    "Drained": _declare(STORED, "nodeid services reason"),
    "Rollout": _declare(
        STORED, "order finished phase step boot stopped awaits is_cancelled lines told follows"
    ),
    "RolloutOrder": _declare(
        STORED, "id nodes command reboot unit without may_stop limit_s settle_s operator"
    ),
    "RolloutLine": _declare(STORED, "node text is_output"),
    "Maintenance": _declare(STORED, "since_s purpose leases"),
    "StoredRecord": _declare(STORED, "kind name version permanent temporary expired"),
    "RecordVersion": _declare(STORED, "epoch stamp"),
    "TokenBlock": _declare(_LOG, "number view_id store_index"),
    "NodeAttribute": _declare(_HELLO, "node name value kind damping_ms damped_value"),
    "NotifyBarrier": _declare(
        _BARRIER, "name active promoted ready stage action plan steps waiting key late"
    ),
    "ClonePlan": _declare(_BARRIER, "active promoted demote stop start promote"),
    "ReplicaSet": {
        "record": STORED,
        **_declare(_HELLO, "witnesses is_verified version"),
        **_declare(_LOG, "store_index is_durable is_electing key"),
        **_declare(_REPORT, "reports scores ready_followers is_cut_off obstacle"),
        "async_commits": Lost("the event log says nothing about lost writes until a primary has reported"),
        "discards": Lost("the copy keeps its data, and the operator repeats the command"),
    },
    "ReplicationRecord": {
        **_declare(STORED, "identity term revision primary standbys guaranteed wait_for wait_count"),
        **_declare(STORED, "is_sole is_forced epoch_offset promotions superseded followers"),
        **_declare(STORED, "deposed branch electorates is_provisional has_followed"),
    },
    "DirectoryState": {
        **_declare(STORED, "record version"),
        **_declare(_LOG, "store_index durable"),
        "is_verified": _REPORT,
    },
    "DirectoryRecord": _declare(STORED, "term owner followers is_declared"),
    "CopyReport": _declare(
        _REPORT, "path phase is_intact size newest is_cut_off problem set_aside term followers complete links"
    ),
    "CopyLink": _declare(_REPORT, "node lag_s percent problem"),
    "SetAside": _declare(_REPORT, "id files size"),
    "DataCopy": _declare(STORED, "node data_id"),
    "Promotion": _declare(STORED, "term node time_s timeline position is_forced"),
    "ReplicaReported": _declare(_REPORT, "service key report lost"),
    "ReplicaReport": {
        "upstream": _REPORT,
        **_declare(_REPORT, "state identity data_id history position replay_lag links config_digest"),
        **_declare(_REPORT, "has_passed_barrier has_drifted progress pending_restart problem conditions"),
        **_declare(_REPORT, "is_detached"),
        **_declare(_REPORT, "is_preparing slots missing_slots unreachable has_unlogged_data unlogged_tables"),
    },
    "ReplicaCondition": _declare(
        _REPORT, "kind text remedy since_s grace_s prevents_promotion blocks_writes is_advisory"
    ),
    "Branch": _declare(_REPORT, "name start origin"),
    "StandbyLink": _declare(_REPORT, "node lag lag_s"),
    "UpstreamLink": _declare(_REPORT, "host lag lag_s"),
}
"""The lifetime of each field, by the names of its class and of the attribute."""
