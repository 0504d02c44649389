"""Images of a boot server that take seconds to make: a real kernel, our first stage, and any folder as the root."""

import shutil
import tempfile
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.boot.image import base
from standfast.boot.image.build_tools import pack_squashfs, run_build_tool
from standfast.boot.image.first_stage import (
    KernelModuleSource,
    build_initramfs,
    compress_initramfs,
    read_firmware,
)
from standfast.boot.image.manifest import Manifest
from standfast.boot.image.store import PRIVILEGED_MARK, ImageStore, allocate_image_number, publish_image
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import boot_paths_under
from standfast.devtools.emulated.kernel_package import Kernel


class Parts(Struct, frozen=True, kw_only=True):
    """What an image is made of."""

    kernel: Kernel
    programs: Path  # a folder with what the first stage runs
    root: Path  # a squashfs


def own_parts(folder: Path, kernel: Kernel) -> Parts:
    """Make the parts in a folder, in which `root` is a folder already."""
    programs = folder / "first"
    copy_programs(("busybox", "openssl"), programs, to="bin")
    pack_squashfs(folder / "root", folder / base.ROOT, "-all-root")
    return Parts(kernel=kernel, programs=programs, root=folder / base.ROOT)


def copy_programs(names: Iterable[str], root: Path, to: str = "") -> None:
    """Copy installed programs, with the libraries that they need, to their places below `root`, or into `to` there."""
    for name in names:
        path = Path(name if name.startswith("/") else str(shutil.which(name, path=_PATH)))
        _copy(path, root / to / path.name if to else root / str(path)[1:])
        for row in run_build_tool(("ldd", str(path)), "libc-bin").splitlines() if _is_linked(path) else ():
            if library := next((word for word in row.split() if word.startswith("/")), None):
                _copy(Path(library), root / library[1:])


_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def _is_linked(path: Path) -> bool:
    """Whether it needs libraries: scripts and busybox do not."""
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF" and path.name != "busybox"


def put_image(prefix: str, parts: Parts) -> Path:
    """Put an image of these parts in place on the boot server whose root is `prefix`; returns its folder."""
    site = load_site(boot_paths_under(prefix))
    store = ImageStore(paths=boot_paths_under(prefix), site=replace(site, www=f"{prefix}{site.www}"))
    store.http_directory.mkdir(parents=True, exist_ok=True)
    store.build_cache.mkdir(parents=True, exist_ok=True)
    public_key = Path(store.paths.site_public_key).read_bytes()
    tree = parts.kernel.tree / "lib/modules" / parts.kernel.version
    modules = KernelModuleSource(
        version=parts.kernel.version,
        read=lambda names: {name: (tree / name).read_bytes() for name in names},
        read_firmware=partial(read_firmware, parts.kernel.tree),
    )
    with tempfile.TemporaryDirectory(dir=store.http_directory) as made:
        image = Path(made) / "image"
        image.mkdir()
        shutil.copy(parts.root, image / base.ROOT)  # tests damage it
        shutil.copy(parts.kernel.image, image / "vmlinuz")
        (image / PRIVILEGED_MARK).touch()
        first_stage = build_initramfs(parts.programs, modules, public_key, ())
        (image / "initrd.img").write_bytes(compress_initramfs(first_stage, Path(made)))
        manifest = Manifest(
            number=allocate_image_number(store), made="", release="", kernel=parts.kernel.version
        )
        return store.http_directory / str(publish_image(store, image, manifest, (base.ROOT,)).number)
