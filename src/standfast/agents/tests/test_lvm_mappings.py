"""The devices that the lvm resource removes when it cannot read its group."""

from pathlib import Path

import pytest

from standfast.agents.storage.lvm_mappings import list_mappings, select_mappings_to_remove

THIN = "db: pool: pool_tdata:pool-tpool pool_tmeta:pool-tpool pool-tpool:pool,db"
SNAPSHOT = "db: snap: db-real:db,snap snap-cow:snap"


def add_device(sysfs: Path, name: str, uuid: str, *holders: str) -> None:
    device = sysfs / f"block/dm-{name}"
    for directory in ("dm", "holders"):
        (device / directory).mkdir(parents=True)
    (device / "dm/name").write_text(name)
    (device / "dm/uuid").write_text(uuid)
    for holder in holders:
        (device / "holders" / holder).symlink_to(sysfs / f"block/dm-data-{holder}")


def test_other_devices_with_the_name_of_the_group_are_left_alone(tmp_path: Path) -> None:
    devices = {"data-db": "LVM-a", "data-lun1": "mpath-b", "data-db-crypt": "CRYPT-c", "data--x-db": "LVM-d"}
    for name, uuid in devices.items():
        add_device(tmp_path, name, uuid)
    for volume in ("", "db"):
        assert [one.name for one in list_mappings("data", volume, tmp_path)] == ["data-db"]


@pytest.mark.parametrize(
    ("devices", "volume", "removed"),
    [
        ("db:", "db", "db"),
        ("db:", "", "db idle"),
        ("db: db_rimage_0:db db_rmeta_0:db", "db", "db db_rimage_0 db_rmeta_0"),
        (THIN, "db", "db pool pool-tpool pool_tdata pool_tmeta"),
        (f"{THIN},idle", "db", "db"),
        (SNAPSHOT, "db", "db db-real snap snap-cow"),
        (SNAPSHOT, "snap", "snap snap-cow"),
    ],
)
def test_only_what_belongs_to_the_volume_is_removed(
    tmp_path: Path, devices: str, volume: str, removed: str
) -> None:
    """`devices` has a word NAME:HOLDER,... for each device."""
    for name, holders in (word.split(":") for word in f"idle: {devices}".split()):
        uuid = f"LVM-{'g' * 32}{name.partition('-')[0]:x<32}"
        add_device(tmp_path, f"data-{name}", uuid, *filter(None, holders.split(",")))
    selected = select_mappings_to_remove("data", volume, tmp_path)
    assert [one.name.removeprefix("data-") for one in selected] == removed.split()
