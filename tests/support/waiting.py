"""Polls for a condition that no event announces, on a machine that may be busy with other tests."""

import time
from collections.abc import Callable

WAIT_S_MAX = 90.0  # longest time that anything may take on a loaded machine
_PAUSE_S_MIN = 0.02
_PAUSE_S_MAX = 1.0
_CHEAP_PAUSE_S_MAX = 0.2


class WaitTimeoutError(AssertionError):
    """A condition did not occur in time. Unlike a wrong result, this allows one repetition of the test."""


def eventually[T](
    look: Callable[[], T | None],
    *,
    what: str = "it",
    within_s: float = WAIT_S_MAX,
    pause_s_max: float = _PAUSE_S_MAX,
) -> T:
    """Return the first true value of `look`; fails when there is none in time.

    The awaited processes need the processors too, so the pauses grow with the wait and with the cost of a look.
    """
    began = look_began = time.monotonic()
    while not (found := look()):
        now = time.monotonic()
        if now - began >= within_s:
            raise WaitTimeoutError(f"{what} did not happen within {within_s:g} s")
        for_wait, for_look = (
            min((now - began) / 10, _CHEAP_PAUSE_S_MAX),
            min(2 * (now - look_began), pause_s_max),
        )
        time.sleep(max(_PAUSE_S_MIN, for_wait, for_look))
        look_began = time.monotonic()
    return found
