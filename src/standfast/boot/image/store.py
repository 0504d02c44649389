"""Stores images and publishes them over TFTP and NFS. Each has a numbered directory, which is created atomically."""

import errno
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from hashlib import file_digest
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.boot.image.base import remove_outdated_bases
from standfast.boot.image.build_tools import link_or_copy, unpack_layers
from standfast.boot.image.manifest import (
    BYTES_MAX,
    NAME,
    SIGNATURE,
    ImageFile,
    Manifest,
    make_image_error,
    parse_manifest,
    render_manifest,
)
from standfast.boot.image.resident_layer import add_resident_layer
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import RootMode, Site
from standfast.boot.site_key import has_valid_signature, sign
from standfast.linux.file_replacement import replace_file_durably, sync_directory
from standfast.linux.files import read_file

LOADED = ("vmlinuz", "initrd.img")  # by boot loaders
PRIVILEGED_MARK = (
    "privileged-port"  # in an image whose first stage fetches the identity from a port below 1024
)
LAST_NUMBER = "last-number"  # the file in the build cache that has the highest image number ever used


class ImageStore(Struct, frozen=True, kw_only=True):
    """The locations of a boot server's images."""

    paths: BootPaths
    site: Site

    @property
    def http_directory(self) -> Path:
        """The directory that HTTP serves as /img, with a directory for each image."""
        return Path(self.site.www, "img")

    @property
    def tftp_directory(self) -> Path:
        """The directory that TFTP serves as /img."""
        return Path(self.site.tftp, "img")

    @property
    def nfs_roots_directory(self) -> Path:
        """The directory that NFS serves, with the whole root of each image that is used so."""
        return Path(self.site.nfs)

    @property
    def build_cache(self) -> Path:
        """The build cache directory."""
        return Path(self.paths.image_cache_dir)

    def list_numbers(self) -> tuple[int, ...]:
        """Return the numbers of the images, oldest first."""
        return tuple(
            sorted(int(path.name) for path in self.http_directory.glob("[1-9]*") if path.name.isdecimal())
        )

    def load_manifest(self, number: int) -> Manifest:
        """Return an image's manifest. Raises StandfastError, OSError."""
        file = self.http_directory / str(number) / NAME
        try:
            return parse_manifest(read_file(file, BYTES_MAX), str(file))
        except FileNotFoundError as failure:
            known = ", ".join(map(str, self.list_numbers()))
            remedy = f"available: {known}" if known else "build one with: standfast boot image build"
            raise make_image_error(f"there is no image {number}; {remedy}") from failure


def check_bootable(store: ImageStore, number: int, roots: Iterable[RootMode]) -> None:
    """Raise StandfastError where nodes with such roots cannot boot the image: it is not there, or made for NFS alone."""
    if store.load_manifest(number).adopted and RootMode.RAM in roots:
        text = f'image {number} is a root for NFS only; set root = "nfs" in {store.paths.settings} first'
        raise make_image_error(text)


def can_all_use_privileged_ports(store: ImageStore) -> bool:
    """Whether every image asks for its identity from a port that only root can use. Those of 0.4.0 do not."""
    return all(
        (store.http_directory / str(number) / PRIVILEGED_MARK).exists() for number in store.list_numbers()
    )


