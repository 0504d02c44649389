"""Applies the boot server's settings to its files, node identities and server programs. Other files are preserved."""

import grp
import pwd
from collections.abc import Callable, Mapping
from hashlib import sha256
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.boot import server_programs
from standfast.boot.identity.admission import read_admission_tokens
from standfast.boot.identity.identities import apply_overlays, write_identities
from standfast.boot.image.store import ImageStore, can_all_use_privileged_ports, publish_used_images
from standfast.boot.loader_programs import (
    find_needed_loaders,
    list_packages_to_download,
    obtain_boot_loaders,
    read_installed_loaders,
)
from standfast.boot.served.served_texts import ServerPathsAndAccount, render_served_files
from standfast.boot.settings_store import load_site, lock_directory
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site
from standfast.boot.site_key import make_site_key
from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file, read_typed_json

KEPT = ".before-standfast"  # suffix of the backup of a foreign file that was replaced

EXPORTS = "/etc/exports.d/standfast-boot.exports"


class FileChanges(Struct, frozen=True):
    """What differs between the wanted files and the disk."""

    write: dict[str, bytes]
    keep: tuple[str, ...]  # foreign files that are backed up and replaced
    remove: tuple[str, ...]  # ours, and no longer wanted
    download: tuple[str, ...] = ()  # packages that some of the files have to come from

    def lines(self) -> list[str]:
        """Describe the changes, one per line."""
        kept = [f"  keep    {path} as {path}{KEPT}" for path in self.keep]
        written = [f"  write   {path}" for path in self.write]
        fetched = [f"  fetch   {' '.join(self.download)} (apt-get download)"] if self.download else []
        return [*fetched, *kept, *written, *(f"  remove  {path}" for path in self.remove)]


def plan_file_changes(paths: BootPaths, wanted: Mapping[str, bytes]) -> FileChanges:
    """Compare with the disk, and change nothing. Raises OSError."""
    ours = _read_installed_digests(paths)
    write: dict[str, bytes] = {}
    keep: list[str] = []
    for path, data in wanted.items():
        found = read_file(Path(path)) if Path(path).exists() else None
        if found == data:
            continue
        write[path] = data
        if found is not None and ours.get(path) != _digest(found):
            keep.append(path)
    gone = [path for path, digest in ours.items() if path not in wanted and _is_unmodified(path, digest)]
    return FileChanges(write, tuple(keep), tuple(gone))


def apply_file_changes(paths: BootPaths, wanted: Mapping[str, bytes], placing: FileChanges) -> None:
    """Carry out the file changes listed in `placing`. Raises OSError."""
    for path in placing.keep:
        beside = Path(f"{path}{KEPT}")
        if not beside.exists():
            replace_file(beside, read_file(Path(path)), mode=0o644)
    for path, data in placing.write.items():
        Path(path).parent.mkdir(mode=0o755, parents=True, exist_ok=True)
        replace_file(Path(path), data, mode=0o644)
    for path in placing.remove:
        Path(path).unlink(missing_ok=True)
    replace_file(
        _get_digest_record_path(paths), json.encode({path: _digest(data) for path, data in wanted.items()})
    )


def _read_installed_digests(paths: BootPaths) -> dict[str, str]:
    """Return the digests of the files that we have put in place."""
    try:
        return read_typed_json(_get_digest_record_path(paths), dict[str, str])
    except FileNotFoundError, UnreadableError:
        return {}


def _get_digest_record_path(paths: BootPaths) -> Path:
    return Path(paths.state_dir, "placed.json")


def _is_unmodified(path: str, digest: str) -> bool:
    return Path(path).exists() and _digest(read_file(Path(path))) == digest


def _digest(data: bytes) -> str:
    return sha256(data).hexdigest()


def generate_served_files(paths: BootPaths, site: Site) -> dict[str, bytes]:
    """Return every file to be served, by its path, except missing boot loaders. Raises StandfastError, OSError."""
    at = ServerPathsAndAccount(
        conf_dir=paths.state_dir,
        run_dir=paths.run_dir,
        additions=paths.additions,
        exports=f"{paths.prefix}{EXPORTS}",
        requires_privileged_port=can_all_use_privileged_ports(ImageStore(paths=paths, site=site)),
        is_exported=Path(f"{paths.prefix}{EXPORTS}").exists(),
        user=_choose_existing_account(pwd.getpwnam, "www-data", "nobody"),
        group=_choose_existing_account(grp.getgrnam, "www-data", "nogroup"),
    )
    texts = render_served_files(site, at, read_admission_tokens(paths))
    files = {path: text.encode() for path, text in texts.items()}
    return (
        files
        | read_installed_loaders(site)
        | server_programs.render_unit_files(server_programs.list_server_programs(paths, site))
    )


def preview_file_changes(paths: BootPaths, site: Site) -> FileChanges:
    """Return what `apply_site` would do to files, without changing or downloading any. Raises StandfastError, OSError."""
    placing = plan_file_changes(paths, generate_served_files(paths, site))
    loaders = dict.fromkeys(find_needed_loaders(site), b"")  # their contents are not known yet
    return replace(placing, write=placing.write | loaders, download=list_packages_to_download(site))


def apply_site(paths: BootPaths, site: Site, say: Callable[[str], None]) -> None:
    """Apply the settings and report each change through `say`. Raises StandfastError, OSError.

    Only one command applies settings at a time. If another has changed them meanwhile, the newer settings are used.
    """
    try:
        server_programs.check_installed(server_programs.list_server_programs(paths, site))
        Path(paths.state_dir).mkdir(mode=0o700, parents=True, exist_ok=True)
        with lock_directory(paths.state_dir):
            _apply(paths, load_site(paths), say)
    except (StandfastError, OSError) as failure:
        failure.add_note("The settings were saved. Fix the cause, then finish with: standfast boot apply")
        raise


def _apply(paths: BootPaths, site: Site, say: Callable[[str], None]) -> None:
    programs = server_programs.list_server_programs(paths, site)
    if make_site_key(paths):
        say(f"created the boot server's key {paths.site_key}")
    directories = (
        paths.additions,
        paths.overlays,
        paths.image_scripts,
        paths.journals,
        paths.run_dir,
        f"{site.tftp}/img",
        f"{site.www}/img",
        site.nfs,
    )
    for directory in directories:
        Path(directory).mkdir(mode=0o755, parents=True, exist_ok=True)
    publish_used_images(ImageStore(paths=paths, site=site), say)
    if not site.mirror_of:  # it has copied the applied overlays
        apply_overlays(paths, site)
    for name in write_identities(paths, site):
        say(f"{name} gets a new identity at its next boot")
    wanted = generate_served_files(paths, site) | obtain_boot_loaders(site, say)
    placing = plan_file_changes(paths, wanted)
    apply_file_changes(paths, wanted, placing)
    for line in placing.lines():
        say(line)
    for program in programs:
        server_programs.check_configuration(program)
    for name in server_programs.start_or_restart_programs(paths, programs):
        say(f"started {name}")
    if f"{paths.prefix}{EXPORTS}" in {*wanted, *placing.remove}:
        for trouble in server_programs.reload_nfs_exports(site):
            say(trouble)


def refresh_served_files(paths: BootPaths, site: Site) -> None:
    """Update the served files after an admission token was used. Raises StandfastError, OSError."""
    wanted = generate_served_files(paths, site)
    apply_file_changes(paths, wanted, plan_file_changes(paths, wanted))


def _choose_existing_account(look_up: Callable[[str], object], name: str, other: str) -> str:
    try:
        look_up(name)
    except KeyError:
        return other
    return name
