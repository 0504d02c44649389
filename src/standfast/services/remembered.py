"""A function's last results, for arguments that are too large to be hashed: they are known again by being the same objects.

Pure, for functions that are, and whose arguments and results nobody changes.
"""

from collections.abc import Callable
from functools import wraps
from operator import is_
from typing import TypeVar, TypeVarTuple

Arguments = TypeVarTuple("Arguments")
Result = TypeVar("Result")

KEPT = (
    3  # such as for the configuration in force and the proposed one, or for the records and for a node's work
)


def remembered(function: Callable[[*Arguments], Result]) -> Callable[[*Arguments], Result]:
    """Return the function, which works nothing out again for the arguments of its last calls."""
    last: tuple[
        tuple[tuple[*Arguments], Result], ...
    ] = ()  # replaced whole: a thread may call at the same time

    @wraps(function)
    def remembering(*arguments: *Arguments) -> Result:
        nonlocal last
        found = next((one for one in last if all(map(is_, one[0], arguments))), None)
        found = found or (arguments, function(*arguments))
        last = (found, *[one for one in last if one is not found])[:KEPT]
        return found[1]

    return remembering
