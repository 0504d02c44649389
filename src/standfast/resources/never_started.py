"""The rule by which a resource counts as stopped although its stop has failed: it has not run since its last stop.

A start that failed in any other way than by a refusal may have left a server running, whatever the agent answers later.
Source: OCF Resource Agent API 1.1, "Exit Status Codes".
"""

from enum import Enum, auto

from standfast.resources.agent_call import (
    BAD_PARAMETERS,
    FAILED_PROMOTED,
    NOT_INSTALLED,
    NOT_RUNNING,
    PROMOTED,
    STILL_HERE,
    UNPROMOTED,
)

INSUFFICIENT_PRIVILEGES = 4
REFUSALS = BAD_PARAMETERS | {INSUFFICIENT_PRIVILEGES, NOT_INSTALLED}
"""The exit codes of an agent that cannot act on the resource at all."""


class StartHistory(Enum):
    """What has happened to a resource on this node since it was last known to be stopped."""

    NOT_CALLED = auto()
    REFUSED = auto()  # its start has returned one of REFUSALS
    MAY_HAVE_RUN = auto()


def may_count_as_stopped(history: StartHistory, stop_code: int | None) -> bool:
    """Return True if a status check decides about a failed stop. An exit code of None stands for a killed agent."""
    if history is StartHistory.NOT_CALLED:
        return stop_code not in (None, STILL_HERE)
    return history is StartHistory.REFUSED and stop_code in REFUSALS


def confirms_never_started(history: StartHistory, status_code: int | None) -> bool:
    """Return True if the status check after such a stop shows no trace of the resource."""
    if history is StartHistory.REFUSED:
        return status_code == NOT_RUNNING or status_code in REFUSALS
    return status_code not in {None, FAILED_PROMOTED, *PROMOTED, *UNPROMOTED}
