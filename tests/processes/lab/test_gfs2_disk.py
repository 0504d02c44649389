"""Journals are sized so that the real mkfs.gfs2 accepts them, and are counted correctly."""

import itertools
import os
import subprocess

import pytest
from tests.support.shared_disks import needs_shared_disks
from tests.support.waiting import eventually

from standfast.cli.storage.create import DATA_MIB_MIN
from standfast.lab.shared_disk import SharedDisk
from standfast.linux.gfs2_disk import count_journals, read_lock_table
from standfast.this_machine.lockspaces import JournalReader
from standfast.wire.gfs2_journals import JOURNAL_MIB_MIN, choose_journal_mib


@pytest.mark.parametrize(("journals", "block_size"), [(1, 4096), (2, 4096), (3, 4096), (9, 1024)])
def test_smallest_accepted_disk_can_be_formatted(tmp_path, journals, block_size):
    size = (DATA_MIB_MIN + 2 * JOURNAL_MIB_MIN * journals - 4) << 20  # LVM takes one extent
    with (tmp_path / "disk").open("w+b") as disk:

        def read(offset, length):
            return os.pread(disk.fileno(), length, offset)

        disk.truncate(size)
        assert (read_lock_table(read), count_journals(read)) == ("", 0)
        options = f"-OqK -t c:data -b {block_size} -j {journals} -J {choose_journal_mib(size, journals)}"
        subprocess.run(("mkfs.gfs2", *options.split(), disk.name), check=True)
        assert (read_lock_table(read), count_journals(read)) == ("c:data", journals)
        disk.truncate(0)


@needs_shared_disks
def test_reader_reports_a_hung_disk_without_blocking(tmp_path):
    with SharedDisk(tmp_path, ("a", "b"), size=64 << 20) as disk:
        subprocess.run(("mkfs.gfs2", "-OqK", "-tc:hung", "-j2", "-J8", disk.devices["a"]), check=True)
        disk.hang("b")
        reader, clock = JournalReader(disk.devices["b"]), itertools.count()
        eventually(lambda: reader.poll(next(clock)) or "does not respond" in reader.problem, within_s=90)
        disk.recover("b")
        eventually(
            lambda: reader.poll(next(clock)) or (reader.journals, reader.problem) == (2, ""), within_s=90
        )
        child, reader = reader.child, None
        child.wait(90)
