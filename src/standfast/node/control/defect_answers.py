"""Turns a defect in the computation of an answer into the failure of that one call."""

from collections.abc import Awaitable, Callable

from standfast.services.defects import DefectBoundary
from standfast.wire.control.protocol import Failure, build_failure

_ANSWERING = "answering a command"


def compute_answer[**P, T](compute: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T | Failure:
    """Return the result of a function, or a failure if it has a defect."""
    with DefectBoundary(_ANSWERING):
        return compute(*args, **kwargs)
    return _build_defect_failure()


async def run_handler(handler: Awaitable[None], reply: Callable[[Failure], None]) -> None:
    """Await the handler of a call, and fail the call if the handler has a defect."""
    with DefectBoundary(_ANSWERING):
        await handler
        return
    reply(_build_defect_failure())


def _build_defect_failure() -> Failure:
    return build_failure(
        "the daemon cannot answer because of an internal error",
        remedy="report it with the archive from standfast report --bundle",
        code="daemon-internal",
    )
