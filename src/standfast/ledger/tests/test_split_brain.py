"""Outages of a service with requires="quorum" while both nodes of a split cluster manage it."""

from operator import attrgetter

import pytest
from msgspec.structs import replace

from standfast.ledger.interruptions import find_interruptions
from standfast.ledger.report import build_report
from standfast.ledger.split_brain import find_overlaps
from standfast.monitoring.node_notifications import list_occurrences
from standfast.wire import ledger
from standfast.wire.ledger import LedgerLine
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import DAEMON_HUNG, OWNER_LOST, ReasonCode

WEB = "service:web"
UNRESPONSIVE = encode_reason(ReasonCode.UNRESPONSIVE())
OWNER, RIVAL = "2.2", "2.3"  # the epoch and view of the log on node1, which runs the service, and on node2


def logged(log: str, at_s: int, event: str, subject: str, node: str = "", *, reason: str = "") -> LedgerLine:
    """Return an event of a replicated log, whose index is its second."""
    return LedgerLine(
        id=f"{log}.{at_s}.0",
        at_ms=at_s * 1000,
        event=event,
        subject=subject,
        node=node,
        reason=reason,
        has_fields=True,
    )


def local(node: str, at_s: int, event: str, subject: str, **durations_ms: int) -> LedgerLine:
    """Return an event that only one node records."""
    return LedgerLine(
        id=f"life-{node}.{at_s}",
        at_ms=at_s * 1000,
        event=event,
        subject=subject,
        node=node,
        told_by=node,
        **durations_ms,
    )


STARTED = logged("1.1", 5, "service.started", WEB, "node1")
TAKEOVER = (
    STARTED,
    logged(RIVAL, 10, "member.lost", "node1", reason=UNRESPONSIVE),
    logged(RIVAL, 11, "service.stopped", WEB, "node1", reason=encode_reason(OWNER_LOST)),
    logged(RIVAL, 12, "service.starting", WEB, "node2"),
)
SPLIT = (*TAKEOVER, logged(OWNER, 10, "member.lost", "node2", reason=UNRESPONSIVE))
SECOND_INSTANCE = logged(RIVAL, 20, "service.started", WEB, "node2")


def list_outages(*lines: LedgerLine) -> list[tuple[int, int | None]]:
    """Return the start and end of each outage in milliseconds."""
    outages = find_interruptions(sorted(lines, key=attrgetter("at_ms")))
    return [(outage.from_ms, outage.until_ms) for outage in outages]


def test_start_on_a_node_that_is_then_fenced_is_no_outage() -> None:
    assert list_outages(*SPLIT, logged(OWNER, 15, "fence.done", "node2", "node1")) == []


def test_fencing_of_the_second_instance_is_no_outage() -> None:
    fenced = logged(OWNER, 25, "fence.done", "node2", "node1")
    rebooted = local("node2", 60, ledger.DAEMON_STARTED, "node2", unsure_ms=36_000)

    assert list_outages(*SPLIT, SECOND_INSTANCE, fenced, rebooted) == []


def test_failure_of_one_instance_is_no_outage_but_that_of_both_is() -> None:
    first = logged(OWNER, 30, "service.recoverable", WEB, "node1")
    second = logged(RIVAL, 40, "service.recoverable", WEB, "node2")
    restarted = logged(OWNER, 45, "service.started", WEB, "node1")

    assert list_outages(*SPLIT, SECOND_INSTANCE, first, restarted) == []
    assert list_outages(*SPLIT, SECOND_INSTANCE, first, second, restarted) == [(40_000, 45_000)]


def test_outage_begins_when_the_owner_loses_before_the_other_start_has_finished() -> None:
    alive = logged(OWNER, 16, "fence.failed", "node2", "node1")
    fenced = logged(RIVAL, 17, "fence.done", "node1", "node2")

    assert list_outages(*SPLIT, alive, fenced, SECOND_INSTANCE) == [(16_000, 20_000)]


def test_stalled_owner_serves_only_once_it_has_resumed() -> None:
    woke = local("node1", 15, ledger.WOKE, "node1", silent_ms=6000)
    loss = logged(OWNER, 16, "member.lost", "node2", reason=UNRESPONSIVE)

    assert list_outages(*TAKEOVER, woke, loss, SECOND_INSTANCE) == [(10_000, 15_000)]


def lose_unnoticed(reason: str, *own: LedgerLine) -> list[LedgerLine]:
    """Return the events of a loss that only node2 records. The nodes meet again at second 15."""
    lines = (
        *(replace(line, reason=reason) if line.event == "member.lost" else line for line in TAKEOVER),
        *own,
        replace(logged(OWNER, 10, "member.away", "node2"), at_ms=15_000),
        local("node2", 18, ledger.DAEMON_STARTED, "node2", took_ms=2500),
        logged("3.4", 19, "member.joined", "node2"),
        logged("3.4", 20, "member.online", "node2"),
    )
    return sorted(lines, key=attrgetter("at_ms"))


@pytest.mark.parametrize(
    "lines",
    [
        lose_unnoticed(UNRESPONSIVE),
        lose_unnoticed(encode_reason(DAEMON_HUNG), local("node1", 15, ledger.WOKE, "node1", silent_ms=6000)),
    ],
    ids=["short link loss", "hung daemon"],
)
def test_loss_that_the_owner_never_noticed_is_a_possible_outage_that_has_ended(
    lines: list[LedgerLine],
) -> None:
    report = build_report(lines, 0, 60_000)

    assert [(outage.from_ms, outage.until_ms, outage.less_ms) for outage in report.outages] == [
        (10_000, 15_000, 5000)
    ]
    assert [absence.node for absence in report.absences] == ["node2"]
    assert list_occurrences(lines, 0) == ()


def test_pause_that_the_owner_never_noticed_is_an_outage() -> None:
    lines = lose_unnoticed(UNRESPONSIVE, local("node1", 15, ledger.WOKE, "node1", silent_ms=6000))

    assert [occurrence.text for occurrence in list_occurrences(lines, 0)] == [
        "service:web was down for 5.0 to 6.0 s and started again on node1"
    ]


def test_overlap_ends_with_either_instance_and_may_be_open() -> None:
    failed = logged(OWNER, 30, "service.recoverable", WEB, "node1")
    restarted = logged(OWNER, 45, "service.started", WEB, "node1")
    overlaps = find_overlaps(sorted((*SPLIT, SECOND_INSTANCE, failed, restarted), key=attrgetter("at_ms")))

    assert [(overlap.nodes, overlap.from_ms, overlap.until_ms) for overlap in overlaps] == [
        (("node1", "node2"), 20_000, 30_000),
        (("node2", "node1"), 45_000, None),
    ]


def test_cluster_formed_beside_a_running_owner_causes_no_outage() -> None:
    formed = (
        STARTED,
        LedgerLine(id="2.3.1.0", at_ms=10_000, event="fence.awaited", subject="node1"),
        logged(RIVAL, 11, "member.online", "node2"),
        logged(RIVAL, 12, "service.starting", WEB, "node2"),
        SECOND_INSTANCE,
        logged(RIVAL, 25, "fence.done", "node1", "node2"),
    )
    alive_until_fenced = local("node1", 60, ledger.DAEMON_STARTED, "node1", unsure_ms=36_000)

    assert list_outages(*formed, alive_until_fenced) == []
    assert list_outages(*formed) == [(12_000, 20_000)]  # without a sign of life, the owner may have been off
