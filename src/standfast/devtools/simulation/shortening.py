"""Minimizes a fault schedule while it still reproduces a failure.

Pure.
"""

from collections.abc import Callable


def minimize_schedule[T](
    schedule: tuple[T, ...],
    shows: Callable[[tuple[T, ...]], bool],
    is_enough: Callable[[], bool] = lambda: False,
) -> tuple[T, ...]:
    """Remove ever smaller parts of the schedule while it still `shows` the failure, or until `is_enough`."""
    size = len(schedule)
    while size and not is_enough():
        at, spared = 0, False
        while at < len(schedule) and not is_enough():
            candidate = schedule[:at] + schedule[at + size :]
            if shows(candidate):
                schedule, spared = candidate, True
            else:
                at += size
        if size == 1 and not spared:
            break
        size = max(1, size // 2)
    return schedule
