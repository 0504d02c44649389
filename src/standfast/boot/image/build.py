"""Creates images: from Debian packages, from an existing NFS root, or from manual changes to another image.

An existing root is not modified. It needs a kernel in /boot with modules in /lib/modules, and overlayfs (Linux 3.18+).
Source: unshare(1); policy-rc.d in the Debian package init-system-helpers.
"""

import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from importlib.resources import files
from pathlib import Path

from msgspec.structs import replace

from standfast.boot.image import accounts, base, installation, system_units
from standfast.boot.image.apt import prepare_apt_state, resolve_package_versions, update_package_lists
from standfast.boot.image.build_tools import link_or_copy, pack_squashfs, run_build_tool, unpack_layers
from standfast.boot.image.first_stage import (
    KernelModuleSource,
    build_initramfs,
    compress_initramfs,
    read_firmware,
)
from standfast.boot.image.manifest import Manifest, make_image_error
from standfast.boot.image.packages import (
    list_excluded_paths,
    list_packages_to_install,
    list_pruned_directories,
)
from standfast.boot.image.shared_root import find_shared_root_problems, remove_host_keys_and_machine_id
from standfast.boot.image.store import (
    PRIVILEGED_MARK,
    ImageStore,
    allocate_image_number,
    open_build_directory,
    open_staging_directory,
    publish_image,
)
from standfast.boot.loader_programs import refresh_boot_loaders
from standfast.linux.programs import SYSTEM_PATH, run_attached
from standfast.node.daemon import systemd_ordering

OWN_LAYER = "standfast.squashfs"
_PROGRAMS = {"mmdebstrap": "mmdebstrap", "mksquashfs": "squashfs-tools", "zstd": "zstd", "openssl": "openssl"}

# Runs in a private mount namespace, so that no mount is left behind. The arguments are the root and, optionally, a script.
_ENTER = """\
cd "$1" || exit
for directory in proc sys dev; do mount --rbind "/$directory" "./$directory" || exit; done
mount -t tmpfs none ./run && mount -t tmpfs none ./tmp || exit
[ -z "$2" ] || cp "$2" ./tmp/ || exit
touch ../entered
[ -z "$2" ] || exec chroot . /bin/bash -e "/tmp/${2##*/}"
exec chroot . /bin/bash
"""
# Temporary files that provide DNS and keep installed packages from starting services.
_HELPERS = {"etc/resolv.conf": "", "usr/sbin/policy-rc.d": "#!/bin/sh\nexit 101\n"}


def create_standfast_layer(root: Path) -> None:
    """Make a new directory with the layer. Raises OSError, StandfastError."""
    root.mkdir(mode=0o755)
    installation.copy_installation(root)
    for name in ("system", "logind.conf.d"):
        source = root / installation.HOME / "lib/systemd" / name
        for file in (path for path in source.rglob("*") if path.is_file()):
            _write_text_file(root / system_units.ETC / name / file.relative_to(source), file.read_text())
    for path, text in system_units.FILES.items():
        _write_text_file(root / path, text)
    for name in systemd_ordering.FILES:  # avoids a systemd reload while the daemon joins
        _write_text_file(root / system_units.ETC / "system" / name, systemd_ordering.TEXT)
    for name in ("tell_stages.sh", "trim_logs.sh"):
        script = (files("standfast.boot.image") / name).read_text()
        _write_text_file(root / "usr/local/lib/standfast" / name, script)
    for link, directory in system_units.WANTED.items():
        _create_symlink(root / system_units.ETC / "system" / link, f"{directory}/{Path(link).name}")
    _create_symlink(
        root / system_units.ETC / "system/default.target", "/usr/lib/systemd/system/multi-user.target"
    )
    for path in system_units.list_masked_paths():
        _create_symlink(root / path, system_units.NOWHERE)


