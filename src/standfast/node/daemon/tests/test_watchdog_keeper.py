"""What a daemon makes of the note that an earlier one has left about a node that was out of order."""

import asyncio
import socket
from pathlib import Path

import pytest
from msgspec import json

from standfast.errors import RefusedError
from standfast.ids import BootId
from standfast.node.daemon.sd_notify import NotifySettings
from standfast.node.daemon.watchdog_keeper import GracePeriodRecord, WatchdogKeeper, refuse_start_if_reset_due
from standfast.node.stall_detection import read_boottime_ms

BOOT = BootId("b")
FAR_MS = 10**15


class Device:
    """A watchdog that does what it is told."""

    name = "device"
    timeout_ms = 30_000

    def pet(self) -> None:
        """It goes on."""

    disarm = abandon = pet


def left(since_ms: int, until_ms: int, boot_id: BootId = BOOT) -> bytes:
    """What a daemon notes."""
    return json.encode(GracePeriodRecord(boot_id=boot_id, since_ms=since_ms, until_ms=until_ms))


@pytest.mark.parametrize(
    "damaged",
    [b"", left(0, FAR_MS)[:-9], b"\0" * 64, left(FAR_MS, 2 * FAR_MS), left(1, 0)],
    ids=["empty", "cut off", "zeros", "begun in the future", "over before it began"],
)
def test_damaged_note_leaves_the_next_daemon_no_time(tmp_path: Path, damaged: bytes) -> None:
    note = tmp_path / "disorder"
    note.write_bytes(damaged)
    with pytest.raises(RefusedError, match="before the deadline"):
        refuse_start_if_reset_due(note, BOOT)


def test_note_with_time_left_or_of_another_boot_lets_the_next_daemon_begin(tmp_path: Path) -> None:
    note = tmp_path / "disorder"
    refuse_start_if_reset_due(note, BOOT)
    note.write_bytes(left(read_boottime_ms(), FAR_MS))
    refuse_start_if_reset_due(note, BOOT)
    note.write_bytes(left(0, 0, BootId("an earlier one")))
    refuse_start_if_reset_due(note, BOOT)


def test_note_does_not_outlast_a_node_that_is_in_order(tmp_path: Path) -> None:
    note = tmp_path / "disorder"
    note.write_bytes(b"")

    async def run() -> None:
        keeper = WatchdogKeeper(
            watchdog=Device(), notify_settings=NotifySettings(), grace_file=note, boot_id=BOOT, may_run=False
        )
        keeper.start()
        assert not note.exists()
        keeper.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("alive_ms", "expected"),
    [(30_000, [b"WATCHDOG_USEC=30000000", b"WATCHDOG_USEC=75000000", b"WATCHDOG_USEC=30000000"]), (None, [])],
)
def test_timeout_of_systemd_outlasts_the_stall_tolerance(
    tmp_path: Path, alive_ms: int | None, expected: list[bytes]
) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("")  # Linux chooses an abstract name
        settings = NotifySettings(address=f"@{systemd.getsockname()[1:].decode()}", alive_ms=alive_ms)
        keeper = WatchdogKeeper(
            watchdog=None,
            notify_settings=settings,
            grace_file=tmp_path / "grace",
            boot_id=BOOT,
            may_run=False,
        )
        for tolerance_ms in (5_000, 10_000, 60_000, 5_000):
            keeper.set_stall_tolerance(tolerance_ms)
        keeper.notifier.send_stopping()
        keeper.close()
        assert list(iter(lambda: systemd.recv(100), b"STOPPING=1")) == expected
