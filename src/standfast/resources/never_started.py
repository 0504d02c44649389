"""The rule by which a resource counts as stopped although its stop has failed: it has not run since its last stop.

A start that failed in any other way than by a refusal may have left a server running, whatever the agent answers later.
That is accepted only for a promotable resource, which such a start cannot have promoted: agents such as PAF can neither
start nor stop a server that has lost power, and a reboot does not change that.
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

StopErrors = tuple[int, int | None]
"""The exit codes of a failed stop and of the status check after it; None stands for a killed agent."""


class StartHistory(Enum):
    """What has happened to a resource on this node since it was last known to be stopped."""

    NOT_CALLED = auto()
    REFUSED = auto()  # its start has returned one of REFUSALS
    MAY_HAVE_RUN = auto()
    UNTRACKED = auto()  # the cluster has not started its service, as at the initial stop


def has_never_started(history: StartHistory, errors: StopErrors, initial: StopErrors | None) -> bool:
    """Return True if a resource whose stop has failed counts as stopped.

    `initial` is what the initial stop of a promotable resource gave, provided that every start since has returned an error.
    """
    stop_code, status_code = errors
    if stop_code == STILL_HERE or status_code in {None, *PROMOTED, *UNPROMOTED}:
        return False
    if history is StartHistory.REFUSED and stop_code in REFUSALS and status_code in {NOT_RUNNING, *REFUSALS}:
        return True
    return errors == initial or (history is StartHistory.NOT_CALLED and status_code != FAILED_PROMOTED)
