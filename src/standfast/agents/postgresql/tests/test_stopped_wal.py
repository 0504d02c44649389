"""The end of a WAL record. tests/contract/agents compares it with the position of a real standby."""

import pytest

from standfast.agents.postgresql.stopped_wal import WalLayout, compute_record_end

SEGMENT = 2**24


@pytest.mark.parametrize(
    ("start", "end"),
    [(40, 160), (8192 - 120, 8192), (8192 - 112, 8192 + 24 + 8), (SEGMENT - 8, SEGMENT + 40 + 112)],
)
def test_record_is_aligned_and_skips_the_header_of_the_next_page(start, end):
    assert compute_record_end(start, 114, WalLayout(SEGMENT, 8192)) == end
