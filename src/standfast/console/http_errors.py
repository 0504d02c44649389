"""Request errors, with one class for each HTTP status that a client can act on."""

from collections.abc import Mapping
from typing import ClassVar

from standfast.errors import StandfastError


class RequestError(StandfastError):
    """The request is invalid and must be corrected."""

    status: ClassVar[int] = 400
    details: Mapping[str, object] = {}  # additional fields of the JSON error response
    headers: Mapping[str, str] = {}  # additional HTTP headers


class SignedOutError(RequestError):
    """The client is not signed in, or its session has expired."""

    status = 401


class ForbiddenError(RequestError):
    """The user lacks a required permission, which an administrator can grant."""

    status = 403


class NotFoundError(RequestError):
    """The requested object does not exist."""

    status = 404


class ConflictError(RequestError):
    """The request conflicts with the current state. Review the state and retry."""

    status = 409


class TooLargeError(RequestError):
    """The request exceeds a size limit."""

    status = 413


class TooManyRequestsError(RequestError):
    """A rate limit was exceeded. Retry later."""

    status = 429

    def __init__(self, text: str, *, code: str, retry_s: int | None = None) -> None:
        """`retry_s` is the time until the limit ends, if that is known."""
        super().__init__(text, code=code)
        self.headers = {} if retry_s is None else {"retry-after": str(retry_s)}


class NodeError(RequestError):
    """A request to a node failed; the message gives the reason."""

    status = 502
