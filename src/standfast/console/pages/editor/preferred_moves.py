"""Adds to a review the moves that `standfast constraint add` would make for the draft's new preferences."""

from msgspec.structs import replace

from standfast.cli.service_state import qualify_service_name
from standfast.conf.edit.constraint_edits import iter_constraints
from standfast.console.config.configurations import Review
from standfast.console.config.drafts import Draft, parse_draft_text
from standfast.console.pages.actions.action import build_preview
from standfast.console.pages.node_queries import run_json_query
from standfast.console.pages.page_rendering import get_requested_cluster
from standfast.console.web.request_context import RequestContext
from standfast.operations.config.change import add_plan_steps
from standfast.operations.config.preferred_move import iter_better_nodes, list_move_effects
from standfast.wire.control.protocol import Moves

_LEAVING = ("stop", "release", "relocate", "migrate")


async def add_preferred_moves(visit: RequestContext, draft: Draft, review: Review) -> Review:
    """Return the review with the moves and their effects. A service that already leaves its node gets none."""
    plan, status = review.plan, get_requested_cluster(visit).status
    if not draft.preferences or plan is None or plan.refusals or status is None:
        return review
    before, after = _read_preferred_nodes(draft.base), _read_preferred_nodes(draft.text)
    moves: dict[str, str] = {}
    failing: dict[str, str] = {}
    for name in draft.preferences:
        service, nodes = qualify_service_name(name), after.get(name, ())
        is_leaving = any(
            service_plan.service == service and service_plan.what in _LEAVING
            for service_plan in plan.services
        )
        if is_leaving or nodes == before.get(name):
            continue
        for node in iter_better_nodes(status, service, nodes):
            forecast, _ = await run_json_query(
                visit, build_preview(("standfast", "service", "move", service, node)), Moves
            )
            if forecast is not None and (steps := list_move_effects(service, node, forecast)):
                plan, moves[service] = add_plan_steps(plan, steps, forecast.losses), node
                failing |= {loss.service: loss.text for loss in forecast.losses}
                break
    return replace(review, plan=plan, moves=moves, failing_moves=failing)


def _read_preferred_nodes(text: str) -> dict[str, tuple[str, ...]]:
    constraints = iter_constraints(parse_draft_text(text))
    return {
        constraint.service: constraint.targets
        for constraint in constraints
        if constraint.kind == "prefer" and constraint.is_for_nodes
    }
