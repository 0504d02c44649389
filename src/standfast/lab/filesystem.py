"""Builds the file system of an isolated machine, which shares all but the node-specific paths with the host.

Private are /run, /dev/shm, /etc/cluster, /etc/corosync, /etc/init.d, /etc/hosts, /etc/hostname, /var/lib/standfast,
/var/lib/corosync, /var/log/cluster, /proc, /sys and the boot id. The
directories around them are mirrored: a small tmpfs full of links to the host's entries, which stay reachable
under /run/host.
"""

import os
import socket
import stat
import sys
from collections.abc import Collection, Sequence
from pathlib import Path

from standfast.linux import kernel_calls
from standfast.linux.block_device import format_device_number

HOST = Path("/run/host")  # where a machine sees the host's root directory
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
CPUINFO = Path("/proc/cpuinfo")
DETECT_VIRT = Path("/usr/bin/systemd-detect-virt")
PRIVATE = (
    "etc/cluster",
    "etc/corosync",
    "etc/init.d",
    "var/lib/standfast",
    "var/lib/corosync",
    "var/log/cluster",
    "run/standfast",
)
_SHARED_MEMORY = "mode=1777,size=512m"
_TMPFS = "mode=0755,size=32m"


def mount_machine_files(
    directory: Path, root: Path, *, hostname: str, hosts: str, boot_id: Path, private: Sequence[str]
) -> None:
    """Set up the machine's files from `root` in this mount namespace. The lab's `directory` stays visible.

    The directories in `private` are isolated in addition to PRIVATE. Raises OSError.
    """
    kernel_calls.make_mounts_private()
    kept = {
        path: os.open(path, os.O_PATH)
        for path in (directory, Path(sys.prefix))
        if path.is_relative_to("/run") or path.is_relative_to("/dev/shm")
    }
    kernel_calls.mount("tmpfs", Path("/run"), _TMPFS)
    HOST.mkdir()
    Path("/run/lock").mkdir(mode=0o1777)
    kernel_calls.mount("tmpfs", Path("/dev/shm"), _SHARED_MEMORY)
    kernel_calls.bind_mount(Path("/"), HOST)
    for path, descriptor in kept.items():
        path.mkdir(parents=True, exist_ok=True)
        kernel_calls.bind_mount(Path(f"/proc/self/fd/{descriptor}"), path)
        os.close(descriptor)
    hidden = {Path("/", name) for name in (*PRIVATE, *private, "etc/hosts", "etc/hostname")}
    for mirrored in ("/etc", "/var/lib", "/var/log"):
        _symlink_host_entries(Path(mirrored), hidden)
    for name in (*PRIVATE, *private):
        target = Path("/") / name
        target.mkdir()
        kernel_calls.bind_mount(root / name, target)
    Path("/etc/hosts").write_text(hosts)
    Path("/etc/hostname").write_text(f"{hostname}\n")
    socket.sethostname(hostname)
    kernel_calls.mount("proc", Path("/proc"), flags=kernel_calls.MOUNT_DATA_ONLY)
    kernel_calls.bind_mount(boot_id, BOOT_ID)
    if DETECT_VIRT.exists():  # the machine stands for a physical server, even if its host is a guest
        kernel_calls.bind_mount(Path("/bin/false"), DETECT_VIRT)
    else:
        Path("/run/cpuinfo").write_text(CPUINFO.read_text().replace(" hypervisor", ""))
        kernel_calls.bind_mount(Path("/run/cpuinfo"), CPUINFO)
    try:
        kernel_calls.mount("sysfs", Path("/sys"), flags=kernel_calls.MOUNT_DATA_ONLY)
    except PermissionError:
        # A container that hides parts of /sys forbids this; /sys/class/net is then the host's, while ip(8) tells the truth.
        return


def mount_shared_disks(numbers: Sequence[int]) -> None:
    """Replace /dev with one whose only block devices are the machine's shared disks. Raises OSError."""
    devices, original = Path("/dev"), Path("/run/host-dev")
    original.mkdir()
    kernel_calls.bind_mount(devices, original)
    kernel_calls.mount("tmpfs", devices, _TMPFS)
    for entry in original.iterdir():
        copy = devices / entry.name
        if entry.is_symlink():
            copy.symlink_to(entry.readlink())
        elif entry.is_char_device():
            os.mknod(copy, stat.S_IFCHR, entry.stat().st_rdev)
            copy.chmod(entry.stat().st_mode)
        elif entry.name in ("net", "pts", "shm"):
            copy.mkdir()
            kernel_calls.bind_mount(entry, copy)
    for index, number in enumerate(numbers, 1):
        name = Path("/sys/dev/block", format_device_number(number)).resolve().name
        os.mknod(devices / name, stat.S_IFBLK | 0o600, number)
        (devices / f"shared{index}").symlink_to(name)


def _symlink_host_entries(directory: Path, private: Collection[Path]) -> None:
    """Replace a directory with symbolic links to the host's entries, except for the private ones."""
    kernel_calls.mount("tmpfs", directory, _TMPFS)
    original = HOST / directory.relative_to("/")
    with os.scandir(original) as entries:
        for entry in entries:
            if directory / entry.name in private:
                continue
            aim = Path(entry.path)
            (directory / entry.name).symlink_to(aim.readlink() if entry.is_symlink() else aim)
