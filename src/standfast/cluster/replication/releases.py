"""Nodes of several releases in one cluster: what each version of the cluster protocol has added.

All members apply the same entries and compare digests of their states. A node of an earlier release drops fields that it
does not know. While one is a member, the digests leave those fields out and `apply` computes what that release computes
(`ClusterState.protocol` is never higher than the lowest version among the members).
How to add a field: docs/dev/development.md.
"""

from functools import cache
from typing import Any

from msgspec import NODEFAULT, Struct, json, to_builtins
from msgspec.structs import FieldInfo, fields, replace

from standfast.conf.service_attributes import LATER_ATTRIBUTES
from standfast.wire.control.replicas import ChangeReplica
from standfast.wire.operations import Operation
from standfast.wire.protocol_versions import REASONS_SINCE
from standfast.wire.reason_encoding import encode_reason, parse_legacy_text, to_legacy_text
from standfast.wire.reasons import Reason

FIELDS_SINCE: dict[str, int] = {
    **{f"Service.{attribute.field}": attribute.since for attribute in LATER_ATTRIBUTES},
    "Barrier.packed": 2,
    "ClusterState.relapses": 2,
    "ClusterState.tour": 2,
    "ClusterState.unheard": 2,
    "ConfigRequest.brought": 2,
    "ConfigRequest.checked_by": 2,
    "Failed.unseen_ms": 2,
    "FenceDomain.device_failures": 2,
    "Hello.release": 2,
    "Hello.serves": 2,
    "Inventory.newer_config": 2,
    "Member.remarks": 2,
    "Member.surroundings": 2,
    "Request.operator": 2,
    "Cluster.iscsi_imports": 3,
    "Cluster.storage": 3,
    "Cluster.dlm": 3,
    "ClusterNode.address": 3,
    "ClusterNode.attributes": 3,
    "ClusterNode.capacity": 3,
    "ResourceManager.checks": 3,
    "Service.clone": 3,
    "Service.demand": 3,
    "Service.rules": 3,
    "ServiceRecord.last_demand": 3,
    "ServiceRecord.passed_over": 3,
    "Evaluated.passed_over": 3,
    "ClusterState.store": 3,
    "Inventory.pending": 3,
    "Inventory.outdated": 3,
    "Inventory.resources": 3,
    "ServiceRecord.added_in": 3,
    "ServiceRecord.delays": 3,
    "ClusterState.removed_edges": 3,
    "ServiceRecord.change_interrupts": 3,
    "ServiceRecord.interrupted": 3,
    "ServiceRecord.failed_stop": 3,
    "ServiceRecord.pinned_to": 3,
    "ServiceRecord.may_change": 3,
    "ServiceRecord.failed_change": 3,
    "ServiceRecord.removed_in": 3,
    "ClusterState.store_index": 3,
    "Hello.config_digest": 3,
    "Hello.config_edited": 3,
    "Hello.store": 3,
    "Joiner.store": 3,
    "Member.offered_version": 3,
    "Inventory.manager_stopped": 3,
    "Member.manager_stopped": 3,
    "Member.uses_dlm": 3,
    "Member.storage": 3,
    "Member.store_error": 3,
    "Member.store_index": 3,
    "Member.uses_locks": 3,
    "ClusterState.tokens": 3,
    "ClusterState.maintenance": 3,
    "HaltRequest.keeps_services": 3,
    "Member.survey": 3,
    "ClusterState.notifications": 3,
    "ClusterState.replicas": 3,
    "ClusterState.attributes": 3,
    "Hello.attributes": 3,
    "Joiner.attributes": 3,
    "Joiner.epoch_seen": 6,
    "Member.attribute_writes": 3,
    "Messaging.disk": 3,
    "Remark.check": 3,
    "Remarked.storage": 3,
    "ServiceRequest.permanent": 3,
    "ServiceRequest.results": 3,
    "ServiceRequest.for_whole_clone": 3,
    "Tick.protocol": 3,
    "ServiceRecord.has_left_last_owner": 4,
    "NotifyBarrier.late": 4,
    "ReplicationRecord.superseded": 4,
    "ReplicationRecord.followers": 5,
    "ReplicaReport.has_unlogged_data": 5,
    "ReplicaReport.unlogged_tables": 5,
    "ReplicaSet.ready_followers": 5,
    "ReplicaSet.is_cut_off": 6,
    "Replication.nosync": 5,
    "Replication.noread": 5,
    "change-replica.identity": 4,
    "change-replica.term": 4,
    "Survey.changes": 4,
    "Survey.failures": 4,
    "Survey.scope": 4,
    "Survey.tolerated": 4,
    "Survey.unanswered": 4,
    "ServiceRecord.joins_primary": 4,
    "ServiceRecord.confirmed_stopped": 4,
    "ServiceRecord.failed_on": 4,
    "ServiceRecord.is_unproven": 5,
    "ServiceRecord.debug_node": 5,
    "ServiceRecord.endpoint_recoveries": 5,
    "Intent.for_endpoint": 5,
    "storage-facts.disk_sizes": 5,
    "storage-facts.layers": 5,
    "storage-facts.released_groups": 5,
    "Member.endpoints": 5,
    "Member.resources": 5,
    "Remarked.resources": 5,
    "Member.has_alert_service": 6,
    "Remarked.has_alert_service": 6,
    "StorageItem.driver": 6,
    "LeaseRequested.plans": 6,
    "LeaseRequested.view_id": 6,
    "LeaseRequested.ages_ms": 6,
    "SplitSummary.is_in_maintenance": 7,
    "SplitSummary.newcomer_ms": 7,
    "SplitSummary.has_missed_split": 7,
    "SplitSummary.alone_ms": 7,
    "ServiceRecord.attempted_on": 4,
    "ServiceRecord.failed_at_ms": 4,
    "ServiceRecord.awaited_nodes": 4,
    "Start.awaited_nodes": 4,
    "Migrate.awaited_nodes": 4,
    "Evaluated.awaited_nodes": 4,
    "Evaluated.attempt_on": 4,
    "Remark.fields": 4,
    "ReadinessFinding.kind": 6,
    "check-readiness.nodes": 6,
    "objections.promotes": 6,
    "WarningFields.blocks_store": 6,
    "ReplicaReport.conditions": 4,
    "ReplicaReport.is_preparing": 4,
    "ReplicaReport.slots": 4,
    "ReplicaReport.missing_slots": 4,
    "ReplicaReport.unreachable": 5,
    "ReplicaReport.config_digest": 6,
    "StandbyLink.lag_s": 5,
    "FenceDomain.device_changes": 4,
    "FenceDaemon.power_probe": 4,
    "Totem.is_tunable": 4,
    "Totem.stall_tolerance_ms": 6,
    "Request.requester": 4,
    "ServiceRecord.agent_failure": 4,
    "FailCount.agent_failure": 4,
    "Survey.agent_failures": 4,
    "Ran.agent_failure": 4,
    "Failed.agent_failure": 4,
    "Gone.agent_failure": 4,
    "Stuck.agent_failure": 4,
    "Reduced.agent_failure": 4,
    "Repaired.agent_failure": 4,
    "CheckReport.evidence": 5,
    "FencedRequest.evidence": 5,
    "Halt.keeps_members": 5,
    "Halt.failure": 5,
    "DrainRequest.reason": 5,
    "SetDrained.reason": 5,
    "Drained.reason": 5,
    "BeginEpoch.hung": 5,
    "Inventory.awaits_readiness": 5,
    "Member.awaits_readiness": 5,
    "Member.joined_ms": 5,
    "Member.readiness": 5,
    "Member.is_being_removed": 5,
    "FailCount.definition": 6,
    "EndpointResult.reaches_router": 6,
    "EndpointResult.since_s": 6,
    "ServiceRecord.failing_since_ms": 6,
    "ServiceRecord.stable_at_ms": 6,
    "ServiceRecord.unchecked_ms": 6,
    "ServiceRecord.early_exits": 6,
    "ServiceRecord.down_since_s": 6,
    "ServiceRecord.restart_definition": 6,
    "ServiceRecord.first_run_ms": 6,
    "ServiceRecord.disks": 6,
    "ServiceRecord.successors": 6,
    "ServiceRecord.awaited_checks": 6,
    "EndpointResults.demotion": 6,
    "ResourceState.disks": 6,
    "ServiceToCheck.disks": 6,
    "FailCount.repeats": 6,
    "ServiceRecord.running_digest": 6,
    "FenceResult.deferral": 6,
    "Victim.deferral": 6,
    "Victim.is_released": 6,
    "Hello.split": 6,
    "check-proposed-services.has_new_pointer": 6,
    "ReplicaReport.is_detached": 6,
    "ReplicationRecord.deposed": 6,
    "ReplicationRecord.branch": 6,
    "ReplicationRecord.electorates": 6,
    "ClusterState.rollback_point": 6,
    "ConfigRequest.restores": 6,
    "Hello.serves_alone": 6,
    "ReplicationRecord.is_provisional": 7,
    "ReplicaSet.async_commits": 7,
    "Member.stuck_stops": 7,
    "NodeCheck.rise": 7,
    "NodeCheck.fall": 7,
    "check-proposed-services.checks": 7,
    "readiness.check_results": 7,
    "Objection.is_sole_copy": 8,
    "EndpointResults.stale_copies": 8,
    "ServiceRecord.stale_copies": 8,
}
"""The version that added a field to an existing record, by the encoded names of both. Each such field has a default."""

