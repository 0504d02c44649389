"""Reads from the files where the WAL ends, so that a failover need not wait for the server of a stopped primary.

Source: the PostgreSQL sources, access/xlog_internal.h, access/xlogrecord.h and XLogSendPhysical in walsender.c.
"""

import struct

from standfast.agents.contract import OperationError
from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.timelines import parse_lsn
from standfast.agents.postgresql.wal_records import WalLayout, align_length, get_header_bytes

_PAGE_ADDRESS = struct.Struct("=8xQ")  # xlp_pageaddr; a recycled page has an earlier one
_REMAINDER = struct.Struct("=16xI")  # xlp_rem_len
_RECORD_LENGTH = struct.Struct("=I")  # xl_tot_len
_RECORD_HEADER_BYTES = 26  # XLogRecord and XLogRecordDataHeaderShort


def compute_record_end(start: int, length: int, layout: WalLayout) -> int:
    """Return the position after a record that is shorter than a page."""
    end = start + align_length(length)
    boundary = start - start % layout.page_bytes + layout.page_bytes
    if end <= boundary:
        return end
    return end + get_header_bytes(boundary, layout)


def locate_record_data(start: int, length: int, layout: WalLayout) -> list[tuple[int, int]]:
    """Return the position and length of each part of the data of a short record that refers to no block.

    There are two parts if the header of a page divides the data.
    """
    position = start + _RECORD_HEADER_BYTES
    boundary = start - start % layout.page_bytes + layout.page_bytes
    header_bytes = get_header_bytes(boundary, layout)
    if position >= boundary:
        return [(position + header_bytes, length)]
    if position + length <= boundary:
        return [(position, length)]
    return [(position, boundary - position), (boundary + header_bytes, position + length - boundary)]


def read_final_position(instance: Instance) -> int:
    """Return the end of the shutdown checkpoint of a primary, or 0 if it has not shut down cleanly."""
    control = instance.read_control_file()
    if not control.is_shut_down:
        return 0
    try:
        layout = WalLayout(*instance.read_wal_sizes())
    except OperationError:  # the start of the server reports the cause
        return 0
    length = _read_wal_field(instance, _RECORD_LENGTH, control.checkpoint, layout)
    return compute_record_end(control.checkpoint, length, layout) if 0 < length < layout.page_bytes else 0


def is_incomplete_record(instance: Instance, timeline: int, start: int, end: int) -> bool:
    """Return whether the received WAL between two positions is only the beginning of a record. Raises OperationError.

    A WAL sender divides records only at page boundaries, and each later page states how much of the record remains.
    """
    layout = WalLayout(*instance.read_wal_sizes())
    if start % layout.page_bytes == 0:
        start += get_header_bytes(start, layout)
    if end <= start or end % layout.page_bytes:
        return end <= start
    missing, page = _read_wal_field(instance, _RECORD_LENGTH, start, layout, timeline), start
    for page in range(start - start % layout.page_bytes + layout.page_bytes, end, layout.page_bytes):
        missing, start = missing - (page - start), page + get_header_bytes(page, layout)
    is_continued = page == start or _read_wal_field(instance, _REMAINDER, page, layout, timeline) == missing
    return is_continued and missing > end - start


def has_long_recovery(instance: Instance, limit_bytes: int) -> bool:
    """Return whether a primary has crashed with more than `limit_bytes` of WAL to replay."""
    values = _read_control_data(instance) if instance.read_control_file().is_in_production else None
    if values is None:
        return False
    layout, limit = (
        _parse_layout(values),
        parse_lsn(values["Latest checkpoint's REDO location"]) + limit_bytes,
    )
    page = limit - limit % layout.page_bytes
    return _read_wal_field(instance, _PAGE_ADDRESS, page, layout) == page


def _read_control_data(instance: Instance) -> dict[str, str] | None:
    try:
        return instance.read_control_data()
    except OperationError:  # the start of the server reports the cause
        return None


def _parse_layout(values: dict[str, str]) -> WalLayout:
    return WalLayout(int(values["Bytes per WAL segment"]), int(values["WAL block size"]))


def _read_wal_field(
    instance: Instance, field: struct.Struct, position: int, layout: WalLayout, timeline: int = 0
) -> int:
    """Return a number in the WAL, or 0 if its segment does not exist. The default timeline is the last checkpoint's."""
    high, low = divmod(position, 2**32)
    name = (
        f"{timeline or instance.read_control_file().timeline:08X}{high:08X}{low // layout.segment_bytes:08X}"
    )
    try:
        with (instance.data / "pg_wal" / name).open("rb") as segment:
            segment.seek(position % layout.segment_bytes)
            return int(field.unpack(segment.read(field.size))[0])
    except FileNotFoundError, struct.error:
        return 0
