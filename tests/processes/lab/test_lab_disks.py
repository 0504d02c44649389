"""The lab's shared disks and their faults, and `linux.block_device` on them."""

import os
import subprocess
import sys
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from tests.support.shared_disks import has_pending_io, needs_shared_disks
from tests.support.waiting import eventually

from standfast.errors import StandfastError
from standfast.lab.client_protocol import DiskState
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.shared_disk import SharedDisk
from standfast.linux.block_device import (
    QUORUM_DISK,
    SBD,
    UNKNOWN_DATA,
    DirectDisk,
    DiskError,
    Signature,
    read_signatures,
    require_suitable_disk,
)

pytestmark = [pytest.mark.lab, needs_shared_disks]
SIZE = 8 << 20


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SharedDisk]:
    with SharedDisk(tmp_path, ("a", "b"), size=SIZE) as created:
        yield created


@pytest.mark.parametrize("sector", [512, 4096])
def test_nodes_share_data_but_not_faults(tmp_path: Path, sector: int) -> None:
    with (
        ThreadPoolExecutor() as pool,
        SharedDisk(tmp_path, ("a", "b"), size=SIZE, sector_size=sector) as disk,
        DirectDisk(disk.devices["a"], writable=True) as a,
        DirectDisk(disk.devices["b"]) as b,
    ):
        assert (a.device.size, a.device.sector_size, b.read(sector, 1)) == (SIZE, sector, b"\0")
        a.write(sector, b"first")
        disk.fail("a")
        for operation in (lambda: a.write(sector, b"lost"), lambda: a.read(0, 1), lambda: b.read(SIZE, 1)):
            with pytest.raises(OSError, match="Errno 5"):
                operation()
        disk.hang("a")
        write = pool.submit(a.write, sector, b"late")
        eventually(lambda: has_pending_io(a.device.number))
        assert (b.read(sector, 5), write.done()) == (b"first", False)
        disk.recover("a")
        write.result()
        assert b.read(sector, 5) == b"late\0"


@pytest.mark.long
def test_death_of_the_owner_releases_blocked_readers_and_the_device(tmp_path: Path) -> None:
    script = (
        "import sys; from standfast.lab.shared_disk import SharedDisk; disk = SharedDisk(sys.argv[1], ['a']);"
        "disk.hang('a'); print(disk.devices['a'], flush=True); input()"
    )
    command, pipe = (sys.executable, "-c", script, tmp_path), subprocess.PIPE
    with (
        ThreadPoolExecutor() as pool,
        subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as owner,
        DirectDisk(owner.stdout.readline().strip()) as reader,
    ):
        sysfs = Path("/sys/dev/block", reader.device.number).resolve()
        attachment = (sysfs / "diskseq").read_text()
        read = pool.submit(reader.read, 0, 1)
        eventually(lambda: has_pending_io(reader.device.number))
        owner.kill()
        assert isinstance(read.exception(60), OSError)
        with suppress(FileExistsError):  # the killed owner could not restore the device file
            os.mknod(f"/dev/{sysfs.name}", 0o60600, Path(reader.device.path).stat().st_rdev)
    eventually(lambda: (sysfs / "diskseq").read_text() != attachment)


@pytest.mark.long
def test_node_with_a_hung_disk_can_be_powered_off_and_its_write_is_lost(folder: Path) -> None:
    write, read = (
        ("dd", "of=/dev/shared2", "conv=fsync"),
        ("dd", "if=/dev/shared2", "iflag=direct", "count=1"),
    )
    with (
        ThreadPoolExecutor() as pool,
        Lab.up(LabOptions(directory=folder, daemon=(), sequencer=(), disks=2)) as lab,
    ):
        one, two = lab.node("vapp1"), lab.node("vapp2")
        script = "from standfast.linux.block_device import list_devices; print(len(list_devices()))"
        assert one.run((sys.executable, "-c", script)).stdout == "2\n"
        number = one.run(("mountpoint", "--devno", "/dev/shared2"), check=True).stdout.strip()
        one.run(write, text="kept", check=True)
        one.run(
            (sys.executable, "-m", "standfast.lab", f"--dir={folder}", "disk", "vapp1", "hang"), check=True
        )
        pool.submit(one.run, (*write, "bs=4096", "conv=sync"), text="lost")
        eventually(lambda: has_pending_io(number))
        lab.kill("vapp1")
        lab.set_disk_state("vapp1", DiskState.HEALTHY, 2)
        lab.power_on("vapp1")
        assert [node.run(read).stdout[:4] for node in (one, two)] == ["kept", "kept"]
        one.run(write, text="next", check=True)
        with pytest.raises(StandfastError, match="no such disk"):
            lab.set_disk_state("vapp1", DiskState.FAILED, 3)


@pytest.mark.long
def test_file_system_of_another_node_is_seen_despite_the_page_cache(disk: SharedDisk) -> None:
    assert read_signatures(disk.devices["b"]) == ()
    identity = str(uuid.uuid4())
    subprocess.run(("mkfs.ext4", "-q", "-L", 'a "b"', "-U", identity, disk.devices["a"]), check=True)
    assert read_signatures(disk.devices["b"]) == (Signature("ext4", 'a "b"', identity),)


@pytest.mark.long
@pytest.mark.parametrize(
    ("offset", "data", "text"),
    [
        (0, b"SBD_SBD_", "an sbd header"),
        (0, b"\x1e\xbb\xde\0", "a quorum disk"),
        (SIZE - 512, b"x", "unrecognized"),
    ],
)
def test_disk_with_data_is_refused(disk: SharedDisk, offset: int, data: bytes, text: str) -> None:
    with DirectDisk(disk.devices["a"], writable=True) as writer:
        writer.write(offset, data)
    with pytest.raises(DiskError, match=f"is not empty: it contains {text}"):
        require_suitable_disk(disk.devices["b"], min_size=SIZE)
    require_suitable_disk(disk.devices["b"], min_size=SIZE, allowed=[SBD, QUORUM_DISK, UNKNOWN_DATA])


@pytest.mark.long
def test_unusable_disks_are_refused(disk: SharedDisk) -> None:
    def assert_refused(path: str, text: str, size: int = SIZE) -> None:
        with pytest.raises(DiskError, match=text):
            require_suitable_disk(path, min_size=size)

    path = disk.devices["a"]
    assert_refused(f"{path}x", "does not exist")
    assert_refused(str(disk.image), "not a block device")
    assert_refused(path, "too small", SIZE + 1)
    with os.fdopen(os.open(path, os.O_RDONLY | os.O_EXCL)):
        assert_refused(path, "in use")
    disk.fail("a")
    assert_refused(path, "Input/output error")
    subprocess.run(("blockdev", "--setro", path), check=True)
    assert_refused(path, "read-only")
