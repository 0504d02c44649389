"""Archives the versions of cluster.conf that were active while this node was a member, for `standfast config`.

The files contain passwords, so only the daemon's user may read them.
"""

import logging
import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from standfast.checksums import compute_checksum
from standfast.conf.last_usable_version import suggest_restore_command
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.linux.file_replacement import remove_file, replace_file, replace_file_durably
from standfast.linux.files import read_file
from standfast.node.files.cluster_conf import parse_config_version
from standfast.node.files.damaged_files import save_damaged_file
from standfast.this_machine.conf_file import (
    CHECKSUM_SUFFIX,
    MODE_MAX,
    DamagedVersionError,
    compute_version_checksum,
    get_superseded_path,
    install_file,
    read_archived_version,
)
from standfast.wire.paths import VERSION_SUFFIX, list_config_versions

VERSIONS_MAX = 50  # the newest are kept
DRIFT_FILE = "drifted-config"  # beside the archive
STAMP_FILE = "config-stamp"  # beside the archive

logger = logging.getLogger(__name__)


def archive_version(directory: Path, version: int, document: str) -> None:
    """Archive the active version and remove the oldest ones. Waits for the disk. Raises OSError.

    Readers take N.conf for the active content, so different content that had this number is first saved under another name.
    """
    directory.mkdir(mode=0o700, exist_ok=True)
    path = directory / f"{version}{VERSION_SUFFIX}"
    data, checksum_file = document.encode(), path.with_suffix(CHECKSUM_SUFFIX)
    try:
        before = read_archived_version(str(path), BYTES_MAX) if path.exists() else None
    except DamagedVersionError:
        before = None
        _set_aside(path, directory)
    if before != data:
        if before:
            superseded = get_superseded_path(path, compute_version_checksum(before))
            replace_file_durably(superseded, before)
            text = f"different content is now active as version {version}; the earlier content is kept in this file"
            logger.warning("config.superseded", extra={"file": str(superseded), "text": text})
        remove_file(checksum_file)
        replace_file_durably(path, data)
    if not checksum_file.exists():
        replace_file(checksum_file, compute_version_checksum(data).encode(), sync=True)
    for old in list_config_versions(file.name for file in directory.iterdir())[:-VERSIONS_MAX]:
        if old != version:
            for file in list(directory.glob(f"{old}.*")):
                remove_file(file)


def read_archived_config(directory: Path, version: int) -> bytes | None:
    """Return the content that was last active under this number on this node; None if it is missing or damaged."""
    try:
        return read_archived_version(f"{directory}/{version}{VERSION_SUFFIX}", BYTES_MAX)
    except OSError:
        return None


def record_intact_config(cluster_conf: Path, versions: Path, version: int, document: str) -> None:
    """Remember the modification time at which cluster.conf has the active content, if it does. Raises OSError."""
    data, file = document.encode(), versions.with_name(STAMP_FILE)
    stamp = _build_stamp(cluster_conf, version, data)
    if not (file.exists() and read_file(file) == stamp) and read_file(cluster_conf) == data:
        replace_file(file, stamp)


def repair_config(cluster_conf: Path, versions: Path) -> None:
    """Restore cluster.conf from the archive if its content has changed although its modification time has not.

    Operators may edit the file, so only that time tells damage from an edit. A time in whole seconds proves nothing:
    image builders give every file the same one.
    """
    with suppress(OSError, ValueError):
        stamp = read_file(versions.with_name(STAMP_FILE))
        version = int(stamp.partition(b" ")[0])
        data = read_archived_config(versions, version)
        if data is None or data == read_file(cluster_conf) or not cluster_conf.stat().st_mtime_ns % 10**9:
            return
        if stamp == _build_stamp(cluster_conf, version, data):
            _set_aside(cluster_conf, versions)
            install_file(cluster_conf.resolve(), data, writer=os.uname().nodename, backup_suffixes=())


def _build_stamp(cluster_conf: Path, version: int, data: bytes) -> bytes:
    return f"{version} {cluster_conf.stat().st_mtime_ns} {compute_version_checksum(data)}".encode()


def _set_aside(path: Path, versions: Path) -> None:
    save_damaged_file(path, versions.parent)
    logger.warning("config.damaged", extra={"file": str(path), "text": "it is replaced with an intact copy"})


def is_edited_without_version_bump(cluster_conf: Path, version: int, document: str) -> bool:
    """Return True if the file has the active version number but different content. Such a file is not overwritten."""
    try:
        data = read_file(cluster_conf)
    except OSError:
        return False
    return data != document.encode() and parse_config_version(data) == version


def record_drift(cluster_conf: Path, versions: Path) -> None:
    """Remember that the cluster ran with other content than the file has now. Raises OSError."""
    data = read_file(cluster_conf)
    if not is_known_drift(data, versions):
        replace_file_durably(versions.with_name(DRIFT_FILE), compute_checksum(data, size=64).encode())


def is_known_drift(data: bytes, versions: Path) -> bool:
    """Whether a running daemon has reported this content of cluster.conf as not in use."""
    try:
        return read_file(versions.with_name(DRIFT_FILE)) == compute_checksum(data, size=64).encode()
    except OSError:
        return False


def append_restore_hint(lines: Iterable[str], cluster_conf: Path, versions: Path) -> tuple[str, ...]:
    """Return the errors of a cluster.conf, plus the command that restores the last valid archived version, if any."""

    try:
        kept = list_config_versions(path.name for path in versions.iterdir())
    except OSError:
        kept = []
    files = (f"{versions}/{version}{VERSION_SUFFIX}" for version in reversed(kept))
    remedy = suggest_restore_command(
        str(cluster_conf), files, lambda file: read_archived_version(file, BYTES_MAX)
    )
    return (*lines, f"{cluster_conf}: {remedy}") if remedy else tuple(lines)


def restrict_backup_permissions(cluster_conf: Path, versions: Path) -> None:
    """Restrict the permissions of all saved copies of cluster.conf. Restoring a backup may have changed them."""
    restrict_file_permissions(versions, 0o700)
    for path in versions.glob(f"*{VERSION_SUFFIX}"):
        restrict_file_permissions(path, 0o600)
    for path in (
        cluster_conf.with_name(f"{cluster_conf.name}.old"),
        *cluster_conf.parent.glob(f"{cluster_conf.name}.rejected-*"),
    ):
        restrict_file_permissions(path, MODE_MAX)


def restrict_file_permissions(path: Path, mode_max: int) -> None:
    """Remove the permission bits that exceed `mode_max` from a file, if it exists."""
    try:
        mode = stat.S_IMODE(path.stat().st_mode)
        if mode & ~mode_max:
            path.chmod(mode & mode_max)
            text = f"it contains passwords and had mode {mode:04o}, which let other users read or change it"
            logger.warning("config.closed", extra={"file": str(path), "text": text})
    except FileNotFoundError:
        pass
    except OSError as failure:
        logger.warning("config.open", extra={"file": str(path), "reason": failure.strerror})
