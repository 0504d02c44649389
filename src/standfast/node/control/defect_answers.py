"""Turns a defect in the computation of an answer into the failure of that one call."""

from collections.abc import Callable
from typing import ParamSpec, TypeVar

from standfast.services.defects import DefectBoundary
from standfast.wire.control.protocol import Failure, build_failure

P = ParamSpec("P")
T = TypeVar("T")


def compute_answer(compute: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T | Failure:
    """Return the result of a function that changes nothing, or a failure if it has a defect."""
    with DefectBoundary("answering a command"):
        return compute(*args, **kwargs)
    return build_failure(
        "the daemon cannot answer because of an internal error",
        remedy="report it with the archive from standfast report --bundle",
        code="daemon-internal",
    )
