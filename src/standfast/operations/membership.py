"""Overrides the expected votes, and switches the local daemon's debug logging."""

from collections.abc import Callable

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.operations.daemon_client import (
    ANSWER_S_MAX,
    DaemonRequestSender,
    extract_status,
    request_change,
)
from standfast.operations.operation import Context
from standfast.wire.control.daemon import SetDebug
from standfast.wire.control.protocol import GetStatus, SetExpectedVotes
from standfast.wire.reasons import ReasonCode


def override_expected_votes(ask: DaemonRequestSender, votes: int, warn: Callable[[str], None]) -> None:
    """Set the expected votes, and pass the daemon's warnings to `warn`. Raises StandfastError."""
    request_change(ask, SetExpectedVotes(votes), warn)


def set_debug_mask(ask: DaemonRequestSender, mask: int) -> None:
    """Set the debug mask of the local daemon. Raises StandfastError."""
    request_change(ask, SetDebug(mask))


class VotesPlan(Struct, frozen=True, kw_only=True):
    """The expected votes before and after an override, the votes of the members, and the nodes that are absent."""

    old: int
    new: int
    total_votes: int
    absent: tuple[str, ...]


class OverrideExpectedVotes(Struct, frozen=True):
    """Set the expected votes, even without quorum. The cluster refuses a value that leaves the members without it."""

    votes: int
    predicts_refusal: bool = False

    def plan(self, context: Context) -> VotesPlan:
        """Return the current votes and the nodes for which the administrator vouches. Raises StandfastError."""
        status = extract_status(context.ask(GetStatus(local=True), timeout_s=ANSWER_S_MAX))
        if status.election is None:
            text = "this node does not know the votes yet; see why with: standfast status"
            raise StandfastError(text, code="not-synced")
        quorum, present = self.votes // 2 + 1, status.election.total_votes
        if self.predicts_refusal and quorum > present and not status.election.two_node:
            text = f"{ReasonCode.TOO_FEW_VOTES(quorum=quorum, votes=present)}; specify the votes of the remaining nodes"
            raise StandfastError(text, code="value-refused")
        return VotesPlan(
            old=status.election.expected_votes,
            new=self.votes,
            total_votes=status.election.total_votes,
            absent=tuple(node.name for node in status.nodes if not node.online),
        )

    def execute(self, context: Context, _plan: VotesPlan) -> None:
        """Request the override. Raises StandfastError."""
        override_expected_votes(context.ask, self.votes, context.reporter.warn)


class SetDebugLogging(Struct, frozen=True):
    """Enable debug logging in the local daemon, or disable it if `mask` is 0."""

    mask: int

    def plan(self, context: Context) -> None:
        """Check that the daemon responds. Raises StandfastError."""
        extract_status(context.ask(GetStatus(local=True), timeout_s=ANSWER_S_MAX))

    def execute(self, context: Context, _plan: None) -> None:
        """Switch the logging. Raises StandfastError."""
        set_debug_mask(context.ask, self.mask)
