"""The disk checks on a real file system that is frozen or full."""

import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from threading import Thread

import pytest

from standfast.agents.postgresql.progress import DEFAULT_TIMEOUT_S
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, load_config
from standfast.linux.disk_space import HUNG_S, measure_disk_usage
from standfast.node.daemon.health.disk_watch import STALLED_S, DiskHealthMonitor
from standfast.wire.health import Check
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.skipif(
    not os.access("/dev/loop-control", os.W_OK), reason="needs root and loop devices"
)
DATABASE = """<clone primaries="1" replication="degrade"><service name="db">
<postgresql-replica name="db" directory="/srv/db" {}/></service></clone>"""


def run(*words: str | Path) -> None:
    subprocess.run(words, check=True)


def test_ext4_is_full_when_only_its_own_reserve_is_free(tmp_path: Path) -> None:
    paths = paths_under(str(tmp_path))
    Path(paths.state_dir).mkdir(parents=True)
    run("mkfs.ext4", "-q", tmp_path / "disk", "128M")
    with ExitStack() as cleanup:
        run("mount", "-o", "loop", tmp_path / "disk", paths.state_dir)
        cleanup.callback(run, "umount", "--lazy", paths.state_dir)
        with Path(paths.state_dir, "ballast").open("wb") as file, pytest.raises(OSError, match="No space"):
            os.posix_fallocate(file.fileno(), 0, 2**30)
        assert [disk.mount_point for disk in measure_disk_usage(paths) if disk.is_full] == [paths.state_dir]
        watch = DiskHealthMonitor(paths, has_corosync=False)
        watch.run_once()
        assert any(warning.blocks_store for _, warning in watch.list_warnings(time.monotonic()))


@pytest.mark.parametrize(
    ("services", "hung_s"),
    [("", HUNG_S), (DATABASE.format(""), DEFAULT_TIMEOUT_S), (DATABASE.format('stall_timeout="120"'), 120)],
    ids=["no database", "default stall_timeout", "long stall_timeout"],
)
def test_frozen_disk_is_reported_until_it_is_thawed(tmp_path: Path, services: str, hung_s: int) -> None:
    paths = paths_under(str(tmp_path))
    Path(paths.state_dir).mkdir(parents=True)
    run("mkfs.ext4", "-q", tmp_path / "disk", "16M")
    watch = DiskHealthMonitor(paths, has_corosync=False)
    watch.follow_configuration(load_config(services, EMPTY_NODES).cluster)
    writer = Thread(target=watch.run_once)

    def is_hung() -> bool:
        return any("hanging" in one.problem for _, one in watch.list_warnings(time.monotonic() + hung_s))

    with ExitStack() as cleanup:
        run("mount", "-o", "loop", tmp_path / "disk", paths.state_dir)
        cleanup.callback(run, "umount", "--lazy", paths.state_dir)
        run("fsfreeze", "--freeze", paths.state_dir)
        cleanup.callback(run, "fsfreeze", "--unfreeze", paths.state_dir)
        writer.start()
        writer.join(1)
        assert is_hung()
        assert [check for check, _ in watch.list_warnings(time.monotonic() + STALLED_S)] == [Check.DISK_SLOW]
        assert [check for check, _ in watch.list_warnings(time.monotonic() + hung_s - 8)] == [Check.DISK_SLOW]
        assert list(watch.list_warnings(time.monotonic())) == []
    writer.join()
    assert not is_hung()
