"""The CRC-32C checksum of PostgreSQL's WAL records, which the standard library lacks.

A table lookup for each byte would take minutes for the longest record, so long input is shortened first. The polynomial
divides x^209 + x^144 + x^54 + x^39 + x^14 + 1, and so also that polynomial's eighth power, whose terms are whole bytes
apart. Adding a multiple changes no remainder. A byte can therefore be dropped if it is XORed into the bytes 65, 155,
170, 195 and 209 places after it, and 65 bytes can be dropped in one step.

Pure.
"""

from functools import cache

_POLYNOMIAL = 0x82F63B78  # with its bits reversed
_ALL_BITS = 0xFFFFFFFF
_STEP_BYTES, _REACH_BYTES = 65, 209


def compute_crc32c(content: bytes) -> int:
    """Return the checksum."""
    checksum, table = _ALL_BITS, _build_table()
    if len(content) >= _STEP_BYTES + _REACH_BYTES:
        checksum, content = 0, _shorten(content)
    for byte in content:
        checksum = table[checksum & 0xFF ^ byte] ^ checksum >> 8
    return checksum ^ _ALL_BITS


def _shorten(content: bytes) -> bytes:
    """Return fewer bytes with the same remainder. The checksum's initial value is included in them."""
    dropped = (len(content) - _REACH_BYTES) // _STEP_BYTES * _STEP_BYTES
    pending, mask = (
        _ALL_BITS,
        2 ** (8 * _STEP_BYTES) - 1,
    )  # `pending` is to be XORed into the bytes from `offset` on
    for offset in range(0, dropped, _STEP_BYTES):
        step = pending & mask ^ int.from_bytes(content[offset : offset + _STEP_BYTES], "little")
        # The shifts are the five distances in bits, less the step itself.
        pending = pending >> 8 * _STEP_BYTES ^ step ^ step << 720 ^ step << 840 ^ step << 1040 ^ step << 1152
    rest = content[dropped:]
    return (int.from_bytes(rest, "little") ^ pending).to_bytes(len(rest), "little")


@cache
def _build_table() -> tuple[int, ...]:
    table = list(range(256))
    for _ in range(8):
        table = [entry >> 1 ^ _POLYNOMIAL * (entry & 1) for entry in table]
    return tuple(table)
