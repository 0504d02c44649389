"""Handles termination signals: the first requests a graceful leave, and a second exits immediately.

systemd sends SIGTERM, and another one after TimeoutStopSec=. If the cluster refuses the leave, the first signal is
therefore forgotten and the next one repeats the request. Otherwise systemd would leave services running without a
daemon, and the node would be fenced.

A system shutdown is announced before systemd's SIGTERM, so that signal does not count as a second one.
"""

from collections.abc import Callable

from standfast.cluster.state import Outcome
from standfast.node.control.operator_requests import OutcomeCallback
from standfast.node.daemon.exit_reason import ExitReason, Told
from standfast.node.daemon.watchdog_keeper import WatchdogKeeper
from standfast.node.files.event_history import NodeHistory
from standfast.wire.operations import Code


class TerminationSignalHandler:
    """Turns termination signals and shutdown announcements into a graceful leave or an immediate exit."""

    def __init__(
        self,
        nodename: str,
        history: NodeHistory,
        watchdog_keeper: WatchdogKeeper,
        *,
        can_leave: Callable[[], bool],
        request_leave: Callable[[OutcomeCallback], None],
        request_exit: Callable[[ExitReason], None],
        stop_waiting: Callable[[], None],
        release_inhibitor: Callable[[], None],
    ) -> None:
        """`request_leave` sends a leave request to the cluster; `can_leave` returns whether that is possible.

        `stop_waiting` interrupts the stopping of services at exit. `release_inhibitor` lets a system shutdown
        proceed although the
        leave was refused.
        """
        self._nodename = nodename
        self._history = history
        self._watchdog_keeper = watchdog_keeper
        self._can_leave = can_leave
        self._request_leave = request_leave
        self._request_exit = request_exit
        self._stop_waiting = stop_waiting
        self._release_inhibitor = release_inhibitor
        self._is_exit_requested = False
        self._is_announced = False  # a shutdown was announced, and its SIGTERM has not arrived yet
        self._shuts_down = False
        self._is_shutdown_forced = False  # the system is shutting down although the leave was refused

    @property
    def is_system_shutdown(self) -> bool:
        """Whether a system shutdown has been announced."""
        return self._shuts_down

    def handle_system_shutdown(self) -> None:
        """Start leaving because of a system shutdown. SIGTERM follows unless this node has left by then."""
        self._shuts_down = True
        if self._is_exit_requested:
            return
        self._history.add("daemon.signalled", self._nodename, "the machine is about to shut down")
        self._is_announced = True
        self._begin_leave()

    def handle_signal(self, name: str) -> None:
        """Handle the termination signal called `name`."""
        self._history.add("daemon.signalled", self._nodename, name)
        if self._is_announced:
            self._is_announced = False
        elif self._is_exit_requested or self._is_shutdown_forced:
            self._request_exit(Told(at_once=True))
            self._stop_waiting()
        else:
            self._begin_leave()

    def cancel_termination(self, why: str) -> None:
        """Forget the pending termination, because the cluster has refused or cancelled the leave."""
        if self._is_exit_requested:
            self._is_exit_requested = self._is_announced = False
            self._history.add("daemon.stays", self._nodename, why)
            self._watchdog_keeper.end_stop_timeout_extension()
            if self._shuts_down:
                self._is_shutdown_forced = True
                self._release_inhibitor()

    def _begin_leave(self) -> None:
        """Leave the cluster, with its consent if a request is possible."""
        self._is_exit_requested = True
        self._watchdog_keeper.begin_stop_timeout_extension()
        if self._can_leave():
            self._request_leave(self._handle_leave_outcome)
        else:
            self._request_exit(Told(at_once=False))

    def _handle_leave_outcome(self, outcome: Outcome) -> None:
        """Handle the outcome of the leave request. After a success, the completed leave is reported separately."""
        if outcome.code in (Code.NO_QUORUM, Code.AGAIN):
            self._request_exit(Told(at_once=False))
        elif outcome.code is not Code.SUCCESS:
            self.cancel_termination(str(outcome.text))
