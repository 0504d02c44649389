"""The progress of a full cluster stop, and the call that cancels it."""

from enum import StrEnum

from msgspec import Struct


class StopPhase(StrEnum):
    """How far a full stop has come."""

    PREPARING = "preparing"  # the members write the configuration for their next start
    STOPPING = "stopping"  # the services stop
    FAILED = "failed"  # it waits for an operator
    CANCELLING = "cancelling"  # the members probe the stopped services
    LEAVING = "leaving"  # the daemons exit


class FullStop(Struct, frozen=True, kw_only=True):
    """A full stop in the status. `detail` says what it waits for, or why it has failed."""

    phase: str
    detail: str
    can_cancel: bool = False

    @property
    def remedy(self) -> str:
        """The ways out of a failed stop."""
        finish = 'finish the stop with "standfast cluster stop"'
        return f'{finish}, or cancel it with "standfast cluster start"' if self.can_cancel else finish


class CancelFullStop(Struct, frozen=True, tag="cancel-full-stop"):
    """Cancel a full stop, if there is one: probe the stopped services, adopt those that run, and start the others."""
