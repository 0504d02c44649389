"""The reasons for which the daemon exits, and the exit statuses by which systemd decides on a restart."""

from enum import IntEnum

from msgspec import Struct


class Left(Struct, frozen=True, tag=True):
    """The node leaves the cluster gracefully."""


class Detached(Struct, frozen=True, tag=True):
    """The daemon exits during maintenance and leaves its services running."""


class Refused(Struct, frozen=True, tag=True):
    """The cluster has rejected this node."""

    text: str


class Restarting(Struct, frozen=True, tag=True):
    """The daemon re-executes itself and leaves its services running."""

    reason: str


class EngineLost(Struct, frozen=True, tag=True):
    """The connection to the cluster engine was lost. `problem` and `remedy` are as in StandfastError."""

    text: str
    problem: str = ""
    remedy: str = ""


class GaveWay(Struct, frozen=True, tag=True):
    """The daemon and corosync exit because this node prevents the other nodes from making progress."""

    reason: str
    problem: str = ""  # `reason` without its remedy, if it has one
    is_urgent: bool = False  # the other nodes' leases leave no time to ask corosync to exit


class Killed(Struct, frozen=True, tag=True):
    """An operator killed this node: the daemon kills all local services and exits."""

    reason: str


class Told(Struct, frozen=True, tag=True, kw_only=True):
    """A signal requested termination. With `at_once`, services are left running."""

    at_once: bool


class Stuck(Struct, frozen=True, tag=True):
    """Termination was requested, but some services could not be stopped. The next daemon must handle them."""

    text: str
    problem: str = ""  # `text` without its remedy


ExitReason = Left | Detached | Refused | Restarting | EngineLost | GaveWay | Killed | Told | Stuck


def is_planned_exit(exit_reason: ExitReason) -> bool:
    """Return True if the daemon stops in an orderly way because an operator or the system's shutdown asked for it."""
    return isinstance(exit_reason, Left | Detached) or exit_reason == Told(at_once=False)


def describe_exit_reason(exit_reason: ExitReason) -> str:
    """Return the exit reason as text for the history."""
    match exit_reason:
        case Detached():
            return "it stopped during maintenance, and left its services running"
        case Left():
            return "it left the cluster"
        case (
            Refused(text=text)
            | EngineLost(text=text)
            | Killed(reason=text)
            | GaveWay(reason=text)
            | Stuck(text=text)
        ):
            return text
        case Restarting(reason=text):
            return f"it is restarting: {text}"
        case Told(at_once=at_once):
            return "it received a signal to exit immediately" if at_once else "it received a shutdown signal"


def get_exit_problem(exit_reason: ExitReason) -> str:
    """Return the exit reason without its remedy, or "" if the two are not known separately."""
    return exit_reason.problem if isinstance(exit_reason, EngineLost | GaveWay | Stuck) else ""


class ExitStatus(IntEnum):
    """The daemon's exit status. Python also exits with 1 on failure; a daemon killed by a signal has no status."""

    CLEAN = 0  # left the cluster, or stopped its services on request
    FAILURE = 1  # a bug, a lost engine or a failed service stop; a restart may help
    USAGE = 2  # invalid options
    # The configuration, the machine or the cluster prevents the start; needs an operator.
    REFUSED = 3
    IMMEDIATE = 4  # immediate exit after a second signal or cman_tool kill
