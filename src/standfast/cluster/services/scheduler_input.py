"""Derives the input of service policy from the replicated state.

The coordinator decides after every log entry, and an entry typically affects one of possibly thousands of
services, so the input is cached and updated incrementally.
"""

from itertools import filterfalse
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.attributes.values import build_placement_attributes
from standfast.cluster.directories.ownership import index_older_copies
from standfast.cluster.impairment import find_epoch_obstacle, index_agent_shortages, index_impairments
from standfast.cluster.maintenance.freeze_requests import list_scheduler_requests
from standfast.cluster.modes import is_cluster_stopping
from standfast.cluster.planned_departures import is_quorum_ending
from standfast.cluster.replicas.availability import index_fallback_copies
from standfast.cluster.replicas.primary_followers import index_stuck_hosts
from standfast.cluster.replicas.replica_set import ReplicaSet
from standfast.cluster.replicas.switchover import list_copies_to_restart_in_place
from standfast.cluster.services.copy_checks import index_stale_secondaries, index_unserving_copies
from standfast.cluster.services.failback_delay import index_membership_times_ms
from standfast.cluster.services.readiness import index_obstacles
from standfast.cluster.services.stop_obstacles import index_stop_obstacles, list_unmovable_instances
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.cluster.store.durable_store import LOST, MEMBER, Store, get_record
from standfast.conf.model import Cluster
from standfast.fencing.requested_fencing import is_fence_request_active
from standfast.ids import ServiceName
from standfast.services.clones.promotion_score import index_score_attributes
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import (
    index_instances,
)
from standfast.services.scheduler.conflicts import index_conflicts
from standfast.services.scheduler.pending_services import prepare_scheduler_context
from standfast.services.scheduler.placement import (
    PlacementContext,
    cache_placement_counts,
    update_placement_counts,
)
from standfast.services.scheduler.rule_index import index_rules
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.on_fail import list_services_with_max_restarts
from standfast.services.state.sorted_records import find_incremental_changes
from standfast.wire.attributes import NodeAttribute
from standfast.wire.bans import BAN_PREFIX
from standfast.wire.reasons import LAST_SEEN_STOPPING

_nodeid = attrgetter("nodeid")


class SchedulerContextCache(Struct, frozen=True):
    """The cached input of service policy, and the configuration for which it is valid."""

    config: Cluster
    situation: SchedulerContext
    attribute_sources: tuple[Store, tuple[NodeAttribute, ...], frozendict[ServiceName, ReplicaSet]] | None = (
        None
    )


class _IncrementalCounter:
    """Derives placement counts from those of the previous call. Every node needs them for each decision with starts."""

    _last: PlacementContext | None = None  # replaced atomically, because another thread may call concurrently

    def add_counts(self, context: PlacementContext) -> PlacementContext:
        """Return the context with its counts cached."""
        last, new = self._last, None
        if last is not None and last.services is context.services:
            new = find_incremental_changes(last.records, context.records)
        if last is None or new is None or 2 * len(new) > len(context.records):
            self._last = counted = cache_placement_counts(context)
        else:
            self._last = counted = update_placement_counts(context, last, new)
        return counted


_counter = _IncrementalCounter()


def update_context_cache(
    state: ClusterState, now_ms: int, last: SchedulerContextCache | None = None
) -> SchedulerContextCache:
    """Return the input of service policy, updating `last` incrementally if the configuration is unchanged."""
    # The refusals for directories depend on much more, so they are derived again for as long as there are any.
    sources = None if state.directories else (state.store, state.attributes, state.replicas)
    if last is None or last.config is not state.config:
        return SchedulerContextCache(
            state.config,
            prepare_scheduler_context(_build_base_context(state, now_ms, _build_placement_context(state))),
            sources,
        )
    before = last.situation
    placement = before.placement
    if sources is None or sources != last.attribute_sources:
        placement = replace(placement, attributes=build_placement_attributes(state, placement.attributes))
    return SchedulerContextCache(
        state.config,
        prepare_scheduler_context(_build_base_context(state, now_ms, placement), before),
        sources,
    )


def build_scheduler_context(state: ClusterState, now_ms: int) -> SchedulerContext:
    """Build the input of service policy without the index of pending services."""
    found = _build_base_context(state, now_ms, _build_placement_context(state))
    return replace(
        found,
        placement=_counter.add_counts(replace(found.placement, drained=tuple(sorted(found.drained)))),
    )


