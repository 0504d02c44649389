"""Builds the system of the storage lab: Debian with its standard kernel and storage tools, and this Standfast.

The root is an overlay of two read-only layers and the machine's own disk. Nothing is compressed, not even the
kernel, because decompression is slow under emulation.
"""

import fcntl
import filecmp
import lzma
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path

from standfast.boot.image import apt, base, installation, packages, system_units
from standfast.boot.image.build_tools import pack_squashfs, run_build_tool, unpack_layers
from standfast.devtools.emulated import command_ports, tiny_system
from standfast.devtools.emulated.hardware import POWER_PORT, InstalledSystem
from standfast.devtools.emulated.kernel_package import Kernel
from standfast.node.daemon import systemd_ordering

PACKAGES = (
    *(*packages.NODE_PACKAGES, packages.KERNEL),
    *("dlm-controld", "lvm2", "lvm2-lockd", "gfs2-utils", "targetcli-fb", "open-iscsi", "sg3-utils", "sbd"),
    *(
        "corosync-qdevice",
        "corosync-qnetd",
        "drbd-utils",
        "ipvsadm",
        "multipath-tools",
        "nfs-kernel-server",
        "nftables",
        "psmisc",
        "resource-agents",
        "socat",
        "strace",
        "xfsprogs",
    ),
)
POWER_SOCKET = "/run/power.sock"  # on each machine, for fence_lab
_DISK_SIZE = "4G"
_UNCOMPRESSED = ("-noI", "-noD", "-noF", "-noX", "-b", "32K")
_XZ_MAGIC = b"\xfd7zXZ\0"
_UNITS = "usr/lib/systemd/system"

# Services that Debian enables start only on demand here, and there are no timers, SysV scripts or login prompts.
_REMOVED = (
    "etc/systemd/system/[mgt]*.target.wants/*",
    "etc/systemd/system/sysinit.target.wants/*",
    "etc/systemd/system/sockets.target.wants/multipathd*",
    "etc/systemd/system/*.requires/sbd*",
    "etc/iscsi/initiatorname.iscsi",
    "usr/lib/modules-load.d/drbd.conf",
    "usr/lib/systemd/system-generators/[nr]*",
    "usr/lib/systemd/system-generators/systemd-sysv-generator",
    f"{_UNITS}/multi-user.target.wants/getty.target",
    f"{_UNITS}/timers.target.wants/*",
)
DRIVERS = (
    *("virtio_pci", "virtio-rng", "virtio_blk", "virtio_net", "virtio_console", "i6300esb"),
    *("crc32c_generic", "ext4", "squashfs", "overlay"),
)
_INIT = """#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /proc /dev /disk /debian /standfast /new
mount -t devtmpfs none /dev
for module in $(cat /modules/order); do insmod /modules/$module; done
mount -t ext4 -o noatime,noinit_itable /dev/vda /disk; mkdir -p /disk/upper /disk/work
mount -t squashfs -o ro /dev/vdb /debian; mount -t squashfs -o ro /dev/vdc /standfast
mount -t overlay -o lowerdir=/standfast:/debian,upperdir=/disk/upper,workdir=/disk/work none /new
echo $lab_name >/new/etc/hostname
echo InitiatorName=iqn.2005-03.com.example:$lab_name >/new/etc/iscsi/initiatorname.iscsi
[ -s /new/etc/machine-id ] || echo $lab_name | md5sum | cut -c -32 >/new/etc/machine-id
ip address add $lab_address/24 brd + dev eth0; ip link set eth0 up
exec switch_root /new /sbin/init
"""
_SERVICES = {
    # A separate slice keeps commands working while system.slice is frozen.
    "lab-commands": "ExecStart=/bin/sh /etc/lab-commands\nSlice=lab.slice\nEnvironment=HOME=/root\nIgnoreSIGPIPE=no",
    "lab-power": f"ExecStart=socat -t 60 UNIX-LISTEN:{POWER_SOCKET},fork TCP:core:{POWER_PORT}",
    "lab-disks": "Type=oneshot\nExecStart=modprobe -a sd_mod virtio_scsi",
}
FILES = {
    "etc/hosts": "127.0.0.1 localhost\n10.1.4.1 core\n"
    + "".join(f"10.1.4.20{n} vapp{n}\n" for n in range(1, 10)),
    **{
        f"etc/systemd/system/{name}": systemd_ordering.TEXT for name in systemd_ordering.FILES
    },  # saves a reload
    "etc/systemd/journald.conf.d/lab.conf": "[Journal]\nSyncIntervalSec=2\n",  # keeps the log before a reset
    "etc/lab-commands": command_ports.SERVER,
    "etc/udev/rules.d/70-lab.rules": "".join(
        f'ENV{{DEVTYPE}}=="disk", DEVPATH=="*/virtio*:0:0:{n}/block/*", SYMLINK+="disk/shared{n}"\n'
        for n in range(8)
    ),
    **{f"{_UNITS}/{name}.service": f"[Service]\n{text}\n" for name, text in _SERVICES.items()},
    f"{_UNITS}/multi-user.target.d/lab.conf": "[Unit]\nWants=systemd-journal-flush.service sys-kernel-config.mount\n"
    + "".join(f"Wants={name}.service\n" for name in _SERVICES),
}


