"""Entries of the log as they go into the engine's messages: long ones are compressed, since thousands of services say much
the same.

A compressed entry travels in a Barrier that is nobody's. A node of an earlier release would pass over it, so that it is sent
only where everybody in the view can read it.
Pure.
"""

import zlib

from standfast.cluster.entry import ENTRY_BYTES_MAX, Barrier, Entry, decode, encode
from standfast.cluster.releases import PACKED_SINCE
from standfast.decoding import UnreadableError
from standfast.ids import Incarnation

PACK_BYTES = 64 * 1024  # what is longer is compressed
PLAIN_BYTES_MAX = 1024 * 1024  # as much as the engines of earlier releases take in one message
UNPACKED_BYTES_MAX = 128 * 1024 * 1024  # longest entry, before it is compressed
COMPRESSION = 1  # zlib's level: the next ones take longer for little


def bytes_max(protocol: int) -> int:
    """Return how long a message may be where everybody speaks this version."""
    return ENTRY_BYTES_MAX if protocol >= PACKED_SINCE else PLAIN_BYTES_MAX


def pack(entry: Entry, protocol: int) -> bytes | None:
    """Return the message for an entry, None for one that is too long for nodes that speak this version."""
    payload = encode(entry)
    if len(payload) > PACK_BYTES and protocol >= PACKED_SINCE:
        if len(payload) > UNPACKED_BYTES_MAX:
            return None
        packed = zlib.compress(payload, COMPRESSION)
        payload = encode(Barrier(number=0, incarnation=Incarnation(""), packed=packed))
    return payload if len(payload) <= bytes_max(protocol) else None


def unpack(payload: bytes) -> Entry:
    """Read the entry of a message; raises UnreadableError on what no version of ours wrote."""
    entry = decode(payload)
    if not isinstance(entry, Barrier) or not entry.packed:
        return entry
    unpacker = zlib.decompressobj()
    try:
        text = unpacker.decompress(entry.packed, UNPACKED_BYTES_MAX)
    except zlib.error as failure:
        raise UnreadableError(f"it cannot be unpacked: {failure}") from failure
    if not unpacker.eof:
        raise UnreadableError(f"it is cut off, or longer than {UNPACKED_BYTES_MAX} bytes")
    return decode(text, bytes_max=UNPACKED_BYTES_MAX)
