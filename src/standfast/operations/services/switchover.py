"""Refuses an operation that would promote a copy whose replication check fails."""

from collections.abc import Iterable, Iterator

from standfast.alerting.problem_builder import shorten_service_name
from standfast.conf.instances import get_configured_name, is_primary
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import describe_unexpected_response
from standfast.operations.operation import Context
from standfast.text import replace_unprintable
from standfast.wire.control.objections import CALL_S_MAX, GetObjections, Objections
from standfast.wire.control.protocol import Move, Status


def index_checked_secondaries(status: Status) -> dict[str, list[str]]:
    """Return the nodes of each clone's secondaries that have a replication check."""
    found: dict[str, list[str]] = {}
    for row in status.services or ():
        if row.owner and any(one.checks_replication for one in row.endpoints):
            found.setdefault(row.service, []).append(row.owner)
    return found


def check_switchovers(context: Context, status: Status, moves: Iterable[Move], *, force: bool) -> None:
    """Raise StandfastError if one of the moves may lose writes. With `force`, warn instead."""
    for risk in iter_switchover_risks(context, status, moves):
        if not force:
            text = f"{risk}; nothing was changed; fix the replication, or accept the loss with --force"
            raise StandfastError(text, code="request-failed")
        context.reporter.warn(f"warning: {risk}")


def iter_switchover_risks(context: Context, status: Status, moves: Iterable[Move]) -> Iterator[str]:
    """Run the replication check of each primary's successor now, and describe each failure. Raises UnreachableError.

    The last periodic result would miss the writes of several seconds. A primary that is to restart in place needs one
    good secondary, because the agents may elect another meanwhile.
    """
    secondaries = index_checked_secondaries(status)
    for move in moves:
        clone = get_configured_name(move.service)
        nodes = secondaries.get(clone, ()) if is_primary(move.service) else ()
        failures = {n: _check_secondary(context, clone, n) for n in nodes if move.target in (n, move.source)}
        if failures and all(failures.values()):
            node, failure = min(failures.items())
            yield replace_unprintable(
                f"{shorten_service_name(clone)} may lose writes if its copy on {node} is promoted: {failure}"
            )


def _check_secondary(context: Context, clone: ServiceName, node: str) -> str:
    answer = context.ask(GetObjections(node, promotes=clone), timeout_s=CALL_S_MAX)
    if not isinstance(answer, Objections):
        return describe_unexpected_response(answer)
    return ", ".join(one.text for one in answer.objections)
