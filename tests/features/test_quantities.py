"""Durations and sizes have one meaning wherever they are typed, and are stored as every release reads them."""

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from standfast.conf.edit.stored_spelling import normalize_attribute
from standfast.conf.policy_build import parse_amount
from standfast.conf.syntax.values import parse_duration_s
from standfast.quantities import parse_duration_ms, parse_size, parse_timeout_s
from standfast.resources.builtin import DECLARATIONS
from standfast.text import format_exact_duration
from standfast.this_machine.parameter_rules import normalize_parameters

UNITS_S = {"s": 1, " Sec": 1, "M": 60, "min": 60, "h": 3600, " hours ": 3600, "d": 86_400, "w": 604_800}


@pytest.mark.parametrize(
    ("text", "expected_ms"),
    [
        *((one, 90_000) for one in ("90", " 90s ", "1.5m", "1m30", "1 min 30 s", "90000MS")),
        *((one, None) for one in ("", "m", "-1", "1 2", "1.2.3s", "1month", "1e3", "²", "1:30", "9" * 5000)),
    ],
)
def test_durations(text: str, expected_ms: int | None) -> None:
    assert parse_duration_ms(text) == expected_ms


@pytest.mark.parametrize(
    ("text", "size"),
    [
        *((one, 3 << 29) for one in ("1.5G", "1.5 gb", "1536MiB", "1610612736", "1610612736B")),
        *((one, None) for one in ("", "G", "1.5", "+1G", "1iB", "1G1M", "9" * 5000)),
    ],
)
def test_sizes(text: str, size: int | None) -> None:
    assert parse_size(text) == size


@pytest.mark.parametrize("text", ["nan", "inf", "-1", "soon", "2m"])
def test_invalid_timeout_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="from 0 to 60"):
        parse_timeout_s(text, 60)


@seed(1)
@given(st.lists(st.tuples(st.integers(0, 300), st.sampled_from(list(UNITS_S))), min_size=1, max_size=4))
def test_stored_and_printed_durations_keep_their_meaning(parts: list[tuple[int, str]]) -> None:
    text = "".join(f"{count}{unit}" for count, unit in parts)
    seconds = sum(count * UNITS_S[unit] for count, unit in parts)

    assert parse_duration_s(normalize_attribute("service", "failback_delay", text)) == seconds
    assert normalize_attribute("totem", "token", text) == str(seconds * 1000)
    assert parse_timeout_s(format_exact_duration(seconds)) == seconds


def test_cluster_conf_accepts_nothing_that_an_earlier_release_would_read_differently() -> None:
    assert [*map(parse_duration_s, ("1h30m", "5min", "1.5h")), parse_amount("1.5G")] == [None] * 4


def test_every_parameter_in_seconds_takes_a_unit() -> None:
    assert [
        (kind, one.name)
        for kind, agent in DECLARATIONS.items()
        for one in agent.parameters
        if "seconds" in one.shortdesc.lower()
        and normalize_parameters(kind, {one.name: "9s"}) != {one.name: "9"}
    ] == []
