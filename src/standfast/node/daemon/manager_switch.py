"""Stops and starts the service manager (rgmanager) of a running daemon. Membership and fencing are not affected."""

import asyncio
import logging
from pathlib import Path

from standfast.cluster.leaving import find_manager_stop_obstacle
from standfast.cluster.participant_events import ManagerSwitched
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.wire.control.protocol import Acknowledged, Answer, Failure, SwitchManager
from standfast.wire.protocol_versions import MANAGER_SINCE

logger = logging.getLogger(__name__)


class RgmanagerStartStopHandler:
    """Keeps the state machine in step with the marker file, which outlives the daemon."""

    def __init__(self, marker: Path, dispatcher: EventDispatcher) -> None:
        self._marker = marker
        self._dispatcher = dispatcher

    def handle_call(self, call: SwitchManager) -> Answer:
        """Carry out an operator's call. Repeating a stop reports what has come to block it since."""
        node = self._dispatcher.participant
        state = node.session.state
        if call.stopped and state and (text := find_manager_stop_obstacle(state, node.session.me.nodeid)):
            return Failure(code="request-failed", text=text)
        try:
            if call.stopped:
                self._marker.touch()
            else:
                self._marker.unlink(missing_ok=True)
        except OSError as error:
            return Failure(code="request-failed", text=f"{self._marker}: {error.strerror}")
        if call.stopped != node.own_work.manager_stopped:
            self._dispatcher.dispatch(ManagerSwitched(stopped=call.stopped))
        return Acknowledged()

    def start_if_old_release_present(self) -> None:
        """Start the manager in a cluster with an earlier release, which places services on every member.

        A stop that stayed pending would evacuate this node when the last old node is upgraded.
        """
        node = self._dispatcher.participant
        state = node.session.state
        if node.own_work.manager_stopped and state is not None and state.protocol < MANAGER_SINCE:
            asyncio.get_running_loop().call_soon(self._start_for_old_release)

    def _start_for_old_release(self) -> None:
        if self._dispatcher.participant.own_work.manager_stopped:
            text = "a member runs an earlier release, so rgmanager starts together with cman"
            logger.warning("manager.forced", extra={"text": text})
            self.handle_call(SwitchManager(stopped=False))