KINDS_SINCE: dict[str, int] = {
    "Requester": 4,
    "DeviceFailure": 2,
    "LedgerAsked": 2,
    "LedgerPage": 2,
    "FailCount": 2,
    "Remark": 2,
    "Remarked": 2,
    "Rollout": 2,
    "RolloutChange": 2,
    "RolloutLine": 2,
    "RolloutOrder": 2,
    "RolloutPhase": 2,
    "RolloutVerb": 2,
    "SupportAsked": 2,
    "SupportPage": 2,
    "Surrounded": 2,
    "Toured": 2,
    "AttributeRule": 3,
    "Clone": 3,
    "AddSteps": 3,
    "ChangeCopy": 3,
    "Operation.cleanup": 3,
    "ResetFailures": 3,
    "StepResult": 3,
    "Comparison": 3,
    "Constraint": 3,
    "NodeCheck": 3,
    "OnFail": 3,
    "OrderMode": 3,
    "Relation": 3,
    "Role": 3,
    "Branch": 3,
    "Promotion": 3,
    "DataCopy": 3,
    "ReplicaAction": 3,
    "ReplicaReport": 3,
    "ReplicaReported": 3,
    "ReplicaRequest": 3,
    "ReplicaSet": 3,
    "ReplicaState": 3,
    "Replication": 3,
    "ReplicationPolicy": 3,
    "ReplicationRecord": 3,
    "StandbyLink": 3,
    "change-replica": 3,
    "ActionReady": 3,
    "ActionWithdrawn": 3,
    "BarrierStage": 3,
    "CloneAction": 3,
    "ClonePlan": 3,
    "CopyNotified": 3,
    "NotifyBarrier": 3,
    "Delayed": 3,
    "Dlm": 3,
    "DlmUseReported": 3,
    "LockspaceLayout": 3,
    "SharedMount": 3,
    "FailedStop": 3,
    "LeaseGranted": 3,
    "LeaseRequested": 3,
    "Heuristic": 3,
    "LeftoversStopped": 3,
    "InterruptionReported": 3,
    "Dependency": 3,
    "Claim": 3,
    "LockMessage": 3,
    "LockUseReported": 3,
    "MasterTransfer": 3,
    "TokenBlock": 3,
    "TokensRequested": 3,
    "AttributeKind": 3,
    "AttributeWrite": 3,
    "AttributesWritten": 3,
    "NodeAttribute": 3,
    "AdvanceMaintenance": 3,
    "Maintenance": 3,
    "MaintenanceAction": 3,
    "MaintenanceRequest": 3,
    "Survey": 3,
    "ManagerReported": 3,
    "Objection": 3,
    "PeerAnswered": 3,
    "PeerAsked": 3,
    "DiskContent": 3,
    "DiskFacts": 3,
    "inspect-storage": 3,
    "objections": 3,
    "storage-facts": 3,
    "OfferEnded": 3,
    "QuorumDisk": 3,
    "RecordVersion": 3,
    "StorageItem": 3,
    "StorageFeature": 3,
    "StoreKept": 3,
    "StoredRecord": 3,
    "ReplicaAction.declare": 4,
    "RequestWithdrawn": 4,
    "NodeMaintenanceRequest": 5,
    "CheckOutcome": 5,
    "EndpointResult": 5,
    "EndpointResults": 5,
    "EndpointsReported": 5,
    "ResourcePart": 5,
    "ResourceState": 5,
    "ConfirmStop": 4,
    "PendingChange": 4,
    "WarningFields": 4,
    "ReplicaCondition": 4,
    "AgentFailure": 4,
    "Operation.confirm-stopped": 4,
    "read-logs": 5,
    "node-logs": 5,
    "ResourceLog": 5,
    "reload-servers": 5,
    "servers-reloaded": 5,
    "grow-storage": 5,
    "GrowthStep": 5,
    "DiskSize": 5,
    "StorageLayers": 5,
    "VolumeFacts": 5,
    "ResourceReload": 5,
    "ReloadOutcome": 5,
    "DeviceEvidence": 5,
    "EvidenceKind": 5,
    "AdvanceHalt": 5,
    "FactKind": 5,
    "Listener": 5,
    "NodeFact": 5,
    "ClockReported": 5,
    "ClockRequested": 5,
    "Readiness": 5,
    "ReadinessFinding": 5,
    "ReadinessReported": 5,
    "ResourceToCheck": 5,
    "ServiceResult": 5,
    "ServiceToCheck": 5,
    "check-proposed-services": 5,
    "check-readiness": 5,
    "readiness": 5,
    "CancelHaltRequest": 5,
    "RemovalRequest": 5,
    "DebugStartRequest": 5,
    "ReleaseServices": 6,
    "SplitSummary": 6,
    "GuestDisks": 6,
    "DiskImage": 6,
    "RollbackPoint": 6,
    "StuckStopsReported": 7,
    "ProposedCheck": 7,
    "CheckResult": 7,
    "restart-primary": 8,
}
"""The version that added a record type, an enumeration or one of its values ("ServiceState.paused").

An earlier release cannot read them, except inside a field that it drops. None is sent or put into the state before
`ClusterState.protocol` is that high, nor is one sent while an older node is in the view and not yet a member.
"""

