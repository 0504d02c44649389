"""Dry run of a service operation: fetches and prints its effects on the service and on other services."""

from collections.abc import Mapping, Sequence
from typing import TextIO

from msgspec import json, to_builtins

from standfast.cli.services.drain import describe_move
from standfast.errors import UnreachableError
from standfast.operations.daemon_client import DaemonRequestSender, describe_unexpected_response
from standfast.text import replace_unprintable
from standfast.wire.control import Move, Moves, PlanOperation

PLAN_S_MAX = 10.0  # longest wait for a plan


def fetch_planned_moves(call: PlanOperation, ask: DaemonRequestSender) -> Moves | str:
    """Return the service moves that the operation would cause, or an error message."""
    try:
        answer = ask(call, timeout_s=PLAN_S_MAX)
    except UnreachableError as error:
        return str(error)
    if isinstance(answer, Moves):
        return answer
    return describe_unexpected_response(answer)


def show_plan(
    refused: str,
    call: PlanOperation,
    ask: DaemonRequestSender,
    streams: tuple[TextIO, TextIO],
    *,
    is_json: bool,
    extra_fields: Mapping[str, object] | None = None,
) -> int:
    """Print the plan and return the exit status. If it is refused, print `refused` and the reason, and return 1."""
    out, err = streams
    plan = fetch_planned_moves(call, ask)
    if isinstance(plan, Moves):
        out.write(
            json.encode(to_builtins(plan) | dict(extra_fields or {})).decode() + "\n"
            if is_json
            else render_moves(plan.moves)
        )
    why = plan if isinstance(plan, str) else plan.refusal
    if why:
        err.write(f"{refused}: {why}\n")
    return 1 if why else 0


def render_moves(moves: Sequence[Move]) -> str:
    """Return a line for each service."""
    return "".join(replace_unprintable(f"{move.service}: {describe_move(move)}") + "\n" for move in moves)
