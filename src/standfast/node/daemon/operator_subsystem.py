"""What operators and their scripts use besides the control socket's calls."""

import logging
from typing import override

from standfast.node.agents.executor import AgentExecutor
from standfast.node.control.call_gate import CallGate
from standfast.node.control.call_handler import CallHandler
from standfast.node.control.last_status import LastStatusFile
from standfast.node.control.override_file import FenceOverrideFifo
from standfast.node.daemon.exit_reason import ExitReason
from standfast.node.daemon.manager_switch import RgmanagerStartStopHandler
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.files.rgmanager_log_lines import RgmanagerLog
from standfast.node.services.event_scripts import EventScriptRunner
from standfast.services.defects import DefectBoundary

logger = logging.getLogger(__name__)


class OperatorSubsystem(Subsystem):
    """Serves the fence override FIFO, event scripts, rgmanager's log lines and switch, and the saved status."""

    def __init__(
        self, runtime: DaemonRuntime, executor: AgentExecutor, gate: CallGate, handler: CallHandler
    ) -> None:
        setup, paths = runtime.setup, runtime.setup.paths
        self._runtime = runtime
        self._status_watch = handler.status_watch
        self._override = FenceOverrideFifo(gate, handler.handle_call, runtime.history, paths.prefix)
        self._scripts = EventScriptRunner(
            executor, runtime.get_participant, runtime.history.add, path=setup.path, prefix=paths.prefix
        )
        self._rgmanager_log = RgmanagerLog(lambda: runtime.get_participant().session, logger.info)
        self._last_status = LastStatusFile(paths.last_status, handler.build_status)
        self.manager_switch = RgmanagerStartStopHandler(paths.manager_stopped, runtime.dispatcher)

    @override
    def start(self) -> None:
        """Create the FIFO."""
        self._override.sync_with_config(None, self._runtime.setup.config)

    @override
    async def run(self) -> None:
        """Save the status and run event scripts until cancelled."""
        self._runtime.tasks.create_task(self._last_status.run())
        await self._scripts.run()

    @override
    def handle_state_change(self) -> None:
        """Tell scripts, the log and waiting commands about the new state."""
        self._override.sync_with_config(
            self._runtime.get_participant().session.state, self._runtime.setup.config
        )
        self._scripts.queue_matching_scripts()
        with DefectBoundary("recording an event"):
            self._rgmanager_log.log_changes()
        self._status_watch.handle_state_change()

    @override
    async def close(self, _exit_reason: ExitReason) -> None:
        """Remove the FIFO and the saved status."""
        self._override.close()
        self._last_status.remove()
