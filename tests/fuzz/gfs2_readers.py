"""What the storage report reads; part of `readers.py`."""

import struct

from hypothesis import strategies as st
from tests.fuzz.reader import Reader
from tests.fuzz.reading import plain

from standfast.linux.gfs2_disk import count_journals, read_lock_table
from standfast.linux.multipath import STATUS_BYTES_MAX, parse_path_states
from standfast.this_machine.lockspaces import LISTING_BYTES_MAX, parse_lockspace_listing

_BLOCKS = (
    struct.pack(">II28xI16xQ96x64s", 0x01161970, 1, 512, 129, b"c:data"),
    struct.pack(">240xQ4xHH16x6s", 130, 48, 6, b"jindex"),
    struct.pack(">II140xI", 0x01161970, 4, 5),
)


def _read_disk(data: bytes) -> object:
    def read(offset: int, length: int) -> bytes:
        return (bytes(65536) + data)[offset : offset + length].ljust(length, b"\0")

    return read_lock_table(read), count_journals(read)


GFS2_READERS = (
    Reader(
        name="the paths of multipath disks",
        writer="`dmsetup`",
        bytes_max=STATUS_BYTES_MAX,
        depth="–",
        sound=st.just(b"db: 0 8 multipath 2 0 0 0 1 1 A 0 2 2 8:0 A 0 0 1 8:16 F 1 0 1 \n"),
        read=plain(lambda data: parse_path_states(data.decode(errors="replace"))),
        is_cut_before=True,
    ),
    Reader(
        name="a block of GFS2 metadata",
        writer="any machine with access to the disk",
        bytes_max=65536,
        depth="–",
        sound=st.just(b"".join(block.ljust(512, b"\0") for block in _BLOCKS)),
        read=plain(_read_disk),
        is_cut_before=True,
    ),
    Reader(
        name="the list of lockspaces",
        writer="`dlm_tool`",
        bytes_max=LISTING_BYTES_MAX,
        depth="–",
        sound=st.just(b"name          data\nmembers       1 2 \nnew status    wait fencing\n"),
        read=plain(lambda data: parse_lockspace_listing(data.decode(errors="replace"))),
        is_cut_before=True,
    ),
)
