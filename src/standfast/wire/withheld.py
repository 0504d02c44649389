"""What stands in place of a private text, and the public forms of a reason and a cause. Pure."""

from standfast.wire.health import Cause, CauseKind
from standfast.wire.reasons import (
    Reason,
)

WITHHELD = "details withheld"

_PUBLIC_ARGUMENTS = frozenset(
    {
        *("node", "nodes", "service", "name", "names", "domain"),
        *("number", "version", "low", "high", "votes", "quorum"),
        *("operation", "goal", "state"),
        *("command", "enable", "disable"),  # remedies
        "current",  # of a node attribute or a capacity, which the status shows
    }
)
_PUBLIC_CAUSES = frozenset({CauseKind.FENCING, CauseKind.DEPENDENCY, CauseKind.STARTUP, CauseKind.ADDRESS})


def get_public_text(cause: Cause) -> str:
    """Return what every local user may read of a cause; "" if it has no such text."""
    return cause.text if cause.kind in _PUBLIC_CAUSES else cause.public_text


def make_reason_public(reason: Reason, substitute: str = WITHHELD) -> Reason:
    """Return a reason with `substitute` in place of each argument that may quote a program or the configuration."""
    if not reason:
        return reason
    arguments = dict(reason.arguments)
    for name, value in reason.arguments.items():
        if isinstance(value, Reason):
            arguments[name] = make_reason_public(value, substitute)
        elif name not in _PUBLIC_ARGUMENTS:
            arguments[name] = substitute
    return Reason(reason.code, arguments)
