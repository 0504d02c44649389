"""Waits for conditions that no event announces. A wait with a deadline uses `poll` or a function built on it."""

import time
from collections.abc import Callable, Iterator


def pause(duration_s: float) -> None:
    """Sleep for a fixed delay, or between the rounds of a loop that has no fixed deadline."""
    time.sleep(duration_s)


def poll(limit_s: float, pause_s: float) -> Iterator[None]:
    """Yield at once, and again after each pause until `limit_s` has passed. A loop that runs out has timed out."""
    deadline = time.monotonic() + limit_s
    yield
    while time.monotonic() < deadline:
        time.sleep(pause_s)
        yield


def wait_until(condition: Callable[[], object], limit_s: float, pause_s: float) -> bool:
    """Poll until the condition holds. Return False if it does not within `limit_s`."""
    return bool(repeat_until(condition, bool, limit_s, pause_s))


def repeat_until[Result](
    call: Callable[[], Result], is_final: Callable[[Result], object], limit_s: float, pause_s: float
) -> Result:
    """Repeat a call until its result is final, and return that. After `limit_s`, return the last result."""
    deadline = time.monotonic() + limit_s
    while not is_final(result := call()) and time.monotonic() < deadline:
        time.sleep(pause_s)
    return result


def retry[Result](
    call: Callable[[], Result], is_transient: Callable[[Exception], bool], limit_s: float, pause_s: float
) -> Result:
    """Repeat a call while it raises a transient error. After `limit_s`, raise the last one."""
    last: Exception = TimeoutError()
    for _ in poll(limit_s, pause_s):
        try:
            return call()
        except Exception as failure:
            if not is_transient(failure):
                raise
            last = failure
    raise last


def wait_for_no_obstacle(
    find_obstacle: Callable[[], str],
    limit_s: float,
    pause_s: float,
    report: Callable[[str], None] | None = None,
) -> str:
    """Poll until `find_obstacle` returns "", and report each new obstacle. Return the last one after `limit_s`."""
    shown = ""
    for _ in poll(limit_s, pause_s):
        obstacle = find_obstacle()
        if not obstacle:
            return ""
        if report is not None and obstacle != shown:
            report(obstacle)
        shown = obstacle
    return shown
