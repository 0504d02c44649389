"""Submits operator requests to the cluster's log and tracks them until their outcomes arrive."""

from collections.abc import Callable
from functools import partial

from standfast.cluster.maintenance.withdrawal import ends_with_command
from standfast.cluster.participant_events import Event, RequestAbandoned, RequestSubmitted
from standfast.cluster.state import OperatorRequest, Outcome
from standfast.ids import Incarnation, NodeId
from standfast.node.control.caller_identity import current_caller, reserved_request_ids, watch_caller
from standfast.wire.ledger import Requester
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode

OutcomeCallback = Callable[[Outcome], None]
"""Receives the outcome of a request."""

SubmitRequest = Callable[[Callable[[str], OperatorRequest], OutcomeCallback], None]
"""Submits a request, given a function that builds it from a new ID and a callback for its outcome."""


class PendingRequests:
    """This node's pending requests. `is_closed` is True once the daemon has stopped reading the log."""

    def __init__(self, nodeid: NodeId, incarnation: Incarnation, dispatch: Callable[[Event], None]) -> None:
        self.is_closed = False
        self._nodeid = nodeid
        self._incarnation = incarnation
        self._dispatch = dispatch
        self._waiting: dict[str, OutcomeCallback] = {}
        self._operators: dict[str, Requester] = {}
        self._last_number = 0

    def allocate_id(self) -> str:
        """Return a unique request ID: the next one that is reserved for the current call, or a new one."""
        reserved = reserved_request_ids.get()
        return reserved.pop(0) if reserved else self.create_id()

    def create_id(self) -> str:
        """Return a new request ID."""
        self._last_number += 1
        return f"{self._incarnation}-{self._last_number}"

    def submit(self, request: OperatorRequest, on_outcome: OutcomeCallback) -> None:
        """Submit a request. `on_outcome` receives its outcome, or a failure if the daemon is exiting."""
        self._waiting[request.id] = on_outcome
        self._operators[request.id] = current_caller.get()()
        if ends_with_command(request) and (watch := watch_caller.get()) is not None:
            watch(partial(self._abandon, request.id))
        if self.is_closed:
            self._fail_request_at_shutdown(request.id)
        else:
            self._dispatch(RequestSubmitted(request))

    def get_requester(self, request: str) -> Requester:
        """Return the user, host and command behind a pending request, as far as they are known."""
        return self._operators.get(request, Requester())

    def deliver_outcome(self, outcome: Outcome) -> None:
        """Deliver the outcome of a local request to its waiting callback."""
        self._operators.pop(outcome.request, None)
        waiting = self._waiting.pop(outcome.request, None)
        if waiting is not None:
            waiting(outcome)

    def close(self) -> None:
        """Fail all pending and future requests, because the exiting daemon no longer reads the cluster's log."""
        self.is_closed = True
        for request in tuple(self._waiting):
            self._fail_request_at_shutdown(request)

    def _abandon(self, request: str) -> None:
        self._operators.pop(request, None)
        if self._waiting.pop(request, None) is not None:
            self._dispatch(RequestAbandoned(request))

    def _fail_request_at_shutdown(self, request: str) -> None:
        self.deliver_outcome(
            Outcome(
                request=request, asked_by=self._nodeid, code=Code.AGAIN, text=ReasonCode.DAEMON_STOPPING()
            )
        )
