"""A file with a spare: what is written to it needs no room on the disk, and is there whole or not at all."""

from pathlib import Path

import pytest

from standfast.cluster.replication.epoch import Epoch
from standfast.linux.files import replace_by_spare
from standfast.node.files.boot_and_epoch import read_epoch, reserve_epoch_space, write_epoch


def on_disk(folder: Path) -> set[tuple[int, int]]:
    """Which files there are, by their inodes, and how long each is."""
    return {(path.stat().st_ino, path.stat().st_size) for path in folder.iterdir()}


def test_epochs_after_the_first_one_are_written_into_room_that_is_there(tmp_path: Path) -> None:
    epoch = tmp_path / "epoch"
    write_epoch(epoch, Epoch(number=1, view=1))
    before = on_disk(tmp_path)
    write_epoch(epoch, Epoch(number=2**63, view=2**63))
    write_epoch(epoch, Epoch(number=3, view=4))
    assert (len(before), on_disk(tmp_path)) == (2, before)
    assert read_epoch(epoch) == Epoch(number=3, view=4)


def test_daemon_takes_the_room_for_the_next_epoch_when_it_starts(tmp_path: Path) -> None:
    epoch = tmp_path / "epoch"
    epoch.write_text("41 9\n")  # as an earlier release has left it
    reserve_epoch_space(epoch)
    before = {inode for inode, _ in on_disk(tmp_path)}
    write_epoch(epoch, Epoch(number=42, view=10))
    assert {inode for inode, _ in on_disk(tmp_path)} == before
    assert read_epoch(epoch) == Epoch(number=42, view=10)


def test_file_stays_as_it_was_when_its_spare_cannot_be_written(tmp_path: Path) -> None:
    replace_by_spare(tmp_path / "file", b"one")
    (tmp_path / ".file.spare").unlink()
    (tmp_path / ".file.spare").mkdir()
    with pytest.raises(IsADirectoryError):
        replace_by_spare(tmp_path / "file", b"two")
    assert (tmp_path / "file").read_bytes() == b"one"


def test_spare_that_a_full_disk_has_cut_short_is_made_whole(tmp_path: Path) -> None:
    epoch = tmp_path / "epoch"
    write_epoch(epoch, Epoch(number=1, view=1))
    (tmp_path / ".epoch.spare").write_text("")
    reserve_epoch_space(epoch)
    assert {size for _, size in on_disk(tmp_path)} == {64}
