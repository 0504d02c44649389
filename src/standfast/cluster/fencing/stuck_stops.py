"""A node's report that it cannot stop a failed database with requires="quorum". Part of `reconcile`.

The report lets the cluster replace the primary as if its node were lost; see service_release.py. That is safe because
an election never relies on the stop: it waits until the secondaries have detached.

Invariant: an instance that was released from a member is in its `stuck_stops` until it has stopped there. The node
keeps trying to stop it, but does not return to its `may_run_on`, which would block the next failover.

For example, when the data disk hangs, the copy fails and the demotion fails. The node reports the copy and the role.
The role moves to another node, and the copy stays failed. Once the disk resumes, a retry stops the copy, the report
becomes empty, and the copy starts as a secondary.
"""

from standfast.cluster.node_work import NodeWork
from standfast.cluster.replicas.clone_view import index_replicated_clones
from standfast.cluster.replicas.primary_followers import list_quorum_followers
from standfast.cluster.state import ClusterState, Member
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name, make_primary_name
from standfast.conf.policy_model import OnFail
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import index_instances
from standfast.services.state.proposal import CleanupFailed, ServiceFact
from standfast.services.state.record import ServiceRecord, ServiceState, is_assigned
from standfast.services.work.reconcile import Phase, ServiceWork, may_run_locally
from standfast.services.work.tasks import ServiceTask, StopService


def list_stuck_stops(state: ClusterState, member: Member, own_work: NodeWork) -> tuple[ServiceName, ...]:
    """Return the instances that the cluster should not wait for on this node.

    These are a failed copy whose stop or demotion is slow or has failed, and with it the role and each follower whose
    own stop is. A planned stop gets all its time, because a clean shutdown preserves more than a failover does.
    """
    names = {
        name
        for name in member.stuck_stops
        if may_run_locally(own_work.get_service(name)) and not is_assigned(state.service(name), member.nodeid)
    }
    for clone in state.replicas:
        copy, role = make_copy_name(clone, state.name_of(member.nodeid)), make_primary_name(clone)
        is_stuck = copy in names or any(_is_stuck(own_work.get_service(name)) for name in (copy, role))
        if is_stuck and _may_be_abandoned(state, copy, member.nodeid):
            names.add(copy)
            for name in (role, *list_quorum_followers(state, clone)):
                if _is_stuck(own_work.get_service(name)) and not is_assigned(
                    state.service(name), member.nodeid
                ):
                    names.add(name)
    return tuple(sorted(names))


def list_released_instances(state: ClusterState, member: Member) -> list[ServiceName]:
    """Return the instances that a member has yet to stop, although they may already run elsewhere."""
    records = filter(None, map(state.service, member.stuck_stops))
    return [record.name for record in records if member.nodeid not in record.may_run_on]


def adjust_released_step(
    wanted: ServiceTask | ServiceFact | None,
    record: ServiceRecord,
    state: ClusterState,
    member: Member,
    own_work: NodeWork,
) -> ServiceTask | ServiceFact | None:
    """Return the next step for an instance in `stuck_stops`. `wanted` is what any other instance would need."""
    if own_work.get_service(record.name).phase is not Phase.BROKEN or member.nodeid in record.may_run_on:
        return wanted
    copy = make_copy_name(get_configured_name(record.name), state.name_of(member.nodeid))
    if is_primary(record.name) and not may_run_locally(own_work.get_service(copy)):
        return StopService(service=record.name, generation=record.generation, because="its copy has stopped")
    return None if isinstance(wanted, CleanupFailed) else wanted


def _is_stuck(work: ServiceWork) -> bool:
    return work.phase is Phase.BROKEN or (work.phase is Phase.STOPPING and bool(work.slow))


def _may_be_abandoned(state: ClusterState, copy: ServiceName, me: NodeId) -> bool:
    """Return True for a copy that has failed or is not meant to run, if its policy allows a failover without its stop."""
    record, service = state.service(copy), index_instances(state.config).get(copy)
    clone = index_replicated_clones(state.config).get(get_configured_name(copy))
    if record is None or service is None or clone is None or not clone.requires_quorum:
        return False
    has_failed = record.owner is None or record.state is ServiceState.RECOVERABLE
    return has_failed and me in record.may_run_on and service.on_fail is not OnFail.BLOCK
