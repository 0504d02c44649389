"""Detects whether this machine is a virtual machine, which its hypervisor can pause, suspend or migrate."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from standfast.linux.files import read_file
from standfast.linux.programs import try_program
from standfast.wire.paths import PREFIX_VARIABLE

DETECT_VIRT = "usr/bin/systemd-detect-virt"
_DETECT_S_MAX = 5.0


def is_virtual_machine(environ: Mapping[str, str]) -> bool:
    """Return True if this machine is a guest. A node that runs below a prefix is judged by the files there.

    systemd knows the hypervisors of every architecture. Without it, only the x86 CPU flag is available.
    """
    root = Path(environ.get(PREFIX_VARIABLE) or "/")
    if detection := try_program((root / DETECT_VIRT, "--vm", "--quiet"), timeout_s=_DETECT_S_MAX):
        return detection.returncode == 0
    with suppress(OSError):
        return b"hypervisor" in read_file(root / "proc/cpuinfo").split()
    return False
