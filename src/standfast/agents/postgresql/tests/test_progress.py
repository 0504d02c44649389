"""Which sequences of samples count as a stall."""

import pytest
from msgspec.structs import replace

from standfast.agents.postgresql.progress import (
    Activity,
    Progress,
    Sample,
    summarize_progress,
    track_progress,
)

IDLE = Sample(is_primary=True, position="0/1")
READING = replace(IDLE, has_pending_io=True)
FLUSHING = replace(READING, is_waiting=True)
STANDBY = Sample(position="0/1", replay=Activity("S"))


def write_wal_during_io(activities):
    """Return the samples of a primary that keeps flushing WAL, while one process has these activities in an I/O."""
    return [
        replace(
            READING, position=f"0/{n}", io_waits=frozenset({(7, activity), (8, Activity("D", (bytes(n),)))})
        )
        for n, activity in enumerate(activities)
    ]


def run_rounds(samples, *, is_disk_hung, is_primary=True):
    """Return the findings, and whether a test write was started."""
    progress, has_probed = Progress(), False
    for sample in samples:
        progress = track_progress(
            progress, sample, is_probing=has_probed and is_disk_hung, is_primary=is_primary
        )
        has_probed |= progress.needs_probe
    return summarize_progress(progress), has_probed


@pytest.mark.parametrize(
    ("samples", "is_disk_hung", "stall_s", "has_probed"),
    [
        pytest.param([IDLE] * 61, True, 0, False, id="idle"),
        pytest.param([replace(FLUSHING, position=f"0/{n}") for n in range(61)], True, 0, False, id="busy"),
        pytest.param([READING] * 61, False, 0, True, id="long-scan"),
        pytest.param([FLUSHING] * 5 + [None] * 60, False, 0, True, id="too-busy-to-answer"),
        pytest.param([FLUSHING] * 61, False, 60, True, id="hung-flush"),
        pytest.param([READING] * 61, True, 57, True, id="hung-read"),
        pytest.param([IDLE] + [None] * 60, True, 57, True, id="hung-login"),
        pytest.param([STANDBY] + [None] * 61, True, 57, True, id="hung-since-the-promotion"),
        pytest.param([None] * 61, True, 57, True, id="hung-before-the-first-sample"),
        pytest.param([FLUSHING] * 60 + [replace(FLUSHING, position="0/2")], True, 0, True, id="recovered"),
        pytest.param([FLUSHING] * 60 + [Sample()], True, 0, True, id="stopped"),
        pytest.param(write_wal_during_io([Activity("D")] * 61), True, 57, True, id="hung-tablespace"),
        pytest.param(write_wal_during_io([Activity("D")] * 61), False, 0, True, id="wait-for-another-disk"),
        pytest.param(
            write_wal_during_io(Activity("D", (bytes(n // 5),)) for n in range(61)),
            True,
            0,
            True,
            id="slow-checkpoint",
        ),
    ],
)
def test_primary_stalls_only_with_a_write_that_does_not_complete(samples, is_disk_hung, stall_s, has_probed):
    findings, probed = run_rounds(samples, is_disk_hung=is_disk_hung)
    assert (findings.write_stall_s, probed) == (stall_s, has_probed)


@pytest.mark.parametrize(
    ("samples", "stall_s"),
    [
        pytest.param([STANDBY] * 61, 0, id="idle"),
        pytest.param(
            [replace(STANDBY, replay=Activity("D", (bytes(n),))) for n in range(61)], 0, id="long-record"
        ),
        pytest.param([replace(STANDBY, replay=Activity("D"))] * 61, 60, id="hung-disk"),
        pytest.param([replace(STANDBY, replay=Activity("T"))] * 61, 60, id="suspended"),
    ],
)
def test_standby_stalls_only_while_its_replay_does_not_run(samples, stall_s):
    assert run_rounds(samples, is_disk_hung=True, is_primary=False)[0].replay_stall_s == stall_s
