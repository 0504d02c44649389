"""Tells placement which secondaries of a replicated clone cannot serve reads. The values travel as node attributes."""

from enum import StrEnum

from standfast.ids import ServiceName


class StandbyCondition(StrEnum):
    """Why a service should not be colocated with a secondary. A copy that can serve reads has no condition."""

    UNKNOWN = "unknown"  # a service stays on the node, but does not start there
    OUT_OF_SYNC = "out of sync"


def make_condition_name(clone: ServiceName) -> str:
    """Return the attribute that holds the condition of each copy of a clone. Users cannot set an attribute of this name."""
    return f"standby {clone}"


def make_stall_name(clone: ServiceName) -> str:
    """Return the attribute that says why a copy with a condition will not catch up unaided, and what to do."""
    return f"stalled {clone}"


def make_noread_name(clone: ServiceName) -> str:
    """Return the attribute of the nodes in a clone's `noread`."""
    return f"noread {clone}"
