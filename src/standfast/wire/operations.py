"""Service operations and their result codes, as defined by clusvcadm."""

from enum import IntEnum, StrEnum


class Code(IntEnum):
    """Result codes of operations on services, as clusvcadm prints them."""

    SUCCESS = 0
    FAIL = -1
    ABORT = -2
    NO_SERVICE = -4
    DEADLOCK = -5
    AGAIN = -6
    DEPEND = -7
    INVALID = -8
    NO_QUORUM = -9
    RUNNING = -10
    FROZEN = -11
    NODE_DEAD = -12
    FENCING = -13
    DOMAIN = -15
    EXCLUSIVE = -16
    RELOCATE_FAILED = -17
    PERMISSION = -18
    WARNING = -19


RESULTS = {
    Code.SUCCESS: "Success",
    Code.FAIL: "Failure",
    Code.ABORT: "Aborted; service failed",
    Code.NO_SERVICE: "Service does not exist",
    Code.DEADLOCK: "Operation would cause a deadlock",
    Code.AGAIN: "Temporary failure; try again",
    Code.DEPEND: "Operation violates dependency rule",
    Code.INVALID: "Invalid operation for resource",
    Code.NO_QUORUM: "Operation requires quorum",
    Code.RUNNING: "Service is already running",
    Code.FROZEN: "Failure: Service is frozen",
    Code.NODE_DEAD: "Target node dead / nonexistent",
    Code.FENCING: "Fencing operation pending; try again later",
    Code.DOMAIN: "Service not runnable",
    Code.EXCLUSIVE: "Service not runnable: cannot run exclusive",
    Code.RELOCATE_FAILED: "Failed; service running on original owner",
    Code.PERMISSION: "Permission denied",
    Code.WARNING: "Warning; see system logs",
}


class Operation(StrEnum):
    """The operations that an operator can request for a service."""

    ENABLE = "enable"
    DISABLE = "disable"
    STOP = "stop"
    RELOCATE = "relocate"
    RESTART = "restart"
    FREEZE = "freeze"
    UNFREEZE = "unfreeze"
    CONVALESCE = "convalesce"
    MIGRATE = "migrate"
    CLEANUP = "cleanup"
    CONFIRM_STOPPED = "confirm-stopped"
