"""Completes a status that a test has written by hand, as a daemon does before it sends one."""

from standfast.alerting.status_problems import complete_status
from standfast.wire.control.fencing import FenceReport
from standfast.wire.control.protocol import Status


def assess_status(status: Status, fencing: FenceReport | None = None) -> Status:
    """Return the status with its problems and conditions, unless it already has them."""
    return status if status.problems is not None else complete_status(status, (), fencing)
