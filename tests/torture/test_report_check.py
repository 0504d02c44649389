"""The comparison of the report with the journal finds each kind of wrong report."""

import pytest
from tests.torture.judge import Event
from tests.torture.report.judge import Gap, find_gaps, find_mismatch
from tests.torture.trial import Injection

KILLED = Gap("script1", "vapp1", 100.0, 110.0, "")
POWER_OFF = [Injection(100.1, "power off", "vapp1")]
OUTAGE = {
    "service": "service:a",
    "from_ms": 100_500,
    "until_ms": 110_200,
    "unsure_ms": 0,
    "why": "vapp1 was lost: its machine does not answer",
    "is_planned": False,
    "is_failure": False,
}


def test_gap_runs_from_the_last_write_with_storage_to_the_next_instance() -> None:
    lines = ("1 write a s x", "2 revoke a", "3 write a s x", "7 write b s y", "8 crash b s", "9 write b s z")
    assert list(find_gaps(Event(*line.split()) for line in lines)) == [
        Gap("s", "a", 1, 7, ""),
        Gap("s", "b", 7, 9, "crash"),
    ]


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, ""),
        ({"from_ms": 104_000, "unsure_ms": 4000}, ""),
        ({"service": "service:b"}, "the report lacks this interruption"),
        ({"from_ms": 104_000}, "the report lacks 4.0 s of this interruption"),
        ({"until_ms": 107_000}, "the report lacks 3.5 s of this interruption"),
        (
            {"why": "vapp2 was lost"},
            'no injected fault or command is the cause that it gives: "vapp2 was lost"',
        ),
        (
            {"is_planned": True},
            f'the server was killed, but the outage is reported as planned: "{OUTAGE["why"]}"',
        ),
    ],
)
def test_outage_must_have_the_time_and_the_cause_of_the_gap(change: dict[str, object], expected: str) -> None:
    report = {"until_ms": 200_000, "outages": [OUTAGE | change], "unknown": []}
    assert find_mismatch(KILLED, "service:a", report, POWER_OFF) == expected


@pytest.mark.parametrize(("started", "is_accepted"), [("vapp2", True), ("vapp3", False)])
def test_failback_must_name_the_node_that_was_started(started: str, is_accepted: bool) -> None:
    outage = OUTAGE | {"why": "vapp2 is online and can run services"}
    report = {"until_ms": 200_000, "outages": [outage], "unknown": []}
    injections = [Injection(100.1, "standfast node start --no-wait", started)]
    assert (find_mismatch(KILLED, "service:a", report, injections) == "") == is_accepted


@pytest.mark.parametrize(("ended_ms", "is_accepted"), [(100_100, True), (100_300, False)])
def test_planned_outage_before_the_next_write_is_not_the_kill(ended_ms: int, is_accepted: bool) -> None:
    planned = OUTAGE | {"from_ms": 99_900, "until_ms": ended_ms, "is_planned": True}
    report = {"until_ms": 200_000, "outages": [planned, OUTAGE], "unknown": []}
    assert (find_mismatch(KILLED, "service:a", report, POWER_OFF) == "") == is_accepted


@pytest.mark.parametrize(("daemon_back_ms", "is_accepted"), [(137_000, True), (105_000, False)])
def test_crash_without_a_daemon_may_go_unnoticed_until_its_next_check(daemon_back_ms, is_accepted) -> None:
    crashed = Gap("script1", "vapp1", 100.0, 160.0, "crash")
    outage = OUTAGE | {"from_ms": 140_000, "until_ms": 160_000}
    unknown = {"service": "service:a", "from_ms": 90_000, "until_ms": daemon_back_ms}
    report = {"until_ms": 200_000, "outages": [outage], "unknown": [unknown]}
    assert (find_mismatch(crashed, "service:a", report, POWER_OFF) == "") == is_accepted
