"""Prints the predicted effects of an operation on services."""

from collections.abc import Mapping, Sequence
from typing import TextIO

from msgspec import json, to_builtins

from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Move, Moves


def show_forecast(
    refused: str,
    forecast: Moves | str,
    streams: tuple[TextIO, TextIO],
    *,
    is_json: bool,
    extra_fields: Mapping[str, object] | None = None,
) -> int:
    """Print a dry run and return the exit status. If it is refused, print `refused` and the reason, and return 1."""
    out, err = streams
    if isinstance(forecast, Moves):
        out.write(
            json.encode(to_builtins(forecast) | dict(extra_fields or {})).decode() + "\n"
            if is_json
            else render_moves(forecast.moves)
        )
    why = forecast if isinstance(forecast, str) else forecast.refusal
    if why:
        err.write(f"{refused}: {why}\n")
    return 1 if why else 0


def render_moves(moves: Sequence[Move]) -> str:
    """Return a line for each service."""
    return "".join(replace_unprintable(f"{move.service}: {describe_move(move)}") + "\n" for move in moves)


def describe_move(move: Move) -> str:
    """Describe one service's move, with its source and target."""
    if not move.source:
        return (
            f"starts on {move.target}{move.obstacle and ', although it cannot start there: '}{move.obstacle}"
        )
    if move.target is None:
        return f"{move.source}: {move.because}"
    if move.target == move.source:
        return move.because
    return f"{move.source} -> {move.target}{f', {move.because}' if move.because else ''}"
