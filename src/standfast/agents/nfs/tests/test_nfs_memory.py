"""What an NFS server keeps on its service's file system."""

from pathlib import Path

import pytest

from standfast.agents.contract import OperationError
from standfast.agents.nfs.nfs_memory import NAME, assign_export_id, load_server_identity


def test_server_has_the_same_name_wherever_its_memory_is(tmp_path: Path) -> None:
    identity = load_server_identity(tmp_path / "one").identity
    (tmp_path / "one").rename(tmp_path / "two")
    assert load_server_identity(tmp_path / "two").identity == identity
    assert load_server_identity(tmp_path / "one").identity != identity


def test_directory_keeps_its_number_whatever_becomes_of_the_others(tmp_path: Path) -> None:
    identity = load_server_identity(tmp_path).identity
    assert [assign_export_id(tmp_path, path) for path in ("/b", "/a", "/b", "/c", "/a")] == [1, 2, 1, 3, 2]
    assert load_server_identity(tmp_path).identity == identity


def test_unreadable_state_is_reset(tmp_path: Path) -> None:
    (tmp_path / NAME).write_text("{")
    assert assign_export_id(tmp_path, "/a") == 1


def test_memory_that_cannot_be_written_is_reported() -> None:
    with pytest.raises(OperationError, match="/proc/none: No such file or directory"):
        load_server_identity(Path("/proc/none"))