@contextmanager
def open_build_directory(store: ImageStore, say: Callable[[str], None]) -> Iterator[Path]:
    """Hold the image build lock and yield a temporary working directory, which is removed afterwards.

    A full disk during the block raises StandfastError.
    """
    home = store.build_cache
    home.mkdir(mode=0o755, parents=True, exist_ok=True)
    lock = os.open(home, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("waiting for another image build to finish")
            fcntl.flock(lock, fcntl.LOCK_EX)
        for left in (
            *home.glob("new-*"),
            *store.http_directory.glob(".new-*"),
            *store.nfs_roots_directory.glob(".new-*"),
        ):
            shutil.rmtree(left, ignore_errors=True)  # left by a killed build
        with tempfile.TemporaryDirectory(dir=home, prefix="new-", ignore_cleanup_errors=True) as scratch:
            Path(scratch).chmod(0o755)
            yield Path(scratch)
    except OSError as failure:
        if failure.errno not in {errno.ENOSPC, errno.EDQUOT}:
            raise
        raise make_image_error(_describe_full_disk(store)) from failure
    finally:
        os.close(lock)


def _describe_full_disk(store: ImageStore) -> str:
    images = next(path for path in (store.http_directory, *store.http_directory.parents) if path.exists())
    cache_mb, images_mb = (shutil.disk_usage(path).free // 1_000_000 for path in (store.build_cache, images))
    return (
        f"no space left on the disk, so no image was built: a build needs about 2000 MB in {store.build_cache} "
        f"({cache_mb} MB free) and 300 MB in {store.http_directory} ({images_mb} MB free); free space, for "
        "example with: standfast boot image remove NUMBER"
    )


@contextmanager
def open_staging_directory(store: ImageStore) -> Iterator[Path]:
    """Yield an empty directory for a new image's files. It is removed unless `publish_image` moves it."""
    store.http_directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(
        dir=store.http_directory, prefix=".new-", ignore_cleanup_errors=True
    ) as parent:
        image = Path(parent, "image")
        image.mkdir()
        yield image


def allocate_image_number(store: ImageStore) -> int:
    """Allocate an image number that has never been used. Raises OSError."""
    file = store.build_cache / LAST_NUMBER
    last = 0
    with suppress(FileNotFoundError):
        last = int(read_file(file, 32) or 0)
    number = max((last, *store.list_numbers())) + 1
    replace_file_durably(file, str(number).encode(), mode=0o644)
    return number


def publish_image(store: ImageStore, made: Path, manifest: Manifest, layers: Sequence[str]) -> Manifest:
    """Sign the files in `made` and move them into place as an image. Raises StandfastError, OSError.

    `made` is on the same file system as the images.
    """
    names = (*layers, *sorted(path.name for path in made.iterdir() if path.name not in layers))
    listed = replace(
        manifest, files=tuple(_hash_image_file(made / name, is_layer=name in layers) for name in names)
    )
    text = render_manifest(listed)
    (made / NAME).write_bytes(text)
    (made / SIGNATURE).write_bytes(sign(store.paths, text))
    for path in made.iterdir():
        path.chmod(0o644)
        with path.open("rb") as file:
            os.fsync(file.fileno())
    made.chmod(0o755)
    made.rename(store.http_directory / str(listed.number))
    sync_directory(store.http_directory)
    return listed


def remove(store: ImageStore, number: int) -> None:
    """Remove an image, in all places. Raises OSError."""
    for directory in (store.http_directory, store.tftp_directory, store.nfs_roots_directory):
        found = directory / str(number)
        if found.is_symlink():  # to an adopted root, which stays
            found.unlink()
        elif found.is_dir():
            gone = directory / f".new-{number}"  # the next build removes any remains
            found.rename(gone)
            shutil.rmtree(gone)
    remove_outdated_bases(store.build_cache)  # their hard links would keep the space allocated


def find_damaged_files(store: ImageStore, number: int) -> tuple[str, ...]:
    """Return a sentence for each file of an image that nodes would refuse. Raises StandfastError, OSError."""
    home = store.http_directory / str(number)
    manifest = store.load_manifest(number)
    found: list[str] = []
    if manifest.number != number:
        found.append(f"{home / NAME}: this is the manifest of image {manifest.number}")
    if not has_valid_signature(store.paths, (home / NAME).read_bytes(), home / SIGNATURE):
        found.append(f"{home / NAME}: not signed with this boot server's key")
    for file in manifest.files:
        path = home / file.name
        if not path.is_file():
            found.append(f"{path}: the file is missing")
        elif _hash_image_file(path, is_layer=file.is_layer) != file:
            found.append(f"{path}: the file is damaged or was changed")
    return tuple(found)


def _hash_image_file(path: Path, *, is_layer: bool) -> ImageFile:
    with path.open("rb") as file:
        try:
            digest = file_digest(file, "blake2b").hexdigest()
        except ValueError as refusal:
            raise make_image_error(
                'images are verified with BLAKE2b, which FIPS mode forbids; run "standfast boot" on another machine'
            ) from refusal
    return ImageFile(name=path.name, size=path.stat().st_size, blake2b=digest, is_layer=is_layer)


def publish_used_images(store: ImageStore, say: Callable[[str], None]) -> None:
    """Publish every image in use over TFTP and, if needed, NFS. Raises StandfastError, OSError."""
    for number, root in sorted(_list_used_images(store.site)):
        if number in store.list_numbers():
            publish_over_tftp(store, number)
            if root is RootMode.NFS:
                publish_over_nfs(store, number, say)


def publish_over_tftp(store: ImageStore, number: int) -> None:
    """Put the kernel and initramfs in the TFTP directory. Raises OSError."""
    directory = store.tftp_directory / str(number)
    directory.mkdir(parents=True, exist_ok=True)
    for name in LOADED:
        if not (directory / name).exists():
            link_or_copy(store.http_directory / str(number) / name, directory / name)


def publish_over_nfs(store: ImageStore, number: int, say: Callable[[str], None]) -> None:
    """Unpack an image's layers into one directory. Raises StandfastError, OSError."""
    if (store.nfs_roots_directory / str(number)).exists():
        return
    say(f"unpacking image {number} for NFS")
    store.nfs_roots_directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(
        dir=store.nfs_roots_directory, prefix=".new-", ignore_cleanup_errors=True
    ) as made:
        root = Path(made) / "root"
        layers = [
            store.http_directory / str(number) / layer.name for layer in store.load_manifest(number).layers
        ]
        unpack_layers(layers, root)
        say(f"compressing the memory-resident layer of image {number}")
        add_resident_layer(layers, root, Path(made) / "kept")
        root.rename(store.nfs_roots_directory / str(number))


def _list_used_images(site: Site) -> set[tuple[int, RootMode]]:
    return {
        (site.image, site.root),
        *((site.get_next_boot_image(node), site.get_root_mode(node)) for node in site.nodes),
    }
