"""Reads and writes the boot server's settings, with a lock that serializes changes."""

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site, check_site, make_settings_error
from standfast.boot.site.settings_file import (
    FILE_BYTES_MAX,
    parse_settings,
    render_settings,
    update_settings_text,
)
from standfast.conf.toml_reader import TomlError, decode_file_text
from standfast.errors import ConfError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_file

MODE = 0o644  # it has no secret in it


@contextmanager
def lock_directory(directory: str) -> Iterator[None]:
    """Hold an exclusive lock on a directory, waiting for it if necessary. Raises OSError.

    The settings directory's lock covers boot.toml and cluster.conf; the state directory's covers all derived files.
    """
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def load_site(paths: BootPaths) -> Site:
    """Return the settings. Raises ConfError."""
    return _read(Path(paths.settings))[1]


def create_site(paths: BootPaths, site: Site) -> None:
    """Write the settings of a new boot server, or over those of a second one. Raises ConfError, OSError."""
    check_site(site, paths.settings)
    file = Path(paths.settings)
    file.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    replace_file_durably(file, render_settings(site).encode(), mode=MODE)


def require_primary(site: Site) -> None:
    """Raise ConfError on a secondary server, where the next synchronization would undo a change."""
    if site.mirror_of:
        first = f"this boot server mirrors {site.mirror_of} and would lose the change: make it there"
        raise make_settings_error(f"{first}. If that server is permanently gone, run: standfast boot promote")


def edit_site(paths: BootPaths, edit: Callable[[Site], Site]) -> Site:
    """Edit the settings under the lock and return them. On ConfError or OSError, nothing has changed."""
    file = Path(paths.settings)
    load_site(paths)  # fails clearly if this machine is not a boot server
    with lock_directory(str(file.parent)):
        text, before = _read(file)
        require_primary(before)
        after = edit(before)
        check_site(after, str(file))
        if after != before:
            replace_file_durably(file, update_settings_text(text, before, after).encode(), mode=MODE)
        return after


def remove_mirror_setting(paths: BootPaths) -> Site:
    """Make the settings those of a primary server, and return them. Raises ConfError, OSError."""
    with lock_directory(str(Path(paths.settings).parent)):
        site = replace(load_site(paths), mirror_of="")
        create_site(paths, site)
        return site


def _read(file: Path) -> tuple[str, Site]:
    try:
        data = read_file(file, FILE_BYTES_MAX)
    except FileNotFoundError as failure:
        remedy = "make this machine a boot server first: standfast boot init --network 10.1.4.0/24"
        raise ConfError(f"{file}: no such file; {remedy}", code="boot-settings") from failure
    except OSError as failure:
        raise ConfError(f"{file}: cannot read: {failure.strerror}", code="boot-settings") from failure
    try:
        text = decode_file_text(data)
    except TomlError as failure:
        raise make_settings_error(f"{file}: {failure}") from failure
    return text, parse_settings(text, str(file))
