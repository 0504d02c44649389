"""The merge of two nodes that were split, and have not fenced each other: what each has at stake, and keeps.

In two-node mode each node is quorate alone. After a split, both keep a valid state, and both may start a service that
has requires="quorum".
When they meet again, the states cannot be combined. One continues; the other node, the *loser*, stops its services,
restarts its daemon and joins. Only the durable stores are merged, by key.

Invariant: both nodes choose the same winner, and afterwards each service other than a clone runs on at most one of them.
The one exception is maintenance mode on both nodes, in which neither stops anything.

Why it holds:

1. Each node describes itself in its Hello (`summarize_split`). Both read the same two Hellos from the ordered log, and
   rank them by the same rule, using nothing else. A criterion counts only if both releases have it.
2. Either choice is safe. Each state still waits for the other node's fencing before it starts a service of that node
   that requires fencing, so only services with requires="quorum" can be running twice, unless an operator has wrongly
   confirmed a fencing.
3. The loser stops everything except the instances that it *spares* (`list_spared_instances`): its copies with
   requires="quorum", what the winner has not started or is still starting, and the services that a spared one with
   requires="fencing" needs. Its next daemon adopts them. If the winner has an instance of such a service too,
   `return_released_services` keeps one of the two, and the other is stopped. A node with watchdog fencing or the
   DLM spares nothing.

The ranking therefore decides only who is interrupted. It is in `open_view` in view_opening.py, and the first difference
decides. The winner is the node that:

1. is in maintenance mode, because it would not stop its services if it lost;
2. runs a service that requires fencing and depends on one that does not, which would have to stop with it;
3. has the higher config_version, which may have been acknowledged;
4. more likely has the clients (`rank_by_clients`);
5. has started more services with requires="quorum";
6. runs any service, and then one that is more than a clone's copy;
7. has the later epoch, the longer log, or the lower node ID.

Example. Node a has served vip for a day. Node b reboots, and its switch port forwards only after 30 s. It founds a
cluster alone, and starts vip too. Then the two meet.

- 1 to 3 are equal. b has just booted, so a wins by 4, although b may have the later epoch. b stops vip, and a's
  clients keep their connections.
- If an operator has changed the configuration on b meanwhile, b wins by 3, and a stops vip.
- If b wins by 3 while its vip is still starting, a spares its own. It becomes the owner again, and b stops its start.

See docs/dev/decisions/requires-quorum.md for the alternatives and the costs.
"""

from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from standfast.cluster.entry import SplitSummary
from standfast.cluster.fencing.fence_waivers import has_quorum_services, requires_fencing
from standfast.cluster.modes import may_take_initiative
from standfast.cluster.state import ClusterState
from standfast.conf.checks.quorum_services import list_required_services
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import is_copy
from standfast.conf.policy_model import Constraint, Relation
from standfast.ids import NodeId, ServiceName
from standfast.services.dependencies import build_dependency_graph, iter_dependencies
from standfast.services.instance_index import index_instances
from standfast.services.state import transitions
from standfast.services.state.record import ServiceRecord, ServiceState, add_possible_host
from standfast.services.state.sorted_records import upsert_record
from standfast.wire.reasons import ReasonCode

NEWCOMER_MS_MAX = 600_000  # a node that has run alone for this long may have clients of its own
DETECTION_SKEW_MS = (
    3_000  # two working nodes notice a split and confirm their networks within this time of each other
)


def summarize_split(
    state: ClusterState, me: NodeId, now_ms: int, *, inherits: bool, connected_for_ms: int | None
) -> SplitSummary | None:
    """Return this node's summary for its Hello, or None unless the cluster is in two-node mode.

    `now_ms` is the cluster time. A daemon that `inherits` running services has not just booted. `connected_for_ms` is
    the time since this node has confirmed its network without its peer: 0 if it has not, and None if it never probes.
    """
    config = state.config
    if not config.two_node:
        return None
    started = [index_instances(config)[name] for name in _list_started_instances(state, me)]
    needed = (
        name for service in started if service.requires_fencing for name in list_required_services(service)
    )
    return SplitSummary(
        started=sum(not service.requires_fencing and not is_copy(service.name) for service in started),
        has_fenced_dependent=not all(requires_fencing(config, name) for name in needed),
        left_to_peer=tuple(r.name for r in state.services if _is_left_to_peer(state, r, me)),
        is_in_maintenance=state.maintenance is not None,
        newcomer_ms=now_ms if not inherits and _is_newcomer(state, now_ms) else None,
        has_missed_split=any(member.nodeid != me for member in state.members),
        alone_ms=_measure_time_alone_ms(state, now_ms, connected_for_ms),
    )


def is_serving_after_loss(state: ClusterState, me: NodeId) -> bool:
    """Return True if this node has lost its peer, and runs a service that the peer may start too.

    It must then probe its network although it takes nothing over, because a merge ranks it by the result.
    """
    if not state.config.two_node or all(victim.incarnation is None for victim in state.fence.victims):
        return False
    return not all(requires_fencing(state.config, name) for name in _list_started_instances(state, me))


def rank_by_clients(nodeid: NodeId, splits: Mapping[NodeId, SplitSummary]) -> tuple[bool, bool, int, bool]:
    """Rank one of two nodes by how likely it is to have the clients; the higher rank keeps its services in a merge.

    The clients are with the node that has worked while the other was absent. The number of services does not show
    which that is, and the absent node often has the later epoch. If both have started something, a node ranks lower if:

    - It has not noticed the split. It was paused, and resumed straight into the merge.
    - It has just booted, and the peer was there first. Its switch port may have forwarded only after 30 s.
    - It has been alone with a working network for clearly less time than the peer. It was cut off from its router, or
      it was paused and resumed before its network did.

    Each node measures its own durations, so no clocks are compared, and it does not matter whether a pause stops one.
    """
    own = splits.get(nodeid, SplitSummary())
    if not own.started:
        return False, False, 0, False
    seniority_ms = NEWCOMER_MS_MAX if own.newcomer_ms is None else own.newcomer_ms
    is_late = any(_is_late(own, other) for other in splits.values())
    return True, not own.has_missed_split, seniority_ms, not is_late


