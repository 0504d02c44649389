"""Refuses an operation that would promote a copy whose replication check fails."""

from collections.abc import Iterable

from standfast.command_line.switchover_risks import iter_switchover_risks
from standfast.errors import StandfastError
from standfast.operations.operation import Context
from standfast.wire.control.protocol import Move, Status


def check_switchovers(context: Context, status: Status, moves: Iterable[Move], *, force: bool) -> None:
    """Raise StandfastError if one of the moves may lose writes. With `force`, warn instead."""
    for risk in iter_switchover_risks(context.ask, status, moves):
        if not force:
            text = f"{risk}; nothing was changed; fix the replication, or accept the loss with --force"
            raise StandfastError(text, code="request-failed")
        context.reporter.warn(f"warning: {risk}")
