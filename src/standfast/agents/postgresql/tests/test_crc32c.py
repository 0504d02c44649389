"""The checksum of WAL records, against its definition."""

import random

import pytest

from standfast.agents.postgresql.crc32c import compute_crc32c


def divide_bit_by_bit(content):
    remainder = 0xFFFFFFFF
    for byte in content:
        remainder ^= byte
        for _ in range(8):
            remainder = remainder >> 1 ^ (0x82F63B78 if remainder & 1 else 0)
    return remainder ^ 0xFFFFFFFF


def test_check_value_is_that_of_the_standard():
    assert compute_crc32c(b"123456789") == 0xE3069283


@pytest.mark.parametrize("lengths", [range(5), range(200, 410), range(8190, 8194)], ids=str)
def test_checksum_is_right_whether_or_not_the_input_is_shortened(lengths):
    contents = [random.Random(length).randbytes(length) for length in lengths]
    assert list(map(compute_crc32c, contents)) == list(map(divide_bit_by_bit, contents))
