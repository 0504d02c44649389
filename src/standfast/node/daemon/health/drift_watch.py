"""Watches for a cluster.conf that has the active version number but different content."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from standfast.cluster.state import ClusterState
from standfast.node.files.conf_versions import (
    is_edited_without_version_bump,
    record_drift,
    record_intact_config,
)
from standfast.wire.health import WarningFields

INTERVAL_S = 10


class ConfigDriftMonitor:
    """Compares the file with the active configuration when that changes, and at intervals. `warning` is the result."""

    def __init__(self, path: Path, versions: Path, log: Callable[[str], None]) -> None:
        self.warning: WarningFields | None = None
        self.on_change: Callable[[], None] = lambda: None
        self._path = path
        self._versions = versions
        self._log = log
        self._active: tuple[int, str] | None = None
        self._is_due = asyncio.Event()

    def set_active_config(self, state: ClusterState | None) -> None:
        """Take note of the active configuration, once it has been distributed."""
        if state is not None and state.distribution is None:
            active = (state.config.config_version, state.document)
            if active != self._active:
                self._active = active
                self._is_due.set()

    async def run(self) -> None:
        """Compare until cancelled."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(INTERVAL_S):
                    await self._is_due.wait()
            self._is_due.clear()
            warning = await asyncio.to_thread(self._describe_drift, *self._active) if self._active else None
            if warning != self.warning:
                self.warning = warning
                if warning:
                    self._log(warning.text)
                self.on_change()

    def _describe_drift(self, version: int, document: str) -> WarningFields | None:
        if not is_edited_without_version_bump(self._path, version, document):
            with suppress(OSError):
                record_intact_config(self._path, self._versions, version, document)
            return None
        with suppress(OSError):  # retried at the next comparison
            record_drift(self._path, self._versions)
        return WarningFields(
            f"{self._path} differs from the active version {version} but has the same config_version, and is not used",
            "see: standfast config diff",
        )
