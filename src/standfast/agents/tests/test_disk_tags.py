"""Which devices with the same label are one disk."""

from pathlib import Path

import pytest

from standfast.agents.storage.disk_tags import is_part_of_aggregate, parse_tag


@pytest.mark.parametrize("device", ["sda", "sda/sda1"])
@pytest.mark.parametrize(
    ("holder", "uuid", "expected"),
    [("dm-0", "mpath-36001", True), ("md0", "", True), ("drbd0", "", True), ("dm-0", "", False)],
    ids=["multipath", "RAID", "DRBD", "snapshot"],
)
def test_only_paths_and_members_are_ignored(
    tmp_path: Path, device: str, holder: str, uuid: str, expected: bool
) -> None:
    (tmp_path / "sda/sda1").mkdir(parents=True)
    (tmp_path / f"sda/holders/{holder}/dm").mkdir(parents=True)
    (tmp_path / f"sda/holders/{holder}/dm/uuid").write_text(uuid)
    assert is_part_of_aggregate(tmp_path / device) is expected


@pytest.mark.parametrize(
    ("device", "tag"),
    [
        (r"/dev/disk/by-label/a\x20b", "LABEL=a b"),
        ("/dev/disk/by-partuuid/1", "PARTUUID=1"),
        ("/dev/disk/by-id/a", ""),
    ],
)
def test_udev_link_stands_for_its_tag(device: str, tag: str) -> None:
    assert parse_tag(device) == tag
