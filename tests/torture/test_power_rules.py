"""One fault costs one node, and the cluster switches on only what it has switched off."""

from contextlib import nullcontext

import pytest
from tests.torture.judge import Event, Violation
from tests.torture.site.judge import PowerJudge, SingleFault

SPLIT = SingleFault("a split", ("n1", "n2"), may_alternate=False)
LOSSY_PAIR = SingleFault("a loss", ("n1", "n2"), may_alternate=True)
LOSSY_NODE = SingleFault("a loss", ("n3",), may_alternate=True)
SHUTDOWN = SingleFault("a shutdown", (), may_alternate=False)


@pytest.mark.parametrize(
    ("fault", "lines", "violation"),
    [
        (SPLIT, "fence n2; switched-on n2; fence n2", ""),
        (SPLIT, "fence n2; fence n1", "both nodes off"),
        (SPLIT, "fence n2; switched-on n2; fence n1", "second node lost"),
        (LOSSY_PAIR, "fence n2; switched-on n2; fence n1", ""),
        (LOSSY_PAIR, "fence n2; cut n2; fence n1", "both nodes off"),
        (LOSSY_NODE, "reset n3; reset n3", ""),
        (LOSSY_NODE, "reset n1", "healthy node lost"),
        (SHUTDOWN, "reset n1", "healthy node lost"),
        (None, "fence n1; switched-on n1; fence n2; reset n3", ""),
        (None, "switched-off n1; switched-on n1", "power not as it was"),
        (None, "switched-off n1 seen-on; switched-on n1", ""),
        (None, "fence n1; switched-on n1; switched-off n1; switched-on n1", "power not as it was"),
    ],
)
def test_power_events_are_judged(fault: SingleFault | None, lines: str, violation: str) -> None:
    judge = PowerJudge()

    with (
        pytest.raises(Violation, match=violation) if violation else nullcontext(),
        judge.expect_single_fault(fault) if fault else nullcontext(),
    ):
        for line in lines.split("; "):
            judge.check_event(Event("0", *line.split()))
