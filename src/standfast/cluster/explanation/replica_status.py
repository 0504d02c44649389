"""Describes replicated clones: the state of each copy, and what a failover would mean."""

from collections.abc import Mapping

from msgspec.structs import replace

from standfast.cluster.explanation.failover_forecast import FailoverForecast, forecast_failover
from standfast.cluster.explanation.fencing_limit_status import describe_fencing_limit
from standfast.cluster.forecast.fence_forecast import forecast_fencing
from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.replicas.conditions import describe_async_commits, find_promotion_blocker
from standfast.cluster.replicas.promotion_rule import join_nodes
from standfast.cluster.replicas.replica_set import DataCopy, ReplicaSet, ReplicationRecord
from standfast.cluster.replicas.standby_cluster import is_following
from standfast.cluster.state import ClusterState
from standfast.conf.policy_model import ReplicationPolicy
from standfast.services.scheduler.operator_advice import format_service_command
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.ledger import NO_WRITE_LOST
from standfast.wire.reasons import ReasonCode
from standfast.wire.replica_agent import ReplicaReport, ReplicaState
from standfast.wire.replica_logs import has_final_position
from standfast.wire.replica_slots import list_lost_slots

_NO_RECORD = ReplicationRecord(primary=DataCopy("", ""))
_AWAITING_DATA = (
    ReasonCode.REPLICA_AWAITS_ALL,
    ReasonCode.REPLICA_AWAITS_MAJORITY,
    ReasonCode.REPLICA_AWAITS_PRIMARY,
    ReasonCode.REPLICA_AWAITS_STANDBYS,
    ReasonCode.REPLICA_DIVERGED,
)


def list_replica_statuses(state: ClusterState) -> tuple[ReplicaStatus, ...]:
    """Return the status of each replicated clone."""
    names = (name for name in index_replicated_clones(state.config) if name in state.replicas)
    views = (CloneView(state, name) for name in names)
    return tuple(_add_upstream(_build_status(state, view), state, view) for view in views)


def list_replica_warnings(clones: tuple[ReplicaStatus, ...]) -> list[tuple[str, str]]:
    """Return the service and a warning for each primary that no standby could replace, and for each condition."""
    warnings = [
        (c.service, f"{c.service}: {c.text}")
        for c in clones
        if c.primary and c.failover is FailoverRisk.UNAVAILABLE and not c.loses_quorum
    ]
    return warnings + [
        (clone.service, f"{clone.service} on {copy.node}: {condition.text}")
        for clone in clones
        for copy in clone.copies
        for condition in (copy.report.conditions if copy.report else ())
        if not condition.is_advisory and condition.text not in clone.text
    ]


def describe_record(record: ReplicationRecord | None) -> str:
    """Describe the guarantee of a record for the event log."""
    if record is None:
        return ""
    text, nodes = (
        f"term {record.term}, primary {record.primary.node}",
        join_nodes(c.node for c in record.standbys),
    )
    if record.guaranteed:
        return f"{text}; every acknowledged write is also on {record.guaranteed} of {nodes}"
    return f"{text}; asynchronous standbys: {nodes}" if nodes else f"{text}; no standby can take over"


def describe_write_loss(
    before: ReplicaSet, record: ReplicationRecord | None, *, is_planned: bool = False
) -> str:
    """Return whether the promotion of another copy, which `record` notes, has lost acknowledged writes.

    `before` is the replica set during its election. Return "" for any other record, and if the answer is unknown.
    Only after a planned demotion does the former primary's log have the commits that waited for nothing.
    """
    old = before.record
    if old is None or record is None or not record.promotions or record.primary.node == old.primary.node:
        return ""
    if record.promotions[-1].term != record.term or record.identity != old.identity:
        return ""
    if record.promotions[-1].is_forced:
        return "the promotion was forced, so acknowledged writes may have been lost"
    if not before.is_verified or old.has_followed:
        return ""
    last = before.reports.get(old.primary.node)
    has_taken_part = last and has_final_position(last.report) and last.report.data_id == old.primary.data_id
    if not (old.guaranteed or has_taken_part):
        return f"the writes that {record.primary.node} had not received were lost, if there were any"
    if (has_taken_part and is_planned) or before.async_commits == "":
        return NO_WRITE_LOST
    if before.async_commits is None:
        return ""
    return f"acknowledged writes may have been lost, because {before.async_commits}"


