"""Applies `rise` and `fall`: a health check changes its value only after enough consecutive results. Pure."""

from msgspec import Struct


class ResultStreak(Struct, frozen=True):
    """The value in effect, and how many results in a row were above it (positive) or below it (negative)."""

    value: int | None = None  # None until the first result, which counts at once
    length: int = 0


def count_result(streak: ResultStreak, result: int, *, rise: int, fall: int) -> ResultStreak:
    """Return the streak after one more result. With fall=3, the results 0, 0, 1, 0, 0 leave a value of 1 in effect."""
    if streak.value is None or result == streak.value:
        return ResultStreak(result)
    length = max(streak.length, 0) + 1 if result > streak.value else min(streak.length, 0) - 1
    return ResultStreak(streak.value, length) if -fall < length < rise else ResultStreak(result)
