"""An outage lasts until its service has answered or stayed up."""

import pytest

from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.wire.ledger import EARLY_EXIT, RECOVERY_CONFIRMED, UNCONFIRMED

WEB, HERE = "service:web", {"node": "vapp1"}
LOOP = (
    started(0, WEB, "vapp1"),
    (10, "service.recoverable", WEB, HERE),
    started(11, WEB, "vapp1"),
    (18, "service.recoverable", WEB, HERE | {"outcome": EARLY_EXIT}),
    (19, "service.started", WEB, HERE | {"outcome": UNCONFIRMED}),
)


@pytest.mark.parametrize(
    ("event", "ms", "is_open"),
    [
        ("restart.paused", 90_000, True),
        (RECOVERY_CONFIRMED, 9000, False),
        ("endpoint.checked", 39_000, False),
        ("member.joined", 90_000, True),
        ("maintenance.on", 9000, False),
    ],
)
def test_crash_loop_is_one_outage_until_the_recovery_is_known(event, ms, is_open):
    (outage,) = build_report(told(*LOOP, (49, event, WEB, HERE)), START_MS, START_MS + 100_000).outages
    assert (outage.ms, outage.until_ms is None, outage.count, outage.less_ms) == (ms, is_open, 2, 7000)
