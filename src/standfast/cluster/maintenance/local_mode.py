"""What maintenance mode and an unfreeze mean for one node, including a node that has no quorum or no cluster state."""

from standfast.cluster.entry import Observation
from standfast.cluster.maintenance.freeze_requests import has_roles_or_fences
from standfast.cluster.maintenance.lease_suspension import get_lease_suspension
from standfast.cluster.maintenance.manual_starts import SEARCH_KEY_PREFIX, list_possible_manual_starts
from standfast.cluster.maintenance.requests import find_node_survey, read_stored_maintenance
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.maintenance.withdrawal import iter_withdrawals
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import ResumeServices, SuspendServices
from standfast.cluster.replication.replica import Identity, Session
from standfast.cluster.state import ClusterState
from standfast.conf.checks.stack_restart import describe_stack_dependency
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name
from standfast.ids import ServiceName
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.work.reconcile import Phase
from standfast.wire.control.maintenance import LeaseSuspension, Maintenance

_IDLE = (Phase.STOPPED, Phase.RUNNING, Phase.UNCLEAN, Phase.BROKEN)


def get_maintenance(session: Session) -> Maintenance | None:
    """Return the current period of maintenance. Without a cluster state, this node's own store applies."""
    return read_stored_maintenance(session.store) if session.state is None else session.state.maintenance


def are_leases_disarmed(session: Session) -> bool:
    """Return True if maintenance mode has suspended the leases, and is not about to end."""
    if session.state is not None:
        return get_lease_suspension(session.state) is LeaseSuspension.DISARMED
    maintenance = read_stored_maintenance(session.store)
    return maintenance is not None and maintenance.leases is LeaseSuspension.DISARMED


def may_keep_services(session: Session, *, is_disarmed: bool = False) -> bool:
    """Return True if local services keep running without quorum.

    Watchdog fencing relies on their being stopped, unless the mode has suspended the leases and the node `is_disarmed`.
    """
    if get_maintenance(session) is None:
        return False
    if is_disarmed and are_leases_disarmed(session):
        return True
    return not is_fenced_by_watchdog(session.config, session.me.nodeid)


def can_detach(session: Session) -> bool:
    """Return True if local services keep running when the daemon and corosync stop."""
    return get_maintenance(session) is not None and not describe_stack_dependency(
        session.config, [session.me.nodeid]
    )


def reconcile_mode(session: Session, own_work: NodeWork) -> SuspendServices | ResumeServices | None:
    """Return the task that suspends or resumes the management of local services, if one is due."""
    if get_maintenance(session) is not None:
        return None if own_work.is_suspended else SuspendServices()
    state, survey = session.state, own_work.survey
    if own_work.is_suspended:
        if state is None or survey is None or survey.scope:
            return ResumeServices()
        return _build_resumption(state, session.me, own_work, survey, None)
    if state is None or survey is None or survey.key == find_node_survey(state, session.me.nodeid)[0]:
        return None
    if survey.key.startswith(SEARCH_KEY_PREFIX):
        return ResumeServices(scope=())  # only discards the survey
    # If the unfreeze was refused or withdrawn, the task covers nothing and only discards the survey.
    records = filter(None, map(state.service, survey.scope))
    unfrozen = tuple(r.name for r in records if _needs_resumption(state, r, session.me, own_work))
    return _build_resumption(state, session.me, own_work, survey, unfrozen)


def list_unstopped_frozen(session: Session, own_work: NodeWork) -> list[ServiceName]:
    """Return the frozen services that may have been started here by hand, and that no emergency stop has covered."""
    stopped = set(own_work.stopped_frozen)
    return [
        name
        for name in list_possible_manual_starts(session.state, session.me.nodeid)
        if name not in stopped and own_work.get_service(name).phase is Phase.STOPPED
    ]


def report_withdrawals(session: Session, own_work: NodeWork) -> tuple[Observation, ...]:
    """Return the reports that end this node's requests whose commands are gone."""
    state, me = session.state, session.me
    if state is None or not state.requests:
        return ()
    facts = iter_withdrawals(state, me.nodeid, own_work.asked)
    return tuple(Observation(incarnation=me.incarnation, fact=fact) for fact in facts)


def _needs_resumption(state: ClusterState, record: ServiceRecord, me: Identity, own_work: NodeWork) -> bool:
    """Return True if this node must adopt or stop a surveyed instance. An ordinary one that it runs needs neither."""
    if record.frozen or me.nodeid not in record.may_run_on:
        return False
    return (
        has_roles_or_fences(state, record.name)
        or own_work.get_service(record.name).phase is not Phase.RUNNING
    )


def _build_resumption(
    state: ClusterState,
    me: Identity,
    own_work: NodeWork,
    survey: Survey,
    scope: tuple[ServiceName, ...] | None,
) -> ResumeServices:
    running = frozenset(name for name in survey.running if scope is None or name in scope)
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
        scope=scope,
    )
