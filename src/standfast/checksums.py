"""BLAKE2b checksums, which detect changes and derive names. Nothing may rely on them for security.

Their values are stored in files and compared between releases, so the algorithm cannot change. In FIPS mode, RHEL's
Python has no BLAKE2b with a chosen digest size, and this module computes the same values itself. That takes about
a second per megabyte: use SHA-256 for large or new inputs.

Pure. Source: RFC 7693.
"""

import struct
from functools import lru_cache
from math import isqrt
from typing import Protocol

try:
    from _blake2 import blake2b

    _IS_NATIVE = True
except ImportError:
    _IS_NATIVE = False

_BLOCK_BYTES = 128
_MASK = 2**64 - 1
_IV = tuple(isqrt(prime << 128) & _MASK for prime in (2, 3, 5, 7, 11, 13, 17, 19))
_SIGMA = (  # the order of the message words in each round, as hexadecimal digits
    "0123456789abcdef", "ea489fd61c02b753", "b8c052fdae367194", "7931dcbe265a40f8", "905724afe1bc683d",
    "2c6a0b834d75fe19", "c51fed4a0763928b", "db7ec13950f4862a", "6fe9b308c2d714a5", "a2847615fb9e3cd0",
)  # fmt: skip
_COLUMNS = ((0, 4, 8, 12), (1, 5, 9, 13), (2, 6, 10, 14), (3, 7, 11, 15))
_DIAGONALS = ((0, 5, 10, 15), (1, 6, 11, 12), (2, 7, 8, 13), (3, 4, 9, 14))
_MIXING_STEPS = tuple(
    (*indexes, *divmod(pair, 16))
    for order in (*_SIGMA, *_SIGMA[:2])
    for indexes, pair in zip((*_COLUMNS, *_DIAGONALS), bytes.fromhex(order), strict=True)
)


class Checksum(Protocol):
    """A checksum of data that arrive in parts."""

    def update(self, data: bytes, /) -> None:
        """Append data."""

    def digest(self) -> bytes:
        """Return the checksum of the data so far. More can be appended afterwards."""


class PortableBlake2b:
    """Unkeyed BLAKE2b in Python, with a digest of `size` bytes."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._state = [_IV[0] ^ 0x01010000 ^ size, *_IV[1:]]
        self._length = 0  # of the compressed blocks
        self._pending = b""

    def update(self, data: bytes, /) -> None:
        """Append data. The last block stays pending even if it is full, because it is compressed differently."""
        data, start = self._pending + data, 0
        for end in range(_BLOCK_BYTES, len(data), _BLOCK_BYTES):
            self._length += _BLOCK_BYTES
            self._state = _compress_block(self._state, data[start:end], self._length, final_flag=0)
            start = end
        self._pending = data[start:]

    def digest(self) -> bytes:
        """Return the checksum of the data so far."""
        block = self._pending.ljust(_BLOCK_BYTES, b"\0")
        state = _compress_block(self._state, block, self._length + len(self._pending), final_flag=_MASK)
        return struct.pack("<8Q", *state)[: self._size]


def compute_checksum(data: bytes, size: int) -> str:
    """Return a checksum of `size` bytes, from 1 to 64, in hexadecimal."""
    return blake2b(data, digest_size=size).hexdigest() if _IS_NATIVE else _compute_in_python(data, size)


def start_checksum(size: int) -> Checksum:
    """Return an incremental checksum of `size` bytes, from 1 to 64."""
    return blake2b(digest_size=size) if _IS_NATIVE else PortableBlake2b(size)


@lru_cache(maxsize=32)  # the same cluster.conf and fence devices are hashed repeatedly
def _compute_in_python(data: bytes, size: int) -> str:
    checksum = PortableBlake2b(size)
    checksum.update(data)
    return checksum.digest().hex()


def _compress_block(state: list[int], block: bytes, length: int, final_flag: int) -> list[int]:
    """Return the state after one block: the function F of RFC 7693, section 3.2."""
    words, work = struct.unpack("<16Q", block), [*state, *_IV]
    work[12] ^= length
    work[14] ^= final_flag
    for i, j, k, m, first, second in _MIXING_STEPS:
        a, b, c, d = work[i], work[j], work[k], work[m]
        for word, d_bits, b_bits in ((words[first], 32, 24), (words[second], 16, 63)):
            a = (a + b + word) & _MASK
            d ^= a
            d = (d >> d_bits | d << (64 - d_bits)) & _MASK
            c = (c + d) & _MASK
            b ^= c
            b = (b >> b_bits | b << (64 - b_bits)) & _MASK
        work[i], work[j], work[k], work[m] = a, b, c, d
    return [word ^ work[n] ^ work[n + 8] for n, word in enumerate(state)]
