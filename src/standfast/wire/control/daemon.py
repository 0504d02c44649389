"""Control socket requests and responses that concern the local daemon itself."""

from msgspec import Struct


class GetDaemon(Struct, frozen=True, tag="daemon"):
    """Request the local daemon's state: what it is waiting for and which system resources it holds."""


class RestartDaemon(Struct, frozen=True, tag="restart"):
    """Restart the local daemon, as after an upgrade. Services keep running and are adopted."""


class SetDebug(Struct, frozen=True, tag="debug"):
    """Enable debug logging in the local daemon, or restore normal logging with 0 (cman_tool debug)."""

    mask: int


class DaemonReport(Struct, frozen=True, tag="daemon", kw_only=True):
    """The response to GetDaemon. `watchdog` is the device or ""; `memory_refusal` is "" if memory is locked.

    `shutdown_wait_s` is the longest that a system shutdown waits for this node, or None without systemd. `version` is
    the package version that the daemon was started from, or "" if the daemon does not report it.
    """

    pid: int
    engine: str  # as for --engine
    standing: str  # a human-readable summary
    memory_refusal: str
    oom_score_adj: int
    watchdog: str
    watchdog_ms: int  # the device's timeout, 0 without one
    is_petted: bool
    shutdown_wait_s: float | None = None
    version: str = ""
    stall_tolerance_ms: int = 0  # the longest stall of a node that corosync survives; 0 without corosync
    incarnation: str = ""  # differs after every start of the daemon


DaemonCall = RestartDaemon | SetDebug | GetDaemon
