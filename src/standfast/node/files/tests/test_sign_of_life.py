import asyncio
import time
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.cluster.explanation.local_ledger_lines import (
    HeartbeatRecord,
    build_daemon_started_line,
    create_heartbeat_record,
)
from standfast.cluster.replication.replica import Identity
from standfast.ids import BootId, Incarnation, NodeId
from standfast.node.files.liveness_file import LivenessWriter, read_last_liveness_record
from standfast.wire.ledger import HEARTBEAT_FILE

BOOT = BootId("boot-1")
ME = Identity(cluster="c", nodeid=NodeId(1), name="vapp1", incarnation=Incarnation("life"), boot_id=BOOT)
NOW_MS = 1_000_000


def test_last_sign_outlasts_the_daemon_and_says_whether_it_ended_in_order(tmp_path: Path) -> None:
    signs = LivenessWriter(tmp_path, create_heartbeat_record(ME, None))

    before_ms = time.time_ns() // 1_000_000
    with suppress(TimeoutError):
        asyncio.run(asyncio.wait_for(signs.run(), 0.3))
    alive = read_last_liveness_record(tmp_path)
    assert alive is not None
    assert (alive.boot_id, alive.ended) == (BOOT, False)
    assert alive.at_ms >= before_ms

    signs.record_shutdown()
    ended = read_last_liveness_record(tmp_path)
    assert ended is not None
    assert ended.ended


def test_damaged_sign_and_a_directory_that_is_not_there_are_no_trouble(tmp_path: Path) -> None:
    (tmp_path / HEARTBEAT_FILE).write_text("{")
    assert read_last_liveness_record(tmp_path) is None
    LivenessWriter(tmp_path / "missing", create_heartbeat_record(ME, None)).record_shutdown()


def test_daemon_that_starts_reports_when_its_machine_lost_its_power() -> None:
    def told(at_ms: int, boot: str, *, ended: bool = False) -> tuple[int, int, int]:
        line = build_daemon_started_line(
            ME, HeartbeatRecord(boot_id=BootId(boot), at_ms=at_ms, ended=ended), NOW_MS
        )
        return line.took_ms, line.silent_ms, line.unsure_ms

    assert told(NOW_MS - 60_000, "boot-0") == (60_000, 30_000, 30_000)
    assert told(NOW_MS - 4_000, "boot-0") == (4_000, 0, 4_000)
    assert told(NOW_MS - 4_000, BOOT) == (4_000, 0, 0)  # the daemon alone was away
    assert told(NOW_MS - 60_000, "boot-0", ended=True) == (60_000, 0, 0)
    assert told(NOW_MS + 60_000, "boot-0") == (0, 0, 0)  # the clock was set
    assert build_daemon_started_line(ME, None, NOW_MS).took_ms == 0


def test_daemon_under_a_wrong_name_has_not_looked_after_the_services_of_its_machine() -> None:
    impostor = replace(ME, name="vapp9")
    mine = replace(create_heartbeat_record(ME, None), at_ms=NOW_MS - 60_000)
    for _ in range(3):
        wrong = replace(create_heartbeat_record(impostor, mine), at_ms=NOW_MS - 4_000)
        assert build_daemon_started_line(impostor, wrong, NOW_MS).took_ms == 4_000
        assert build_daemon_started_line(ME, wrong, NOW_MS).took_ms == 60_000
        mine = replace(create_heartbeat_record(ME, wrong), at_ms=NOW_MS - 60_000)
    assert len(mine.others) == 1


def test_loss_of_power_is_reported_once_though_the_daemon_ran_for_another_cluster_since() -> None:
    mine = replace(create_heartbeat_record(ME, None), boot_id=BootId("boot-0"), at_ms=NOW_MS - 60_000)
    other = replace(create_heartbeat_record(replace(ME, cluster="d"), mine), at_ms=NOW_MS - 4_000)
    line = build_daemon_started_line(ME, other, NOW_MS)
    assert (line.took_ms, line.unsure_ms) == (60_000, 0)