def _build_status(state: ClusterState, view: CloneView) -> ReplicaStatus:
    replicas = state.replicas[view.name]
    record, primary = replicas.record or _NO_RECORD, view.owner if view.is_promoted else None
    reports = {node: fact.report for node, fact in replicas.reports.items()}
    primary_links = reports[primary].links if primary is not None and primary in reports else ()
    links = {link.node: link for link in primary_links if link.node in reports}
    present = {
        DataCopy(node, report.data_id) for node, report in reports.items() if has_final_position(report)
    }
    synchronous = {copy.node for copy in record.standbys if record.guaranteed and copy in present}
    failover, text = FailoverRisk.UNAVAILABLE, _describe_wait(state, replicas, view)
    is_serving = primary is not None and state.maintenance is None
    is_fixed = bool(text) or (view.role is not None and view.role.frozen)
    blockage = _describe_blocked_writes(record, reports, view, is_fixed=is_fixed) if is_serving else ""
    loses_quorum = is_promotion_refused = False
    if not (text := text or blockage):
        forecast = forecast_failover(state, view)
        failover, text = _describe_failover(state, view, forecast)
        loses_quorum = forecast.loses_quorum and failover is not FailoverRisk.UNAVAILABLE
        is_promotion_refused = bool(forecast.candidates and forecast.refusal)
    if loses_quorum:
        failover = FailoverRisk.UNAVAILABLE
        text = f"the cluster would lose quorum without {primary}; if only the server fails, {text}"
    if failover is not FailoverRisk.UNAVAILABLE:
        text += _describe_fencing_reservation(state, view)
    text += _describe_frozen_reseeds(replicas, view)
    own = reports.get(primary or "", ReplicaReport())
    successors = [reports[copy.node] for copy in present if copy.node != primary]
    unprotected = list_lost_slots(own, successors) if successors else own.slots
    tagged = {"nosync": view.settings.nosync, "noread": view.settings.noread}
    return ReplicaStatus(
        service=view.name,
        policy=view.settings.policy.value,
        identity=record.identity,
        term=record.term,
        primary=primary,
        failover=failover,
        text=text,
        copies=tuple(
            CopyStatus(
                node=node,
                is_primary=node == primary,
                is_synchronous=node in synchronous,
                is_eligible=node in replicas.scores and node != primary,
                lag=links[node].lag if node in links else None,
                lag_s=links[node].lag_s if node in links else None,
                report=reports.get(node),
                tags=tuple(tag for tag, nodes in tagged.items() if node in nodes),
                is_ready_follower=node in replicas.ready_followers,
            )
            for node in view.nodes
        ),
        promotions=record.promotions,
        agents=index_replicated_clones(state.config)[view.name].agents,
        blocks_writes=bool(blockage),
        loses_quorum=loses_quorum,
        is_promotion_refused=is_promotion_refused,
        protected_slots=tuple(name for name in own.slots if name not in unprotected),
        unprotected_slots=unprotected,
        has_own_writes=replicas.record is not None and not record.has_followed,
        needs_force=replicas.obstacle.code in _AWAITING_DATA,
    )


def _add_upstream(status: ReplicaStatus, state: ClusterState, view: CloneView) -> ReplicaStatus:
    """Return the status of a standby cluster with its lag behind the upstream. Any other is returned as it is."""
    status, replicas = replace(status, upstream=view.settings.upstream), state.replicas[view.name]
    if not status.upstream or not replicas.is_electing:
        return status
    links = {
        node: fact.report.upstream
        for node, fact in replicas.reports.items()
        if fact.report.upstream and has_final_position(fact.report)
    }
    copies = tuple(
        replace(
            copy,
            is_synchronous=False,
            is_eligible=False,
            lag=links[copy.node].lag if copy.node in links else None,
            lag_s=links[copy.node].lag_s if copy.node in links else None,
        )
        for copy in status.copies
    )
    streaming = [link for node, link in links.items() if is_following(replicas.reports[node].report)]
    if best := min(streaming, key=lambda link: link.lag, default=None):
        text = f"it follows {best.host}, and is {best.lag:,} bytes behind"
    elif any(fact.report.upstream for fact in replicas.reports.values()):
        text = "no copy streams from the upstream yet"
    else:
        text = f"it has no contact with a primary on {', '.join(status.upstream)}"
    return replace(status, identity=view.settings.upstream_identity, copies=copies, text=text)


def _describe_wait(state: ClusterState, replicas: ReplicaSet, view: CloneView) -> str:
    errors = [f"{state.name_of(m.nodeid)}: {m.store_error}" for m in state.members if m.store_error]
    if errors and not replicas.is_durable:
        return f"the replication record cannot be stored ({'; '.join(errors)})"
    if state.maintenance is not None:
        return "the cluster is in maintenance mode"
    if view.is_promoted:
        return ""
    return str(replicas.obstacle) or f"no copy is promoted; see: standfast why {view.name.partition(':')[2]}"


