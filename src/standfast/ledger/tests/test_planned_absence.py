"""What the report says about a node that was shut down cleanly."""

from standfast.ledger.absences import find_absences
from standfast.ledger.tests.small_ledgers import START_MS, told


def test_absence_begins_at_the_exit_and_ignores_removed_services():
    lines = told(
        (0, "service.started", "service:gone", {"node": "vapp1"}),
        (5, "service.forgotten", "service:gone", {}),
        (10, "daemon.ended", "vapp1", {"told_by": "vapp1"}),
        (40, "member.left", "vapp1", {}),
        (60, "member.online", "vapp1", {}),
    )
    (absence,) = find_absences(lines, 0, START_MS + 70_000, ())
    assert (absence.from_ms - START_MS, absence.unwatched) == (10_000, ())
