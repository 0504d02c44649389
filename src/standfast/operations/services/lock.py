"""Locks and unlocks the services. While they are locked, none starts except for a restart on the same node."""

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.operations.daemon_client import extract_status, request_change
from standfast.operations.operation import Context
from standfast.operations.services.service_operation import STATUS_S_MAX
from standfast.wire.control.protocol import GetStatus, LockServices


def fetch_service_lock(context: Context) -> bool:
    """Return True if the services are locked. Raises StandfastError."""
    status = extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX))
    if status.unavailable:
        raise StandfastError(status.unavailable, code="request-failed")
    return status.locked


class SetServiceLock(Struct, frozen=True, kw_only=True):
    """Lock or unlock all services."""

    locked: bool

    def plan(self, context: Context) -> bool:
        """Return True if the lock would change. Raises StandfastError."""
        return fetch_service_lock(context) != self.locked

    def execute(self, context: Context, _plan: bool = True) -> str:
        """Set the lock, and return the daemon's warning or "". Raises StandfastError."""
        return request_change(context.ask, LockServices(locked=self.locked), context.reporter.warn)
