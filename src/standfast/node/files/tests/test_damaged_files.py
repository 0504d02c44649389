"""A flipped bit or a truncation never changes what a state file says: the file is read correctly or rejected."""

from collections.abc import Iterator

import pytest
from msgspec import json

from standfast.cluster.participant_effects import WriteStore
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.store.durable_store import (
    DISABLED,
    SERVICE,
    StoredRecord,
    StoreFile,
    decode_store,
    encode_store,
)
from standfast.decoding import UnreadableError
from standfast.ids import BootId, ServiceName
from standfast.node.files import attribute_file, boot_and_epoch, store_files
from standfast.node.files.node_paths import NodePaths, build_node_paths, create_node_directories
from standfast.wire.attributes import AttributeKind, NodeAttribute

BOOT = BootId("one")
RECORDS = (StoredRecord(SERVICE, "service:web", permanent=DISABLED),)
EPOCH = Epoch(number=41, view=1798722651348)
STOPPED = (ServiceName("service:web"),)
ATTRIBUTES = (NodeAttribute("a", "score", "10", AttributeKind.TRANSIENT),)
READERS = {
    "store": (lambda p: store_files.read_store(p, BootId("two")), {RECORDS}),
    "store_mirror": (lambda p: store_files.read_store(p, BootId("two")), {RECORDS}),
    "decisions": (lambda p: store_files.read_store(p, BOOT), {RECORDS}),
    "epoch": (lambda p: boot_and_epoch.read_epoch(p.epoch), {EPOCH, Epoch()}),
    "boot_marker": (
        lambda p: boot_and_epoch.read_initial_stop_record(p.boot_marker, BOOT).services,
        {STOPPED, ()},
    ),
    "attributes": (lambda p: attribute_file.read_saved_attributes(p, BOOT).values, {ATTRIBUTES, ()}),
}


@pytest.fixture(name="paths")
def _paths(tmp_path) -> NodePaths:
    paths = build_node_paths(str(tmp_path))
    create_node_directories(paths)
    store_files.write_persistent_store(paths, WriteStore(number=1, records=RECORDS))
    store_files.write_volatile_store(paths, BOOT, RECORDS)
    boot_and_epoch.write_epoch(paths.epoch, EPOCH)
    boot_and_epoch.write_initial_stop_record(paths.boot_marker, BOOT, STOPPED)
    attribute_file.save_attributes(paths, attribute_file.SavedAttributes(BOOT, ATTRIBUTES))
    return paths


def iter_damaged_versions(data: bytes) -> Iterator[bytes]:
    for at, byte in enumerate(data):
        yield data[:at]
        for bit in {0, at % 8}:
            yield data[:at] + bytes([byte ^ 1 << bit]) + data[at + 1 :]


@pytest.mark.system
@pytest.mark.parametrize("name", READERS)
def test_damage_at_any_position_yields_no_wrong_value(paths, name) -> None:
    (read, expected), file = READERS[name], getattr(paths, name)
    results = {read(paths)}
    for data in iter_damaged_versions(file.read_bytes()):
        for old in file.parent.glob(f"{file.name}*"):
            old.unlink()  # ext4 flushes a file that replaces another
        file.write_bytes(data)
        results.add(read(paths))
    assert results == expected


def test_damaged_backup_is_refused() -> None:
    with pytest.raises(UnreadableError, match="checksum"):
        decode_store(encode_store(RECORDS).replace(b"disabled", b"disabmed"))


def test_mirror_does_not_restore_a_removed_store(paths) -> None:
    paths.store.unlink()
    assert store_files.read_store(paths, BootId("two")) == ()


def test_mirror_from_before_a_downgrade_is_never_used(paths) -> None:
    paths.epoch.write_text("42 9\n")
    paths.store.write_bytes(json.encode(StoreFile(()))[:-1])
    assert store_files.read_store(paths, BootId("two")) == ()
    assert not paths.store_mirror.exists()


def test_store_is_written_even_if_its_mirror_cannot_be(paths) -> None:
    paths.store_mirror.unlink()
    paths.store_mirror.mkdir()
    assert store_files.write_persistent_store(paths, WriteStore(number=2, records=())) == ""
    assert store_files.read_store(paths, BootId("two")) == ()
