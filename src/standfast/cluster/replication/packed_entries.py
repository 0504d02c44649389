"""Packs log entries into engine messages and compresses long ones, which are repetitive with many services.

A compressed entry is carried in a Barrier without an incarnation. Earlier releases would ignore it, so it is sent only
if every node in the view can read it.
"""

import zlib

from standfast.cluster.entry import ENTRY_BYTES_MAX, Barrier, Entry, decode, encode, get_encoding_protocol
from standfast.cluster.replication.releases import encode_for_protocol
from standfast.decoding import UnreadableError
from standfast.ids import Incarnation
from standfast.wire.protocol_versions import PACKED_SINCE

PACK_BYTES = 64 * 1024  # longer entries are compressed
PLAIN_BYTES_MAX = 1024 * 1024  # the message size limit of earlier releases
UNPACKED_BYTES_MAX = 128 * 1024 * 1024  # longest entry, before it is compressed
COMPRESSION = 1  # zlib level; higher levels are slower for little gain


def get_message_size_limit(protocol: int) -> int:
    """Return the message size limit of a protocol version."""
    return ENTRY_BYTES_MAX if protocol >= PACKED_SINCE else PLAIN_BYTES_MAX


def pack_entry(entry: Entry, protocol: int) -> bytes | None:
    """Return the message for an entry, or None if it exceeds the size limit of the protocol version."""
    payload = encode(entry, protocol)
    if len(payload) > PACK_BYTES and protocol >= PACKED_SINCE:
        if len(payload) > UNPACKED_BYTES_MAX:
            return None
        packed = zlib.compress(payload, COMPRESSION)
        payload = encode(Barrier(number=0, incarnation=Incarnation(""), packed=packed))
    elif len(payload) > PACK_BYTES:  # unused newer fields must not reduce what fits into a plain message
        payload = encode_for_protocol(entry, get_encoding_protocol(entry, protocol), lossless=True)
    return payload if len(payload) <= get_message_size_limit(protocol) else None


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
