"""The alarm of a node whose root is on a server that does not answer."""

from pathlib import Path

import pytest
from tests.support.waiting import eventually

from standfast.node.daemon.health.shared_root_watch import SILENT_MS, SharedRootWatch
from standfast.node.stall_detection import read_boottime_ms


@pytest.mark.system
def test_server_is_named_until_it_serves_the_root(tmp_path: Path) -> None:
    folder = tmp_path / "shared"
    mounts = f"root / overlay rw 0 0\n10.1.4.1:/data/bootimage/1 {folder} nfs4 ro,hard 0 0\n"
    began_ms = read_boottime_ms()
    watch = SharedRootWatch(mounts, str(folder))
    later_ms = read_boottime_ms() + SILENT_MS
    assert watch.get_warning(began_ms + SILENT_MS - 1) is None
    assert "is not being served by 10.1.4.1" in watch.get_warning(later_ms).problem
    folder.mkdir()
    eventually(lambda: watch.get_warning(later_ms) is None)


def test_node_with_another_root_has_no_alarm() -> None:
    watch = SharedRootWatch("/dev/sda1 / ext4 rw 0 0\n10.1.4.1:/data /mnt nfs4 rw 0 0\n")
    assert watch.get_warning(read_boottime_ms() + 10 * SILENT_MS) is None
