"""Adds roles to the status rows of a clone's instances, and summarizes each clone."""

from collections.abc import Collection, Iterable, Sequence

from msgspec.structs import replace

from standfast.conf.instances import get_upstream, is_copy
from standfast.conf.policy_model import Clone, Constraint, Relation, Role
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.placement import PlacementContext, Score, evaluate_nodes, get_counts
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.protocol import CloneStatus, ServiceStatus
from standfast.wire.control.status_rows import describe_running_copies
from standfast.wire.operations import Operation

_STATES = ("started", "failed", "starting", "recovering", "recoverable", "stopping", "stopped")
"""A clone is in the first of these states that one of its copies is in; otherwise it is disabled."""


def add_clone_status(
    services: tuple[ServiceStatus, ...],
    context: PlacementContext,
    requests: Iterable[object],
    members: Collection[NodeId],
) -> tuple[tuple[ServiceStatus, ...], tuple[CloneStatus, ...]]:
    """Return the rows with their clone and role, and a summary for each clone."""
    targets = get_counts(context).targets
    if not targets.copies:
        return services, ()
    rows = {row.name: row for row in services}
    restarting = {
        request.service
        for request in requests
        if isinstance(request, ServiceRequest) and request.operation is Operation.RESTART
    }
    clones = []
    for name, copy_names in sorted(targets.copies.items()):
        clone = context.services[copy_names[0]].clone
        assert clone is not None
        is_standby_cluster = bool(get_upstream(context.services[copy_names[0]]))
        primary_names = targets.list_instances(name, Role.PRIMARY)
        running = _list_started_nodes([rows[name] for name in copy_names])
        promoted = _list_started_nodes([rows[name] for name in primary_names])
        for row in (rows[name] for name in (*copy_names, *primary_names)):
            role, is_idle = "primary", row.state == "stopped" and not row.under_way
            if is_copy(row.name):
                if row.owner not in promoted:
                    role = "secondary" if clone.primaries and row.state == "started" else "copy"
                is_idle = is_idle and (len(running) >= clone.copies or _is_node_excluded(row.name, context))
            else:
                is_idle = is_idle and (is_standby_cluster or 0 < len(running) <= len(promoted))
            rows[row.name] = replace(row, service=name, role=role, idle=is_idle)
        for follower in _list_primary_users(name, context) if is_standby_cluster else ():
            if (row := rows[follower]).state == "stopped" and not row.under_way:
                rows[follower] = replace(row, idle=True)
        records = get_counts(context).records
        absent = (n for n in copy_names if rows[n].idle and records[n].pinned_to not in members)
        offline = sum(_is_allowed_on_its_node(n, context) for n in absent)
        copies = [rows[n] for n in copy_names]
        # If no node accepts a copy, all that are allowed on their nodes are missing.
        needed = _count_wanted(copies) or sum(_is_allowed_on_its_node(n, context) for n in copy_names)
        summary = _summarize_clone(
            name, clone, copies, [rows[n] for n in primary_names], needed=needed, offline=offline
        )
        clones.append(replace(summary, planned=name in restarting))  # also while a restarted copy catches up
    return tuple(rows.values()), tuple(clones)


def _list_primary_users(clone: ServiceName, context: PlacementContext) -> list[ServiceName]:
    """Return the instances that cannot run without the clone's primary, directly or through each other."""
    found: list[ServiceName] = []

    def needs_primary(rule: object) -> bool:
        if not isinstance(rule, Constraint) or not rule.required or rule.relation is Relation.SEPARATE:
            return False
        return rule.service in found or (rule.service == clone and rule.role is Role.PRIMARY)

    while added := [
        name
        for name, service in context.services.items()
        if name not in found and (service.depend in found or any(map(needs_primary, service.rules)))
    ]:
        found += added
    return found


def _list_started_nodes(rows: Sequence[ServiceStatus]) -> tuple[str, ...]:
    return tuple(row.owner for row in rows if row.owner and row.state == "started")


def _count_wanted(rows: Sequence[ServiceStatus]) -> int:
    return sum(not row.idle and row.state != "disabled" for row in rows)


def _is_node_excluded(copy: ServiceName, context: PlacementContext) -> bool:
    record = get_counts(context).records[copy]
    assert record.pinned_to is not None
    return (
        evaluate_nodes(context.services[copy], record, context, (record.pinned_to,))[0].score is Score.ILLEGAL
    )


def _is_allowed_on_its_node(copy: ServiceName, context: PlacementContext) -> bool:
    """Return True if a copy could run if its node were online and not in standby."""
    nodeid = get_counts(context).records[copy].pinned_to
    assert nodeid is not None
    return not _is_node_excluded(copy, replace(context, online=(*context.online, nodeid)))


def _summarize_clone(
    name: ServiceName,
    clone: Clone,
    copies: Sequence[ServiceStatus],
    primaries: Sequence[ServiceStatus],
    *,
    needed: int,
    offline: int,
) -> CloneStatus:
    running, promoted = _list_started_nodes(copies), _list_started_nodes(primaries)
    states = {copy.state for copy in copies}
    state = next((state for state in _STATES if state in states), "disabled")
    enabled = sum(copy.state != "disabled" for copy in copies)
    wanted = min(enabled, clone.copies if clone.copies < len(copies) else max(1, needed))
    offline = min(offline, min(enabled, clone.copies) - wanted)
    typical = min(copies, key=lambda copy: (copy.state != state, copy.idle))
    text = f"no copy is running ({typical.name}: {typical.because})"
    if running:
        text = describe_running_copies(running, wanted + offline, promoted if primaries else None)
    is_frozen = all(copy.frozen for copy in copies)
    return CloneStatus(
        name=name,
        state=state,
        owner=promoted[0] if len(promoted) == len(primaries) == 1 else None,
        last_owner=None,
        restarts=sum(copy.restarts for copy in copies),
        transition_s=max(row.transition_s for row in (*copies, *primaries)),
        frozen=is_frozen,
        because=typical.because if state == "disabled" else text,
        under_way=any(row.under_way for row in (*copies, *primaries)),
        state_lifetime=typical.state_lifetime,
        freeze_lifetime=typical.freeze_lifetime if is_frozen else "",
        copies=running,
        copies_wanted=wanted,
        copies_offline=offline,
        primaries=promoted,
        primaries_wanted=_count_wanted(primaries),
    )
