"""Which interruptions of copies and primaries a report counts as outages."""

import pytest

from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, started, told


def start_copy(at_s, node):
    return started(at_s, f"copy:db@{node}", node)


def end_copy(at_s, node, state="stopping"):
    return at_s, f"service.{state}", f"copy:db@{node}", {"node": node}


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        pytest.param(
            [end_copy(10, "a"), start_copy(11, "a"), end_copy(12, "b"), start_copy(13, "b")],
            [],
            id="rolling restart",
        ),
        pytest.param([end_copy(10, "a"), start_copy(11, "c")], [], id="move to a spare"),
        pytest.param(
            [end_copy(10, "a", "recoverable"), start_copy(14, "c")], [("copy:db@a", 10, 14)], id="failure"
        ),
        pytest.param(
            [end_copy(10, "a"), end_copy(12, "b"), start_copy(20, "c")],
            [("service:db", 12, 20)],
            id="no copy",
        ),
        pytest.param(
            [
                started(1, "primary:db", "a"),
                (10, "service.stopping", "primary:db", {"node": "a"}),
                started(13, "primary:db", "b"),
            ],
            [("primary:db", 10, 13)],
            id="switchover",
        ),
    ],
)
def test_outages_of_a_clone(events, expected):
    lines = told(start_copy(0, "a"), start_copy(0, "b"), *events)
    outages = build_report(lines, START_MS, START_MS + 60_000, "service:db").outages
    assert [(one.service, one.from_ms, one.until_ms) for one in outages] == [
        (name, START_MS + begin * 1000, START_MS + end * 1000) for name, begin, end in expected
    ]
