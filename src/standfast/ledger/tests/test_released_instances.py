"""The report of a service with requires="quorum" that kept running on a lost, unfenced node."""

import pytest

from standfast.ledger.interruptions import find_interruptions
from standfast.wire.ledger import STOPPED_ALONE, LedgerLine
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import OWNER_LOST, ReasonCode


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
