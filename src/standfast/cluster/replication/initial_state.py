"""Creates the initial replicated state when no node has one."""

from msgspec.structs import replace

from standfast.cluster.state import PROTOCOL_VERSION, ClusterState
from standfast.conf.instances import get_copy_node, make_copy_name
from standfast.conf.model import Cluster
from standfast.fencing import domain as fencing
from standfast.ids import NodeId
from standfast.membership.quorum import Ballot, MembersChanged, apply_quorum_event
from standfast.services.instance_index import (
    index_instances,
)
from standfast.services.state.handover import EARLIEST_VERSION
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.reasons import LAST_SEEN_STOPPING, NO_REASON, ReasonCode


def create_initial_state(
    cluster: Cluster,
    document: str,
    *,
    epoch: int,
    by: NodeId,
    view_id: int,
    present: frozenset[NodeId],
    ballot: Ballot,
    wall_s: int,
    clean: frozenset[NodeId] = frozenset(),
    omitted: tuple[tuple[NodeId, str], ...] = (),
    may_run_services: bool = False,
    was_stopping: bool = False,
) -> ClusterState:
    """Return the initial state of a newly formed cluster.

    Any service may be running on any node, so each service waits until every configured node has reported its inventory
    or has been fenced. `clean` lists absent nodes that are known to run nothing. `omitted` lists nodes that are no
    longer configured but may still run services; having no fence method, they wait for an operator.
    `was_stopping` means that the only node present went down during a full stop.
    """
    settings = cluster.fence_daemon
    if may_run_services:  # they have outlived their daemons, so no absent node can be presumed clean
        settings = replace(settings, clean_start=False, skip_undefined=False)
    omitted = () if settings.clean_start else omitted
    deadline_ms = fencing.compute_fence_delay_end_ms(settings.post_join_delay_s, 0)
    victims: dict[NodeId, int | None] = dict.fromkeys(
        fencing.find_startup_victims(cluster.nodes, present | clean, settings), deadline_ms
    )
    victims.update((nodeid, None) for nodeid, _ in omitted)
    domain = fencing.FenceDomain()
    for nodeid, hold_until_ms in victims.items():
        domain = fencing.add_victim(
            domain,
            nodeid,
            reason=ReasonCode.ABSENT_AT_STARTUP(),
            told=LAST_SEEN_STOPPING if was_stopping else NO_REASON,
            now_ms=0,
            hold_until_ms=hold_until_ms,
            incarnation=None,
            boot_id=None,
            view_id=view_id,
            since_s=wall_s,
        )
    uncertain = tuple(sorted(present | set(victims)))
    # It is unknown which resources are new, so any may replace one that a node still runs.
    records = [
        replace(r, added_in=EARLIEST_VERSION) for r in create_service_records(cluster, may_run_on=uncertain)
    ]
    records += _create_omitted_copies(cluster, omitted)
    return ClusterState(
        epoch=epoch,
        begun_by=by,
        begun_view=view_id,
        kept=(),
        index=0,
        now_ms=0,
        wall_s=wall_s,
        protocol=PROTOCOL_VERSION,
        document=document,
        config=cluster,
        ballot=apply_quorum_event(ballot, MembersChanged(tuple(sorted(present)))),
        fence=domain,
        services=tuple(sorted(records, key=lambda record: record.name)),
        estranged=omitted,
        awaited_configs=tuple(sorted(node.nodeid for node in cluster.nodes)),
    )


def create_service_records(cluster: Cluster, *, may_run_on: tuple[NodeId, ...]) -> tuple[ServiceRecord, ...]:
    """Return an initial record for each instance. A copy of a clone can be running only on its own node."""
    nodeids = {node.name: node.nodeid for node in cluster.nodes}
    return tuple(
        ServiceRecord(
            name=service.name,
            state=ServiceState.STOPPED if service.autostart else ServiceState.DISABLED,
            may_run_on=may_run_on if node is None else tuple(n for n in may_run_on if n == node),
            pinned_to=node,
            definition=cluster.config_version,
            running_definition=cluster.config_version,
            because=ReasonCode.NEVER_STARTED() if service.autostart else ReasonCode.AUTOSTART_OFF(),
        )
        for service in sorted(index_instances(cluster).values(), key=lambda s: s.name)
        for node in (nodeids.get(get_copy_node(service.name) or ""),)
    )


def _create_omitted_copies(cluster: Cluster, omitted: tuple[tuple[NodeId, str], ...]) -> list[ServiceRecord]:
    """Return records for the copies that omitted nodes may be running, which count towards their clones' limits."""
    return [
        ServiceRecord(
            name=make_copy_name(service.name, name),
            may_run_on=(nodeid,),
            pinned_to=nodeid,
            removed=True,
            because=ReasonCode.REMOVED(),
        )
        for nodeid, name in omitted
        for service in cluster.rm.services
        if service.clone
    ]
