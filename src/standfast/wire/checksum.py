"""The checksum of a state file that holds one JSON object.

It is the object's last member, and covers all bytes before it. Earlier releases ignore it, and omit it when they rewrite
the file, so a file without one is accepted. A truncated file is not valid JSON.
"""

from binascii import crc32

from msgspec import Struct, json

from standfast.decoding import UnreadableError

_KEY = b'"crc32":"'
_TRAILER_BYTES = len(_KEY + b'00000000"}')


def encode_with_checksum(record: Struct) -> bytes:
    """Encode a record as a JSON object that ends with its checksum."""
    data = json.encode(record)
    return _append_trailer(b"{" if data == b"{}" else data[:-1] + b",")


def verify_checksum(data: bytes) -> None:
    """Raise UnreadableError if a file has a checksum that does not match its content."""
    data = data.rstrip()
    if data[-_TRAILER_BYTES:].startswith(_KEY) and data != _append_trailer(data[:-_TRAILER_BYTES]):
        raise UnreadableError("its checksum does not match its content")


def _append_trailer(content: bytes) -> bytes:
    return b'%b%b%08x"}' % (content, _KEY, crc32(content))
