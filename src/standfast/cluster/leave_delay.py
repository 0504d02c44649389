"""Keeps a node that is ready to leave in the cluster while stops or starts on other nodes need its vote.

For the stops, see planned_departures.py. The starts are those of its own services, if none could start without it.
Every membership change begins an epoch, and nothing starts until a majority has stored that. A node normally leaves as
soon as it has stopped its services, and they start in the next epoch. If failed disks leave the others without such a
majority, only the present epoch can start them. Each resource needs that permission, so the starts must have finished.
"""

from msgspec.structs import replace

from standfast.cluster.impairment import has_failed_disk
from standfast.cluster.maintenance.local_mode import get_maintenance
from standfast.cluster.modes import expects_failovers, is_leaving
from standfast.cluster.planned_departures import list_nodes_needing_votes
from standfast.cluster.reconciliation import Permission
from standfast.cluster.replication.replica import Session
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, is_epoch_durable
from standfast.services.defects import SCHEDULING, DefectBoundary
from standfast.services.dependencies import UNPLANNED_WAIT_MS
from standfast.services.scheduler.coordinator_decisions import decide_services
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceState

LEAVE_DELAY_MS_MAX = 120_000  # a start that hangs or waits must not block a shutdown
STOP_WAIT_MS_MAX = 900_000  # nor must a stop that never ends; logind delays a shutdown for as long


def update_leave_deadline(session: Session, deadline_ms: int | None, local_ms: int) -> int | None:
    """Return the local time until which this node, which is ready to leave, stays; None if it need not."""
    state = session.state
    if (
        state is None
        or not is_leaving(state, session.me.nodeid)
        or session.quorate is False
        or session.evicted
    ):
        return None
    if list_nodes_needing_votes(state):
        delay_ms = STOP_WAIT_MS_MAX
    elif _has_starts_at_stake(state):
        delay_ms = LEAVE_DELAY_MS_MAX
    else:
        return None
    return local_ms + delay_ms if deadline_ms is None else deadline_ms


def choose_exit_order_wait_ms(session: Session, allowed: Permission) -> int:
    """Return how long a service waits for its dependents when its daemon is told to exit, and cannot ask to leave.

    In maintenance mode that is a planned stop, unless the other nodes rely on a prompt one.
    """
    is_planned = get_maintenance(session) is not None and (allowed.keeps_services or not allowed.must_stop)
    return STOP_WAIT_MS_MAX if is_planned else UNPLANNED_WAIT_MS


def _has_starts_at_stake(state: ClusterState) -> bool:
    """Return True if a service is about to start, and could not once the leaving members have gone."""
    if not expects_failovers(state) or not is_epoch_durable(state):
        return False
    staying = [member for member in state.members if not member.leaving]
    able = tuple(member.nodeid for member in staying if not (member.store_error or has_failed_disk(member)))
    if len(able) == len(staying) or is_epoch_durable(replace(state, kept=able)):
        return False
    if any(record.intent is not None or record.state is ServiceState.STARTING for record in state.services):
        return True
    # A dependent has no operation in progress between its dependency's start and the decision to start it.
    with DefectBoundary(SCHEDULING):
        proposals = decide_services(build_scheduler_context(state, state.now_ms))
        return any(isinstance(proposal, Start) for proposal in proposals)
    return False
