"""The fencing part of `reconcile`: this node's attempts, their results, and its device checks."""

from collections.abc import Iterator

from standfast.cluster.entry import (
    FenceChecked,
    FenceResult,
)
from standfast.cluster.node_work import NodeWork
from standfast.cluster.reconciliation import Reconciliation
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.state import ClusterState
from standfast.fencing import domain as fencing
from standfast.fencing.results import is_late_result_expected
from standfast.ids import NodeId


def reconcile_fencing(step: Reconciliation) -> None:
    """Start the attempts that the log has assigned to this node, and cancel and report the others.

    An attempt starts only with quorum. A cancellation needs none, and a result is repeated until the state has it.
    """
    state, own_work, me = step.state, step.own_work, step.member.nodeid
    if state.fence.victims or own_work.attempts:
        wanted = fencing.reconcile_attempts(state.fence, me, frozenset(a.id for a in own_work.attempts))
        step.tasks += (t for t in wanted if step.allowed.may_act or isinstance(t, fencing.CancelAttempt))
    if own_work.attempts or own_work.fenced:
        step.facts += _list_fence_results(state, me, own_work)
    if own_work.checked is not None and own_work.checked not in state.fence.reports:
        report = reset_newer_protocol_fields(own_work.checked, state.protocol)
        if report not in state.fence.reports:
            step.facts.append(FenceChecked(report=report))


def _list_fence_results(state: ClusterState, me: NodeId, own_work: NodeWork) -> Iterator[FenceResult]:
    known_later = (a for a in own_work.fenced if is_late_result_expected(state.fence, a.id, me))
    for attempt in (*own_work.attempts, *known_later):
        if attempt.fenced is not None:
            yield FenceResult(
                victim=attempt.id[0],
                generation=attempt.id[1],
                number=attempt.id[2],
                fenced=attempt.fenced,
                text=attempt.text,
                runs=attempt.runs,
                took_ms=attempt.took_ms,
                giving_back=attempt.giving_back,
                deferral=attempt.deferral,
            )
