"""The report of a service with requires="quorum" that kept running on a lost, unfenced node."""

import pytest

from standfast.ledger.interruptions import find_interruptions
from standfast.wire.ledger import DAEMON_STARTED, STOPPED_ALONE, LedgerLine
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import DAEMON_HUNG, OWNER_LOST, Reason, ReasonCode


@pytest.mark.parametrize(("found_on", "uncertain_ms"), [("node1", 700), ("node2", 0)])
def test_outage_is_uncertain_if_the_released_instance_is_found_running(
    found_on: str, uncertain_ms: int
) -> None:
    events = [
        (1000, "service.started", "node1", ""),
        (2000, "service.stopped", "node1", encode_reason(OWNER_LOST)),
        (2100, "service.started", "node3", ""),
        (5000, STOPPED_ALONE, "node3", ""),
        (5100, "service.stopped", "node3", encode_reason(OWNER_LOST)),
        (5700, "service.started", found_on, encode_reason(ReasonCode.FOUND_RUNNING())),
    ]
    lines = [
        LedgerLine(
            id=f"1.1.{at_ms}.0",
            at_ms=at_ms,
            event=event,
            subject="service:web",
            node=node,
            reason=reason,
            has_fields=True,
        )
        for at_ms, event, node, reason in events
    ]

    outage = find_interruptions(lines)[-1]

    assert (outage.from_ms, outage.until_ms, outage.less_ms) == (5000, 5700, uncertain_ms)


def release(loss: Reason, *, runs_on: str, has_rebooted: bool = False) -> list[LedgerLine]:
    """Return the events of a release from node1, after which the service runs on a node."""
    start = ReasonCode.FOUND_RUNNING() if runs_on == "node1" else ReasonCode.BEST_NODE()
    events = [
        (1000, "service.started", "service:web", "node1", ReasonCode.BEST_NODE()),
        (2000, "member.lost", "node1", "", loss),
        (2100, "service.stopped", "service:web", "node1", OWNER_LOST),
        (9000, "service.started", "service:web", runs_on, start),
    ]
    lines = [
        LedgerLine(
            id=f"1.1.{at_ms}.0",
            at_ms=at_ms,
            event=event,
            subject=subject,
            node=node,
            reason=encode_reason(reason),
            has_fields=True,
        )
        for at_ms, event, subject, node, reason in events
    ]
    started = LedgerLine(
        id="life.1",
        at_ms=8000,
        event=DAEMON_STARTED,
        subject="node1",
        told_by="node1",
        unsure_ms=1000 * has_rebooted,
    )
    return [*lines[:-1], started, lines[-1]]


@pytest.mark.parametrize("loss", [ReasonCode.DAEMON_TIMED_OUT(), ReasonCode.UNRESPONSIVE()])
def test_instance_that_the_next_daemon_finds_running_had_no_outage(loss: Reason) -> None:
    assert find_interruptions(release(loss, runs_on="node1")) == ()


@pytest.mark.parametrize(
    ("loss", "has_rebooted", "uncertain_ms"),
    [(DAEMON_HUNG, False, 7000), (DAEMON_HUNG, True, 0), (ReasonCode.UNRESPONSIVE(), False, 0)],
)
def test_instance_may_have_served_until_the_takeover_if_only_its_daemon_failed(
    loss: Reason, has_rebooted: bool, uncertain_ms: int
) -> None:
    (outage,) = find_interruptions(release(loss, runs_on="node2", has_rebooted=has_rebooted))

    assert (outage.until_ms, outage.less_ms) == (9000, uncertain_ms)
