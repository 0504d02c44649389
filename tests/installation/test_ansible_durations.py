"""The Ansible role reads a duration as the command line does."""

from pathlib import Path
from runpy import run_path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.quantities import parse_duration_ms

FILTER = Path(__file__).resolve().parents[2] / "ansible/plugins/filter/to_seconds.py"
TO_SECONDS = run_path(str(FILTER))["FilterModule"]().filters()["to_seconds"]
PARTS = st.tuples(
    st.sampled_from(["0", "90", "1.5"]), st.sampled_from(["ms", "s", " min ", "m", "H", "days", "w", "y"])
).map("".join)


@given(st.lists(PARTS, min_size=1, max_size=3).map("".join) | st.integers(0, 10**6))
def test_duration_has_the_same_length(duration):
    assert TO_SECONDS(duration) == parse_duration_ms(str(duration)) // 1000


@pytest.mark.parametrize("text", ["", "soon", "5 fortnights", "-1", "1 2"])
def test_invalid_duration_is_refused(text):
    with pytest.raises(ValueError, match="not a valid duration"):
        TO_SECONDS(text)
