"""The ledger's files, read by a command: also cut, damaged or of a later release."""

from pathlib import Path

import pytest

from standfast.operations.ledger_files import list_ledger_warnings, read_ledger
from standfast.wire.ledger import DAY_MS, GAP_FILE, LedgerLine, encode_line, make_log_file_name

LAST = 3 * DAY_MS


def line(at_ms, **fields):
    return LedgerLine(
        id=f"a.{at_ms}",
        at_ms=at_ms,
        event="service.started",
        subject="service:web",
        has_fields=True,
        **fields,
    )


def folder(tmp_path) -> Path:
    made = tmp_path / "var/lib/standfast/ledger"
    made.mkdir(parents=True)
    return made


def test_lines_of_that_time_come_in_order(tmp_path) -> None:
    files = folder(tmp_path)
    lines = [line(at) for at in (5, 3, DAY_MS + 1, DAY_MS + 9)]
    (files / make_log_file_name(0, 1)).write_bytes(b"".join(map(encode_line, lines[:2])))
    (files / make_log_file_name(1, 1)).write_bytes(b"".join(map(encode_line, lines[2:])))

    assert read_ledger(str(tmp_path), 4, DAY_MS + 1) == ([lines[0], lines[2]], None)
    assert list_ledger_warnings(str(tmp_path), 0, LAST) == ()


@pytest.mark.parametrize(
    "remains", [encode_line(line(2))[:20], bytes(90), b'{"id":' + bytes(90)], ids=["cut", "zeros", "both"]
)
def test_line_that_a_power_loss_has_cut_is_skipped_silently(tmp_path, remains) -> None:
    data = encode_line(line(1)) + remains + b"\n" + encode_line(line(3))
    (folder(tmp_path) / make_log_file_name(0, 1)).write_bytes(data)

    assert read_ledger(str(tmp_path), 0, LAST)[0] == [line(1), line(3)]
    assert list_ledger_warnings(str(tmp_path), 0, LAST) == ()


def test_damaged_line_is_skipped_with_a_warning(tmp_path) -> None:
    files = folder(tmp_path)
    (files / make_log_file_name(0, 1)).write_bytes(encode_line(line(1)) + encode_line(line(2))[20:])

    assert read_ledger(str(tmp_path), 0, LAST)[0] == [line(1)]
    (told,) = list_ledger_warnings(str(tmp_path), 0, LAST)
    assert told.endswith("0-1.ledger: skipped one line that cannot be read; try the command on another node")


def test_line_of_a_later_release_is_read(tmp_path) -> None:
    files = folder(tmp_path)
    (files / make_log_file_name(0, 1)).write_bytes(
        b'{"id":"x","at_ms":1,"event":"moon.rose","subject":"m","phase":{"a":1},"cause":["moon","x",2]}\n'
    )

    assert read_ledger(str(tmp_path), 0, LAST)[0][0].event == "moon.rose"
    assert list_ledger_warnings(str(tmp_path), 0, LAST) == ()


def test_gap_is_reported_and_a_damaged_gap_record_is_ignored(tmp_path) -> None:
    files = folder(tmp_path)
    (files / GAP_FILE).write_text('{"since_ms":1,"until_ms":2}')
    gap = read_ledger(str(tmp_path), 0, LAST)[1]
    assert gap is not None
    assert (gap.since_ms, gap.until_ms) == (1, 2)
    (files / GAP_FILE).write_text('{"since')
    assert read_ledger(str(tmp_path), 0, LAST)[1] is None


def test_machine_without_a_ledger_reports_it(tmp_path) -> None:
    assert read_ledger(str(tmp_path), 0, LAST) == ([], None)
    (told,) = list_ledger_warnings(str(tmp_path), 0, LAST)
    assert "No such file or directory; the daemon creates the event log" in told
