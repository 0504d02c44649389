"""Reading and editing postgresql.auto.conf."""

from hypothesis import given, seed
from hypothesis import strategies as st

from standfast.agents.postgresql.setting_changes import edit_values, parse_values

TEXT = "# work_mem = 1\nWork_Mem = '4MB'\nwork_mem 5MB # later\nx.y = 'it''s \\\\ #'"


def test_last_value_counts_and_is_unquoted():
    assert parse_values(TEXT) == {"work_mem": "5MB", "x.y": "it's \\ #"}


@seed(1)
@given(st.dictionaries(st.sampled_from(["work_mem", "x.y", "work"]), st.none() | st.text("a '\\#=é")))
def test_edit_changes_exactly_the_wanted_values(wanted):
    expected = {name: value for name, value in (parse_values(TEXT) | wanted).items() if value is not None}
    assert parse_values(edit_values(TEXT, wanted)) == expected
