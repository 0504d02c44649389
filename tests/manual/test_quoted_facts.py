"""A quoted level or timer follows its source, and a mistaken quotation is reported."""

import pytest
from tests.manual.quoted_facts import Rating, list_ratings, update_quotations

from standfast.agents.postgresql.progress import DEFAULT_TIMEOUT_S
from standfast.cluster.store.fencing_limit import RECOVERED_AFTER_S


@pytest.mark.parametrize(
    ("stale", "current"),
    [
        ('[supported](platforms.md "Xen")', '[untested](platforms.md#resource-agents "Xen")'),
        (
            '[1 second](../reference/automatic-actions.md#gone "stall_timeout")',
            f'[{DEFAULT_TIMEOUT_S} seconds](../reference/automatic-actions.md#actions "stall_timeout")',
        ),
        (
            '[7 minutes](automatic-actions.md "limit of one fencing")',
            f'[{RECOVERED_AFTER_S // 60} minutes](automatic-actions.md#actions "limit of one fencing")',
        ),
    ],
)
def test_stale_quotation_is_updated(stale, current):
    assert update_quotations(f"It is {stale}.") == f"It is {current}."


@pytest.mark.parametrize(
    ("quotation", "error"),
    [
        ('[supported](platforms.md "Solaris")', "matches 0 rows"),
        ('[supported](platforms.md "RHEL")', "quote the subject of one row"),
        ('[5 s](automatic-actions.md "tea break")', "unknown timer"),
        ('[a while](automatic-actions.md "stall_timeout")', "not a duration"),
    ],
)
def test_mistaken_quotation_is_refused(quotation, error):
    with pytest.raises(ValueError, match=error):
        update_quotations(quotation)


def test_rating_has_a_plain_subject():
    page = "# Title\n## Some parts\n| Subject | Level |\n| [The `ip` agent](a.md) † | experimental: it is new |\n"
    assert list(list_ratings(page)) == [Rating("The ip agent", "experimental", "some-parts")]
