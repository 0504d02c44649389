"""Two emulated machines that several tests share, and what a test needs to have one of them booted."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from msgspec import structs
from tests.emulated.tiny_boot_server import tiny_boot_server
from tests.support.lab_logs import report_lab_logs

from standfast.devtools.emulated import emulated_lab, tiny_system
from standfast.devtools.emulated.acceleration import has_kvm
from standfast.devtools.emulated.emulated_lab import EmulatedLab
from standfast.devtools.emulated.hardware import (
    Firmware,
    Hardware,
    SmbiosIdentity,
    Watchdog,
    build_example_hardware,
)
from standfast.devtools.emulated.kernel_package import Kernel, fetch_kernel, get_cache_directory
from standfast.errors import StandfastError

BOOT_S_MAX = 300.0  # longest boot on a loaded machine with emulated processors
PROGRAMS = ("qemu-system-x86_64", "dnsmasq", "ipmi_sim", "ipmitool", "fence_ipmilan", "busybox")


@pytest.fixture(scope="session")
def kernel() -> Kernel:
    """The machines' kernel; skips the test where there can be no machines."""
    if reason := emulated_lab.find_missing_prerequisite():
        pytest.skip(reason)
    path = f"{os.environ['PATH']}:/usr/sbin:/sbin"
    if missing := [program for program in PROGRAMS if shutil.which(program, path=path) is None]:
        pytest.skip(f"not installed: {', '.join(missing)}")
    try:
        return fetch_kernel(get_cache_directory(os.environ), print)
    except StandfastError as failure:
        pytest.skip(f"no kernel for the machines: {failure}")


class TinyMachines:
    """Machines that boot the tiny system."""

    def __init__(self, hall: EmulatedLab) -> None:
        self.hall = hall

    def boots(self, name: str) -> int:
        """How often a machine has booted to the end."""
        return self.hall.read_console_output(name).count(tiny_system.LEASED)

    def await_boot(self, name: str, boots: int) -> str:
        """Wait until a machine has booted more often than that, and return what it has said the last time."""
        self.hall.wait_for_console(name, tiny_system.LEASED, within_s=BOOT_S_MAX, times=boots + 1)
        return self.hall.read_console_output(name).rpartition(tiny_system.ALIVE)[2]

    def be_booted(self, name: str) -> str:
        """Let a machine be booted, whatever earlier tests did with it, and return what it has said."""
        try:
            self.hall.run_on(name, "true", within_s=BOOT_S_MAX)
        except StandfastError:
            boots = self.boots(name)
            self.hall.switch_off(name)
            self.hall.switch_on(name)
            return self.await_boot(name, boots)
        return self.hall.read_console_output(name).rpartition(tiny_system.ALIVE)[2]


@pytest.fixture(scope="module")
def machines(kernel: Kernel) -> Iterator[TinyMachines]:
    """vapp1 has a BIOS and a watchdog card, vapp2 has UEFI; both are off at first."""
    first = structs.replace(
        build_example_hardware(1), watchdog=Watchdog.I6300ESB, identity=_told(build_example_hardware(1))
    )
    second = structs.replace(build_example_hardware(2), firmware=Firmware.UEFI)
    folder = Path(tempfile.mkdtemp(prefix="sfhall"))
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder)
        kvm = has_kvm(get_cache_directory(os.environ), print)
        shared = folder / "shared"
        shared.mkdir()
        hall = stack.enter_context(EmulatedLab.up(folder / "lab", [first, second], kvm=kvm, shared=[shared]))
        stack.enter_context(tiny_boot_server(hall, kernel))
        with report_lab_logs(folder / "lab"):
            yield TinyMachines(hall)


def _told(machine: Hardware) -> SmbiosIdentity:
    """The machine's identity, with something that its administrator has written into it."""
    return structs.replace(machine.identity, oem_strings=("standfast:a,b", "second"))
