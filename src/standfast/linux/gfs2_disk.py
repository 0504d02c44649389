"""Reads the lock table and the number of journals of a GFS2 file system from its disk, without taking a cluster lock.

As a program, it prints the number of journals on the given device at intervals. Source: linux/gfs2_ondisk.h.
"""

import os
import select
import struct
import sys
from collections.abc import Callable

from standfast.linux.block_device import DirectDisk, DiskError

INTERVAL_S = 30.0
READING, UNREADABLE = b"reading", b"unreadable"

_MAGIC, _SUPERBLOCK_TYPE, _INODE_TYPE = 0x01161970, 1, 4
_SUPERBLOCK_OFFSET = 64 * 1024
_SUPERBLOCK = struct.Struct(">II28xI16xQ96x64s")  # magic, type, block size, master directory, lock table
_LOCK_PROTOCOL = struct.Struct(">II88x64s")  # magic, type, lock protocol
_INODE = struct.Struct(">II140xI80x")  # magic, type, number of directory entries
_ENTRY = struct.Struct(">8xQ4xHH16x")  # block, record length, name length


def read_lock_table(read: Callable[[int, int], bytes]) -> str:
    """Return CLUSTER:NAME, or "" if the data is not a GFS2. `read` takes an offset and a length."""
    magic, kind, _, _, table = _SUPERBLOCK.unpack(read(_SUPERBLOCK_OFFSET, _SUPERBLOCK.size))
    is_gfs2 = (magic, kind) == (_MAGIC, _SUPERBLOCK_TYPE)
    return str(table.partition(b"\0")[0], errors="replace") if is_gfs2 else ""


def read_lock_protocol(read: Callable[[int, int], bytes]) -> str:
    """Return lock_dlm or lock_nolock, or "" if the data is not a GFS2."""
    magic, kind, name = _LOCK_PROTOCOL.unpack(read(_SUPERBLOCK_OFFSET, _LOCK_PROTOCOL.size))
    return (
        str(name.partition(b"\0")[0], errors="replace") if (magic, kind) == (_MAGIC, _SUPERBLOCK_TYPE) else ""
    )


def count_journals(read: Callable[[int, int], bytes]) -> int:
    """Return the number of journals, or 0 if the data is not an intact GFS2."""
    try:
        magic, kind, block_size, master, _ = _SUPERBLOCK.unpack(read(_SUPERBLOCK_OFFSET, _SUPERBLOCK.size))
        if (magic, kind) != (_MAGIC, _SUPERBLOCK_TYPE) or not 512 <= block_size <= 65536:
            return 0
        index = _find_entry(read(master * block_size, block_size), b"jindex")
        magic, kind, entries = _INODE.unpack(read(index * block_size, _INODE.size))
    except struct.error, OverflowError:
        return 0
    return max(0, int(entries) - 2) if (magic, kind) == (_MAGIC, _INODE_TYPE) else 0  # without . and ..


def _find_entry(directory: bytes, name: bytes) -> int:
    """Return the block of an entry in a directory that fits into its inode. Raises struct.error if there is none."""
    offset = _INODE.size
    while True:
        block, record_length, name_length = _ENTRY.unpack_from(directory, offset)
        if directory[offset + _ENTRY.size :][:name_length] == name:
            return int(block)
        offset += max(record_length, _ENTRY.size)


def _report_journals(device: str) -> None:
    """Announce each read and print its result, until standard input is closed. The device is closed between reads."""
    while True:
        os.write(1, READING + b"\n")
        try:
            with DirectDisk(device) as disk:
                result = b"%d" % count_journals(disk.read)
        except DiskError, OSError:
            result = UNREADABLE
        os.write(1, result + b"\n")
        if select.select([0], [], [], INTERVAL_S)[0]:
            return


if __name__ == "__main__":
    _report_journals(sys.argv[1])
