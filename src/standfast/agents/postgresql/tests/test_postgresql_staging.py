"""The exchange of a copy's data with a stage, killed at every change of the file system."""

import os
import pwd
import sys
import tempfile
from itertools import count
from pathlib import Path

import pytest

from standfast.agents.contract import OperationError
from standfast.agents.postgresql import layout, staging, wal_spool
from standfast.agents.postgresql.instance import Instance

SEGMENT = "000000010000000000000001"
KILLED = 9


def write_data(data: Path, wal: Path, tablespace: Path, text: str) -> None:
    files = (data / "global/pg_control", data / "base/1", wal / SEGMENT, tablespace / "PG_15_1/2")
    for path in files:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text.ljust(512))
    (data / "PG_VERSION").write_text("15")
    (data / "pg_tblspc").mkdir()
    (data / "pg_tblspc/7").symlink_to(tablespace)
    (wal / "archive_status").mkdir()
    if wal != data / "pg_wal":
        (data / "pg_wal").symlink_to(wal)


def read_data(data: Path) -> set[str]:
    names = ("global/pg_control", "base/1", f"pg_wal/{SEGMENT}", "pg_tblspc/7/PG_15_1/2")
    return {(data / name).read_text().strip() for name in names}


def create_copy(directory: Path, *, has_wal_volume: bool) -> Instance:
    """Return a copy with an unarchived segment, and a stage whose WAL is in its data directory."""
    user = pwd.getpwuid(os.getuid()).pw_name
    instance = Instance({"OCF_RESKEY_directory": f"{directory}/data", "OCF_RESKEY_user": user})
    instance.work.mkdir(parents=True)
    wal = directory / "wal" if has_wal_volume else instance.data / "pg_wal"
    write_data(instance.data, wal, directory / "space", "old")
    (wal / f"archive_status/{SEGMENT}.ready").touch()
    stage = layout.locate_stage(instance, "seed")
    write_data(stage, stage / "pg_wal", staging.create_part(instance, directory / "space", "seed"), "new")
    return instance


def activate_until(instance: Instance, changes: int) -> bool:
    """Activate the stage in a process that dies before a further change, and return whether it has finished."""
    if (pid := os.fork()) == 0:
        numbers, status = count(), 1
        events = {"os.rename", "os.symlink", "os.link", "os.remove", "os.rmdir", "os.mkdir"}
        sys.addaudithook(lambda event, _: event in events and next(numbers) == changes and os._exit(KILLED))
        try:
            staging.activate(instance, "seed")
            status = 0
        finally:
            os._exit(status)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert status in {0, KILLED}
    return status == 0


@pytest.fixture(name="memory")
def _memory():
    """A directory on which fsync costs nothing."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


@pytest.mark.computing
@pytest.mark.parametrize("has_wal_volume", [False, True])
def test_activation_survives_a_kill_at_any_point(memory, has_wal_volume):
    for changes in count():
        instance = create_copy(memory / str(changes), has_wal_volume=has_wal_volume)
        has_finished = activate_until(instance, changes)
        if instance.read_control_file().identity:
            assert read_data(instance.data) in ({"old"}, {"new"})

        staging.activate(instance, "seed")
        wal_spool.attach_spool(instance)

        assert read_data(instance.data) == {"new"}
        assert read_data(layout.locate_stage(instance, "previous")) == {"old"}
        assert (instance.data / "pg_wal").is_symlink() == has_wal_volume
        assert (instance.data / "pg_tblspc/7").readlink() == instance.data.with_name("space")
        assert (wal_spool.locate_spool(instance) / SEGMENT).read_text().strip() == "old"
        assert list(wal_spool.list_status(wal_spool.locate_spool(instance), "ready")) == [SEGMENT]
        if has_finished:
            break
    assert changes > 20


@pytest.mark.parametrize("has_wal_volume", [False, True])
def test_stage_that_was_set_aside_can_return_and_a_discarded_one_leaves_nothing(memory, has_wal_volume):
    instance = create_copy(memory, has_wal_volume=has_wal_volume)
    staging.activate(instance, "seed")
    staging.activate(instance, "previous", "unwanted")
    staging.discard_stage(instance, "unwanted")
    assert read_data(instance.data) == {"old"}
    assert not [path for path in memory.rglob("*") if path.is_file() and path.read_text().startswith("new")]


def test_existing_stage_is_never_overwritten(memory):
    instance = create_copy(memory, has_wal_volume=True)
    with pytest.raises(OperationError, match="already exists"):
        staging.set_aside(instance, "seed")
    assert read_data(instance.data) == {"old"}
