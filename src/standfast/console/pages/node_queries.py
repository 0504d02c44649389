"""Runs read-only Standfast commands on a cluster's nodes for the user who views a page."""

from collections.abc import Sequence

from msgspec import Struct

from standfast.console.http_errors import RequestError
from standfast.console.pages.actions.consequences import PredictedEffects, parse_dry_run_output
from standfast.console.web.request_context import RequestContext
from standfast.decoding import UnreadableError, from_json

ANSWER_S = 15.0  # a page waits no longer
BYTES_MAX = 16 * 1024 * 1024


class QueryOutput(Struct, frozen=True):
    """A query's output and exit status. `error` is the reason why there is no output, or ""."""

    output: str = ""
    errors: str = ""
    status: int = 0
    error: str = ""
    is_unanswered: bool = False  # the node did not reply, or not in time


async def run_read_only_command(
    visit: RequestContext,
    arguments: Sequence[str],
    *,
    node: str = "",
    within_s: float = ANSWER_S,
    stdin: str = "",
) -> QueryOutput:
    """Run a read-only command. Errors are returned for display instead of raised."""
    try:
        run = visit.console.commands.run
        return QueryOutput(
            *await run(visit.cluster, arguments, visit.requester, within_s=within_s, node=node, stdin=stdin)
        )
    except RequestError as failure:
        return QueryOutput(status=1, error=str(failure), is_unanswered=failure.code == "node-silent")


async def run_json_query[T](
    visit: RequestContext,
    arguments: Sequence[str],
    kind: type[T],
    *,
    node: str = "",
    within_s: float = ANSWER_S,
    stdin: str = "",
) -> tuple[T | None, str]:
    """Run a query and return its decoded JSON output, or None and the reason for the failure."""
    said = await run_read_only_command(visit, arguments, node=node, within_s=within_s, stdin=stdin)
    if said.error:
        return None, said.error
    try:
        return from_json(said.output.encode(), kind, bytes_max=BYTES_MAX), said.errors.strip()
    except UnreadableError:
        return None, said.errors.strip() or "cannot parse the response; the node may run a different release"


async def predict_consequences(
    visit: RequestContext, dry_run: Sequence[str], within_s: float = ANSWER_S, stdin: str = ""
) -> PredictedEffects:
    """Run a dry-run command and return the effects that it predicts."""
    result = await run_read_only_command(visit, dry_run, within_s=within_s, stdin=stdin)
    if result.error:
        return PredictedEffects(unknown=result.error)
    return parse_dry_run_output(result.output, result.errors)
