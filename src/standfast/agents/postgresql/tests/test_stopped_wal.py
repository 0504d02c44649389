"""The layout of a WAL record. tests/contract/agents compares its end with the position of a real standby."""

import pytest

from standfast.agents.postgresql.stopped_wal import compute_record_end, locate_record_data
from standfast.agents.postgresql.wal_records import WalLayout

SEGMENT = 2**24


@pytest.mark.parametrize(
    ("start", "end"),
    [(40, 160), (8192 - 120, 8192), (8192 - 112, 8192 + 24 + 8), (SEGMENT - 8, SEGMENT + 40 + 112)],
)
def test_record_is_aligned_and_skips_the_header_of_the_next_page(start, end):
    assert compute_record_end(start, 114, WalLayout(SEGMENT, 8192)) == end


@pytest.mark.parametrize(
    ("start", "parts"),
    [
        (40, [(66, 88)]),
        (8192 - 120, [(8192 - 94, 88)]),
        (8192 - 112, [(8192 - 86, 86), (8192 + 24, 2)]),
        (8192 - 24, [(8192 + 24 + 2, 88)]),
        (SEGMENT - 32, [(SEGMENT - 6, 6), (SEGMENT + 40, 82)]),
    ],
)
def test_data_of_a_record_skip_the_header_of_the_next_page(start, parts):
    assert locate_record_data(start, 88, WalLayout(SEGMENT, 8192)) == parts
