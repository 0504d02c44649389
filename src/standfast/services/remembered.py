"""A function's last results, for arguments that are too large to be hashed: they are known again by being the same objects.

Pure, for functions that are, and whose arguments and results nobody changes.
"""

from collections import deque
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
    last: deque[tuple[tuple[*Arguments], Result]] = deque(maxlen=KEPT)

    @wraps(function)
    def remembering(*arguments: *Arguments) -> Result:
        for known, result in tuple(last):  # a thread may call at the same time
            if all(map(is_, known, arguments)):
                return result
        result = function(*arguments)
        last.appendleft((arguments, result))
        return result

    return remembering
