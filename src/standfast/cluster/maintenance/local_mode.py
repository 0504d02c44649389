"""What maintenance mode means for one node, including a node that has no quorum or no cluster state."""

from standfast.cluster.maintenance.requests import read_stored_maintenance
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import ResumeServices, SuspendServices
from standfast.cluster.replication.replica import Session
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name
from standfast.conf.stack_restart import describe_stack_dependency
from standfast.services.record import ServiceState
from standfast.services.work import Phase
from standfast.wire.maintenance import Maintenance

_IDLE = (Phase.STOPPED, Phase.RUNNING, Phase.UNCLEAN, Phase.BROKEN)


def get_maintenance(session: Session) -> Maintenance | None:
    """Return the current period of maintenance. Without a cluster state, this node's own store applies."""
    return read_stored_maintenance(session.store) if session.state is None else session.state.maintenance


def may_keep_services(session: Session) -> bool:
    """Return True if local services keep running without quorum. Watchdog fencing relies on their being stopped."""
    return get_maintenance(session) is not None and not is_fenced_by_watchdog(
        session.config, session.me.nodeid
    )


def can_detach(session: Session) -> bool:
    """Return True if local services keep running when the daemon and corosync stop."""
    return get_maintenance(session) is not None and not describe_stack_dependency(
        session.config, [session.me.nodeid]
    )


def reconcile_mode(session: Session, own_work: NodeWork) -> SuspendServices | ResumeServices | None:
    """Return the task that suspends or resumes the management of local services, if one is due."""
    if get_maintenance(session) is not None:
        return None if own_work.is_suspended else SuspendServices()
    if not own_work.is_suspended:
        return None
    state, survey, me = session.state, own_work.survey, session.me
    if state is None or survey is None:
        return ResumeServices()
    running = frozenset(survey.running)
    owned = [
        r.name
        for r in state.services
        if r.owner == me.nodeid
        and r.state is ServiceState.STARTED
        and own_work.get_service(r.name).phase in _IDLE
    ]
    services = tuple(filter(running.__contains__, owned))
    promoted = frozenset(survey.promoted).intersection(services)
    return ResumeServices(
        services=services,
        primaries=tuple(
            n for n in owned if is_primary(n) and make_copy_name(get_configured_name(n), me.name) in promoted
        ),
        promoted=survey.promoted,
    )
