"""The protocol by which the daemon drives each of its features."""

from standfast.node.daemon.exit_reason import ExitReason


class Subsystem:
    """One feature of the daemon. A subclass overrides the phases that it needs.

    The daemon calls each phase on all subsystems, in the order in which it lists them, before it begins the next.
    """

    def start(self) -> None:
        """Load local state. Events can be dispatched, but no call or log entry has arrived. Raises OSError."""

    async def run(self) -> None:
        """Do the background work, until it is done or cancelled. An exception ends the daemon."""

    def handle_state_change(self) -> None:
        """Follow the state machine. Called after every batch of events, so this must be cheap and must not block."""

    async def close(self, exit_reason: ExitReason, /) -> None:
        """Release resources. The exit sequence has finished, and no further event is processed."""
