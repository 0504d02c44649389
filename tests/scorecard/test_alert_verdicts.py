"""The scorecard accepts exactly one incident for a harmful event, and none for a harmless one."""

import pytest
from tests.scorecard.outside import Alert
from tests.scorecard.trial import judge_alerts

PROBLEM = Alert("web is down")
ALL_CLEAR = Alert("resolved: web is down", is_over=True)
EVENT = Alert("web was down", is_over=True, is_event=True)


@pytest.mark.parametrize(
    ("alerts", "is_harmful", "faults"),
    [
        ([], False, []),
        ([EVENT], False, ["alert"]),
        ([], True, ["no alert"]),
        ([EVENT], True, []),
        ([PROBLEM, ALL_CLEAR, EVENT], True, []),
        ([PROBLEM, EVENT], True, ["no all-clear"]),
        ([PROBLEM, ALL_CLEAR, PROBLEM, ALL_CLEAR], True, ["several incidents"]),
        ([EVENT, EVENT], True, ["several incidents"]),
    ],
)
def test_alerts_are_judged(alerts: list[Alert], is_harmful: bool, faults: list[str]) -> None:
    assert list(judge_alerts(alerts, is_harmful=is_harmful)) == faults
