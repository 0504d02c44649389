"""Plans several service operations in one dry run, in which each begins when the previous one has finished."""

from collections.abc import Sequence

from standfast.cluster.forecast.dry_run import DryRunCluster
from standfast.cluster.forecast.move_plan import describe_moves, list_restarts_in_place
from standfast.cluster.forecast.request_forecast import has_stopped_stranded_service
from standfast.cluster.state import ClusterState
from standfast.conf.instances import is_copy, make_primary_name
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.protocol import OperationsPlan, SkippedService
from standfast.wire.operations import RESULTS, Code, Operation

_MOVES = (Operation.RELOCATE, Operation.MIGRATE)


def plan_operations(state: ClusterState, requests: Sequence[ServiceRequest]) -> OperationsPlan:
    """Return an order in which the requests succeed, their combined effect, and the requests to leave out.

    A request that fails leaves no trace in the dry run. It is tried again after the others, because it may depend on
    one of them.
    """
    dry_run = DryRunCluster(state, assumes_scores=True)
    dry_run.run()
    start, pending = dry_run.state, list(requests)
    dry_run.actions.clear()
    order: list[ServiceName] = []
    accompanying: list[ServiceName] = []
    while True:
        refused: list[tuple[ServiceRequest, str]] = []
        for request in pending:
            if _has_moved(request, start, dry_run.state):
                accompanying.append(request.service)
            elif obstacle := _try_request(dry_run, request):
                refused.append((request, obstacle))
            else:
                order.append(request.service)
        if len(refused) in (0, len(pending)):
            break
        pending = [request for request, _ in refused]
    return OperationsPlan(
        order=tuple(order),
        moves=(
            *describe_moves(state, frozenset(order), dry_run.state, dry_run.actions),
            *list_restarts_in_place(dry_run.state, requests),
        ),
        accompanying=tuple(accompanying),
        skipped=tuple(SkippedService(request.service, obstacle) for request, obstacle in refused),
    )


def _try_request(dry_run: DryRunCluster, request: ServiceRequest) -> str:
    """Perform a request and return "", or return why it fails and undo it."""
    before, works, count = dry_run.state, dict(dry_run.works), len(dry_run.actions)
    dry_run.submit_request(request)
    dry_run.run()
    after = dry_run.state
    outcome = next((outcome for outcome in reversed(after.outcomes) if outcome.request == request.id), None)
    if outcome is None:
        if has_stopped_stranded_service(after, dry_run.actions[count:]):
            return ""
        obstacle = "a member is not responding; see: standfast status"
    elif outcome.code not in (Code.SUCCESS, Code.RUNNING):
        obstacle = str(outcome.text) or RESULTS[outcome.code]
    elif request.operation in _MOVES and outcome.owner and request.target not in (None, outcome.owner):
        obstacle = (
            f"it would move to {after.name_of(outcome.owner)} instead of {after.name_of(request.target)}"
        )
    else:
        return ""
    dry_run.state, dry_run.works = before, works
    del dry_run.actions[count:]
    return obstacle


def _has_moved(request: ServiceRequest, start: ClusterState, now: ClusterState) -> bool:
    """Return True if the request is a move, and an earlier one has already taken its service where it should go."""
    if request.operation not in _MOVES or is_copy(request.service):
        return False
    owner = _find_owner(now, request.service)
    return owner not in (None, _find_owner(start, request.service)) and request.target in (None, owner)


def _find_owner(state: ClusterState, name: ServiceName) -> NodeId | None:
    record = state.service(name) or state.service(make_primary_name(name))  # a clone moves its primary
    return None if record is None else record.owner
