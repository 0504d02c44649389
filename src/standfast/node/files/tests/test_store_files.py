"""The files of the durable store: what survives a daemon restart, a reboot, an upgrade and a downgrade."""

import json
from pathlib import Path

import pytest

from standfast.cluster.participant_effects import WriteStore
from standfast.cluster.store.durable_store import (
    ABSENT,
    DISABLED,
    DRAIN,
    FREEZE,
    LOCK,
    SERVICE,
    YES,
    RecordVersion,
    StoredRecord,
)
from standfast.ids import BootId
from standfast.node.files.node_paths import NodePaths, build_node_paths, create_node_directories
from standfast.node.files.store_files import (
    read_store,
    remove_volatile_store,
    write_persistent_store,
    write_volatile_store,
)

BOOT = BootId("one")
VERSION = RecordVersion(3, 1000)
RECORDS = (
    StoredRecord(ABSENT, "b", VERSION, temporary=YES),
    StoredRecord(DRAIN, "3", VERSION, permanent='{"nodeid":3}'),
    StoredRecord(SERVICE, "service:web", VERSION, temporary=DISABLED),
)
RELEASED = {
    "disabled": ["service:a"],
    "enabled": ["service:b"],
    "frozen": ["service:c"],
    "locked": True,
    "drained": [{"nodeid": 2, "services": ["service:b"]}],
    "tour": None,
}


@pytest.fixture(name="place")
def _place(tmp_path: Path) -> NodePaths:
    place = build_node_paths(str(tmp_path))
    create_node_directories(place)
    assert write_volatile_store(place, BOOT, RECORDS) == ""
    assert write_persistent_store(place, WriteStore(number=1, records=RECORDS)) == ""
    return place


def list_kinds_in_effect(place: NodePaths, boot: str = BOOT) -> list[str]:
    return [record.kind for record in read_store(place, BootId(boot)) if record.value]


def test_temporary_values_last_until_a_reboot_or_a_clean_leave(place: NodePaths) -> None:
    assert read_store(place, BOOT) == RECORDS
    assert list_kinds_in_effect(place, "two") == [DRAIN]
    remove_volatile_store(place)
    assert list_kinds_in_effect(place) == [DRAIN]


def test_reconfigure_keeps_decisions_across_a_reboot_but_vouches_for_no_absence(place: NodePaths) -> None:
    write_persistent_store(place, WriteStore(number=2, records=RECORDS, keep_temporary=True))
    assert list_kinds_in_effect(place, "two") == [DRAIN, SERVICE]


def test_format_before_the_store_is_converted_and_supersedes_the_disk_copy(place: NodePaths) -> None:
    place.decisions.write_text(json.dumps({"boot_id": BOOT, "decisions": RELEASED}))

    converted = read_store(place, BOOT)
    write_volatile_store(place, BOOT, converted)

    assert {(record.kind, record.name) for record in converted if record.value} == {
        (SERVICE, "service:a"),
        (SERVICE, "service:b"),
        (FREEZE, "service:c"),
        (DRAIN, "2"),
        (LOCK, ""),
    }
    assert set(converted) <= set(read_store(place, BOOT))


def test_boot_copy_has_the_member_that_the_previous_release_requires(place: NodePaths) -> None:
    assert json.loads(place.decisions.read_text())["decisions"] == {}


def test_damaged_copy_is_logged_and_the_other_is_used(
    place: NodePaths, caplog: pytest.LogCaptureFixture
) -> None:
    place.decisions.write_text('{"boot_id"')
    assert list_kinds_in_effect(place) == [DRAIN]
    assert [record.getMessage() for record in caplog.records] == ["decisions.unreadable"]


def test_failed_write_names_the_file(place: NodePaths) -> None:
    place.store.unlink()
    place.store.mkdir()
    assert write_persistent_store(place, WriteStore(number=2, records=())) == f"{place.store}: Is a directory"
