"""What the console knows about the service commands that take several services: their names and JSON output."""

from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct

from standfast.wire.control.protocol import Move

_VERBS = ("enable", "disable", "restart", "cleanup", "freeze", "unfreeze", "move")


class StepState(StrEnum):
    """What has become of the operation on one service."""

    PENDING = "pending"  # not started, as in a dry run or after an interruption
    DONE = "done"
    FAILED = "failed"
    SKIPPED = "skipped"  # the plan found that the cluster would refuse it
    INTERRUPTED = "interrupted"  # the command stopped waiting for it


class StepOutcome(Struct, frozen=True):
    """The state of one service's operation, and the reason if it is not done."""

    service: str
    state: StepState
    text: str = ""


class BulkOutput(Struct, frozen=True, kw_only=True):
    """The planned `moves`, and the `services` in the order of their operations."""

    changed: bool
    diff: str = ""  # as in the output of the other commands that make changes
    moves: tuple[Move, ...]
    services: tuple[StepOutcome, ...]


def is_bulk_capable(words: Sequence[str]) -> bool:
    """Return True if a command line names a command that takes several services and can be interrupted safely."""
    return tuple(words[:3]) in {("standfast", "service", verb) for verb in _VERBS}
