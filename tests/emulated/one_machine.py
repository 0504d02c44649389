"""A program that has one machine and boots it: for tests of who may do that, and of what is left when it is killed.

usage: python -m tests.emulated.one_machine FOLDER KERNEL, where KERNEL is the folder of an unpacked kernel
"""

import sys
from pathlib import Path

from tests.emulated.conftest import BOOT_S_MAX
from tests.emulated.tiny_boot_server import tiny_boot_server

from standfast.devtools.emulated import tiny_system
from standfast.devtools.emulated.emulated_lab import EmulatedLab
from standfast.devtools.emulated.hardware import build_example_hardware
from standfast.devtools.emulated.kernel_package import find_kernel

if __name__ == "__main__":
    kernel = find_kernel(Path(sys.argv[2]))
    with (
        EmulatedLab.up(Path(sys.argv[1]), [build_example_hardware(1)]) as hall,
        tiny_boot_server(hall, kernel),
    ):
        hall.switch_on("vapp1")
        print("on", flush=True)
        print(hall.wait_for_console("vapp1", tiny_system.LEASED, within_s=BOOT_S_MAX), flush=True)
        sys.stdin.read()
