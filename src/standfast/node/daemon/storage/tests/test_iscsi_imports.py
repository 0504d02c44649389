"""A removed import keeps its session while quorum or fencing depends on it."""

from pathlib import Path

from standfast.conf.fencing.tests.test_self_fencing_settings import DISK, load_config
from standfast.node.daemon.storage.iscsi_imports import explain_needed_disk


def test_quorum_and_fence_disks_are_found_through_links_and_partitions(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to("sdb1")

    def explain(disk: str, enabled: int = 1) -> str:
        cluster = load_config(DISK, 3, f'<quorumd enabled="{enabled}" device="{tmp_path}/link"/>').cluster
        return explain_needed_disk([disk], cluster, str(tmp_path)).text

    assert explain("/dev/sdb").startswith("quorum disk")
    assert explain("/dev/sdc").startswith("fence disk /dev/sdc")
    assert explain("/dev/sdd") == explain("/dev/sdb", enabled=0) == ""
