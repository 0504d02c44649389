"""When a series of checks changes the result that a node reports."""

import pytest

from standfast.node.services.endpoint_monitor import MonitoredEndpoint
from standfast.resources.endpoint import parse_endpoint
from standfast.this_machine.endpoint_probe import ProbeResult
from standfast.wire.endpoints import CheckOutcome


@pytest.mark.parametrize(
    ("checks", "startup_s", "is_managed", "reports"),
    [
        ("++-++-+", 0, True, "+......"),
        ("+------+", 0, True, "+.-..!.+"),
        ("+------+", 0, False, "+.-....+"),
        ("----+", 9, True, "....+"),
        ("-----", 3, True, "...-."),
        ("+--", 9, True, "+.-"),
    ],
)
def test_only_confirmed_changes_are_reported(checks, startup_s, is_managed, reports):
    assert list_reports(checks, is_managed=is_managed, startup_until_s=startup_s) == reports


def test_result_of_another_node_shortens_the_startup_period():
    reports = list_reports("-" * 14, is_managed=True, startup_until_s=240, has_other_result=True)
    assert reports == "..........-..!"


def test_default_recovery_waits_longer_than_a_stall():
    assert list_reports("+" + "-" * 50, is_managed=True, startup_until_s=0, recover_after="").index("!") == 41


def list_reports(checks, *, is_managed, has_other_result=False, recover_after="3", **options):
    """There is one check a second. "!" is a lasting failure, and "." no report."""
    endpoint = parse_endpoint({"command": "/a", "recover": "1", "recover_after": recover_after})
    monitored, found = MonitoredEndpoint(endpoint, is_owner=True, **options), ""
    monitored.is_managed = is_managed
    if has_other_result:
        monitored.shorten_startup(0)
    for now_s, sign in enumerate(checks):
        probe = (
            ProbeResult(CheckOutcome.PASSED)
            if sign == "+"
            else ProbeResult(CheckOutcome.FAILED, f"at {now_s}")
        )
        has_changed = monitored.record_probe(probe, now_s, now_s, now_s)
        found += "." if not has_changed else "!" if monitored.result.is_lasting else sign
    return found
