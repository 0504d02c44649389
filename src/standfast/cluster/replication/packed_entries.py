"""Packs log entries into engine messages and compresses long ones, which are repetitive with many services.

A compressed entry is carried in a Barrier without an incarnation.
"""

import zlib

from standfast.cluster.entry import ENTRY_BYTES_MAX, Barrier, Entry, decode, encode
from standfast.decoding import UnreadableError
from standfast.ids import Incarnation
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

PACK_BYTES = 64 * 1024  # longer entries are compressed
UNPACKED_BYTES_MAX = 128 * 1024 * 1024  # longest entry, before it is compressed
COMPRESSION = 1  # zlib level; higher levels are slower for little gain


def pack_entry(entry: Entry, protocol: int = PROTOCOL_VERSION_MIN) -> bytes | None:
    """Return the message for an entry, or None if it exceeds the size limit. `protocol` is as for `encode`."""
    payload = encode(entry, protocol)
    if len(payload) > PACK_BYTES:
        if len(payload) > UNPACKED_BYTES_MAX:
            return None
        packed = zlib.compress(payload, COMPRESSION)
        payload = encode(Barrier(number=0, incarnation=Incarnation(""), packed=packed))
    return payload if len(payload) <= ENTRY_BYTES_MAX else None


def unpack_entry(payload: bytes) -> Entry:
    """Decode a message, decompressing it if necessary. Raises UnreadableError if it is not a valid entry."""
    entry = decode(payload)
    if not isinstance(entry, Barrier) or not entry.packed:
        return entry
    unpacker = zlib.decompressobj()
    try:
        text = unpacker.decompress(entry.packed, UNPACKED_BYTES_MAX)
    except zlib.error as failure:
        raise UnreadableError(f"it cannot be unpacked: {failure}") from failure
    if not unpacker.eof:
        raise UnreadableError(f"it is truncated or longer than {UNPACKED_BYTES_MAX} bytes")
    return decode(text, bytes_max=UNPACKED_BYTES_MAX)
