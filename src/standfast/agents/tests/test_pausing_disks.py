"""The monitor of a file system waits longer for a device that holds requests while it recovers."""

from pathlib import Path

import pytest

from standfast.agents.storage.hung_disk import may_pause


@pytest.mark.parametrize(
    ("path", "uuid", "expected"),
    [
        ("virtual/block/drbd0", "", True),
        ("virtual/block/dm-1", "mpath-3600", True),
        ("platform/host2/session1/target2:0:0/2:0:0:0/block/sdb", "", True),
        ("platform/host2/session1/target2:0:0/2:0:0:0/block/sdb/sdb1", "", True),
        ("virtual/nvme-subsystem/nvme-subsys0/nvme0n1", "", True),
        ("virtual/block/dm-1", "CRYPT-LUKS2-1", False),
        ("pci0000:00/0000:00:05.0/virtio2/block/vdb", "", False),
    ],
)
def test_device_and_a_volume_on_it_may_pause(tmp_path: Path, path: str, uuid: str, expected: bool) -> None:
    device, volume = tmp_path / path, tmp_path / "virtual/block/md0"
    (device / "dm").mkdir(parents=True)
    (device / "dm/uuid").write_text(uuid)
    (volume / "slaves").mkdir(parents=True)
    (volume / "slaves" / device.name).symlink_to(device)
    (volume / "md0p1").mkdir()
    (volume / "md0p1/partition").write_text("1")
    assert [may_pause(one) for one in (device, volume, volume / "md0p1")] == [expected] * 3
