"""A change asks about a start that would fail only if the change puts that service at risk."""

import pytest

from standfast.cli.admin.change import list_risky_starts
from standfast.wire.control.config_plan import Plan, ServicePlan, StartObstacle

WEB = "service:web"


@pytest.mark.parametrize(
    ("change", "before", "risky"),
    [
        ("fence_daemon is added", "", []),
        ("rm/service web2 is added", "", []),
        ("rm/service web/script app is added", "", [WEB]),
        ("rm/failoverdomains/failoverdomain east is added", "vapp2", [WEB]),
    ],
)
def test_retry_of_a_broken_service_is_no_risk_of_the_change(
    change: str, before: str, risky: list[str]
) -> None:
    step = ServicePlan(service=WEB, what="relocate" if before else "start", before=before, after="vapp1")
    obstacle = StartObstacle(WEB, "vapp1", "/srv is missing", is_target=True)
    plan = Plan(id="", old=1, new=2, changes=(change,), services=(step,), obstacles=(obstacle,))
    assert list_risky_starts(plan) == risky
