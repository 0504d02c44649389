"""Small ledgers, written as a few words a line."""

from collections.abc import Sequence

from standfast.ledger.migration import migrate_line
from standfast.wire.ledger import Cause, CauseKind, LedgerLine

UNANSWERED = "its machine does not answer"  # as earlier releases wrote it, without a reason code
START_MS = 1_797_980_400_000


def told(*lines: tuple[float, str, str, dict[str, object]]) -> list[LedgerLine]:
    """Return lines as they are read from a file, each given by its second, event, subject and further fields."""
    return [
        migrate_line(
            LedgerLine(
                id=f"1.1.{number}.0",
                at_ms=START_MS + int(at_s * 1000),
                event=event,
                subject=subject,
                **fields,
            )
        )
        for number, (at_s, event, subject, fields) in enumerate(lines)
    ]


def started(at_s: float, service: str, node: str) -> tuple[float, str, str, dict[str, object]]:
    """A service runs."""
    return at_s, "service.started", service, {"node": node, "text": f"on {node}: it is to run"}


def night() -> Sequence[LedgerLine]:
    """A service is moved, then its node dies and is fenced, then a process of another one fails."""
    of_vapp1 = Cause(CauseKind.NODE, "vapp1")
    asked = Cause(CauseKind.REQUEST, "r1")
    return told(
        started(0, "service:db", "vapp2"),
        started(0, "service:web", "vapp2"),
        (10, "operator.asked", "service:db", {"request": "r1", "text": "relocate service:db to vapp1",
         "operator": "anna from 10.1.4.9: clusvcadm -r db -m vapp1", "node": "vapp2"}),
        (10.1, "service.stopping", "service:db", {"node": "vapp2", "cause": asked}),
        (10.2, "service.stopped", "service:db", {"node": "vapp2", "cause": asked}),
        (10.3, "service.starting", "service:db", {"node": "vapp1", "cause": asked}),
        started(10.6, "service:db", "vapp1"),
        (28, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 8000, "unsure_ms": 600}),
        (28, "fence.victim", "vapp1", {"text": UNANSWERED, "cause": of_vapp1}),
        (28.1, "fence.failed", "vapp1", {"text": "attempt 1: no answer", "words": "no answer", "node": "vapp2"}),
        (31, "fence.done", "vapp1", {"text": "agent method single, agent fence_ipmilan", "cause": of_vapp1}),
        (31, "service.stopped", "service:db", {"node": "vapp1", "cause": of_vapp1, "text": "its machine was fenced"}),
        (31.1, "service.starting", "service:db", {"node": "vapp2"}),
        started(32, "service:db", "vapp2"),
        (50, "service.recoverable", "service:web", {"node": "vapp2", "words": "status on script \"web\" returned 1 "
         "(generic error): script:web: web.sh status returned 1: no answer on port 80"}),
        (50.5, "service.recovering", "service:web", {"node": "vapp2"}),
        (50.6, "service.starting", "service:web", {"node": "vapp2"}),
        started(51, "service:web", "vapp2"),
    )  # fmt: skip
