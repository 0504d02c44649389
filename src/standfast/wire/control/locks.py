"""The control socket records for applications: cluster-wide locks and the event stream. See docs/operate/automation.md."""

from typing import Annotated

from msgspec import Meta, Struct

NAME_BYTES_MAX = 255
TIMEOUT_S_MAX = 10**9

ClaimId = Annotated[str, Meta(pattern=r"\A[0-9a-f]{32}\Z")]
"""A random identifier that the client chooses for one attempt to hold a lock."""


class AcquireLock(Struct, frozen=True, tag="lock-acquire", kw_only=True):
    """Wait for a lock and hold it on this connection. With `descendants`, marked processes share the claim."""

    id: ClaimId
    name: str
    shared: bool = False
    timeout_s: Annotated[float, Meta(ge=0, le=TIMEOUT_S_MAX)] | None = None
    descendants: bool = False


class ResumeLock(Struct, frozen=True, tag="lock-resume"):
    """Continue to hold a lock on this connection after a daemon restart."""

    id: ClaimId


class ReleaseLock(Struct, frozen=True, tag="lock-release"):
    """Release a lock, or stop waiting for it."""

    id: ClaimId


class GetLocks(Struct, frozen=True, tag="locks"):
    """List the holders and waiters of all nodes. Any local user may do so."""


class SubscribeEvents(Struct, frozen=True, tag="events"):
    """Receive this node's events from now on. Any local user may do so."""


class LockHeld(Struct, frozen=True, tag="lock-held"):
    """Grants a lock with its fencing token, and confirms it periodically."""

    token: int


class LockLost(Struct, frozen=True, tag="lock-lost"):
    """The holder must stop its work and release the lock."""

    text: str


class LockStatus(Struct, frozen=True, kw_only=True):
    """One holder or, if `token` is 0, one waiter."""

    name: str
    shared: bool
    node: str
    pid: int
    token: int


class Locks(Struct, frozen=True, tag="locks", kw_only=True):
    """The response to GetLocks, by name and in queue order. `blocked` is the reason why nothing is granted."""

    locks: tuple[LockStatus, ...]
    blocked: str = ""


class LockSummary(Struct, frozen=True, kw_only=True):
    """The numbers of holders and waiters in the cluster. `blocked` is the reason why nothing is granted."""

    held: int
    waiting: int
    blocked: str = ""


class ClusterEvent(Struct, frozen=True, tag="event", kw_only=True):
    """One event of a subscription, with the fields of a history line."""

    at_ms: int
    event: str
    subject: str
    text: str


LockCall = AcquireLock | ResumeLock | ReleaseLock
ApplicationCall = LockCall | GetLocks | SubscribeEvents
ApplicationAnswer = LockHeld | LockLost | Locks | ClusterEvent


def find_lock_name_error(name: str) -> str:
    """Return why a text cannot be a lock name, or "" if it can."""
    if not name.isprintable():
        return "the lock name contains control characters or invalid UTF-8; use printable characters"
    if not 0 < (length := len(name.encode())) <= NAME_BYTES_MAX:
        return f"the lock name is {length} bytes long; use 1 to {NAME_BYTES_MAX} bytes"
    return ""
