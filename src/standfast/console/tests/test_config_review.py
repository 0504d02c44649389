"""The findings and the diff of the review page."""

from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.checks.findings import (
    SourcePosition,
    split_new_findings,
    warning,
)
from standfast.console.config.drafts import parse_draft_text
from standfast.console.config.review import (
    DIFF_ROWS_MAX,
    assign_findings,
    compare_texts,
)
from standfast.operations.config.approval import list_edited_services

CONF = """<cluster name="c" config_version="1"><rm>
<resources><ip address="10.0.0.1"/></resources>
<service name="a"><ip ref="10.0.0.1"/></service><service name="b"><script name="b" file="/b"/></service>
<clone><service name="c"/></clone>
</rm></cluster>"""


def test_warning_is_new_unless_it_only_moved() -> None:
    earlier = warning(SourcePosition(3), "I100", "also used at line 2")
    moved, added = (warning(SourcePosition(line), "I100", "also used at line 4") for line in (5, 6))
    assert split_new_findings([moved, added], [earlier]) == ((added,), (moved,))


def test_findings_belong_to_the_service_that_contains_or_uses_the_element() -> None:
    shared, inline, other = (
        warning(SourcePosition(*spot), "I100", "") for spot in ((2, 16), (3, 84), (1, 10))
    )
    assert assign_findings(parse_draft_text(CONF), [shared, inline, other]) == {
        "service:a": [shared],
        "service:b": [inline],
    }


def test_service_is_edited_through_its_shared_resource() -> None:
    edited = CONF.replace('address="10.0.0.1"', 'address="10.0.0.1" monitor_link="0"').replace(
        '"c"/>', '"d"/>'
    )
    assert list_edited_services(parse_draft_text(CONF), parse_draft_text(edited)) == [
        "service:a",
        "service:d",
    ]


LINES = st.lists(st.sampled_from(["a", "b", "ab", "aab", "c"]), max_size=30)


@given(LINES, LINES)
def test_diff_turns_the_old_text_into_the_new_one(old: list[str], new: list[str]) -> None:
    rows = compare_texts("\r\n".join(old), "\n".join(new)).rows
    for row in rows:
        assert all(
            "".join(row.parts) == lines[at - 1] for lines, at in ((old, row.old), (new, row.new)) if at
        )
    removed = {row.old for row in rows if row.kind == "removed"}
    patched = [line for at, line in enumerate(old, 1) if at not in removed]
    for row in rows:
        if row.kind == "added":
            patched.insert(row.new - 1, "".join(row.parts))
    assert patched == new
    numbers = [row.old for row in rows if row.old]
    assert numbers == sorted(set(numbers))


def test_long_diff_is_truncated() -> None:
    diff = compare_texts("a\nb\n" * 50_000, "b\nc\n" * 50_000)
    assert (len(diff.rows), diff.is_truncated) == (DIFF_ROWS_MAX, True)


def test_added_element_is_shown_from_its_start_tag() -> None:
    rows = compare_texts("v1\n<a>\n</a>\nend", "v2\n<a>\n</a>\n<b>\n</a>\nend").rows
    assert ["".join(row.parts) for row in rows if row.kind == "added"] == ["v2", "<b>", "</a>"]
