import shutil
from pathlib import Path

import pytest

from standfast.node.files import ledger as module
from standfast.node.files.ledger import EventLogFiles
from standfast.wire.ledger import DAY_MS, STATES_FILE, Gap, LedgerLine, encode_line, read_lines

NOON = 20_000 * DAY_MS + DAY_MS // 2


def line(number: int, at_ms: int, told_by: str = "") -> LedgerLine:
    return LedgerLine(
        id=f"1.1.{number}.0", at_ms=at_ms, event="service.started", subject="web", told_by=told_by
    )


def test_lines_of_a_time_are_read_in_order_whenever_they_were_written(tmp_path: Path) -> None:
    ledger = EventLogFiles(tmp_path / "ledger")
    late, early = line(2, NOON + 5), line(1, NOON - DAY_MS)
    ledger.add([late])
    ledger.add([early, late])

    again = EventLogFiles(tmp_path / "ledger")
    assert again.read(0, 2 * NOON) == [early, late]
    assert again.read(NOON, 2 * NOON) == [late]


def test_late_line_has_the_time_of_its_first_receiver(tmp_path: Path) -> None:
    ledger = EventLogFiles(tmp_path)
    ledger.add([line(1, NOON + 4000), line(2, NOON + 1000)])
    ledger.add([line(1, NOON), line(2, NOON + 1500)])

    assert ledger.read(0, 2 * NOON) == [line(1, NOON), line(2, NOON + 1000)]


def test_half_a_line_costs_nothing_else(tmp_path: Path) -> None:
    ledger = EventLogFiles(tmp_path)
    ledger.add([line(1, NOON)])
    file = next(tmp_path.glob("*.ledger"))
    file.write_bytes(file.read_bytes() + encode_line(line(2, NOON))[:20])

    EventLogFiles(tmp_path).add([line(3, NOON)])

    assert [found.id for found in EventLogFiles(tmp_path).read(0, 2 * NOON)] == ["1.1.1.0", "1.1.3.0"]


def test_newest_lines_come_page_by_page(tmp_path: Path) -> None:
    ledger = EventLogFiles(tmp_path)
    written = [line(n, NOON + (n // 2) * DAY_MS) for n in range(6)]
    ledger.add(written)
    size = len(encode_line(written[0]))

    page, more = ledger.read_newest(0, 2 * NOON, 3 * size)
    assert (page, more) == (written[2:], True)  # those of one moment stay together
    assert ledger.read_newest(0, page[0].at_ms - 1, 3 * size) == (written[:2], False)


def test_last_cluster_event_is_distinguished_from_local_events(tmp_path: Path) -> None:
    ledger = EventLogFiles(tmp_path)
    assert ledger.find_last_cluster_event_ms() == 0
    ledger.add([line(1, NOON), line(2, NOON + DAY_MS, told_by="vapp1")])
    assert ledger.find_last_cluster_event_ms() == NOON


def test_oldest_files_go_when_there_are_too_many(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "PART_BYTES_MAX", 500)
    monkeypatch.setattr(module, "LEDGER_BYTES_MAX", 3000)
    ledger = EventLogFiles(tmp_path)
    for number in range(200):
        ledger.add([line(number, NOON + number * DAY_MS // 50)])

    kept = ledger.read(0, 2 * NOON)
    assert sum(file.stat().st_size for file in tmp_path.glob("*.ledger")) <= 3000 + 500
    assert [found.id for found in kept] == [f"1.1.{n}.0" for n in range(200 - len(kept), 200)]
    assert len(kept) > 10


def test_service_locations_outlast_expired_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "PART_BYTES_MAX", 500)
    monkeypatch.setattr(module, "LEDGER_BYTES_MAX", 3000)
    calm = LedgerLine(
        id="calm", at_ms=NOON, event="service.started", subject="service:calm", node="vapp1", has_fields=True
    )
    ledger = EventLogFiles(tmp_path)
    ledger.add([calm])
    for number in range(200):
        ledger.add([line(number, NOON + number * DAY_MS // 50)])

    assert calm not in ledger.read(0, 2 * NOON)
    assert calm in read_lines((tmp_path / STATES_FILE).read_bytes())


def test_gap_is_remembered_until_it_is_filled(tmp_path: Path) -> None:
    ledger = EventLogFiles(tmp_path / "ledger")
    assert ledger.gap is None
    ledger.set_missing_period(Gap(since_ms=1, until_ms=2))
    assert EventLogFiles(tmp_path / "ledger").gap == Gap(since_ms=1, until_ms=2)
    ledger.set_missing_period(None)
    assert ledger.gap is None


def test_folder_that_was_removed_is_made_anew(tmp_path: Path) -> None:
    ledger = EventLogFiles(tmp_path / "ledger")
    ledger.add([line(1, NOON)])
    shutil.rmtree(tmp_path / "ledger")
    ledger.add([line(2, NOON)])
    assert [found.id for found in ledger.read(0, 2 * NOON)] == ["1.1.2.0"]


def test_full_disk_is_reported_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "ledger").write_text("no folder")
    ledger = EventLogFiles(tmp_path / "ledger")
    ledger.add([line(1, NOON)])
    ledger.add([line(2, NOON)])
    assert [record.message for record in caplog.records] == ["ledger.not-written"]
