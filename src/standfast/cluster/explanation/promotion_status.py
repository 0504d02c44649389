"""Reports the clones whose agents have barred every secondary from promotion."""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from standfast.alerting.problem_builder import build_warning, format_names
from standfast.cluster.state import ClusterState
from standfast.ids import ServiceName
from standfast.services.scheduler.placement import PlacementContext, get_promotion_scores
from standfast.wire.control.protocol import CloneStatus
from standfast.wire.health import Problem, WarningFields

SCORES_SETTLED_AFTER_S = 60  # after a start or promotion, agents need a few monitors to raise the scores

_STATE = "no failover is possible"
_ADVICE = "fix the replication, then check the scores with: standfast node attribute list"


def list_promotion_problems(
    state: ClusterState, clones: Iterable[CloneStatus], placement: PlacementContext, time_s: int
) -> Iterator[Problem]:
    """Yield a problem for each monitored clone that has its primaries, and only secondaries with negative scores.

    A missing score does not count, because several agents set none until the primary is lost.
    """
    for clone in clones if state.maintenance is None else ():
        secondaries = [node for node in clone.copies if node not in clone.primaries]
        is_settled = not clone.under_way and time_s - clone.transition_s >= SCORES_SETTLED_AFTER_S
        has_primaries = 0 < clone.primaries_wanted <= len(clone.primaries)
        if clone.frozen or not (secondaries and has_primaries and is_settled):
            continue
        scores = get_promotion_scores(ServiceName(clone.name), placement)
        if {state.name_of(nodeid) for nodeid, score in scores.items() if score < 0}.issuperset(secondaries):
            cause = f"the promotion score is negative on {format_names(secondaries)}"
            warning = WarningFields(f"{_STATE}: {cause}", _ADVICE)
            problem = build_warning(clone.name, warning, topic="promotion", page="services")
            yield replace(problem, about="promotion", state=_STATE, cause=cause)
