"""Warns when this node's alert service has stopped polling. The warning makes another node send the alerts."""

from pathlib import Path

from standfast.node.daemon.health.health_probes import ProbeContext
from standfast.wire.health import WarningFields
from standfast.wire.steps.node_steps import ALERTS_FILE

SILENT_S_MAX = 30.0
# A returning service must have seen the open problems for longer than alerts.LASTING_MS, or it would repeat them.
RECOVERY_HEARTBEATS = 8

_WARNING = WarningFields(
    "its alert service is stopped or hangs", "run on that node: systemctl restart standfast-alerts"
)


class AlertServiceWatch:
    """Counts the time without a heartbeat, on a node that has an alerts.toml."""

    def __init__(self) -> None:
        self._is_configured = False
        self._is_polling = False
        self._silent_s = 0.0
        self._heartbeats_due = 0

    @property
    def warning(self) -> WarningFields | None:
        """The current warning, if any."""
        return _WARNING if self._heartbeats_due else None

    def is_present(self) -> bool:
        """Return True if the node has an alerts.toml, or an alert service that runs with other settings."""
        return self._is_configured or self._is_polling

    def probe_settings(self, context: ProbeContext) -> tuple[()]:
        """Note whether alerts are configured. It runs as a probe, because the disk may hang."""
        self._is_configured = Path(context.prefix or "/", ALERTS_FILE).exists()
        return ()

    def record_heartbeat(self) -> None:
        """Note a poll by the alert service."""
        self._is_polling = True
        self._silent_s, self._heartbeats_due = 0.0, max(0, self._heartbeats_due - 1)

    def count_interval(self, interval_s: float) -> None:
        """Count one interval of the daemon's checks. Unlike a clock, this omits a stall of the daemon or the machine."""
        self._silent_s += interval_s
        self._is_polling = self._is_polling and self._silent_s < SILENT_S_MAX
        if not self.is_present():
            self._silent_s, self._heartbeats_due = 0.0, 0
        elif self._silent_s >= SILENT_S_MAX:
            self._heartbeats_due = RECOVERY_HEARTBEATS
