"""Predicts by a dry run where each service of a cluster.conf would run with a given set of online nodes.

No running cluster is contacted. `standfast forecast --file` shows the result.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import reduce

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster import apply as folding
from standfast.cluster.attributes.facts import write_attribute
from standfast.cluster.entry import Inventory, Joiner, Snapshot
from standfast.cluster.forecast.assumed_attributes import list_assumed_attributes
from standfast.cluster.forecast.dry_run import ROUNDS_MAX, DryRunCluster
from standfast.cluster.replication.initial_state import create_initial_state
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import PROTOCOL_VERSION, ClusterState, Drained
from standfast.conf.model import Cluster, FenceDaemon
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.membership.quorum import Ballot, MembersChanged, apply_quorum_event
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.membership.votes import build_vote_table
from standfast.services.scheduler.occupancy import Occupancy
from standfast.services.scheduler.placement import (
    PlacementContext,
    PlacementReason,
    Score,
    build_constraints,
    compute_occupancy,
    describe_verdict,
    evaluate_nodes,
    explain_ranking,
    find_unmet_dependency,
    rank_candidate_nodes,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.waiting import explain_stopped_service
from standfast.services.state.record import Flag, ServiceRecord, ServiceState
from standfast.wire.attributes import NodeAttribute

NO_FENCE_DELAYS = FenceDaemon(post_join_delay_s=0, post_fail_delay_s=0)
VIEW = 1


class NodeSuitability(Struct, frozen=True):
    """The score of one node for one service, and its reason as text."""

    score: Score
    because: str


_MEETS_REQUIREMENTS = NodeSuitability(Score.BEST, "the node meets all requirements")


class Placement(Struct, frozen=True, kw_only=True):
    """The predicted placement of one service: a verdict for each configured node, and the `target` node, if any.

    `waits_for` names the service's dependency if that is not running yet.
    """

    service: ServiceName
    verdicts: Mapping[NodeId, NodeSuitability]
    target: NodeId | None
    waits_for: ServiceName | None = None


class PlacementForecast(Struct, frozen=True):
    """The predicted placements, sorted by service name. No service runs unless the online nodes are `quorate`."""

    quorate: bool
    placements: tuple[Placement, ...]


def forecast_placement(
    cluster: Cluster,
    online: Collection[NodeId],
    running: Mapping[ServiceName, NodeId],
    decisions_max: int = ROUNDS_MAX,
    *,
    unstartable: Collection[ServiceName] = (),
    attributes: Collection[NodeAttribute] = (),
) -> PlacementForecast:
    """Predict the placement of all services. `running` maps the services that are already started to their nodes.

    A service on an offline node fails over after that node is fenced. `unstartable` services fail to start on every
    node. `decisions_max` is passed to `DryRunCluster` and affects only the running time. `attributes` override the static
    and the assumed ones.
    """
    all_nodes = tuple(sorted(node.nodeid for node in cluster.nodes))
    ballot = apply_quorum_event(Ballot(table=build_vote_table(cluster)), MembersChanged(all_nodes))
    quorate = would_be_quorate(cluster, ballot, online)
    before = _build_initial_state(replace(cluster, fence_daemon=NO_FENCE_DELAYS), all_nodes, ballot, running)
    before = reduce(write_attribute, (*list_assumed_attributes(cluster, attributes), *attributes), before)
    dry_run = DryRunCluster(
        before, fence_ms=lambda _victim: 0, decisions_max=decisions_max, unloadable=unstartable
    )
    dry_run.fail_nodes(*(nodeid for nodeid in all_nodes if nodeid not in online))
    if quorate:
        dry_run.run()
    context = _build_placement_inputs(
        replace(build_scheduler_context(before, 0).placement, online=tuple(sorted(online)))
    )
    final = build_scheduler_context(dry_run.state, dry_run.now_ms)
    later = _build_placement_inputs(final.placement)
    after = (
        {
            record.name: record
            for record in dry_run.state.services
            if record.state is ServiceState.STARTED or record.name not in unstartable
        }
        if quorate
        else {}
    )
    return PlacementForecast(
        quorate,
        tuple(
            _build_placement(record, after.get(record.name), context, later, final)
            for record in before.services
        ),
    )


def settle_cluster(
    cluster: Cluster,
    online: Collection[NodeId],
    running: Mapping[ServiceName, NodeId],
    attributes: Iterable[NodeAttribute],
    *,
    drained: Collection[NodeId] = (),
    frozen: Collection[ServiceName] = (),
    disabled: Collection[ServiceName] = (),
) -> DryRunCluster | None:
    """Return a dry run in which the cluster has settled, or None if it has no quorum.

    Nodes that are not `online` are fenced first. No attribute is assumed. `frozen` and `disabled` name instances.
    """
    all_nodes = tuple(sorted(node.nodeid for node in cluster.nodes))
    ballot = apply_quorum_event(Ballot(table=build_vote_table(cluster)), MembersChanged(all_nodes))
    if not would_be_quorate(cluster, ballot, online):
        return None
    state = _build_initial_state(replace(cluster, fence_daemon=NO_FENCE_DELAYS), all_nodes, ballot, running)
    records = (
        replace(
            record,
            flags=record.flags | (Flag.FROZEN if record.name in frozen else Flag.NONE),
            state=ServiceState.DISABLED if record.name in disabled and record.owner is None else record.state,
        )
        for record in state.services
    )
    state = replace(state, services=tuple(records), drained=tuple(map(Drained, sorted(drained))))
    dry_run = DryRunCluster(reduce(write_attribute, attributes, state), fence_ms=lambda _victim: 0)
    dry_run.fail_nodes(*(nodeid for nodeid in all_nodes if nodeid not in online))
    dry_run.run()
    return dry_run


def _build_initial_state(
    cluster: Cluster, nodes: tuple[NodeId, ...], ballot: Ballot, running: Mapping[ServiceName, NodeId]
) -> ClusterState:
    """Return a state in which all nodes have reported their inventories and nothing has been decided yet."""
    state = create_initial_state(
        cluster,
        "",
        epoch=1,
        by=nodes[0],
        view_id=VIEW,
        present=frozenset(nodes),
        ballot=ballot,
        wall_s=0,
    )
    joiners = tuple(
        Joiner(nodeid=n, incarnation=Incarnation(str(n)), boot_id=BootId(str(n)), protocol=PROTOCOL_VERSION)
        for n in nodes
    )
    snapshot = Snapshot(view_id=VIEW, as_of=0, joiners=joiners, synced=(), state=state, now_ms=0, wall_s=0)
    state = folding.admit_snapshot_joiners(state, snapshot)
    for nodeid in nodes:
        here = tuple(sorted(service for service, owner in running.items() if owner == nodeid))
        inventory = Inventory(incarnation=Incarnation(str(nodeid)), running=here)
        state = folding.apply_inventory(state, inventory, nodeid)
    services = (replace(record, running_definition=record.definition) for record in state.services)
    return replace(state, services=tuple(services))  # running services already use this configuration


class _PlacementInputs(Struct, frozen=True):
    """The placement context and node occupancy at one point in time."""

    placement: PlacementContext
    occupied: Occupancy


def _build_placement_inputs(context: PlacementContext) -> _PlacementInputs:
    return _PlacementInputs(context, compute_occupancy(context))


def _build_placement(
    record: ServiceRecord,
    after: ServiceRecord | None,
    now: _PlacementInputs,
    later: _PlacementInputs,
    final: SchedulerContext,
) -> Placement:
    """Return a service's final placement or, if it was not started, the node on which it would start."""
    service, view = now.placement.services[record.name], now
    target = None
    if after is not None and after.state is ServiceState.STARTED:
        target = after.owner
    elif after is not None:
        target, view = next(iter(rank_candidate_nodes(service, after, later.placement)), None), later
    if after is not None and build_constraints(record.name, now.placement) is not None:
        record, view = after, later  # its rules refer to where the other services end up
    nodes = view.placement.names if record.pinned_to is None else (record.pinned_to,)
    verdicts = {v.nodeid: v for v in evaluate_nodes(service, record, view.placement, nodes)}
    rows = {}
    for nodeid, verdict in verdicts.items():
        ranking = (
            "" if target is None else explain_ranking(service, verdict, verdicts[target], view.placement)
        )
        if ranking:
            rows[nodeid] = NodeSuitability(min(verdict.score, Score.BETTER), ranking)
        elif (service.rules or service.demand) and verdict.reason is PlacementReason.NO_DOMAIN:
            rows[nodeid] = _MEETS_REQUIREMENTS
        else:
            text = describe_verdict(service, verdict, lambda: view.occupied)
            rows[nodeid] = NodeSuitability(verdict.score, text)
    if after is not None and target is not None and record.pinned_to and after.state is ServiceState.STOPPED:
        rows[target], target = (
            NodeSuitability(
                min(rows[target].score, Score.BETTER),
                explain_stopped_service(after, final) or str(after.because),
            ),
            None,
        )
    dependency = find_unmet_dependency(service, now.placement)
    return Placement(
        service=record.name,
        verdicts=rows,
        target=target,
        waits_for=None if dependency is None else dependency.service,
    )
