"""Seeds and rewinds of replicated PostgreSQL with WAL, tablespaces and data on volumes of their own."""

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.contract.agents.postgresql_archive import PlainArchive, await_archived, write_segments
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)

from standfast.wire.replica_agent import ReplicaState

pytestmark = MARKS


def mount_volume(path: Path) -> None:
    """Put a directory's contents on a file system of their own, with a lost+found as mkfs leaves it."""
    run_as_postgres("mkdir", "-p", path)
    old = path.rename(path.with_name("unmounted"))
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", path], check=True)
    subprocess.run(["cp", "-a", f"{old}/.", path], check=True)
    shutil.rmtree(old)
    (path / "lost+found").mkdir(mode=0o700)


def mount_wal(copy: Copy) -> None:
    mount_volume(copy.data / "pg_wal")


def mount_data_and_link_wal(copy: Copy) -> None:
    wal = copy.folder / "wal"
    if (copy.data / "pg_wal").exists():
        (copy.data / "pg_wal").rename(wal)
        run_as_postgres("ln", "-s", wal, copy.data / "pg_wal")
    copy.parameters["wal_directory"] = str(wal)
    mount_volume(wal)
    mount_volume(copy.data)


def describe_layout(copy: Copy) -> list[object]:
    return [copy.data.stat().st_dev, (copy.data / "pg_wal").stat().st_dev, (copy.data / "pg_wal").is_mount()]


@pytest.mark.parametrize("arrange", [mount_wal, mount_data_and_link_wal])
def test_volumes_stay_in_place(template: Path, arrange: Callable[[Copy], None]) -> None:
    archive = PlainArchive()

    def prepare(copy: Copy) -> None:
        archive.prepare(copy)
        arrange(copy)

    with open_copies(template, prepare=prepare, has_volumes=True) as (a, b):
        a.query(f"create tablespace s location '{a.shared_path}'", "alter table t set tablespace s")
        a.query("insert into t values (1)")
        assert not a.reach(ReplicaState.PRIMARY).problem
        b.reach(ReplicaState.EMPTY)
        b.follow(a)
        before = [describe_layout(copy) for copy in (a, b)]
        assert len({before[1][0], before[1][1], b.volume.stat().st_dev}) == 3
        for _ in range(2):  # the second one deletes the first one's previous data
            b.follow(a, discard=b.detach().data_id)
            b.await_rows("1")
        assert len([*b.volume.rglob("PG_*")]) == 2

        b.promote()
        archive.set_available(is_available=False)
        segments = write_segments(a, -1, -2)
        a.crash()
        b.query("insert into t values (2)")
        a.call("start")
        a.follow(b)
        assert a.states & {ReplicaState.SEEDING, ReplicaState.REWINDING} == {ReplicaState.REWINDING}
        a.await_rows("1 2")
        assert not [
            *a.folder.rglob("previous"),
            *a.volume.rglob("previous"),
        ]  # it has not copied the source's
        archive.set_available(is_available=True)
        await_archived(a, archive, segments)
        assert [describe_layout(copy) for copy in (a, b)] == before
        for copy in (a, b):
            assert [path.readlink() for path in copy.data.glob("pg_tblspc/*")] == [copy.shared_path]


def test_seed_leaves_the_files_of_other_data_alone(template: Path) -> None:
    with open_copies(template, has_volumes=True) as (a, b):
        a.query(f"create tablespace s location '{a.shared_path}'")
        (name,) = (path.name for path in a.volume.iterdir())
        run_as_postgres("mkdir", b.volume / name, b.folder / "wal", b.folder / "wal/archive_status")
        b.parameters["wal_directory"] = str(b.folder / "wal")
        b.give_order(source=a.node, may_rebuild=True)
        b.wait_for(lambda report: "holds the WAL of other data" in report.problem)
        (b.folder / "wal/archive_status").rmdir()
        b.wait_for(lambda report: "is a tablespace of other data" in report.problem)
        assert [path.name for path in b.volume.iterdir()] == [name]


def test_backup_without_its_tablespace_is_not_used_as_a_seed(template: Path) -> None:
    with open_copies(template, has_volumes=True) as (a, b):
        a.query(f"create tablespace s location '{a.shared_path}'", "alter table t set tablespace s")
        a.query("insert into t values (1)")
        options = ("-Ft", "-Xfetch", "-cfast", "--no-sync", "-h", a.folder, "-p15432")
        a.run_as_node(f"{BINDIR}/pg_basebackup", *options, "-D", a.folder / "backup")
        b.parameters["seed_command"] = f"tar -xf {a.folder}/backup/base.tar -C %p # %t"
        b.follow(a)
        b.await_rows("1")


def test_mount_point_in_a_directory_of_root_gets_a_work_directory(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.call("stop")
        (data := b.folder / "mnt/data").mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", data], check=True)
        b.parameters["directory"] = str(data)
        assert "install -d -o postgres" in b.call("start", 5)
        shutil.chown(data, "postgres")
        b.call("start")
        a.write_include("socket.conf", "unix_socket_directories = '.'\n")
        a.query("select pg_reload_conf()")
        a.wait_for(lambda _: "socket.conf" in (a.data / "standfast_config.json").read_text())
        b.follow(a)
        assert data.is_mount()
        assert data.with_name("data.standfast").owner() == "postgres"
