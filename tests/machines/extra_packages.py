"""Boots one machine of the storage lab with the files of further Debian packages, which other tests need not carry."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.machines.conftest import boot_storage_lab

from standfast.boot.image.build_tools import pack_squashfs
from standfast.devtools.emulated.kernel_package import get_cache_directory
from standfast.devtools.emulated.storage_lab import DISK, StorageLab


def get_or_build_layer(packages: Sequence[str]) -> Path:
    """Return a cached squashfs with the packages' files for /usr. Dependencies and maintainer scripts are ignored."""
    layer = get_cache_directory(os.environ) / "storage-lab" / f"{'+'.join(packages)}.squashfs"
    if layer.exists():
        return layer
    layer.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=layer.parent, prefix="new-") as directory:
        root = Path(directory)
        subprocess.run(("apt-get", "--quiet=2", "download", *packages), cwd=root, check=True)
        for package in root.glob("*.deb"):
            subprocess.run(("dpkg-deb", "--extract", package, root), check=True)
        for unmerged in filter(Path.exists, (root / "bin", root / "sbin", root / "lib")):
            shutil.copytree(unmerged, root / "usr" / unmerged.name, symlinks=True, dirs_exist_ok=True)
        pack_squashfs(root / "usr", root / "layer", "-noI", "-noD", "-noF")
        return (root / "layer").rename(layer)


@contextmanager
def boot_with_packages(packages: Sequence[str], mount_point: str) -> Iterator[StorageLab]:
    """Boot a machine with the packages in a read-only /usr, and an empty ext4 file system on `mount_point`."""
    layer = get_or_build_layer(packages)
    with boot_storage_lab(1, (layer.stat().st_size // 2**20 + 1, 256)) as lab:
        (machine,) = lab.machines
        with layer.open("rb") as source, Path(machine.hardware.disks[0].file).open("r+b") as disk:
            shutil.copyfileobj(source, disk)
        machine.shell(
            f"""blockdev --flushbufs {DISK.format(0)}; mount -m -t squashfs -o ro {DISK.format(0)} /run/packages
            mount -t overlay -o lowerdir=/run/packages:/usr none /usr
            mkfs.ext4 -qF {DISK.format(1)}; mount -m -t ext4 {DISK.format(1)} {mount_point}"""
        )
        yield lab
