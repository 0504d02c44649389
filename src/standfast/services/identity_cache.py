"""A small result cache keyed by object identity, for arguments that are too large to hash.

Use it only for pure functions whose arguments and results are never modified.
"""

from collections.abc import Callable
from functools import wraps
from operator import is_

# Enough for, say, the active and the proposed configuration, or the records and a node's local state.
CACHE_SIZE = 3


def cache_by_identity[*Arguments, Result](
    function: Callable[[*Arguments], Result],
) -> Callable[[*Arguments], Result]:
    """Decorate a function so that it reuses a recent result when called with the same objects."""
    # The cache is replaced atomically, because another thread may call concurrently.
    last: tuple[tuple[tuple[*Arguments], Result], ...] = ()

    @wraps(function)
    def remembering(*arguments: *Arguments) -> Result:
        nonlocal last
        found = next(
            (remembered for remembered in last if all(map(is_, remembered[0], arguments, strict=False))), None
        )
        found = found or (arguments, function(*arguments))
        last = (found, *[remembered for remembered in last if remembered is not found])[:CACHE_SIZE]
        return found[1]

    return remembering
