"""Waiting with a deadline."""

import pytest

from standfast.linux.waiting import poll, repeat_until, retry, wait_for_no_obstacle, wait_until

LONG_S = 600


def test_one_attempt_is_made_even_without_time():
    assert len(list(poll(0, LONG_S))) == 1
    assert wait_until(lambda: True, 0, LONG_S)
    assert not wait_until(lambda: False, 0, LONG_S)


def test_first_final_result_is_returned_or_else_the_last():
    numbers = iter(range(10))
    assert repeat_until(numbers.__next__, lambda number: number == 3, LONG_S, 0) == 3
    assert repeat_until(numbers.__next__, lambda number: False, 0, 0) == 4


def test_only_transient_errors_are_retried_and_only_until_the_deadline():
    def convert(*texts, limit_s=LONG_S):
        return retry(map(int, texts).__next__, lambda error: isinstance(error, ValueError), limit_s, 0)

    assert convert("busy", "busy", "7") == 7
    with pytest.raises(TypeError):
        convert(None, "7")
    with pytest.raises(ValueError, match="busy"):
        convert("busy", "7", limit_s=0)


def test_each_new_obstacle_is_reported_once():
    reported = []
    assert wait_for_no_obstacle(iter(["a", "a", "b", ""]).__next__, LONG_S, 0, reported.append) == ""
    assert reported == ["a", "b"]
    assert wait_for_no_obstacle(lambda: "c", 0, 0) == "c"
