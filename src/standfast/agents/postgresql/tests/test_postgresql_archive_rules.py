"""Which WAL a promoted copy archives, and which a copy may restore."""

import subprocess
from pathlib import Path

import pytest

from standfast.agents.postgresql.archive import Takeover, select_unconfirmed
from standfast.agents.postgresql.archiver import find_guarded_path
from standfast.agents.postgresql.instance import ArchiveProgress
from standfast.agents.postgresql.restore_filter import format_script
from standfast.agents.postgresql.timelines import ORIGIN_COMMENT, cut_history_file, parse_history

SEGMENT_BYTES = 2**24
SECOND = f"{ORIGIN_COMMENT}a\n\n1\t0/2000100\tno recovery target specified\n"
FOURTH = f"{SECOND}{ORIGIN_COMMENT}b\n\n2\t1/1000100\tno recovery target specified\n"
HISTORY = parse_history(4, FOURTH)


def name(timeline: int, high: int, low: int) -> str:
    return f"{timeline:08X}{high:08X}{low:08X}"


FILES = [
    *(name(1, 0, low) for low in (1, 2, 3)),
    *(name(2, 0, low) for low in (2, 0xFE, 0xFF)),
    *(name(2, 1, low) for low in (0, 1, 2)),
    f"{name(2, 1, 1)}.partial",
    name(4, 1, 1),
    *(f"0000000{timeline}.history" for timeline in (2, 3, 4)),
    "archive_status",
]


@pytest.mark.parametrize(
    ("progress", "expected"),
    [
        (ArchiveProgress(name(2, 1, 0)), []),
        (ArchiveProgress(name(2, 0, 0xFE)), [name(2, 0, 0xFF), name(2, 1, 0)]),
        (
            ArchiveProgress(name(2, 1, 0), ("00000002.history", name(2, 0, 2))),
            ["00000002.history", name(2, 0, 2)],
        ),
        (
            ArchiveProgress(),
            [
                name(1, 0, 1),
                "00000002.history",
                name(2, 0, 2),
                name(2, 0, 0xFE),
                name(2, 0, 0xFF),
                name(2, 1, 0),
            ],
        ),
    ],
)
def test_promoted_copy_archives_the_complete_files_that_were_not_confirmed(progress, expected):
    assert select_unconfirmed(FILES, Takeover("", 2, progress), HISTORY, SEGMENT_BYTES) == expected


def test_only_segments_of_the_primary_reach_the_restore_command(tmp_path):
    script = tmp_path / "restore.sh"
    script.write_text(
        format_script("""echo '%f' "%p" %r 100%% # it's a comment""", HISTORY, SEGMENT_BYTES, 60)
    )
    output = "".join(
        subprocess.run(["sh", script, file, "to", "r"], capture_output=True, text=True, check=False).stdout
        for file in (*FILES, name(3, 1, 1))
    )
    passed = (name(1, 0, 1), name(2, 0, 2), name(2, 0, 0xFE), name(2, 0, 0xFF), name(2, 1, 0), name(4, 1, 1))
    assert output.splitlines() == [f"{file} to r 100%" for file in passed]


@pytest.mark.parametrize(
    ("command", "limit_s"), [("no-such-program", 600), ("kill $$", 600), ("sleep 600; true", 0.1)]
)
def test_command_that_would_end_or_block_the_server_counts_as_a_missing_file(tmp_path, command, limit_s):
    script = tmp_path / "restore.sh"
    script.write_text(format_script(command, HISTORY, SEGMENT_BYTES, limit_s, "echo failed"))
    ended = subprocess.run(["sh", script, name(4, 1, 1)], capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stdout) == (1, "failed\n")


@pytest.mark.parametrize(("timeline", "expected"), [(1, ""), (2, SECOND), (4, FOURTH)])
def test_history_file_contains_those_of_its_ancestors(timeline, expected):
    assert cut_history_file(f"{FOURTH}{ORIGIN_COMMENT}c\n", timeline) == expected


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("test ! -f /a/%f && cp %p /a/%f", Path("/a/X")),
        ('[ ! -e "/a/%f.gz" ] && gzip <%p >/a/%f.gz', Path("/a/X.gz")),
        ("test ! -f /a/paused && cp %p /a/%f", None),
        ("cp %p /tmp/%f && upload /tmp/%f", None),
    ],
)
def test_archived_file_is_only_known_from_a_guard_against_overwriting(command, expected):
    assert find_guarded_path(command, "X") == expected
