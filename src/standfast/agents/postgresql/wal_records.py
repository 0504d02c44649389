"""Follows the chain of WAL records with the rules of PostgreSQL's recovery, to find where a replay ends.

A record counts only if all of this holds:

- Each of its pages has a header with that page's own address. A recycled segment has the addresses of its last use.
- Each page that continues it says so, and states the right remaining length. That is missing after a crash in mid-record.
- It points back to the previous record. A standby writes partial pages, so an intact old record can follow the last one.
- Its checksum is right. A power loss can leave any sector of the unflushed WAL unwritten.

A segment switch extends to the end of its segment, whether or not the next file exists.

Pure. Source: the PostgreSQL sources, access/xlog_internal.h, access/xlogrecord.h and XLogDecodeNextRecord in xlogreader.c.
"""

import struct
from collections.abc import Callable, Iterator

from msgspec import Struct

from standfast.agents.postgresql.crc32c import compute_crc32c
from standfast.wire.postgresql_formats import OVERWRITE_FLAGS

RECORD_BYTES_MAX = 2**30  # PostgreSQL cannot read a longer record

_PAGE_HEADER = struct.Struct("=HH4xQI")  # xlp_magic, xlp_info, xlp_pageaddr and xlp_rem_len
_RECORD_HEADER = struct.Struct("=I4xQBB2xI")  # xl_tot_len, xl_prev, xl_info, xl_rmid and xl_crc
_RECORD_LENGTH = struct.Struct("=I")
_CHECKED_HEADER_BYTES = 20  # of a record; the checksum covers its data, and then its header up to xl_crc
_CONTINUES, _IS_LONG = 0x1, 0x2  # in xlp_info
_XLOG_MANAGER, _SWITCH, _KIND_MASK = 0, 0x40, 0xF0  # xl_rmid and xl_info of a segment switch
_SHORT_HEADER_BYTES, _LONG_HEADER_BYTES = 24, 40  # of a page; the first one of a segment has the long form
_ALIGNMENT = 8


class WalLayout(Struct, frozen=True):
    """The sizes of a WAL segment and of its pages."""

    segment_bytes: int
    page_bytes: int


class Chain(Struct, frozen=True):
    """Consecutive valid records."""

    start: int
    end: int  # after the last record, as pg_last_wal_replay_lsn() gives it
    last: int = 0  # where the last record begins, or 0 if there is none yet


class _Page(Struct, frozen=True):
    address: int
    content: bytes
    flags: int
    header_bytes: int
    remaining: int  # of a record that has begun on an earlier page
    abandons_record: bool  # it begins with a new record in place of that remainder


class WalReader:
    """Reads the WAL of one history. `read_page` returns the page at an address, or less if there is none."""

    def __init__(self, read_page: Callable[[int], bytes], layout: WalLayout) -> None:
        self._read_page, self._layout = read_page, layout
        self._page: _Page | None = None
        self.awaited = 0  # the address of the last page that was asked for

    def extend_chain(self, chain: Chain) -> Iterator[Chain]:
        """Yield the chain after each further valid record."""
        while longer := self._append_record(chain):
            yield (chain := longer)

    def find_record_before(self, limit: int, oldest: int) -> int:
        """Return the first record of the last page before `limit` in which one begins, but at least `oldest`.

        `limit` is a page boundary. Only the page's header is checked, so the caller must know the WAL to be valid there.
        """
        pages = range(limit - self._layout.page_bytes, oldest, -self._layout.page_bytes)
        return next(filter(None, map(self._find_first_record, pages)), oldest)

    def find_page_after(self, position: int) -> int:
        """Return where the data begin in a later page that has a record of its own, or 0. One segment is searched."""
        size = self._layout.page_bytes
        first = position - position % size + size
        pages = range(first, first + self._layout.segment_bytes, size)
        found = next(filter(self._find_first_record, pages), 0)
        return found and found + get_header_bytes(found, self._layout)

    def _find_first_record(self, address: int) -> int:
        """Return the end of the record before the first one that begins in a page, or 0 if none begins there."""
        if (page := self._load_page(address)) is None:
            return 0
        if not page.flags & _CONTINUES:
            return address
        offset = page.header_bytes + align_length(page.remaining)
        return address + offset if offset < self._layout.page_bytes else 0

    def _load_page(self, address: int) -> _Page | None:
        """Return a page, or None unless its header is valid."""
        self.awaited = address
        if self._page and self._page.address == address:
            return self._page
        content = self._read_page(address)
        if len(content) != self._layout.page_bytes:
            return None
        magic, flags, stated_address, remaining = _PAGE_HEADER.unpack_from(content)
        is_first = address % self._layout.segment_bytes == 0
        if (overwrites := OVERWRITE_FLAGS.get(magic)) is None or stated_address != address:
            return None
        if flags >= 2 * overwrites or bool(flags & _IS_LONG) != is_first:
            return None
        header_bytes = get_header_bytes(address, self._layout)
        self._page = _Page(address, content, flags, header_bytes, remaining, bool(flags & overwrites))
        return self._page

    def _append_record(self, chain: Chain) -> Chain | None:
        if (found := self._assemble_record(chain.end)) is None:
            return None
        start, end, record = found
        _, previous, kind, manager, checksum = _RECORD_HEADER.unpack_from(record)
        is_linked = previous == chain.last if chain.last else previous < start
        covered = record[_RECORD_HEADER.size :] + record[:_CHECKED_HEADER_BYTES]
        if not is_linked or compute_crc32c(covered) != checksum:
            return None
        if manager == _XLOG_MANAGER and kind & _KIND_MASK == _SWITCH:
            end += -end % self._layout.segment_bytes
        return Chain(chain.start, end, start)

    def _assemble_record(self, position: int) -> tuple[int, int, bytes] | None:
        """Return the start, the end and the bytes of the record that follows a position, or None if it is incomplete."""
        size = self._layout.page_bytes
        page = self._load_page(position - position % size)
        parts, start, missing = list[bytes](), 0, 0
        while page:
            offset = max(position - page.address, page.header_bytes)
            # A primary that has crashed in mid-record abandons that record, and begins the next page with another.
            if not parts or page.abandons_record:
                if offset + _RECORD_LENGTH.size > size or (
                    offset == page.header_bytes and page.flags & _CONTINUES
                ):
                    return None
                parts, start = [], page.address + offset
                (missing,) = _RECORD_LENGTH.unpack_from(page.content, offset)
                if not _RECORD_HEADER.size <= missing <= RECORD_BYTES_MAX:
                    return None
            elif not page.flags & _CONTINUES or page.remaining != missing:
                return None
            parts.append(page.content[offset : offset + missing])
            if offset + missing <= size:
                return start, page.address + offset + align_length(missing), b"".join(parts)
            missing -= size - offset
            page = self._load_page(page.address + size)
        return None


def get_header_bytes(page: int, layout: WalLayout) -> int:
    """Return the size of the header of the page at an address."""
    return _SHORT_HEADER_BYTES if page % layout.segment_bytes else _LONG_HEADER_BYTES


def align_length(length: int) -> int:
    """Return a record's length with the padding that follows it."""
    return length + -length % _ALIGNMENT
