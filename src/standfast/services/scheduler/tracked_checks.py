"""Moves a service off a node that fails a health check which the service tracks.

A service tracks a check by a <prefer> on the check's attribute. Unlike a <require>, that never stops the service. Unlike
other preferences, it is not about a better node but about a server that does not answer. The move is therefore a
failover: a list of preferred nodes, `nofailback`, a failback delay and an earlier manual move do not hold it back.

No other move undoes it. `NodeVerdict.sort_key` ranks failed checks before the failover domain, `list_harmless_moves`
offers only nodes that pass, and `explain_failing_target` refuses a manual move to a node that fails.

For example, an address prefers node1, and an operator has moved it to node2. If HAProxy dies there, the address returns to
node1. If HAProxy then dies on node1 too, the address stays where it is.
"""

from standfast.conf.model import Service
from standfast.ids import NodeId
from standfast.services.scheduler.migration import propose_move
from standfast.services.scheduler.placement import (
    PlacementContext,
    build_constraints,
    evaluate_nodes,
    explain_failed_check,
    is_dependency_met,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.failed_nodes import has_failed_attempt
from standfast.services.state.proposal import Migrate, Stop
from standfast.services.state.record import Goal, Intent, ServiceRecord
from standfast.wire.reasons import ReasonCode


def list_healthier_nodes(record: ServiceRecord, placement: PlacementContext) -> list[NodeId]:
    """Return the online nodes whose results in the tracked checks are better than those of the service's own node."""
    constraints = build_constraints(record.name, placement)
    if constraints is None or record.owner is None:
        return []
    here = constraints.find_failed_checks(record.name, record.owner)
    if not any(here):
        return []
    return [
        nodeid
        for nodeid in placement.online
        if constraints.find_failed_checks(record.name, nodeid) < here
        and not constraints.awaits_check(record.name, nodeid)
    ]


def propose_check_failover(
    record: ServiceRecord, service: Service, context: SchedulerContext
) -> Migrate | Stop | None:
    """Propose to move a started service to the best healthier node on which it can start without harming others."""
    placement, owner = context.placement, record.owner
    nodes = [
        nodeid
        for nodeid in list_healthier_nodes(record, placement)
        if nodeid not in record.may_run_on and not has_failed_in_failover(record, nodeid)
    ]
    if not nodes or owner is None or not is_dependency_met(service, placement):
        return None
    here, *others = evaluate_nodes(service, record, placement, (owner, *nodes))
    usable = [
        other for other in others if other.score and not other.not_ready and other.fit.is_harmless(here.fit)
    ]
    if not usable:
        return None
    best = min(usable, key=lambda verdict: verdict.sort_key)
    failure = explain_failed_check(record.name, here.fit, best.fit, placement)
    because = ReasonCode.MUST_LEAVE(node=placement.names[owner], reason=failure)
    intent = Intent(goal=Goal.FAILBACK, target=best.nodeid, origin=owner)
    return propose_move(record, service, intent, because, context)


def has_failed_in_failover(record: ServiceRecord, nodeid: NodeId) -> bool:
    """Return True if the service has failed on a healthier node since the check began to fail on its own.

    A failure puts the node into `passed_over`, which keeps it only while it is the better node. An older failure
    therefore prevents no failover, and a lasting one does not interrupt the service again and again. A change of
    the node's links or mounts allows one more attempt (`allow_check_failover`).
    """
    return nodeid in record.passed_over and has_failed_attempt(record, nodeid)
