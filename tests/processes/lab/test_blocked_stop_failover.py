"""With default settings and timers, a service fails over when its disk hangs or its process cannot be killed."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.shared_disks import needs_shared_disks
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DiskState
from standfast.lab.cluster import Lab, LabOptions, wait_until_ready

pytestmark = [pytest.mark.lab, pytest.mark.long, needs_shared_disks]

ADDRESS = "10.1.4.150"
HUNG_DISK_FAILOVER_S_MAX = 240
# Like a database, it handles SIGTERM and keeps writing, so hung storage keeps it from exiting.
SERVER = """
import http.server, os, signal, sys, threading, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
server = http.server.HTTPServer(("", 80), http.server.SimpleHTTPRequestHandler)
threading.Thread(target=server.serve_forever, daemon=True).start()
data = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_SYNC)
while os.pwrite(data, b"row", 0):
    time.sleep(0.2)
"""


@pytest.fixture
def lab(folder: Path) -> Iterator[Lab]:
    with Lab.up(LabOptions(directory=folder, disks=1)) as running:
        wait_until_ready(running)
        yield running
        for name in ("vapp1", "vapp2"):
            running.set_disk_state(name, DiskState.HEALTHY)


def create_service(lab: Lab, data: str, *resources: str) -> None:
    """Create a service on vapp1 whose server writes to `data`."""
    server = lab.place.directory / "server.py"
    server.write_text(SERVER)
    words = (
        *("standfast", "service", "create", "db", "--wait", *resources),
        *("--resource", "ip", f"address={ADDRESS}"),
        *("--resource", "process", "name=db", f"command={sys.executable} {server} {data}"),
    )
    assert "running on vapp1" in lab.node("vapp1").run(words, check=True).stdout


def is_served_by_peer(lab: Lab) -> bool:
    return (
        f" {ADDRESS}/" in lab.node("vapp2").run(("ip", "-o", "address")).stdout
        and lab.core.run(("curl", "-fsm", "2", f"http://{ADDRESS}/")).returncode == 0
    )


def test_service_fails_over_when_its_disk_hangs(lab: Lab) -> None:
    point = lab.place.directory / "data"
    lab.node("vapp1").run(("mkfs.ext4", "-q", "/dev/shared1"), check=True)
    create_service(lab, f"{point}/rows", "--resource", "fs", "device=/dev/shared1", f"mountpoint={point}")

    lab.set_disk_state("vapp1", DiskState.HUNG)

    eventually(lambda: is_served_by_peer(lab), within_s=HUNG_DISK_FAILOVER_S_MAX)


def test_move_terminates_a_shell_in_the_mount_point(lab: Lab) -> None:
    point, owner = lab.place.directory / "data", lab.node("vapp1")
    owner.run(("mkfs.ext4", "-q", "/dev/shared1"), check=True)
    create_service(lab, f"{point}/rows", "--resource", "fs", "device=/dev/shared1", f"mountpoint={point}")
    owner.run(("sh", "-c", f"cd {point}; setsid -f sleep 1000 >/dev/null 2>&1"), check=True)

    owner.run(("standfast", "service", "move", "db", "--yes"), timeout_s=30, check=True)

    eventually(lambda: is_served_by_peer(lab))


def test_program_that_may_not_be_killed_survives_the_stop_of_its_file_system(lab: Lab) -> None:
    point, owner = lab.place.directory / "data", lab.node("vapp1")
    owner.run(("mkfs.ext4", "-q", "/dev/shared1"), check=True)
    words = (
        *("standfast", "service", "create", "db", "--wait"),
        *("--resource", "fs", "device=/dev/shared1", f"mountpoint={point}"),
        *("--resource", "process", "name=db", f"directory={point}", "kill=no", "shutdown_wait=1"),
        "command=/usr/bin/env --ignore-signal=TERM sleep 1000",
    )
    owner.run(words, check=True)

    moved = owner.run(("standfast", "service", "move", "db", "--yes"), timeout_s=60)

    assert 'still running because of kill="no"' in moved.stdout + moved.stderr
    assert owner.run(("pgrep", "-fx", "sleep 1000")).returncode == 0


def test_move_completes_although_the_process_cannot_be_killed(lab: Lab) -> None:
    create_service(lab, "/dev/shared1")
    peer = lab.node("vapp2")
    peer.run(("standfast", "resource", "set", "db", "process", "shutdown_wait=3", "--yes"), check=True)
    lab.set_disk_state("vapp1", DiskState.HUNG)

    peer.run(("standfast", "service", "move", "db", "--yes"))

    eventually(lambda: is_served_by_peer(lab), within_s=60)