def _write_text_file(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def _create_symlink(path: Path, target: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)


def build_image(store: ImageStore, say: Callable[[str], None]) -> Manifest:
    """Build a new image and return its manifest. Raises StandfastError, OSError."""
    if os.geteuid() != 0:
        raise make_image_error("only root can build an image, because its files have many different owners")
    if missing := [package for program, package in _PROGRAMS.items() if shutil.which(program) is None]:
        raise make_image_error(f"packages are missing; install them: apt-get install {' '.join(missing)}")
    installation.require_bundled_runtime()
    public_key = Path(store.paths.site_public_key).read_bytes()
    own = store.site.packages
    with open_build_directory(store, say) as scratch:
        apt = prepare_apt_state(store.build_cache / "apt")
        if failure := update_package_lists(apt):
            say(f"cannot update the package lists ({failure}); using the previous lists")
        names = list_packages_to_install(own)
        recipe = base.BaseLayerSpec(
            names=names,
            versions=resolve_package_versions(apt, names),
            left_out=list_excluded_paths(),
            removed=list_pruned_directories(own),
        )
        packages = base.get_or_build_base(recipe, apt, store.build_cache, say)
        disabled = ", ".join(packages.get_file_path(base.DISABLED_UNITS).read_text().split())
        say(f"disabled, so that only the cluster starts them: {disabled}")
        say(f"to start one on every node instead, run systemctl enable in {store.paths.image_scripts}/*.sh")
        say(f"adding Standfast {installation.get_standfast_version()}")
        create_standfast_layer(scratch / "layer")
        with open_staging_directory(store) as image:
            pack_squashfs(scratch / "layer", image / OWN_LAYER, "-all-root")
            link_or_copy(packages.get_file_path(base.ROOT), image / base.ROOT)
            link_or_copy(packages.get_file_path(base.KERNEL), image / "vmlinuz")
            shutil.copyfile(packages.get_file_path(base.PACKAGES), image / "packages")
            layers: tuple[str, ...] = (base.ROOT, OWN_LAYER)
            scripts, ids = (
                sorted(Path(store.paths.image_scripts).glob("[!.]*.sh")),
                accounts.collect_known_ids(store),
            )
            if scripts or accounts.needs_renumbering(accounts.read_layer_ids(image / base.ROOT), ids):
                unpack_layers((image / layer for layer in layers), scratch / "root")
                for layer in layers:
                    (image / layer).unlink()  # the base layer is a hard link into the cache
                _customize_root(scratch / "root", scripts, ids, say)
                _pack_changed_root(scratch / "root", image, say)
                layers = (base.ROOT,)
            accounts.record_ids(store, accounts.merge_ids(ids, accounts.read_layer_ids(image / base.ROOT)))
            refresh_boot_loaders(store.paths, store.site, Path(apt.directory, "apt.conf"), say)
            (image / PRIVILEGED_MARK).touch()
            programs, modules = packages.get_file_path(base.PROGRAMS), packages.load_kernel_modules(scratch)
            first_stage = build_initramfs(programs, modules, public_key, store.site.modules)
            (image / "initrd.img").write_bytes(compress_initramfs(first_stage, scratch))
            manifest = Manifest(
                number=allocate_image_number(store),
                made=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
                release=installation.get_standfast_version(),
                kernel=packages.get_file_path(base.VERSION).read_text(),
            )
            return publish_image(store, image, manifest, layers)


def import_nfs_root(store: ImageStore, directory: Path, say: Callable[[str], None]) -> Manifest:
    """Make an image for nodes with their root on NFS, whose root is the directory itself. Raises StandfastError, OSError."""
    root = directory.resolve()
    if root.parent != store.nfs_roots_directory.resolve():
        raise make_image_error(
            f"{directory}: an adopted root must be directly in {store.nfs_roots_directory}, which is exported over NFS"
        )
    if not (root / "sbin/init").is_symlink() and not (root / "sbin/init").exists():
        raise make_image_error(f"{directory}: not a Linux root file system: it has no /sbin/init")
    kernels = sorted((root / "boot").glob("vmlinuz-*"), key=lambda path: path.stat().st_mtime)
    if not kernels:
        raise make_image_error(f"{directory}: no kernel found at boot/vmlinuz-VERSION")
    version = kernels[-1].name.removeprefix("vmlinuz-")
    programs = base.find_latest_base(store.build_cache)
    if programs is None:
        raise make_image_error(
            "the initramfs needs programs from an existing image; build one first: standfast boot image build"
        )
    for flaw in find_shared_root_problems(root):
        say(f"warning: {flaw}")
    public_key = Path(store.paths.site_public_key).read_bytes()
    with open_build_directory(store, say) as scratch:
        modules = KernelModuleSource(
            version=version,
            read=lambda names: _read(root / "lib/modules" / version, names),
            read_firmware=partial(read_firmware, root),
        )
        first_stage = build_initramfs(
            programs.get_file_path(base.PROGRAMS), modules, public_key, store.site.modules
        )
        with open_staging_directory(store) as image:
            shutil.copyfile(kernels[-1], image / "vmlinuz")
            (image / PRIVILEGED_MARK).touch()
            (image / "initrd.img").write_bytes(compress_initramfs(first_stage, scratch))
            manifest = Manifest(
                number=allocate_image_number(store),
                made=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
                release="",
                kernel=version,
                adopted=root.name,
            )
            (store.nfs_roots_directory / str(manifest.number)).symlink_to(root.name)
            return publish_image(store, image, manifest, ())


def _read(directory: Path, names: Sequence[str]) -> dict[str, bytes]:
    return {name: (directory / name).read_bytes() for name in names}


def edit_image_in_chroot(store: ImageStore, number: int, say: Callable[[str], None]) -> Manifest | None:
    """Open a shell in an image's root; returns the new image made of it, None where nothing was changed.

    Raises StandfastError, OSError.
    """
    if os.geteuid() != 0:
        raise make_image_error("only root can change an image")
    before = store.load_manifest(number)
    if before.adopted:
        raise make_image_error(f"image {number} is the directory {before.adopted}; change the files there")
    with open_build_directory(store, say) as scratch:
        root = scratch / "root"
        say(f"unpacking image {number}")
        unpack_layers((store.http_directory / str(number) / layer.name for layer in before.layers), root)
        if not _run_chroot_shell(root, say):
            return None
        with open_staging_directory(store) as image:
            _pack_changed_root(root, image, say)
            for name in {"vmlinuz", "initrd.img", PRIVILEGED_MARK}.intersection(
                file.name for file in before.files
            ):
                link_or_copy(store.http_directory / str(number) / name, image / name)
            now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
            return publish_image(
                store, image, replace(before, number=allocate_image_number(store), made=now), (base.ROOT,)
            )


def _pack_changed_root(root: Path, image: Path, say: Callable[[str], None]) -> None:
    """Write a modified root and its package list into the directory of a new image."""
    remove_host_keys_and_machine_id(root)
    for flaw in find_shared_root_problems(root):
        say(f"warning: {flaw}")
    query = ("chroot", str(root), "dpkg-query", "-W", "-f", "${Package} ${Version}\\n")
    (image / "packages").write_text(run_build_tool(query, "dpkg"))
    say("compressing the new image")
    pack_squashfs(root, image / base.ROOT)


def _customize_root(
    root: Path, scripts: Sequence[Path], ids: accounts.AccountIds, say: Callable[[str], None]
) -> None:
    """Run the scripts. Accounts get their known IDs before that, for the scripts to see, and those of the scripts after."""
    for line in accounts.renumber_accounts(root, ids):
        say(line)
    _run_image_scripts(root, scripts, say)
    for line in accounts.renumber_accounts(root, ids):
        say(line)


def _run_image_scripts(root: Path, scripts: Sequence[Path], say: Callable[[str], None]) -> None:
    """Run the administrator's scripts in the root. Raises StandfastError at the first that fails."""
    with _install_chroot_helpers(root):
        for script in scripts:
            say(f"running {script}")
            if status := _run_in_chroot(root, str(script)):
                raise make_image_error(
                    f"{script} failed with exit status {status}, so no image was built; correct it, then "
                    "run: standfast boot image build"
                )


def _run_chroot_shell(root: Path, say: Callable[[str], None]) -> bool:
    """Run an interactive shell in the root, and return whether anything changed."""
    with _install_chroot_helpers(root):
        start = max((root / path).stat().st_ctime_ns for path in _HELPERS)
        say("opening a shell in the image; your changes are saved as a new image. To finish: exit")
        _run_in_chroot(root)
        return any(
            Path(directory, name).lstat().st_ctime_ns > start
            for directory, directories, names in os.walk(root)
            for name in (*directories, *names)
        )


@contextmanager
def _install_chroot_helpers(root: Path) -> Iterator[None]:
    """Prepare the root for installing packages during the block, and then remove apt's downloads."""
    for path, text in {**_HELPERS, "etc/resolv.conf": Path("/etc/resolv.conf").read_text()}.items():
        (root / path).write_text(text)
        (root / path).chmod(0o755)
    yield
    for path in _HELPERS:
        (root / path).unlink(missing_ok=True)
    for leftover in ("var/cache/apt", "var/lib/apt/lists"):
        shutil.rmtree(root / leftover, ignore_errors=True)


def _run_in_chroot(root: Path, script: str = "") -> int:
    """Run a script of this machine, or else an interactive shell, in the root. Return its exit status."""
    environment = {"PATH": SYSTEM_PATH, "HOME": "/root", "HISTFILE": "/dev/null"}
    environment |= {name: os.environ[name] for name in ("TERM", "LANG") if name in os.environ}
    if script:
        environment["DEBIAN_FRONTEND"] = "noninteractive"
    command = ("unshare", "--mount", "--propagation=private", "/bin/sh", "-c", _ENTER, "enter", str(root))
    status = run_attached((*command, script), env=environment, has_input=not script)
    if not (root.parent / "entered").exists():
        raise make_image_error(f"cannot open a shell in the image: exit status {status}; see above")
    return status
