"""Which replication slots a standby creates and drops, and which ones survive its promotion."""

import pytest
from msgspec.structs import replace

from standfast.agents.postgresql.settings import format_standby_names
from standfast.agents.postgresql.slots import (
    Slot,
    SlotChanges,
    can_continue,
    index_foreign_slots,
    plan_slot_changes,
    select_awaited_slots,
)
from standfast.decoding import UnreadableError, from_json
from standfast.wire.postgresql_names import derive_standby_name

PHYSICAL = Slot("s", position=100, segment=5)
UNRESERVED = Slot("s")
LOGICAL = Slot("s", is_logical=True, position=100, segment=5, has_xmin=True)
FAILOVER = replace(LOGICAL, has_failover=True)

# The primary's slot, the standby's, whether that came from a primary, and whether it is dropped and created.
CASES = {
    "a new physical slot": (PHYSICAL, None, False, False, True),
    "a new logical slot": (FAILOVER, None, False, False, False),
    "an intact copy": (PHYSICAL, PHYSICAL, True, False, False),
    "a slot that the primary has dropped": (None, PHYSICAL, True, True, False),
    "a slot that the primary has lost": (replace(PHYSICAL, is_lost=True), PHYSICAL, True, True, False),
    "a slot of the standby's own": (None, PHYSICAL, False, False, False),
    "a logical slot of the standby's own": (LOGICAL, LOGICAL, False, False, False),
    "a slot in use": (None, replace(PHYSICAL, is_active=True), True, False, False),
    "a former primary's xmin": (PHYSICAL, replace(PHYSICAL, has_xmin=True), True, True, True),
    "a lost copy": (PHYSICAL, replace(PHYSICAL, is_lost=True), True, True, True),
    "a slot that has begun to reserve WAL": (PHYSICAL, UNRESERVED, True, True, True),
    "a former primary's logical slot": (None, LOGICAL, True, True, False),
    "a failover slot that blocks its own copy": (FAILOVER, FAILOVER, False, True, False),
    "a copy that the server drops": (None, replace(FAILOVER, is_synced=True), True, False, False),
    "a slot of the cluster": (Slot("standfast_a"), None, False, False, False),
}


@pytest.mark.parametrize(("original", "own", "is_shared", "drops", "creates"), CASES.values(), ids=CASES)
def test_standby_follows_the_primary(original, own, is_shared, drops, creates):
    source = index_foreign_slots(filter(None, [original]))
    changes = plan_slot_changes(source, [own] if own else [], ["s"] * is_shared)
    assert changes == SlotChanges(("s",) * drops, (original,) * creates)


@pytest.mark.parametrize(
    ("original", "copy", "expected"),
    [
        (PHYSICAL, replace(PHYSICAL, position=120), True),
        (PHYSICAL, replace(PHYSICAL, position=200, segment=6), False),
        (PHYSICAL, UNRESERVED, False),
        (UNRESERVED, UNRESERVED, True),
        (FAILOVER, replace(FAILOVER, is_synced=True), True),
        (FAILOVER, LOGICAL, False),
        (FAILOVER, PHYSICAL, False),
        (FAILOVER, None, False),
    ],
)
def test_copy_must_retain_the_wal_that_the_consumer_needs(original, copy, expected):
    assert can_continue(original, copy) is expected


@pytest.mark.parametrize(
    ("wait_for", "count", "awaited"),
    [("ab", 1, "ab"), ("b", 1, "b"), ("", 0, ""), ("", 1, "abc"), ("a", 2, "abc")],
)
def test_logical_consumers_wait_for_every_copy_that_could_be_promoted(wait_for, count, awaited):
    setting = format_standby_names(tuple(wait_for), count)
    assert select_awaited_slots(setting, "abc") == list(map(derive_standby_name, awaited))


@pytest.mark.parametrize("name", ["", "a'b", "a\\n", 64 * "a"])
def test_name_that_postgresql_would_not_accept_never_reaches_a_statement(name):
    with pytest.raises(UnreadableError):
        from_json(f'{{"name": "{name}"}}', Slot, bytes_max=1000)
