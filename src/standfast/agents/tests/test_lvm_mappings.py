"""The devices that the lvm resource removes when it cannot read its group."""

from pathlib import Path

from standfast.agents.storage.lvm import list_mappings


def test_other_devices_with_the_name_of_the_group_are_left_alone(tmp_path: Path) -> None:
    devices = {"data-db": "LVM-a", "data-lun1": "mpath-b", "data-db-crypt": "CRYPT-c", "data--x-db": "LVM-d"}
    for number, (name, uuid) in enumerate(devices.items()):
        directory = tmp_path / f"block/dm-{number}/dm"
        directory.mkdir(parents=True)
        (directory / "name").write_text(name)
        (directory / "uuid").write_text(uuid)
    assert list_mappings("data", "", tmp_path) == list_mappings("data", "db", tmp_path) == ["data-db"]
