"""Disks that are full, or will be: said with what stops, before it does."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cli.doctor.findings import Grade
from standfast.cli.doctor.node_checks import check_disk_space
from standfast.linux.disk_space import FilesystemUsage, measure_disk_usage
from standfast.wire.paths import paths_under

KB, GB = 1024, 1024**3


@pytest.mark.parametrize(
    ("size", "free", "free_files", "grade", "words"),
    [
        (800 * GB, 2 * GB, 9, Grade.OK, "enough free space"),
        (800 * GB, GB // 5, None, Grade.WARNING, "/run is almost full"),
        (
            800 * GB,
            900 * KB,
            9,
            Grade.ERROR,
            "/run is full, 900 of 838860800 KB are free: services cannot start on this node",
        ),
        (1024 * KB, 60 * KB, 9, Grade.OK, "enough free space"),
        (1024 * KB, 0, 9, Grade.ERROR, "/run is full"),
        (GB, GB, 0, Grade.ERROR, "/run has no free inodes: services cannot start on this node"),
    ],
)
def test_disk_without_room_is_reported(
    size: int, free: int, free_files: int | None, grade: Grade, words: str
) -> None:
    disk = FilesystemUsage(
        mount_point="/run",
        needs="services cannot start on this node",
        free_bytes=free,
        bytes=size,
        free_files=free_files,
    )
    (finding,) = check_disk_space([disk])
    assert (finding.grade, words in finding.what) == (grade, True)


def test_disks_of_a_database_are_measured_where_it_exists(tmp_path: Path) -> None:
    (tmp_path / "pg_wal").symlink_to("/dev/shm")
    disks = measure_disk_usage(paths_under(str(tmp_path)), {str(tmp_path): "db", "/dev/absent": "other"})
    assert "/dev/shm" in {disk.mount_point for disk in disks}
    for disk in disks:
        assert disk.needs.count('writes to the database "db" fail') == 1
        assert replace(disk, bytes=100 * 2**30, free_bytes=2 * 2**30).is_nearly_full


def test_each_disk_of_the_nodes_files_is_seen_once(tmp_path: object) -> None:
    (disk,) = measure_disk_usage(paths_under(f"{tmp_path}/not/there/yet"))
    assert f"{tmp_path}/".startswith(disk.mount_point)
    assert (disk.needs.count(";"), disk.bytes > 0) == (2, True)
