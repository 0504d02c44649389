"""Fencing through the real fence_sbd and the real `sbd` command, on loop devices.

The sbd daemon would reset this machine, and never runs. Its package is unpacked instead of installed, because installing it
makes corosync.service start the daemon.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.fencing.test_real_agents import fence, victim
from tests.support.waiting import eventually

from standfast.cluster.state import MemberStatus
from standfast.conf.model import ClusterNode
from standfast.node.fencing.tests.test_device_checks import check, state_with
from standfast.wire.control.fencing import Proof

pytestmark = [
    pytest.mark.xdist_group("sbd"),
    pytest.mark.skipif(
        os.geteuid() != 0 or shutil.which("fence_sbd") is None,
        reason="needs root and the package fence-agents",
    ),
]

# Every sbd command tries to enable SysRq, hence the read-only /proc/sys. -R: no real-time priority.
WRAPPER = """#!/bin/sh
echo "$*" >>{root}/calls
export LD_LIBRARY_PATH={libraries}
exec unshare --mount sh -c 'mount -o bind,ro /proc/sys /proc/sys && exec {root}/usr/sbin/sbd -R "$@"' sbd "$@"
"""


def run(*words: str | Path, cwd: Path | None = None) -> str:
    done = subprocess.run(words, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return done.stdout


@pytest.fixture(scope="module")
def sbd(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The sbd command, unpacked together with the libraries that this machine lacks."""
    root = tmp_path_factory.mktemp("sbd")
    plan = run("apt-get", "--simulate", "--no-install-recommends", "install", "sbd").splitlines()
    run(
        "apt-get",
        "download",
        *{"sbd", *(row.split()[1] for row in plan if row.startswith("Inst "))},
        cwd=root,
    )
    for package in root.glob("*.deb"):
        run("dpkg", "-x", package, root)
    libraries = ":".join({str(file.parent) for file in root.rglob("lib*.so.*")})
    (root / "sbd").write_text(WRAPPER.format(root=root, libraries=libraries))
    (root / "sbd").chmod(0o755)
    return root / "sbd"


class Disks:
    """SBD disks on loop devices."""

    def __init__(self, directory: Path, sbd: Path) -> None:
        self.directory = directory
        self.sbd = sbd
        self.attached: list[str] = []

    def create(self, *, writable: bool = True, msgwait_s: int = 1, slot: str = "vapp2") -> str:
        image = self.directory / f"disk{len(self.attached)}"
        image.write_bytes(bytes(1024 * 1024))
        disk = self._attach(image)
        run(self.sbd, "-d", disk, "-1", "1", "-2", "0", "-4", str(msgwait_s), "create")
        run(self.sbd, "-d", disk, "allocate", slot)
        return disk if writable else self._attach(image, "--read-only")

    def configure(self, *disks: str, options: str = "") -> ClusterNode:
        device = f'agent="fence_sbd" devices="{",".join(disks)}" sbd_path="{self.sbd}"'
        return victim(device, f'port="vapp2" {options}')

    def _attach(self, image: Path, *options: str) -> str:
        self.attached.append(run("losetup", "--find", "--show", *options, image).strip())
        return self.attached[-1]


@pytest.fixture
def disks(tmp_path: Path, sbd: Path) -> Iterator[Disks]:
    made = Disks(tmp_path, sbd)
    yield made
    run("losetup", "--detach", *made.attached)


def write_message(disk: str, code: int) -> None:
    """Set the first slot's message without waiting for msgwait: 0 is clear, 3 is off."""
    with Path(disk).open("r+b", buffering=0) as file:
        os.pwrite(file.fileno(), bytes([code]), 2 * 512)
        os.fsync(file.fileno())


@pytest.mark.parametrize(("modes", "is_fenced"), [("r", False), ("wr", False), ("rww", True)])
def test_message_must_reach_a_majority_of_the_disks(disks: Disks, modes: str, is_fenced: bool) -> None:
    devices = [disks.create(writable=mode == "w") for mode in modes]
    done = fence(disks.directory, disks.configure(*devices))
    assert done.ok == is_fenced, done
    assert is_fenced or f"reported success, but the message for vapp2 is not on {devices[-1]}" in done.text


def test_message_of_an_interrupted_attempt_counts_only_after_msgwait(disks: Disks) -> None:
    disk = disks.create(msgwait_s=4)
    write_message(disk, 3)
    done = fence(disks.directory, disks.configure(disk, options='action="off"'))
    assert (done.ok, done.runs[0].said) == (True, "Success: Already OFF")
    assert done.runs[0].ms >= 4000


def test_node_that_reboots_and_clears_its_slot_within_msgwait_is_fenced(disks: Disks) -> None:
    disk, calls = disks.create(msgwait_s=4), disks.sbd.with_name("calls")
    calls.write_text("")
    with ThreadPoolExecutor() as pool:
        fencing = pool.submit(fence, disks.directory, disks.configure(disk))
        eventually(lambda: "dump" in calls.read_text().partition("message")[2])  # the message was seen
        write_message(disk, 0)
        assert not fencing.done()
        assert fencing.result().ok


@pytest.mark.parametrize(
    ("second", "proof", "text"),
    [
        ({}, Proof.UNPROVEN, ""),
        ({"writable": False}, Proof.FAILED, "is read-only"),
        ({"slot": "vapp1"}, Proof.FAILED, "has no slot for vapp2"),
    ],
)
def test_check_reads_every_disk_and_proves_nothing(
    disks: Disks, second: dict, proof: Proof, text: str
) -> None:
    state = state_with(disks.directory, MemberStatus.ONLINE)
    nodes = (state.config.nodes[0], disks.configure(disks.create(), disks.create(**second)))
    (path,) = check(disks.directory, replace(state, config=replace(state.config, nodes=nodes))).paths
    assert (path.proof, text in path.text) == (proof, True), path
