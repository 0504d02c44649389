"""The store forgets old deleted attributes, but only when no disk can bring them back."""

import pytest
from msgspec.structs import replace

from standfast.cluster.store.deleted_attributes import DELETED_KEPT, DELETED_MAX, purge_deleted_attributes
from standfast.cluster.store.durable_store import ATTRIBUTE, RecordVersion, Store, StoredRecord, select_kind
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_bans import change_ban


def build_deleted_records(count: int) -> Store:
    return tuple(StoredRecord(ATTRIBUTE, f"node1 a{n:05}", RecordVersion(1, n + 1)) for n in range(count))


@pytest.mark.system
def test_ban_works_after_many_deletions_which_are_dropped_when_the_absent_node_has_them():
    cluster, deleted = (
        ConstrainedCluster('<service name="web"/>'),
        build_deleted_records(4 * DELETED_MAX),
    )
    machines = cluster.world.machines
    cluster.tell("dies 3", "daemon 2 dies")
    machines[2].disk_store += deleted
    machines[3].disk_store += (replace(deleted[0], version=RecordVersion(1, 0), permanent="=outdated"),)
    cluster.tell("daemon 2 starts")
    assert change_ban(cluster.world, "service:web", "node1") == {"service:web": "node2"}
    ban, *others = select_kind(cluster.state.store, ATTRIBUTE)
    assert len(others) == len(deleted)

    cluster.tell("boots 3")

    stores = {select_kind(machine.disk_store, ATTRIBUTE) for machine in machines.values()}
    assert stores == {(ban, *deleted[-DELETED_KEPT:])}


@pytest.mark.parametrize(
    ("member_fields", "state_fields", "expected"),
    [
        ({}, {}, DELETED_KEPT),
        ({"store_index": 4}, {}, DELETED_MAX + 1),
        ({"store_error": "disk full"}, {}, DELETED_MAX + 1),
        ({}, {"store_index": 0}, DELETED_MAX + 1),
    ],
)
def test_purge_needs_every_disk(member_fields, state_fields, expected):
    state = replace(ConstrainedCluster().state, store=build_deleted_records(DELETED_MAX + 1), store_index=5)
    first, *others = (replace(member, store_index=5) for member in state.members)
    state = replace(state, members=(replace(first, **member_fields), *others), **state_fields)
    assert len(purge_deleted_attributes(state).store) == expected
