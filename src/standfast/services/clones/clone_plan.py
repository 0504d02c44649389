"""What the agents of a clone are told about a change to its copies."""

from enum import StrEnum

from msgspec import Struct


class CloneAction(StrEnum):
    """The phases of a change, in the order in which they run."""

    DEMOTE = "demote"
    STOP = "stop"
    START = "start"
    PROMOTE = "promote"


class ClonePlan(Struct, frozen=True, kw_only=True):
    """The state of a clone before a change (`active`, `promoted`) and all actions of that change, as node names."""

    active: tuple[str, ...] = ()
    promoted: tuple[str, ...] = ()
    demote: tuple[str, ...] = ()
    stop: tuple[str, ...] = ()
    start: tuple[str, ...] = ()
    promote: tuple[str, ...] = ()

    @property
    def unpromoted(self) -> tuple[str, ...]:
        """The nodes that ran a secondary before the change."""
        return tuple(node for node in self.active if node not in self.promoted)