def install_systems(
    cache: Path, directory: Path, count: int, progress: Callable[[str], None]
) -> list[InstalledSystem]:
    """Create the disks of `count` machines in `directory`. Raises StandfastError or OSError."""
    debian, layer = get_or_build_debian(cache, progress), directory / "standfast.squashfs"
    progress("installing Standfast on the machines' disks")
    with update_standfast_tree(cache) as tree:
        pack_squashfs(tree, layer, "-all-root", *_UNCOMPRESSED)
    disks = [str(directory / f"system{index}") for index in range(count)]
    for disk in disks:
        run_build_tool(("mkfs.ext4", "-q", "-O", "^metadata_csum", disk, _DISK_SIZE), "e2fsprogs")
    kernel, initramfs, root = (str(debian / name) for name in ("vmlinux", "initrd.img", base.ROOT))
    return [
        InstalledSystem(kernel=kernel, initramfs=initramfs, layers=(root, str(layer)), disk=disk)
        for disk in disks
    ]


@contextmanager
def update_standfast_tree(cache: Path) -> Iterator[Path]:
    """Update and yield the cached files of the Standfast layer. Only changed files are replaced and compiled."""
    with lock_cache_entry(cache, "standfast", sys.prefix) as (tree, new):
        installation.copy_files(new)
        shutil.copytree(new / installation.HOME / "lib/systemd", new / "usr/lib/systemd")
        for name, text in FILES.items():
            (new / name).parent.mkdir(parents=True, exist_ok=True)
            (new / name).write_text(text)
        wanted = {path for path in list_files(new) if path.suffix != ".pyc"}
        for path in list_files(tree) - wanted:
            if path.suffix != ".pyc":
                (tree / path).unlink()
        for directory in tree.glob(f"{installation.HOME}/lib/*/site-packages/*.dist-info"):
            if not (new / directory.relative_to(tree)).exists():
                shutil.rmtree(directory)  # even an empty one would hide the installed version
        for path in wanted:
            source, target = new / path, tree / path
            if source.is_symlink() or not target.exists() or not filecmp.cmp(source, target, shallow=False):
                target.parent.mkdir(parents=True, exist_ok=True)
                source.replace(target)
        installation.compile_code(tree)
        yield tree


def list_files(tree: Path) -> set[Path]:
    """Return the relative paths of all files and symbolic links in a directory tree."""
    return {path.relative_to(tree) for path in tree.rglob("*") if path.is_symlink() or path.is_file()}


def get_or_build_debian(cache: Path, progress: Callable[[str], None]) -> Path:
    """Return the cache directory with the kernel, the initramfs and the Debian layer."""
    masked = system_units.list_masked_paths()
    with lock_cache_entry(cache, "debian", (PACKAGES, _REMOVED, DRIVERS, _INIT, masked)) as (
        entry,
        scratch,
    ):
        if entry.exists():
            return entry
        layer = _install_packages(cache / "image-parts", progress)
        progress("preparing the system disk (first run only)")
        root, done = scratch / "root", scratch / "done"
        unpack_layers([layer.get_file_path(base.ROOT)], root)
        for path in [path for pattern in _REMOVED for path in root.glob(pattern)]:
            path.unlink()
        for name in masked:
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).symlink_to(system_units.NOWHERE)
        (root / "etc/cluster").mkdir(exist_ok=True)
        version = layer.get_file_path(base.VERSION).read_text()
        kernel = Kernel(version=version, image=layer.get_file_path(base.KERNEL), tree=root)
        tiny_system.build_initramfs(kernel, done, _INIT, DRIVERS)
        image = kernel.image.read_bytes()
        (done / "vmlinux").write_bytes(lzma.LZMADecompressor().decompress(image[image.index(_XZ_MAGIC) :]))
        pack_squashfs(root, done / base.ROOT, *_UNCOMPRESSED)
        return done.rename(entry)


def _install_packages(parts: Path, progress: Callable[[str], None]) -> base.BaseLayer:
    state = apt.prepare_apt_state(parts / "apt")
    if failure := apt.update_package_lists(state):
        progress(f"cannot update the package lists ({failure}); using the previous lists")
    recipe = base.BaseLayerSpec(
        names=PACKAGES,
        versions=apt.resolve_package_versions(state, PACKAGES),
        left_out=packages.list_excluded_paths(),
        removed=packages.list_pruned_directories(()),
    )
    return base.get_or_build_base(recipe, state, parts, progress)


@contextmanager
def lock_cache_entry(cache: Path, kind: str, key: object) -> Iterator[tuple[Path, Path]]:
    """Lock the cache entry for `key`, and yield its path and a temporary directory next to it."""
    entry = cache / "storage-lab" / f"{kind}-{sha256(repr(key).encode()).hexdigest()[:16]}"
    entry.parent.mkdir(parents=True, exist_ok=True)
    with entry.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with tempfile.TemporaryDirectory(dir=entry.parent, prefix="new-") as scratch:
            yield entry, Path(scratch)