_LAST_FIELD_VERSION = max(FIELDS_SINCE.values())


def get_min_protocol_for_type(record: Struct) -> int:
    """Return the first protocol version that can read this type of entry, fact, request or proposal."""
    if isinstance(operation := getattr(record, "operation", None), Operation):
        return KINDS_SINCE.get(f"Operation.{operation}", 1)
    since = KINDS_SINCE.get(get_record_name(type(record)), 1)
    if isinstance(change := getattr(record, "change", None), ChangeReplica):
        return KINDS_SINCE.get(f"ReplicaAction.{change.action}", since)
    return since


def encode_for_protocol(part: object, protocol: int, *, lossless: bool = False) -> bytes:
    """Return the JSON of a part of the state, as a node that speaks this version of the protocol writes it.

    With `lossless`, a field of a later version is omitted only if it has its default value.
    """
    hook = encode_reason if protocol >= REASONS_SINCE else to_legacy_text
    if protocol >= _LAST_FIELD_VERSION:
        return json.encode(part, order="deterministic", enc_hook=hook)
    plain = to_builtins(part, order="deterministic", enc_hook=hook)
    _drop_newer_protocol_fields(part, plain, protocol, lossless=lossless)
    return json.encode(plain)


def reset_newer_protocol_fields[Record: Struct](record: Record, protocol: int) -> Record:
    """Return the record with defaults in all fields, at any depth, that were added after this protocol version."""
    if protocol >= _LAST_FIELD_VERSION:
        return record
    changes = {}
    for field, since in _list_fields_with_min_protocol(record.__class__):
        value = getattr(record, field.name)
        if since <= protocol:
            reset = _reset_nested_newer_fields(value, protocol)
        else:
            reset = field.default_factory() if field.default is NODEFAULT else field.default
        if reset is not value:
            changes[field.name] = reset
    return replace(record, **changes) if changes else record


