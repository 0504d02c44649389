"""The report of multipath disks, from a copy of the kernel's sysfs files and the output of dmsetup."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.linux.multipath import parse_path_states
from standfast.this_machine.multipath_disks import list_multipath_disks
from standfast.wire.storage import NodeStorage
from standfast.wire.storage_overview import group_storage_items, list_disk_mismatches

SYSFS = {
    "dm-0/dm/name": "db",
    "dm-0/dm/uuid": "mpath-36001405",
    "dm-0/slaves/sda/dev": "8:0",
    "dm-0/slaves/sdb/dev": "8:16",
    "dm-1/dm/name": "data-db",
    "dm-1/dm/uuid": "LVM-x",
}


def format_status(states):
    groups = "".join(f"A 0 1 2 8:{16 * n} {state} 0 0 1 " for n, state in enumerate(states))
    return f"db: 0 8 multipath 2 0 0 0 {len(states)} 1 {groups}\n"


def collect(directory, states):
    for name, text in SYSFS.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(f"{text}\n")
    (item,) = list_multipath_disks(
        directory / "run", directory, lambda: parse_path_states(format_status(states))
    )
    return item


@given(st.text("AF", max_size=16))
def test_state_of_a_path_group_is_not_taken_for_a_path(states):
    assert [*parse_path_states(format_status(states))["db"].values()] == [one == "A" for one in states]


@pytest.mark.parametrize(
    ("states", "summary"),
    [
        ("AA", "is ok"),
        ("A", "is ok"),
        ("AF", "is degraded: it has lost 1 of 2 paths (/dev/sdb)"),
        ("FF", "has failed: it has lost all paths"),
        ("", "has failed: it has lost all paths"),
    ],
)
def test_lost_paths_are_reported(tmp_path, states, summary):
    assert collect(tmp_path, states).summary == f"multipath disk db {summary}"


def test_path_that_the_kernel_has_deleted_is_still_missed(tmp_path):
    assert [collect(tmp_path, states).condition for states in ("AA", "A", "AA")] == ["ok", "degraded", "ok"]


def test_node_that_has_booted_with_one_path_is_named(tmp_path):
    paths = {"a": "AAAA", "b": "AA", "c": "A"}
    reports = [NodeStorage(node=node, items=(collect(tmp_path / node, paths[node]),)) for node in paths]
    problems = [one.problem for one in list_disk_mismatches(group_storage_items(reports))]
    assert problems == ["multipath disk db has only one path on c"]