def list_spared_instances(state: ClusterState, me: NodeId, winner: SplitSummary) -> tuple[ServiceName, ...]:
    """Return the instances that the loser of a merge leaves running for its next daemon.

    The winner has not started them, or `return_released_services` settles which instance stays. They need nothing
    that stops.
    """
    if is_fenced_by_watchdog(state.config, me):  # that method relies on a node stopping its services
        return ()
    if state.config.dlm is not None:  # the kernel's lock states cannot be merged
        return ()
    started = _list_started_instances(state, me)
    spared = started.intersection(winner.left_to_peer)
    spared |= started & _list_needed_services(state, spared)
    spared.update(name for name in started if is_copy(name) and not requires_fencing(state.config, name))
    dependents = build_dependency_graph(state.config, state.removed_edges).dependents
    stopping = {record.name for record in state.services if me in record.may_run_on} - spared
    while stopping := spared & {
        other for name in stopping for other, rule in dependents.get(name, ()) if rule.is_hard
    }:
        spared -= stopping
    return tuple(sorted(spared))


def return_released_services(
    state: ClusterState, nodeid: NodeId, running: Collection[ServiceName]
) -> ClusterState:
    """Give a rejoining node back the released services that have started nowhere else, or that a fenced one needs.

    `running` is its inventory, which has been merged. The node that took such a service over stops its instance,
    unless its own dependents need it there, or an operator's request concerns it.
    """
    if not has_quorum_services(state.config):
        return state
    needed = _list_needed_services(state, _list_started_instances(state, nodeid))
    for record in filter(None, map(state.service, sorted(running))):
        if record.name not in needed and not _is_still_starting(state, record):
            continue
        owner = record.owner
        if owner is None or owner == nodeid or record.frozen or (record.intent and record.intent.request):
            continue
        if record.name in _list_needed_services(
            state, _list_started_instances(state, owner), local_only=True
        ):
            continue
        free = transitions.mark_gone_from_node(record, owner, ReasonCode.FOUND_RUNNING(), state.wall_s)
        returned = add_possible_host(transitions.adopt_running_service(free, nodeid), owner)
        returned = transitions.update_state_dependent_fields(record, returned)
        state = replace(state, services=upsert_record(state.services, returned))
    return state


def _measure_time_alone_ms(state: ClusterState, now_ms: int, connected_for_ms: int | None) -> int | None:
    """Return how long this node has been without its peer but with its network, or None if it did not see the loss."""
    for victim in state.fence.victims:
        if victim.incarnation is not None:
            return now_ms - victim.since_ms if connected_for_ms is None else connected_for_ms
    return None


def _is_late(own: SplitSummary, other: SplitSummary) -> bool:
    """Return True if a node could serve alone only recently, and the other well before."""
    if own.alone_ms is None or other.alone_ms is None:
        return False
    return own.alone_ms < min(NEWCOMER_MS_MAX, other.alone_ms - DETECTION_SKEW_MS)


def _is_newcomer(state: ClusterState, now_ms: int) -> bool:
    """Return True if this node has recently formed the cluster, and has neither met nor fenced its peer since.

    Cluster time begins at that formation. A node that has fenced its peer may run services that require fencing, and
    must not yield for being new.
    """
    return now_ms < NEWCOMER_MS_MAX and any(victim.incarnation is None for victim in state.fence.victims)


def _is_left_to_peer(state: ClusterState, record: ServiceRecord, me: NodeId) -> bool:
    """Return True if this node does not run an instance, and is not about to take it over."""
    if me in record.may_run_on:
        return _is_still_starting(state, record)
    if requires_fencing(state.config, record.name):
        return bool(record.may_run_on)
    return not (record.may_run_on and may_take_initiative(state, record))


def _is_still_starting(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if the takeover of an ordinary service has not finished, for example because its address is in use."""
    service = index_instances(state.config).get(record.name)
    if service is None or service.requires_fencing or service.clone:
        return False
    return record.state is ServiceState.STARTING


def _list_needed_services(
    state: ClusterState, names: Iterable[ServiceName], *, local_only: bool = False
) -> set[ServiceName]:
    """Return the ordinary services with requires="quorum" without which a fenced service among `names` would stop."""
    instances = index_instances(state.config)
    targets = build_dependency_graph(state.config, state.removed_edges).targets
    pending = [name for name in names if instances[name].requires_fencing]
    seen = set(pending)
    while pending:
        service = instances[pending.pop()]
        required = (rule for rule in service.rules if isinstance(rule, Constraint) and rule.required)
        wanted = [(rule.service, rule.role) for rule in required if rule.relation is Relation.COLOCATE]
        hard = (dependency for dependency in iter_dependencies(service) if dependency.is_hard)
        wanted += (
            (dependency.service, dependency.role)
            for dependency in hard
            if dependency.is_local or not local_only
        )
        found = {name for target in wanted for name in targets.list_instances(*target) if name in instances}
        pending += found - seen
        seen |= found
    return {name for name in seen if not (instances[name].requires_fencing or instances[name].clone)}


def _list_started_instances(state: ClusterState, me: NodeId) -> set[ServiceName]:
    return {
        r.name for r in state.services if r.owner == me and r.state is ServiceState.STARTED and not r.removed
    }