def _describe_frozen_reseeds(replicas: ReplicaSet, view: CloneView) -> str:
    """Return a remark on each copy that no longer counts as a standby, although its reseed cannot begin."""
    copies = (view.copies.get(discard.node) for discard in replicas.discards)
    return "".join(
        f"; {copy.name} cannot take over until its reseed, which waits for: {format_service_command('unfreeze', copy.name)}"
        for copy in copies
        if copy is not None and copy.frozen
    )


def _describe_blocked_writes(
    record: ReplicationRecord, reports: Mapping[str, ReplicaReport], view: CloneView, *, is_fixed: bool
) -> str:
    """Return why commits wait for standbys that are missing, or "". `is_fixed`: the primary receives no new order."""
    if (count := len(record.wait_for)) < record.wait_count:
        return f"writes are blocked: {count} of {record.wait_count} required standbys are in sync"
    own = reports.get(record.primary.node)
    if own is None or view.settings.policy is ReplicationPolicy.ASYNC:
        return ""
    if own.state is ReplicaState.UNKNOWN and own.conditions:
        used = {copy.node for copy in record.wait_for}
    else:
        used = {link.node for link in own.links if is_fixed}
    gone = used.difference(view.running)
    if len(used - gone) < min(len(used), view.settings.sync_standbys):
        return (
            f"writes are blocked: {record.primary.node} cannot be told to continue without {join_nodes(gone)}"
        )
    return ""


def _describe_failover(
    state: ClusterState, view: CloneView, forecast: FailoverForecast
) -> tuple[FailoverRisk, str]:
    """Word the forecast for the loss of the primary, given that the cluster keeps quorum."""
    if view.role is not None and view.role.frozen:
        return FailoverRisk.UNAVAILABLE, "no failover follows while the primary is frozen"
    if state.locked:
        return FailoverRisk.UNAVAILABLE, "no failover follows while the services are locked"
    if forecast.blocking_disks:
        nodes = join_nodes(forecast.blocking_disks)
        return (
            FailoverRisk.UNAVAILABLE,
            f"a promotion could not be stored until the disk of {nodes} works again",
        )
    if not forecast.candidates:
        return FailoverRisk.UNAVAILABLE, _describe_missing_candidate(
            state.replicas[view.name], view, forecast
        )
    if forecast.refusal:
        return FailoverRisk.UNAVAILABLE, f"no other copy would be promoted: {forecast.refusal}"
    risk, text = FailoverRisk.SAFE, "a failover would lose no acknowledged write"
    if view.settings.policy is ReplicationPolicy.ASYNC:
        risk, text = FailoverRisk.LOSSY, "a failover would lose the writes that no standby has received"
    primary = state.replicas[view.name].reports.get(view.owner or "")
    if primary and (exception := describe_async_commits(primary.report)):
        text += f", except that {exception}"
    return risk, text


def _describe_fencing_reservation(state: ClusterState, view: CloneView) -> str:
    """Return the clause to append if a failover needs a fencing that is known not to follow, or ""."""
    assert view.role is not None
    assert view.role.owner is not None
    others = [member.nodeid for member in state.members if member.nodeid != view.role.owner]
    if not view.requires_quorum and (cause := forecast_fencing(state, view.role.owner, others).because):
        return f", but it would wait for an operator, because {view.owner} cannot be fenced: {cause}"
    if not view.requires_quorum and (limit := describe_fencing_limit(state, view.name)):
        return (
            f", but none follows if the primary cannot be stopped: {limit}; "
            f"fix the cause, then run: {format_service_command('cleanup', view.name)}"
        )
    return ""


def _describe_missing_candidate(replicas: ReplicaSet, view: CloneView, forecast: FailoverForecast) -> str:
    for copy in replicas.record.standbys if replicas.record else ():
        fact = replicas.reports.get(copy.node)
        if fact and (blocker := find_promotion_blocker(fact.report)):
            return f"the copy on {copy.node} cannot be promoted now: {blocker.text}"
        if copy.node in forecast.silent:
            cause = "is frozen" if view.copies[copy.node].frozen else "is on an impaired node"
            return f"a failover would wait for the copy on {copy.node}, which {cause}"
    return f"too few standbys are in sync: if {view.owner} fails, the cluster waits for it"
