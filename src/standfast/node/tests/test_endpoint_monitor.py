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


def test_restart_loop_is_reported_within_startup_wait_but_recovered_only_after_it():
    assert list_reports("-" * 9, is_managed=True, startup_until_s=5, is_in_restart_loop=True) == ".-......!"


def list_reports(checks, *, is_managed, **options):
    """There is one check a second. "!" is a lasting failure, and "." no report."""
    endpoint = parse_endpoint({"command": "/a", "recover": "1", "recover_after": "3"})
    monitored, found = MonitoredEndpoint(endpoint, is_owner=True, **options), ""
    monitored.is_managed = is_managed
    for now_s, sign in enumerate(checks):
        probe = (
            ProbeResult(CheckOutcome.PASSED)
            if sign == "+"
            else ProbeResult(CheckOutcome.FAILED, f"at {now_s}")
        )
        has_changed = monitored.record_probe(probe, now_s, now_s, now_s)
        found += "." if not has_changed else "!" if monitored.result.is_lasting else sign
    return found
