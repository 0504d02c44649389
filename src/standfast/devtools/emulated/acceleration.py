"""Tests whether KVM works by booting a kernel; the presence of /dev/kvm is not sufficient."""

import os
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from standfast.devtools.emulated import qemu, tiny_system
from standfast.devtools.emulated.kernel_package import fetch_kernel
from standfast.linux.programs import try_program

DEVICE = Path("/dev/kvm")
BOOT_S_MAX = 10.0  # a boot with working KVM takes about a second
_YES, _NO = "yes", "no"


def has_kvm(cache: Path, progress: Callable[[str], None]) -> bool:
    """Whether a kernel boots with KVM. The result is cached until the host reboots. Raises StandfastError."""
    if not os.access(DEVICE, os.R_OK | os.W_OK):
        return False
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    known = cache / f"kvm-{os.geteuid()}"
    with suppress(OSError):
        said = known.read_text().split()
        if said[:1] == [boot]:
            return said[1:] == [_YES]
    progress("testing KVM acceleration (once per boot)")
    works = _boots_with_kvm(cache, progress)
    known.write_text(f"{boot} {_YES if works else _NO}\n")
    return works


def _boots_with_kvm(cache: Path, progress: Callable[[str], None]) -> bool:
    kernel = fetch_kernel(cache, progress)
    with tempfile.TemporaryDirectory(prefix="standfast-kvm-") as directory:
        initramfs = tiny_system.build_initramfs(kernel, Path(directory))
        command = (
            *(qemu.PROGRAM, "-machine", "pc", *qemu.build_cpu_options(kvm=True), "-m", "256"),
            *("-nodefaults", "-display", "none", "-no-reboot", "-serial", "stdio"),
            *("-kernel", str(kernel.image), "-initrd", str(initramfs)),
            *("-append", "console=ttyS0 quiet panic=-1 tiny.off"),
        )
        done = try_program(command, timeout_s=BOOT_S_MAX)
    return done is not None and tiny_system.ALIVE in done.stdout
