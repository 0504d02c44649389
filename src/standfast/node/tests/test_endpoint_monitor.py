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


@pytest.mark.parametrize("recover_after", ["", "40"], ids=("unset", "the declared default"))
def test_default_recovery_waits_longer_than_a_stall(recover_after):
    reports = list_reports("+" + "-" * 50, is_managed=True, startup_until_s=0, recover_after=recover_after)
    assert reports.index("!") == 41


def test_failure_that_outlasts_the_startup_period_is_reported_before_its_recovery():
    reports = list_reports("-" * 90, is_managed=True, startup_until_s=60, recover_after="")
    assert reports.index("!") - reports.index("-") == 20


@pytest.mark.parametrize(
    ("checks", "is_observed", "reports"),
    [
        pytest.param("+-r--------", False, "+.-.......!", id="reported at once, recovered late"),
        pytest.param("+-r-r-r-r-r", False, "+.-.......!", id="crash loop"),
        pytest.param("+r-+r--------", False, "+.-+.-......!", id="an answer renews the wait"),
        pytest.param("+r+-----", False, "+...-..!", id="an answer ends the wait"),
        pytest.param("+r-----+++++++++++", True, "+.-..............+", id="observers answer first"),
        pytest.param("+--+", True, "+.-+", id="no restart"),
    ],
)
def test_recovery_waits_for_the_warm_up_after_a_restart_in_place(checks, is_observed, reports):
    assert list_reports(checks, is_managed=True, is_observed=is_observed, startup_until_s=0) == reports


@pytest.mark.parametrize(
    ("checks", "recover", "is_lasting"),
    [
        pytest.param("+--------", "", True, id="falls silent"),
        pytest.param("---------", "", False, id="has never answered"),
        pytest.param("+xxxxxxxx", "", False, id="wrong replies"),
        pytest.param("+xxxxxx--", "", False, id="brief silence after wrong replies"),
        pytest.param("+xxxxx---", "", True, id="lasting silence after wrong replies"),
        pytest.param("+-bbbbbb-", "", False, id="serves other clients"),
        pytest.param("+--------", "0", False, id="turned off"),
        pytest.param("xxxxxxxxx", "1", True, id="turned on"),
    ],
)
def test_default_recovery_needs_an_answer_and_then_silence(checks, recover, is_lasting):
    assert ("!" in list_reports(checks, is_managed=True, startup_until_s=0, recover=recover)) == is_lasting


@pytest.mark.parametrize(
    ("timeout", "answer_s", "limits_s"), [("", 0.1, [2, 10]), ("", 1.5, [6, 10]), ("10", 0.1, [10, 10])]
)
def test_timeout_of_a_quick_server_is_confirmed_quickly(timeout, answer_s, limits_s):
    endpoint = parse_endpoint({"url": "http://a/", "timeout": timeout})
    monitored = MonitoredEndpoint(endpoint, is_owner=True, get_last_start_s=float, startup_until_s=0)
    monitored.record_probe(ProbeResult(CheckOutcome.PASSED), 0, answer_s, 0)
    found = []
    for began_s in (2, 12):
        monitored.record_probe(ProbeResult(CheckOutcome.FAILED), began_s, began_s + 10, 0)
        found.append(monitored.next_check.timeout_s)
    assert found == limits_s


def list_reports(
    checks,
    *,
    is_managed,
    is_observed=False,
    has_other_result=False,
    recover="1",
    recover_after="3",
    **options,
):
    """There is one check a second. "!" is a lasting failure, and "." no report.

    "r" fails after a restart, "x" gets a wrong reply, and "b" fails while the server is busy with other clients.
    """
    endpoint = parse_endpoint(
        {"command": "/a", "recover": recover, "recover_after": recover_after, "startup_wait": "8"}
    )
    starts_s = [0]
    monitored = MonitoredEndpoint(
        endpoint,
        is_owner=True,
        get_last_start_s=lambda: starts_s[-1],
        is_server_busy=lambda: sign == "b",
        **options,
    )
    monitored.is_managed, monitored.is_observed = is_managed, is_observed
    found = ""
    if has_other_result:
        monitored.shorten_startup(0)
    for now_s, sign in enumerate(checks):
        if sign == "r":
            starts_s.append(now_s)
        probe = (
            ProbeResult(CheckOutcome.PASSED)
            if sign == "+"
            else ProbeResult(CheckOutcome.FAILED, f"at {now_s}", has_replied=sign == "x")
        )
        has_changed = monitored.record_probe(probe, now_s, now_s, now_s)
        found += "." if not has_changed else "!" if monitored.result.is_lasting else sign.replace("r", "-")
    return found
