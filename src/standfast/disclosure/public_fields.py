"""Declares which text fields of the daemon's answers every local user may read. Pure.

A text is private unless it is listed here, so a new field or record discloses nothing. List a field only if it can never
hold a command line, a value from cluster.conf or a program's output. Names of nodes, services, resources, devices and
files are public, and so are node attributes, numbers, flags and enumerations.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from standfast.wire import attributes, endpoints, health, ledger, replica_agent, resource_state, storage
from standfast.wire.control import (
    capacity,
    daemon,
    fencing,
    forecast,
    full_stop,
    locks,
    maintenance,
    monitoring,
    protocol,
    readiness,
    replicas,
    why_not_elsewhere,
)
from standfast.wire.withheld import WITHHELD

_SERVICE_FIELDS = (
    "name state owner last_owner state_lifetime freeze_lifetime unconfirmed_on debug_node waits_for late_endpoints "
    "requires service role condition preferred_node"
)
_DECLARATIONS: Mapping[type[Struct], str] = {
    protocol.Status: "cluster unavailable worry_subjects protocol_reason unknown_services",
    protocol.StatusUpdate: "mark",
    protocol.Election: "multicast quorum_disk",
    protocol.Membership: "addresses fenced_by",
    protocol.NodeStatus: "name release drain_lifetime standby_reason condition warnings note_summary",
    protocol.ServiceStatus: _SERVICE_FIELDS,
    protocol.CloneStatus: f"{_SERVICE_FIELDS} copies primaries",
    protocol.HistoryLine: "event subject",
    # These are about the caller's own request.
    protocol.Failure: "code text",
    protocol.Acknowledged: "text",
    protocol.Progress: "text",
    attributes.CommandOutput: "stdout stderr",
    attributes.NodeAttribute: "node name value damped_value",
    capacity.CapacityUsage: "node name",
    daemon.DaemonReport: "engine standing memory_refusal watchdog version incarnation",
    endpoints.EndpointCheck: "node outcome",
    endpoints.EndpointStatus: "name condition leader",
    fencing.AgentRun: "device agent action",
    fencing.FencePath: "method device agent",
    fencing.FenceRecord: "victim how reason by text waited reason_code",
    fencing.FenceReport: "wait_state missing",
    fencing.FenceRow: "name how",
    fencing.PathReport: "by victim",
    fencing.ProbeReport: "node",
    fencing.VictimReport: "name by reason reason_code",
    forecast.FailureForecast: "subject exposed paused",
    forecast.Forecasts: "unrest",
    forecast.ServiceForecast: "service source target",
    full_stop.FullStop: "phase",
    health.Acknowledgement: "problem reason kind",
    health.Cause: "kind node service action resource_type resource public_text",
    health.FencingProgress: "phase device blocked_address",
    health.HealthWarning: "node check",
    health.Place: "page name",
    health.Problem: "cure cure_node about key kind subject subjects action node affected public_cause",
    health.Remedy: "operation targets node",
    health.WarningFields: "peers storage_kind storage_name",
    ledger.Cause: "kind subject",
    ledger.LedgerLine: "id event subject node request told_by wait source outcome operation target result",
    ledger.RejectedNode: "node",
    ledger.Requester: "user origin",
    locks.ClusterEvent: "event subject",
    locks.LockLost: "text",
    locks.Locks: "blocked",
    locks.LockStatus: "name node",
    locks.LockSummary: "blocked",
    maintenance.Maintenance: "purpose",
    monitoring.ConfiguredService: "name",
    monitoring.Link: "node",
    readiness.Certificate: "node path key",
    readiness.FileDifference: "path groups attribute",
    readiness.NodeFinding: "node readiness resource kind",
    readiness.ServiceReadiness: "service ready not_ready unknown",
    replica_agent.Branch: "name origin",
    replica_agent.ReplicaCondition: "kind",
    replica_agent.ReplicaReport: "identity data_id unreachable",
    replica_agent.StandbyLink: "node",
    replicas.CopyStatus: "node tags",
    replicas.Promotion: "node timeline",
    replicas.ReplicaStatus: "service policy identity primary text agents",
    resource_state.ResourcePart: "name state",
    resource_state.ResourceState: "service resource",
    storage.NodeStorage: "node",
    storage.StorageItem: "kind name condition waits_for devices identity lockspace volume_group driver",
    why_not_elsewhere.AlternativeNode: "node",
}
PUBLIC_FIELDS = {kind: frozenset(names.split()) for kind, names in _DECLARATIONS.items()}


def withhold_private_fields[RecordT: Struct](record: RecordT) -> RecordT:
    """Return a record with WITHHELD in place of each private text, at any depth. An empty text stays empty."""
    public = PUBLIC_FIELDS.get(type(record), frozenset())
    changes = {
        name: _withhold(value)
        for name in record.__struct_fields__
        if name not in public and (value := getattr(record, name)) and not isinstance(value, int)
    }
    return replace(record, **changes) if changes else record


def _withhold(value: Any) -> Any:
    match value:
        case None | Enum() | int() | float():
            return value
        case str():
            return value and WITHHELD
        case Struct():
            return withhold_private_fields(value)
        case tuple() | list() | frozenset():
            return type(value)(map(_withhold, value))
        case _:  # the keys of a mapping may be private too
            return type(value)()
