"""The predicted effects of failures, as shown by `standfast forecast`."""

from enum import StrEnum

from msgspec import Struct

from standfast.ids import ServiceName


class GetForecast(Struct, frozen=True, tag="forecast"):
    """Request the predicted effects of one node failing now, or of every single failure if the node is None."""

    nodename: str | None = None


class FailureKind(StrEnum):
    """The kinds of single failure that a forecast covers."""

    NODE = "node"
    LINK = "link"  # between two nodes
    FENCE_DEVICE = "fence-device"
    QUORUM_DEVICE = "quorum-device"
    QUORUM_DISK = "quorum-disk"
    FENCE_DISK = "fence-disk"  # one of several
    DATA_DISK = "data-disk"


class ServiceForecast(Struct, frozen=True, kw_only=True):
    """The predicted outcome for a service that runs on `source`. `target` is None if the service would stay down.

    `after_ms` is the time from the failure until it runs again, estimated from its last start and recent fencings.
    If `is_bound` is set, some of these were never measured and the estimate is a lower bound.
    """

    service: ServiceName
    source: str
    target: str | None
    after_ms: int = 0
    is_bound: bool = False
    because: str = ""
    is_redundant: bool = False  # a copy or primary that stops while others of its clone run


class FailureForecast(Struct, frozen=True, kw_only=True):
    """The predicted effects of one failure. `text` describes the effects that the service outcomes do not show.

    `exposed` are services that would not come back if their node failed as long as this failure lasts.
    """

    kind: FailureKind
    subject: str  # a node, two comma-separated nodes, or a device
    fates: tuple[ServiceForecast, ...] = ()
    text: str = ""
    exposed: tuple[ServiceName, ...] = ()
    paused: tuple[str, ...] = ()  # file systems and locks that block on the surviving nodes
    pause_ms: int | None = None  # for how long at least; None: until an operator intervenes

    @property
    def pause_text(self) -> str:
        """A sentence about `paused`, or "" if nothing pauses."""
        duration = (
            "which needs an operator"
            if self.pause_ms is None
            else f"for {-(-self.pause_ms // 1000)} s or more"
        )
        return f"paused until fencing, {duration}: {', '.join(self.paused)}" if self.paused else ""


class Forecasts(Struct, frozen=True, tag="forecast", kw_only=True):
    """The response to GetForecast, worst first. `unrest` lists the services that are currently in transition."""

    failures: tuple[FailureForecast, ...]
    unrest: tuple[ServiceName, ...] = ()
