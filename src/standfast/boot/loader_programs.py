"""Obtains Debian's signed boot loaders for each firmware type.

They are taken out of their packages without installing them, since an installed one may change how this machine boots.
Source: apt-get(8), "download"; docs/workloads/diskless.md.
"""

import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from standfast.boot.program_call import call
from standfast.boot.served.loader_files import GRUB
from standfast.boot.settings_store import lock_directory
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site
from standfast.errors import StandfastError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file

PACKAGES = ("pxelinux", "syslinux-common", "shim-signed", "grub-efi-amd64-signed")
_REBOOT_LIBRARY = "libcom32.c32"  # reboot.c32 links to it
_BIOS = {
    "pxelinux.0": "usr/lib/PXELINUX/pxelinux.0",
    "ldlinux.c32": "usr/lib/syslinux/modules/bios/ldlinux.c32",  # has to be of the same version
    "reboot.c32": "usr/lib/syslinux/modules/bios/reboot.c32",
    _REBOOT_LIBRARY: "usr/lib/syslinux/modules/bios/libcom32.c32",
}
# Its neighbour for Debian's installer looks for its configuration elsewhere.
_GRUB_PROGRAM = "usr/lib/grub/x86_64-efi-signed/grubnetx64.efi.signed"
_EFI = {
    f"{GRUB}/shimx64.efi": "usr/lib/shim/shimx64.efi.signed",
    f"{GRUB}/grubx64.efi": _GRUB_PROGRAM,
    # shim requests this path if the firmware received shim's file name as a DHCP option.
    "grubx64.efi": _GRUB_PROGRAM,
}
LOADER_NAMES = (*_BIOS, *_EFI)  # below the TFTP directory
DOWNLOAD_S_MAX = 300.0


def read_installed_loaders(site: Site) -> dict[str, bytes]:
    """Return the loaders that are in the TFTP directory, by their paths. Raises OSError."""
    places = (f"{site.tftp}/{name}" for name in LOADER_NAMES)
    return {place: read_file(Path(place)) for place in places if Path(place).exists()}


def find_needed_loaders(site: Site) -> dict[str, str]:
    """Return the files to take from packages, by destination. The files of one firmware type are replaced together."""
    incomplete = (
        group for group in (_BIOS, _EFI) if not all(Path(site.tftp, name).exists() for name in group)
    )
    return {f"{site.tftp}/{name}": source for group in incomplete for name, source in group.items()}


def list_packages_to_download(site: Site) -> tuple[str, ...]:
    """Return the packages that `obtain_boot_loaders` would download."""
    return (
        () if all(Path("/", source).exists() for source in find_needed_loaders(site).values()) else PACKAGES
    )


def obtain_boot_loaders(site: Site, warn: Callable[[str], None] | None = None) -> dict[str, bytes]:
    """Return all loaders by their paths, downloading the missing ones. Raises StandfastError, OSError.

    With `warn`, a failed download is only a warning if machines can boot without it.
    """
    placed, needed = read_installed_loaders(site), find_needed_loaders(site)
    if not needed:
        return placed
    with tempfile.TemporaryDirectory(prefix="standfast-") as directory:
        try:
            root = _unpack_packages(Path(directory)) if list_packages_to_download(site) else Path("/")
        except StandfastError as failure:
            library = f"{site.tftp}/{_REBOOT_LIBRARY}"
            if warn is None or needed.keys() - placed.keys() != {library}:
                raise
            warn(
                f"warning: without {library}, a BIOS machine that has no image cannot reboot to retry: {failure}"
            )
            return placed
        return placed | {place: read_file(root / source) for place, source in needed.items()}


def refresh_boot_loaders(paths: BootPaths, site: Site, apt_conf: Path, say: Callable[[str], None]) -> None:
    """Replace the loaders with Debian's current ones, because firmware revokes old ones. Raises OSError.

    `apt_conf` selects the package lists of the image build. If the download fails, the loaders stay as they are.
    """
    with tempfile.TemporaryDirectory(prefix="standfast-") as directory:
        try:
            root = _unpack_packages(Path(directory), {"APT_CONFIG": str(apt_conf)})
        except StandfastError as failure:
            say(f"warning: the boot loaders were not refreshed: {failure}")
            return
        current = {Path(site.tftp, name): read_file(root / source) for name, source in (_BIOS | _EFI).items()}
    with lock_directory(paths.state_dir):
        for path, data in current.items():
            if not path.exists() or read_file(path) != data:
                path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
                replace_file_durably(path, data, mode=0o644)
                say(f"refreshed the boot loader {path}")


def _unpack_packages(directory: Path, environment: Mapping[str, str] | None = None) -> Path:
    """Return a directory with the contents of the packages."""
    directory.chmod(0o755)  # apt-get downloads as a user of its own
    _run(
        ("apt-get", "download", *PACKAGES),
        directory,
        "is the package index that apt is configured for reachable?",
        environment,
    )
    for package in sorted(directory.glob("*.deb")):
        _run(
            ("dpkg-deb", "-x", str(package), "root"),
            directory,
            "is there enough space in the temporary directory?",
        )
    return directory / "root"


def _run(
    words: tuple[str, ...], directory: Path, question: str, environment: Mapping[str, str] | None = None
) -> None:
    ended = call(words, "apt dpkg", directory=directory, limit_s=DOWNLOAD_S_MAX, environment=environment)
    if ended.exit_code != 0:
        text = (
            f"{' '.join(words)} failed: {ended.reason}; {question} You can also install the boot loaders "
            "manually (docs/workloads/diskless.md)"
        )
        raise StandfastError(text, code="boot-program")
