"""Downtime that only an endpoint shows."""

import pytest

from standfast.ledger.incidents import build_incidents
from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.wire.ledger import GUEST_PAUSED, Cause, CauseKind

WEB = "service:web"
FAILED = {"node": "vapp1", "silent_ms": 4000, "text": "endpoint front does not answer"}


def list_outages(*events):
    report = build_report(
        told(started(0, WEB, "vapp1"), (1, "config.activated", "shop", {}), *events),
        START_MS,
        START_MS + 100_000,
    )
    return [(one.ms, one.is_planned, one.why) for one in report.outages]


def test_restart_that_does_not_help_is_part_of_one_outage():
    assert list_outages(
        (14, "endpoint.failed", WEB, FAILED),
        (30, "service.recoverable", WEB, {"node": "vapp1"}),
        started(31, WEB, "vapp1"),
        (39, "endpoint.failed", WEB, FAILED),
        (60, "endpoint.checked", WEB, {"node": "vapp1"}),
    ) == [(50_000, False, FAILED["text"])]


def test_outage_of_a_paused_guest_does_not_begin_at_its_start():
    ((duration_ms, _, _),) = list_outages(
        started(2, "vm:g", "vapp1"),
        (40, "endpoint.failed", "vm:g", {"node": "vapp1", "detail": GUEST_PAUSED}),
        (60, "endpoint.checked", "vm:g", {"node": "vapp1"}),
    )
    assert duration_ms == 20_000


def test_cause_that_a_monitor_finds_later_is_named():
    assert list_outages(
        (14, "endpoint.failed", WEB, FAILED),
        (18, "service.recoverable", WEB, {"node": "vapp1", "text": "nginx is suspended"}),
        started(20, WEB, "vapp1"),
    ) == [(10_000, False, f"{FAILED['text']}; nginx is suspended")]


def test_cause_of_a_resource_that_restarts_alone_is_named():
    ((_, _, why),) = list_outages(
        (14, "endpoint.failed", WEB, FAILED),
        (18, "part.down", WEB, {"node": "vapp1", "told_by": "vapp1", "text": "nginx is suspended"}),
    )
    assert "nginx is suspended" in why


def test_outage_of_a_frozen_service_is_planned():
    assert list_outages((14, "endpoint.failed", WEB, FAILED | {"outcome": "planned"})) == [
        (90_000, True, FAILED["text"])
    ]


def test_outage_that_outlasts_the_freeze_is_not_planned():
    events = (14, "endpoint.failed", WEB, FAILED | {"outcome": "planned"}), (20, "service.unfrozen", WEB, {})
    assert list_outages(*events) == [(90_000, False, FAILED["text"])]


@pytest.mark.parametrize(("crash_s", "origins"), [(15, ["service:db"]), (70, [WEB, "service:db"])])
def test_endpoint_that_notices_the_crash_of_a_dependency_first_is_part_of_its_incident(crash_s, origins):
    lines = told(
        started(0, "service:db", "vapp1"),
        started(0, WEB, "vapp1"),
        (1, "config.activated", "shop", {}),
        (14, "endpoint.failed", WEB, FAILED),
        (crash_s, "service.recoverable", "service:db", {"node": "vapp1", "text": "it was killed"}),
        (
            crash_s + 1,
            "service.stopping",
            WEB,
            {"node": "vapp1", "cause": Cause(CauseKind.SERVICE, "service:db")},
        ),
        started(crash_s + 5, "service:db", "vapp1"),
        started(crash_s + 6, WEB, "vapp1"),
    )
    assert [
        one.origin for one in build_incidents(build_report(lines, START_MS, START_MS + 100_000))
    ] == origins
