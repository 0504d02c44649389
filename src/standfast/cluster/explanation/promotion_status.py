"""Reports the clones whose agents have barred every secondary from promotion, or would not notice a stale one."""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from standfast.alerting.problem_builder import build_warning, format_names
from standfast.cluster.state import ClusterState
from standfast.conf.agent_traits import AGENTS_WITH_REPLICATION_CHECK
from standfast.conf.model import Cluster, walk_resources
from standfast.ids import ServiceName
from standfast.resources.endpoint import list_endpoints
from standfast.services.identity_cache import cache_by_identity
from standfast.services.scheduler.placement import PlacementContext, get_promotion_scores
from standfast.wire.control.protocol import CloneStatus
from standfast.wire.health import Problem, Severity, WarningFields

SCORES_SETTLED_AFTER_S = 60  # after a start or promotion, agents need a few monitors to raise the scores

_STATE = "no failover is possible"
_ADVICE = "fix the replication, then check the scores with: standfast node attribute list"
_UNCHECKED = WarningFields(
    "its agent does not notice stopped replication, so a switchover can lose writes",
    "add the built-in check with: standfast resource add SERVICE endpoint replication=1",
)


@cache_by_identity
def list_unchecked_clones(config: Cluster) -> tuple[Problem, ...]:
    """Return a notice for each clone that needs a replication check and has none."""
    clones = [
        service.name
        for service in config.rm.services
        if service.clone is not None and service.clone.primaries == 1
        if any(
            resource.type.lower() in AGENTS_WITH_REPLICATION_CHECK
            for resource in walk_resources((service.element,))
        )
    ]
    endpoints = list_endpoints(config.rm) if clones else {}
    return tuple(
        build_warning(name, _UNCHECKED, topic="replication check", page="services", severity=Severity.HINT)
        for name in clones
        if not any(endpoint.checks_replication for endpoint in endpoints.get(name, ()))
    )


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
