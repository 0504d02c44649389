"""Stages and installs the versions of cluster.conf that the cluster activates on this node.

A proposed configuration is first staged in the same directory, so activating it needs no further disk space.
"""

import stat
from pathlib import Path

from standfast.conf.checks.findings import Finding
from standfast.conf.syntax.parse import parse_or_report
from standfast.linux.file_replacement import remove_file
from standfast.linux.files import read_file
from standfast.this_machine.conf_file import MODE_MAX, NO_SPACE, install_file, write_new_file


def stage_config(path: Path, document: str, nodename: str) -> str:
    """Stage a proposed document next to cluster.conf, and return "" or the error.

    The data is fsynced. The directory entry need not survive a power failure, because a starting daemon removes staged
    files.
    """
    staged = _get_staged_path(path, nodename)
    try:
        write_new_file(staged, document.encode(), like=path)
    except OSError as failure:
        remove_file(staged)
        remedy = "free disk space" if failure.errno in NO_SPACE else "fix its directory"
        return f"{path}: cannot be written: {failure.strerror or failure}; {remedy}, and try again"
    return ""


def remove_staged_config(path: Path, nodename: str) -> None:
    """Remove the staged cluster.conf, if it exists."""
    remove_file(_get_staged_path(path, nodename))


def write_config(path: Path, document: str, version: int, nodename: str) -> str:
    """Replace cluster.conf with the document, and return "" or the error. Blocks on fsync.

    An identical file is left unchanged, since nodes may share it. A file with a higher version is kept as
    cluster.conf.rejected-VERSION. `nodename` makes the temporary names unique per node.
    """
    data = document.encode()
    try:
        before = _read_if_exists(path)
        if before == data:
            remove_staged_config(path, nodename)  # another node that shares the directory wrote it first
            return ""
        suffixes, staged = ["old"], _get_staged_path(path, nodename)
        if before is not None:
            _restrict_permissions(path)
            if (claimed := parse_config_version(before) or 0) > version:
                suffixes.insert(0, f"rejected-{claimed}")
        is_staged = _read_if_exists(staged) == data
        install_file(
            path, data, writer=nodename, staged=staged if is_staged else None, backup_suffixes=suffixes
        )
    except OSError as failure:
        remedy = "; nothing was changed, free disk space first" if failure.errno in NO_SPACE else ""
        return f"{path}: cannot be written: {failure.strerror or failure}{remedy}"
    return ""


def _restrict_permissions(path: Path) -> None:
    """Limit the permissions of a file that is about to become a backup to MODE_MAX, like those of its replacement."""
    mode = stat.S_IMODE(path.stat().st_mode)
    if mode & ~MODE_MAX:
        path.chmod(mode & MODE_MAX)


def _get_staged_path(path: Path, nodename: str) -> Path:
    return path.with_name(f".{path.name}.proposed.{nodename}")


def _read_if_exists(path: Path) -> bytes | None:
    try:
        return read_file(path)
    except FileNotFoundError:
        return None


def parse_config_version(data: bytes) -> int | None:
    """Return the config_version in the content of a cluster.conf, or None if it cannot be parsed."""
    document = parse_or_report(data)
    text = None if isinstance(document, Finding) else document.root.get("config_version")
    return int(text) if text is not None and text.isascii() and text.isdigit() and len(text) < 12 else None
