"""Times as an operator types them, in a zone whose clocks change."""

import time
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from standfast.cli.times import TimeError, format_local_time, parse_end_time, parse_past_time

BERLIN = ZoneInfo("Europe/Berlin")


@pytest.fixture(autouse=True)
def _berlin(monkeypatch):
    monkeypatch.setenv("TZ", "Europe/Berlin")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def ms(*wall, fold=0):
    return int(datetime(*wall, tzinfo=BERLIN, fold=fold).timestamp() * 1000)


NOW = ms(2026, 12, 23, 9, 30)


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("03:12", (2026, 12, 23, 3, 12)),
        ("3:12:07", (2026, 12, 23, 3, 12, 7)),
        ("09:30", (2026, 12, 23, 9, 30)),
        ("22:00", (2026, 12, 22, 22, 0)),
        ("2026-12-22 22:00", (2026, 12, 22, 22, 0)),
        ("2026-12-22T22:00:05", (2026, 12, 22, 22, 0, 5)),
        ("2026-12-22", (2026, 12, 22)),
        ("2h", (2026, 12, 23, 7, 30)),
        *((one, (2026, 12, 23, 7, 30)) for one in ("2H", "2 hours ago", "120min", "today 7:30")),
        *((one, (2026, 12, 22, 23)) for one in ("2026-12-22T22:00:00Z", "2026-12-22 17:00 -0500")),
        ("Yesterday", (2026, 12, 22)),
        ("yesterday 03:00", (2026, 12, 22, 3)),
        ("now", (2026, 12, 23, 9, 30)),
        ("1y", (2025, 12, 23, 9, 30)),
        ("30m", (2026, 12, 23, 9, 0)),
        ("3d", (2026, 12, 20, 9, 30)),
    ],
)
def test_it_is_the_last_such_time(text, meant) -> None:
    assert parse_past_time(text, NOW) == ms(*meant)


def test_time_before_all_clocks_is_their_beginning() -> None:
    assert parse_past_time("0000-01-01", NOW) == 0


def test_end_of_a_day_is_its_last_moment_or_now() -> None:
    assert parse_end_time("2026-12-22", NOW) == parse_end_time("yesterday", NOW) == ms(2026, 12, 23) - 1
    assert parse_end_time("2026-12-23", NOW) == NOW
    assert parse_end_time("03:12", NOW) == ms(2026, 12, 23, 3, 12)


@pytest.mark.parametrize(
    "text", ["", "lately", "03", "3:1", "2026-12-22 22", "2 moons", "2026-02-30T10:00Z", "-2h", "٣:١٢"]
)
def test_invalid_time_is_refused_with_examples(text) -> None:
    with pytest.raises(TimeError, match="is not a valid time; write it as 03:12"):
        parse_past_time(text, NOW)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("2026-02-30", "there is no such day"),
        ("2026-13-01 10:00", "there is no such day"),
        ("24:00", "invalid time of day"),
        ("2026-12-24", "is in the future: it is now 2026-12-23 09:30:00"),
        ("9999-12-31", "is in the future"),
    ],
)
def test_impossible_time_is_refused(text, complaint) -> None:
    with pytest.raises(TimeError, match=complaint):
        parse_past_time(text, NOW)


def test_hour_skipped_by_daylight_saving_is_refused() -> None:
    morning = ms(2026, 3, 29, 9, 0)
    for text in ("02:30", "2026-03-29 02:30"):
        with pytest.raises(TimeError, match="this time was skipped on 2026-03-29"):
            parse_past_time(text, morning)
    assert parse_past_time("02:30", ms(2026, 3, 29, 1, 0)) == ms(2026, 3, 28, 2, 30)
    with pytest.raises(TimeError, match="this time was skipped on 2026-03-29"):
        parse_past_time("02:30", ms(2026, 3, 30, 1, 0))


def test_hour_that_comes_twice_in_autumn_is_the_last_one_that_was() -> None:
    assert parse_past_time("02:30", ms(2026, 10, 25, 9, 0)) == ms(2026, 10, 25, 2, 30, fold=1)
    assert parse_past_time("02:30", ms(2026, 10, 25, 2, 10, fold=1)) == ms(2026, 10, 25, 2, 30)


def test_a_machine_without_summer_time_knows_all_hours(monkeypatch) -> None:
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    assert format_local_time(parse_past_time("02:30", 1_774_780_000_000)) == "2026-03-29 02:30:00"
