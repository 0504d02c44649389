"""Connects commands to the daemon of the node that the environment selects."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Protocol

from standfast.errors import StandfastError, UnreachableError
from standfast.linux.control_client import send_daemon_request
from standfast.wire.control.protocol import Acknowledged, Answer, Call, Failure, GetStatus, Status
from standfast.wire.health import decode_fields
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

ANSWER_S_MAX = 60.0  # longest wait for a status or a plan

Ask = Callable[[Call], Answer]  # an AskDaemon whose caller sets no timeout


class DaemonRequestSender(Protocol):
    """A function that sends a request to one daemon: `send_daemon_request` with the socket path already bound."""

    def __call__(
        self, call: Call, *, timeout_s: float | None = None, progress: Callable[[str], None] | None = None
    ) -> Answer:
        """Return the daemon's response. Raises UnreachableError."""


def extract_status(answer: Answer) -> Status:
    """Return the answer if it is a Status. Otherwise raise UnreachableError with the daemon's message."""
    if isinstance(answer, Status):
        return answer
    if isinstance(answer, Failure):
        fields = decode_fields(answer.text, answer.fields)
        raise UnreachableError(fields.problem, remedy=fields.remedy, code=answer.code)
    raise UnreachableError(
        "unexpected response from the daemon", remedy="restart it", code="not-our-protocol"
    )


def fetch_service_status(ask: DaemonRequestSender) -> Status:
    """Return a status that includes the services. Raises StandfastError, for example without quorum."""
    status = extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    if status.services is None:
        raise StandfastError(f"{status.unavailable}; see: standfast status", code="request-failed")
    return status


def describe_unexpected_response(answer: Answer) -> str:
    """Return the error message for a response that is not of the expected type."""
    return answer.text if isinstance(answer, Failure) else f"unexpected answer {type(answer).__name__}"


def make_mismatch_error(answer: Answer) -> UnreachableError:
    """Return the error for a response that does not belong to its request."""
    return UnreachableError(
        f"unexpected response {type(answer).__name__}: the daemon runs a different release; restart it",
        code="not-our-protocol",
    )


def request_change(
    ask: DaemonRequestSender, call: Call, progress: Callable[[str], None] | None = None
) -> str:
    """Send a request that the daemon only acknowledges, and return its remark or "". Raises StandfastError."""
    answer = ask(call, progress=progress)
    if isinstance(answer, Acknowledged):
        return answer.text
    if isinstance(answer, Failure):
        raise StandfastError(answer.text, code=answer.code)
    raise make_mismatch_error(answer)


def make_daemon_client(environ: Mapping[str, str]) -> DaemonRequestSender:
    """Return `send_daemon_request` bound to the node that the environment selects, by default this machine."""
    return partial(
        send_daemon_request, socket_path=paths_under(environ.get(PREFIX_VARIABLE, "")).control_socket
    )
