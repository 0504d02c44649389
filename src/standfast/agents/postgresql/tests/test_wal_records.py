"""The end of generated WAL, whole and damaged. tests/postgresql/open_work.py compares it with real servers."""

import random
import struct

import pytest

from standfast.agents.postgresql.crc32c import compute_crc32c
from standfast.agents.postgresql.wal_records import Chain, WalLayout, WalReader

PAGE, SEGMENT = 256, 2048
LAYOUT = WalLayout(SEGMENT, PAGE)
SEEDS = range(40)


class WalWriter:
    """Appends records as a primary does. `ends` has the position before the first record and after each one."""

    def __init__(self, seed, base=8 * SEGMENT, magic=0xD110):
        self.magic = magic
        self.chance, self.base = random.Random(seed), base
        self.content, self.previous, self.ends = bytearray(), base - 64, [base]
        self.checked = []  # each byte that belongs to a record
        for _ in range(self.chance.randint(2, 30)):
            if self.chance.random() < 0.1:
                self.append_switch()
            else:
                self.append_record(self.chance.randint(0, self.chance.choice((40, PAGE, 2 * SEGMENT))))

    def append_record(self, data_bytes, kind=0, manager=10, first_flags=0):
        self._begin_page(first_flags, 0)
        data = self.chance.randbytes(data_bytes)
        header = struct.pack("=IIQBB2x", 24 + data_bytes, 7, self.previous, kind, manager)
        record = header + struct.pack("=I", compute_crc32c(data + header)) + data
        self.previous = self.base + len(self.content)
        for index, byte in enumerate(record):
            self._begin_page(1, len(record) - index)
            self.checked.append(len(self.content))
            self.content.append(byte)
        self.content += bytes(-len(self.content) % 8)
        self.ends.append(self.base + len(self.content))

    def append_switch(self):
        self.append_record(0, kind=0x40, manager=0)
        self.content += bytes(-len(self.content) % SEGMENT)
        self.ends[-1] = self.base + len(self.content)

    def _begin_page(self, flags, remaining):
        if len(self.content) % PAGE == 0:
            is_long = len(self.content) % SEGMENT == 0
            header = struct.pack(
                "=HHIQI", self.magic, flags | 2 * is_long, 1, self.base + len(self.content), remaining
            )
            self.content += header.ljust(40 if is_long else 24, b"\0")

    def find_last_end(self, offset):
        """Return the end of the last record that has no byte from this offset on."""
        first_lost = next((index for index in self.checked if index >= offset), len(self.content))
        return max(end for end in self.ends if end <= self.base + first_lost)

    def open_reader(self):
        content = bytes(self.content + bytes(-len(self.content) % SEGMENT))
        return WalReader(lambda address: content[address - self.base :][:PAGE], LAYOUT)

    def read_end(self, start=0):
        empty = Chain(start or self.base, start or self.base)
        return [empty, *self.open_reader().extend_chain(empty)][-1].end


@pytest.mark.parametrize("seed", SEEDS)
def test_every_record_is_found(seed):
    wal = WalWriter(seed)
    assert [chain.end for chain in wal.open_reader().extend_chain(Chain(wal.base, wal.base))] == wal.ends[1:]


@pytest.mark.parametrize("seed", SEEDS)
def test_wal_ends_before_a_record_with_any_changed_byte(seed):
    wal = WalWriter(seed)
    offset = wal.chance.choice(wal.checked)
    wal.content[offset] ^= 1 << wal.chance.randrange(8)
    assert wal.read_end() == wal.find_last_end(offset)


@pytest.mark.parametrize("seed", SEEDS)
def test_wal_ends_before_a_record_whose_later_pages_are_missing(seed):
    wal = WalWriter(seed)
    offset = wal.chance.choice(wal.checked) // PAGE * PAGE
    expected = wal.find_last_end(offset)
    del wal.content[offset:]
    assert wal.read_end() == expected


@pytest.mark.parametrize("seed", SEEDS)
def test_old_records_in_a_recycled_segment_do_not_count(seed):
    wal, old = WalWriter(seed), WalWriter(seed, base=SEGMENT)  # their records begin at the same offsets
    end = wal.chance.choice(wal.ends[1:])
    wal.content[end - wal.base :] = old.content[end - wal.base :]
    assert wal.read_end() == end


@pytest.mark.parametrize("seed", SEEDS)
def test_reading_can_begin_before_any_segment_that_a_replay_has_opened(seed):
    wal = WalWriter(seed)
    opened = wal.chance.randrange(wal.base, wal.ends[-1] + 1, SEGMENT)
    start = wal.open_reader().find_record_before(opened, wal.base)
    assert start in wal.ends
    assert start < opened or start == wal.base
    assert wal.read_end(start) == wal.ends[-1]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("magic", "flag"), [(0xD110, 8), (0xD118, 8 | 4), (0xD122, 4)], ids=["15", "18", "19"]
)
def test_record_that_a_crashed_primary_has_abandoned_is_skipped(seed, magic, flag):
    wal = WalWriter(seed, magic=magic)
    previous, first_page_end = wal.previous, len(wal.content) // PAGE * PAGE + PAGE
    wal.append_record(3 * PAGE)
    del wal.content[first_page_end + wal.chance.choice((0, PAGE)) :]
    wal.previous = previous
    wal.append_record(16, kind=0xD0, manager=0, first_flags=flag)
    assert wal.read_end() == wal.ends[-1]


def test_wal_of_an_untested_version_is_not_read():
    wal = WalWriter(1, magic=0xD123)
    assert wal.read_end() == wal.base


@pytest.mark.parametrize("seed", SEEDS)
def test_only_a_later_record_shows_that_wal_continues_behind_its_end(seed):
    wal = WalWriter(seed)
    end = wal.ends[-1]
    wal.append_record(3 * PAGE)
    complete = wal.content[:]
    del wal.content[len(wal.content) // PAGE * PAGE - PAGE :]
    assert wal.open_reader().find_page_after(end) == 0
    wal.content = complete
    wal.append_record(0)
    assert end < wal.open_reader().find_page_after(end) < wal.ends[-1]
