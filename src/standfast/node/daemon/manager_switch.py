"""Stops and starts the service manager (rgmanager) of a running daemon. Membership and fencing are not affected."""

import logging
from pathlib import Path

from standfast.cluster.leaving import find_manager_stop_obstacle
from standfast.cluster.participant_events import ManagerSwitched
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.wire.control.protocol import Acknowledged, Answer, Failure, SwitchManager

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
