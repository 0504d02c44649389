"""fence_disk and `standfast fence disk` on loop devices, checked against the real `sbd` command."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.fencing.test_sbd import run, sbd  # noqa: F401 - a fixture
from tests.support.shared_disks import needs_shared_disks

from standfast.lab.shared_disk import SharedDisk
from standfast.linux.fence_disk_io import run_procedure
from standfast.wire.fence_mailbox import MailboxMonitor, SlotOwner

pytestmark = [pytest.mark.xdist_group("sbd"), needs_shared_disks]
UUID = "3f2a9c1e-5b7d-4e08-9a64-0c1d2e3f4a5b"


@pytest.fixture
def disk(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[SharedDisk]:
    with SharedDisk(tmp_path, ("a", "b"), size=4 << 20, sector_size=getattr(request, "param", 512)) as made:
        yield made


def call(command: str, status: int = 0) -> str:
    program, *arguments = command.split()
    argv = (Path(sys.executable).with_name(program), *arguments)
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert (done.returncode, "Traceback" in done.stderr) == (status, False), done
    return done.stdout + done.stderr


def create_monitor(name: str, uuid: str = UUID, cluster: str = "c") -> MailboxMonitor:
    return MailboxMonitor(SlotOwner(cluster=cluster, name=name, nodeid=2, boot_id="boot"), uuid, lambda: 1)


def fence(disk: SharedDisk, options: str = "", status: int = 1) -> str:
    return call(f"fence_disk -d {disk.devices['a']} -u {UUID} -n b -s a -p plan -w 0 {options}", status)


@pytest.mark.parametrize("disk", [512, 4096], indirect=True)
def test_sbd_reads_our_header_slots_and_messages(disk: SharedDisk, sbd: Path) -> None:  # noqa: F811
    call(f"standfast fence disk init --uuid {UUID} {disk.devices['a']}")
    for name in "ba":  # both prefer the same slot
        assert run_procedure(disk.devices[name], create_monitor(name).poll(("plan",))) is None
    fence(disk, status=0)
    header = " ".join(run(sbd, "-d", disk.devices["b"], "dump").split())
    assert f"version : 2.1 UUID : {UUID} Number of slots : 255" in header
    assert "(msgwait) : 20" in header
    assert run(sbd, "-d", disk.devices["b"], "list") == "1\tb\treset\ta\n2\ta\tclear\t\n"
    assert "a has fenced this node first" in fence(disk, "-n a -s b")


def test_we_read_the_header_slots_and_messages_of_sbd(disk: SharedDisk, sbd: Path) -> None:  # noqa: F811
    path = disk.devices["a"]
    run(sbd, "-d", path, "-1", "1", "-2", "0", "-4", "1", "create")
    run(sbd, "-d", path, "allocate", "B")
    uuid = call(f"standfast fence disk list {path}").split()[2]
    assert uuid in run(sbd, "-d", path, "dump")
    assert "b has never watched it" in fence(disk, f"-u {uuid}")
    monitor = create_monitor("b", uuid)
    run_procedure(disk.devices["b"], monitor.poll(("plan",)))
    run(sbd, "-d", path, "-n", "a", "message", "b", "off")
    run_procedure(disk.devices["b"], monitor.poll(("plan",)))
    assert (monitor.state.command, monitor.state.sender) == ("off", "a")


def test_bad_input_changes_nothing(disk: SharedDisk) -> None:
    path, init = disk.devices["a"], "standfast fence disk init"
    assert "not a block device" in call(f"{init} {path} {disk.image}", 1)
    assert "listed twice" in call(f"{init} {path} {path}", 1)
    assert "not initialized" in call(f"standfast fence disk list {path}", 1)
    call(f"{init} --uuid {UUID} {path}")
    run_procedure(path, create_monitor("b").poll(("plan",)))
    before = disk.image.read_bytes()
    assert "already a fence disk" in call(f"{init} {path}", 1)
    assert run_procedure(path, create_monitor("b", cluster="d").poll(("x",))) == "it belongs to cluster 'c'"
    assert "a different disk" in fence(disk, f"-u 0{UUID[1:]}")
    assert "with the current settings" in fence(disk, "-p other")
    assert "or sees a copy" in fence(disk, "-o monitor -b later")
    assert "standfast fence node" in call(f"fence_disk -d {path} -u {UUID} -n b", 1)
    disk.fail("a")
    assert "Input/output error" in fence(disk)
    run("blockdev", "--setro", path)
    assert "read-only" in fence(disk)
    assert disk.image.read_bytes() == before
