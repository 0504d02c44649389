"""Emulated machines end with the program that has them, whoever runs it and however it ends."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.emulated.conftest import BOOT_S_MAX
from tests.processes.lab.conftest import processes_with
from tests.processes.lab.test_lab_end import can_run
from tests.support.waiting import eventually

from standfast.devtools.emulated.kernel_package import Kernel

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

PROGRAM = (sys.executable, "-m", "tests.emulated.one_machine")
NOBODY = 65534

WITH_TUNNELS = """
devices=$1; shift
mount -t tmpfs none "$devices" && mknod "$devices/tun" c 10 200 && chmod 666 "$devices/tun" || exit 1
mount --bind "$devices/tun" /dev/net/tun || exit 1
exec setpriv --reuid=65534 --regid=65534 --clear-groups "$@"
"""
"""Runs a program as a user who may use /dev/net/tun; only it sees that."""


@pytest.fixture
def folder() -> Iterator[Path]:
    """A folder with a path short enough for sockets, in which anybody may write."""
    path = Path(tempfile.mkdtemp(prefix="sfhall"))
    path.chmod(0o777)
    yield path
    shutil.rmtree(path)


@pytest.mark.parametrize("ordinary", [False, True], ids=["own-user", "ordinary-user"])
def test_machines_die_with_the_program_that_has_them(folder: Path, kernel: Kernel, ordinary: bool) -> None:
    prefix: tuple[str, ...] = ()
    if ordinary:
        if os.geteuid() != 0 or not can_run(PROGRAM[:1], user=NOBODY, group=NOBODY):
            pytest.skip("needs root, and a checkout that other users can enter")
        (folder / "devices").mkdir()
        prefix = ("unshare", "--mount", "sh", "-c", WITH_TUNNELS, "sh", str(folder / "devices"))
    shutil.copytree(kernel.tree, folder / "kernel")  # others cannot read this user's cache
    command = (*prefix, *PROGRAM, str(folder / "lab"), str(folder / "kernel"))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as owner:
        assert owner.stdout is not None
        assert owner.stdout.readline() == "on\n"
        if ordinary:
            assert owner.stdout.readline() == "tiny: leased vapp1 10.1.4.201\n"
        assert (
            len([pid for pid in processes_with(str(folder / "lab")) if name(pid) == "qemu-system-x86"]) == 1
        )
        owner.kill()
    eventually(lambda: not processes_with(str(folder)) and not (folder / "lab").exists(), within_s=BOOT_S_MAX)


def name(pid: int) -> str:
    return Path(f"/proc/{pid}/comm").read_text().strip()
