"""Follows the active configuration in the places that hold a copy of it."""

from standfast.node.daemon.health.drift_watch import ConfigDriftMonitor
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.files.boot_server_copy import BootServerConfigSync
from standfast.node.files.cluster_conf import remove_staged_config


class ConfigSubsystem(Subsystem):
    """Watches the local cluster.conf for edits, and offers each version to the boot server of a diskless node."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        self._runtime = runtime
        paths = runtime.setup.paths
        self.boot_copy = BootServerConfigSync(paths.prefix, runtime.tasks)
        self.drift = ConfigDriftMonitor(
            paths.cluster_conf, paths.versions, lambda text: runtime.record_event("config.drifted", text)
        )

    def start(self) -> None:
        """Remove a version that an earlier daemon staged."""
        remove_staged_config(self._runtime.setup.paths.cluster_conf, self._runtime.setup.me.name)

    async def run(self) -> None:
        """Watch cluster.conf until cancelled."""
        await self.drift.run()

    def handle_state_change(self) -> None:
        """Take note of a new active version."""
        state = self._runtime.get_participant().session.state
        self.boot_copy.offer_config(state)
        self.drift.set_active_config(state)
