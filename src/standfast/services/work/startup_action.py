"""Chooses what a starting daemon does with each service, so that nothing runs unnoticed on its node.

Earlier daemons of the same boot leave two lists: the services that may be running, with their resource trees, and
those known to be stopped. A service in neither list may also be running, because its entry was lost.
"""

from collections.abc import Collection
from enum import StrEnum

from standfast.ids import ServiceName


class StartupAction(StrEnum):
    """The action that a starting daemon takes for a service."""

    ADOPT = "adopt"  # the saved tree shows what may run: keep the service, or stop what remains of it
    STOP = "stop"  # it is unknown whether the service is running
    SEEK = "seek"  # no daemon started the service here; only a guest could have migrated in


def choose_startup_action(
    service: ServiceName, *, may_run: Collection[ServiceName], stopped: Collection[ServiceName]
) -> StartupAction:
    """Return the startup action for a service, given the lists left by earlier daemons."""
    if service in may_run:
        return StartupAction.ADOPT
    return StartupAction.SEEK if service in stopped else StartupAction.STOP


def find_known_stopped(known: Collection[ServiceName], may_run: Collection[ServiceName]) -> set[ServiceName]:
    """Return the managed services that should be recorded as stopped on this node."""
    return set(known).difference(may_run)