def _reset_nested_newer_fields(value: object, protocol: int) -> object:
    """Reset later fields within a value. An unchanged value keeps its identity, by which callers detect changes."""
    if isinstance(value, Struct):
        return reset_newer_protocol_fields(value, protocol)
    if isinstance(value, Reason) and protocol < REASONS_SINCE:
        # Two reasons can share a legacy string. Keep the one that a node reads from a snapshot.
        reason = parse_legacy_text(to_legacy_text(value))
        return value if reason == value else reason
    if isinstance(value, tuple):
        items = tuple(_reset_nested_newer_fields(item, protocol) for item in value)
        return value if items == value else items
    if isinstance(value, dict):
        mapping = {key: _reset_nested_newer_fields(item, protocol) for key, item in value.items()}
        return value if mapping == value else mapping
    return value


def _drop_newer_protocol_fields(value: object, plain: Any, protocol: int, *, lossless: bool) -> None:
    """Remove later fields from `plain`, which is `value` converted to built-in types."""
    if isinstance(value, Struct) and not value.__struct_config__.array_like:  # an array cannot gain fields
        for field, since in _list_fields_with_min_protocol(value.__class__):
            if since > protocol and (not lossless or getattr(value, field.name) == field.default):
                plain.pop(field.encode_name, None)
            elif isinstance(part := plain.get(field.encode_name), (dict, list, tuple)):
                _drop_newer_protocol_fields(getattr(value, field.name), part, protocol, lossless=lossless)
    elif isinstance(value, tuple):
        for item, part in zip(value, plain, strict=True):
            _drop_newer_protocol_fields(item, part, protocol, lossless=lossless)
    elif isinstance(value, dict):
        for key, item in value.items():
            _drop_newer_protocol_fields(item, plain[key], protocol, lossless=lossless)


@cache
def _list_fields_with_min_protocol(kind: Any) -> tuple[tuple[FieldInfo, int], ...]:
    name = get_record_name(kind)
    return tuple((field, FIELDS_SINCE.get(f"{name}.{field.encode_name}", 1)) for field in fields(kind))


def get_record_name(kind: type[Struct]) -> str:
    """Return the tag of a record type, or its class name if it has no tag."""
    return str(kind.__struct_config__.tag or kind.__name__)
