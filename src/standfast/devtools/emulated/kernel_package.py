"""Debian's small kernel for virtual machines: downloaded, unpacked into a cache directory, and never installed."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.linux.programs import run_program

PACKAGE = "linux-image-cloud-amd64"  # metapackage that depends on the latest kernel
APT_S_MAX = 300.0  # timeout for apt-get


class Kernel(Struct, frozen=True, kw_only=True):
    """An unpacked kernel. Its modules are in lib/modules under `tree`."""

    version: str
    image: Path
    tree: Path


def get_cache_directory(environment: Mapping[str, str]) -> Path:
    """Return the user's cache directory for kernels and images."""
    base = environment.get("XDG_CACHE_HOME", "") or f"{environment.get('HOME', '')}/.cache"
    return Path(base if base.startswith("/") and base != "/.cache" else "/var/cache") / "standfast"


def fetch_kernel(cache: Path, progress: Callable[[str], None]) -> Kernel:
    """Return the kernel in the cache, or the newest that apt knows where there is none; raises StandfastError."""
    directory = cache / "kernels"
    if known := sorted(directory.glob("linux-image-*"), key=lambda path: path.stat().st_mtime):
        return find_kernel(known[-1])
    package = _find_latest_package()
    progress(f"downloading the kernel {package} (first run only)")
    directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=directory, prefix="new-") as made:
        _run("apt-get", "--quiet=2", "download", package, directory=made)
        file = next(Path(made).glob("*.deb"))
        tree = Path(made) / "tree"
        _run("dpkg", "-x", str(file), str(tree), directory=made)
        if not (tree / "lib").exists():  # since Debian 13
            (tree / "lib").symlink_to("usr/lib")
        _run("depmod", "--basedir", str(tree), find_kernel(tree).version, directory=made)
        if not (directory / file.stem).exists():
            tree.rename(directory / file.stem)
    return find_kernel(directory / file.stem)


def _find_latest_package() -> str:
    """Return the package of the newest kernel; raises StandfastError."""
    said = _run("apt-cache", "depends", "--important", PACKAGE)
    words = [line.split() for line in said.splitlines()]
    package = next((line[1] for line in words if line[:1] == ["Depends:"]), "")
    if not package:
        text = f"package {PACKAGE} was not found; run as root: apt-get update"
        raise StandfastError(text, code="lab-no-kernel")
    return package


def find_kernel(tree: Path) -> Kernel:
    """Return the kernel that is unpacked in `tree`."""
    image = next((tree / "boot").glob("vmlinuz-*"))
    return Kernel(version=image.name.removeprefix("vmlinuz-"), image=image, tree=tree)


def _run(*words: str, directory: str = "/") -> str:
    program = shutil.which(words[0], path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin")
    if program is None:
        text = f"{words[0]}: command not found; it is needed to prepare Debian's kernel for emulated machines"
        raise StandfastError(text, code="lab-no-kernel")
    try:
        done = run_program((program, *words[1:]), cwd=directory, timeout_s=APT_S_MAX)
    except subprocess.TimeoutExpired:
        raise StandfastError(f"{words[0]}: timed out after {APT_S_MAX:.0f} s", code="lab-no-kernel") from None
    if done.returncode != 0:
        said = " ".join(done.stderr.split())
        raise StandfastError(f"{' '.join(words)}: {said}", code="lab-no-kernel")
    return done.stdout
