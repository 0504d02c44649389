"""Which decisions a restore takes from the backup, and which from the nodes."""

import pytest

from standfast.cluster.store.backup_decisions import compare_decisions
from standfast.cluster.store.durable_store import (
    BACKUP_VERSION,
    RecordVersion,
    StoredRecord,
    get_record,
    merge_stores,
)
from standfast.cluster.tests.constrained_cluster import load_config

LATER = RecordVersion(7, 1000)


def configure(service="web", nodes=3):
    return load_config(service and f'<service name="{service}"/>', ("",) * nodes).cluster


def restore(saved, own, current):
    """Return the comparison, and the store after a node with the old records has joined."""
    saved = merge_stores([[StoredRecord(kind, name, BACKUP_VERSION, value) for kind, name, value in saved]])
    own = merge_stores([[StoredRecord(kind, name, LATER, value) for kind, name, value in own]])
    comparison = compare_decisions(saved, own, configure(), current)
    assert not compare_decisions(saved, comparison.store, configure(), configure()).restored
    return comparison, merge_stores([comparison.store, own])


@pytest.mark.parametrize(
    ("own", "current", "value", "counts"),
    [
        ([("service", "service:web", "")], configure(""), "disabled", (1, 0)),
        ([("service", "service:web", "")], None, "disabled", (1, 0)),
        ([], configure(), "disabled", (1, 0)),
        ([("service", "service:web", "")], configure(), "", (0, 1)),
        ([("service", "service:web", "disabled")], configure(), "disabled", (0, 0)),
    ],
    ids=["deleted", "configuration lost", "store lost", "enabled", "unchanged"],
)
def test_saved_disable_holds_unless_an_operator_has_ended_it(own, current, value, counts):
    comparison, store = restore([("service", "service:web", "disabled")], own, current)
    assert get_record(store, "service", "service:web").value == value
    assert (len(comparison.restored), len(comparison.kept)) == counts


def test_disable_follows_a_rename_that_the_restore_undoes():
    comparison, store = restore([], [("service", "service:shop", "disabled")], configure("shop"))
    assert get_record(store, "service", "service:web").value == "disabled"
    assert comparison.restored == ("service:web is disabled",)


def test_removed_node_returns_with_its_decisions_but_without_its_score():
    saved = [
        ("attribute", "node3 master-db", "=9"),
        ("attribute", "node3 #ban:service:web", "=0"),
        ("drain", "3", "{}"),
    ]
    comparison, store = restore(saved, [(kind, name, "") for kind, name, _ in saved], configure(nodes=1))
    assert comparison.restored == ("service:web is banned from node3", "node3 is in standby")
    assert not get_record(store, "attribute", "node3 master-db").value