def has_start_requirements(state: ClusterState) -> bool:
    """Return True if `apply` must check starts against any requirement, such as a constraint or a ban."""
    context = _index_configuration(state.config)
    rules = index_rules(context.services, context.names, context.domains, context.capacities)
    if rules.units:
        return True
    return bool(rules.confined or context.conflicts) or any(
        BAN_PREFIX in record.name for record in state.store
    )


def _build_placement_context(state: ClusterState) -> PlacementContext:
    """Return the parts of the placement context that depend only on the configuration and the attributes."""
    return replace(_index_configuration(state.config), attributes=build_placement_attributes(state, {}))


@cache_by_identity
def _index_configuration(config: Cluster) -> PlacementContext:
    return PlacementContext(
        online=(),
        names={n.nodeid: n.name for n in config.nodes},
        domains={d.name: d for d in config.rm.domains},
        services=index_instances(config),
        records=(),
        capacities={n.nodeid: n.capacity for n in config.nodes},
        checked=frozenset(check.attribute for check in config.rm.checks),
        score_attributes=index_score_attributes(config.rm),
        conflicts=index_conflicts(config.rm),
        config_version=config.config_version,
    )


def _build_base_context(state: ClusterState, now_ms: int, context: PlacementContext) -> SchedulerContext:
    """Return the policy input without occupancy counts. `context` is any placement context of the same configuration."""
    victims = frozenset(map(_nodeid, state.fence.victims))
    drained = set(map(_nodeid, state.drained))
    without_manager = tuple([m.nodeid for m in state.members if m.manager_stopped])
    drained.update(without_manager)
    if state.fence.cuts:
        drained.update(
            cut.nodeid for cut in state.fence.cuts if cut.drill and is_fence_request_active(cut, now_ms)
        )
    stops = is_cluster_stopping(state)
    stranded = (
        frozenset(m.nodeid for m in state.members if not m.leaving)
        if is_quorum_ending(state)
        else frozenset()
    )
    online, leaving, returning = [], [], bool(victims) and _awaits_restarting_daemon(state)
    for member in state.members:
        if member.status is not MemberStatus.ONLINE:
            returning |= member.has_been_online
        elif member.nodeid not in victims:
            online.append(member.nodeid)
        if stops or stranded or member.leaving or member.nodeid not in context.names:
            leaving.append(member.nodeid)
    obstacles = index_obstacles(state)
    if unserving := index_unserving_copies(state):
        obstacles = {**obstacles, **index_stale_secondaries(state)}
    for name, older in index_older_copies(state).items():
        obstacles = {**obstacles, name: {**older, **obstacles.get(name, {})}}
    return SchedulerContext(
        placement=replace(
            context,
            online=tuple(filterfalse(drained.__contains__, online)),
            records=state.services,
            drained=(),
            without_manager=without_manager,
            released=frozenset([victim.nodeid for victim in state.fence.victims if victim.is_released]),
            stuck_hosts=index_stuck_hosts(state),
            places=None,
            obstacles=obstacles,
            impaired=index_impairments(state),
            unchecked=tuple([m.nodeid for m in state.members if m.awaits_readiness]),
            with_max_restarts=list_services_with_max_restarts(state.config),
            membership_times_ms=index_membership_times_ms(state),
        ),
        requests=list_scheduler_requests(state) if state.requests else (),
        victims=victims,
        leaving=frozenset(leaving),
        stranded=stranded,
        now_ms=now_ms,
        drained=frozenset(drained.intersection(online)),
        locked=state.locked,
        returning=returning,
        is_cluster_stopping=stops,
        is_cluster_stopped=len(state.members) == 1
        and any(v.told == LAST_SEEN_STOPPING for v in state.fence.victims),
        replica_obstacles={name: replicas.obstacle for name, replicas in state.replicas.items()},
        start_obstacle=find_epoch_obstacle(state),
        stop_obstacles=index_stop_obstacles(state),
        unmovable=list_unmovable_instances(state) if victims else frozenset(),
        unserving_copies=unserving,
        fallback_copies=index_fallback_copies(state),
        in_place_copies=list_copies_to_restart_in_place(state),
        node_obstacles=index_agent_shortages(state),
    )


def _awaits_restarting_daemon(state: ClusterState) -> bool:
    """Return True if a node that was online when all daemons exited is absent, and its fencing has not begun."""
    return any(
        not victim.attempts and get_record(state.store, MEMBER, str(victim.nodeid)).value not in ("", LOST)
        for victim in state.fence.victims
        if victim.incarnation is None and not victim.is_released
    )
