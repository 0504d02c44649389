"""Finds the files that a diskless node has written since it booted, and tells whether a boot server has stored them.

The root file system is an overlay, so its upper directory separates them from the image's files. The files that the boot
server generates or takes from its overlay have the modification time from `compute_server_mtime`.
"""

import glob
import os
import re
import stat
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path

from msgspec import json

from standfast.errors import RefusedError
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.wire.boot_receipt import FILES_RECEIPT_PATH, RACE_RECEIPT_PATH, RECEIPT_PATH, make_receipt
from standfast.wire.kept_files import (
    KEPT_FILES,
    RACE_HISTORY,
    SETTINGS,
    Keeping,
    KeptFile,
    compute_server_mtime,
)

BYTES_MAX = 8 * 1024 * 1024  # of all stored files of a node
_UPPER_DIRECTORY = "run/standfast-root/changes/upper"  # see boot/image/first_stage.sh
_TEMPORARY_NAME = re.compile(r"\.(.+)\.(?:\d+|spare|sw[a-p])")  # of an atomic replacement, or of an editor


def is_diskless(prefix: str) -> bool:
    """Whether this node has booted from a boot server."""
    return Path(prefix or "/", RECEIPT_PATH).exists()


def refuse_if_diskless(prefix: str, what: str, remedy: str) -> None:
    """Raise RefusedError on a diskless node, which would lose `what`."""
    if is_diskless(prefix):
        raise RefusedError(
            f"a diskless node would lose {what} at its next boot; {remedy}", code="diskless-node"
        )


def is_from_boot_server(prefix: str, path: str) -> bool:
    """Whether a file is as the boot server has generated it, or has taken it from its overlay."""
    with suppress(OSError):
        return Path(prefix or "/", path).lstat().st_mtime == compute_server_mtime(path)
    return False


def classify_file(path: str) -> Keeping | None:
    """Return what becomes of a file on a diskless node, or None if it is not listed. `path` is relative to the root."""
    if {"", ".", ".."}.intersection(path.split("/")):
        return None
    return next((keeping for pattern, keeping in _compile_patterns() if pattern.match(path)), None)


@cache
def _compile_patterns() -> tuple[tuple[re.Pattern[str], Keeping], ...]:
    return tuple(
        (re.compile(glob.translate(text, recursive=True, include_hidden=True)), keeping)
        for text, keeping in KEPT_FILES
    )


def list_written_files(prefix: str, kinds: Collection[Keeping]) -> dict[str, os.stat_result]:
    """Return the files and links of these kinds that this node has written, or has got back from its boot server."""
    root = Path(prefix or "/")
    upper = root / _UPPER_DIRECTORY if (root / _UPPER_DIRECTORY).is_dir() else root
    patterns = (pattern for pattern, keeping in KEPT_FILES if keeping in kinds)
    paths = {str(path.relative_to(upper)) for pattern in patterns for path in upper.glob(pattern)}
    found = {}
    for path in sorted(
        path for path in paths if classify_file(path) in kinds and not _is_temporary(root / path)
    ):
        with suppress(OSError):  # it was removed meanwhile
            facts = (root / path).lstat()
            if stat.S_IFMT(facts.st_mode) in {stat.S_IFREG, stat.S_IFLNK} and not is_from_boot_server(
                prefix, path
            ):
                found[path] = facts
    return found


def _is_temporary(file: Path) -> bool:
    return bool((found := _TEMPORARY_NAME.fullmatch(file.name)) and (file.parent / found[1]).exists())


def read_written_files(prefix: str, written: dict[str, os.stat_result]) -> Iterator[KeptFile]:
    """Yield the files from `list_written_files`. Raises OSError.

    Left out are the largest ones if the total exceeds BYTES_MAX, and those whose name is not printable text.
    """
    root, total = Path(prefix or "/"), 0
    for name, facts in sorted(written.items(), key=lambda item: item[1].st_size):
        if (total := total + facts.st_size) > BYTES_MAX:
            return
        with suppress(FileNotFoundError):
            link = str((root / name).readlink()) if stat.S_ISLNK(facts.st_mode) else ""
            if (name + link).isprintable():
                yield KeptFile(name, link=link) if link else _read_regular_file(root, name, facts)


def _read_regular_file(root: Path, name: str, facts: os.stat_result) -> KeptFile:
    """Directories are not stored, so a file in a private one gets the protection that this has given it."""
    path, mode, owner = root / name, facts.st_mode & 0o777, facts
    for directory in (parent.stat() for parent in path.parents[: name.count("/")]):
        if not directory.st_mode & stat.S_IXOTH:
            owner = directory if mode & stat.S_IROTH else owner
            mode &= 0o770 if directory.st_mode & stat.S_IXGRP else 0o700
    return KeptFile(name, read_file(path, BYTES_MAX), mode, owner.st_uid, owner.st_gid)


def make_files_receipt(files: Iterable[KeptFile]) -> bytes:
    """Return the line with which a boot server confirms the settings among these files."""
    settings = (file for file in files if classify_file(file.path) in SETTINGS)
    return make_receipt(json.encode(sorted(settings, key=lambda file: file.path)))


def make_race_receipt(files: Iterable[KeptFile]) -> bytes:
    """Return the line with which a boot server confirms the fence race history among these files."""
    return make_receipt(b"race " + b"".join(file.data for file in files if file.path == RACE_HISTORY))


def make_race_refusal(files: Iterable[KeptFile]) -> bytes:
    """Return the line with which a boot server says that this fence race history may lack a lost race."""
    return make_receipt(b"refused " + make_race_receipt(files))


def record_race_answer(prefix: str, files: Sequence[KeptFile], received: bytes) -> bool:
    """Store a boot server's answer about the race history among `files`, and return whether there is one.

    A refusal is final for that history, whatever this or another server says later. Raises OSError.
    """
    file, receipt, refusal = (
        Path(prefix or "/", RACE_RECEIPT_PATH),
        make_race_receipt(files),
        make_race_refusal(files),
    )
    if not file.exists() or read_file(file) == refusal:  # only the boot may create the file
        return True
    if answer := next((line for line in (refusal, receipt) if line in received), b""):
        replace_file(file, answer)
    return bool(answer)


def list_unstored_device_files(prefix: str, paths: Iterable[str]) -> list[str]:
    """Return those of the absolute paths that were written on this diskless node, and that its next boot would lose."""
    upper = Path(prefix or "/", _UPPER_DIRECTORY)
    if not upper.is_dir():  # a node with a disk must not touch a file system that may hang
        return []
    names = {os.path.realpath(prefix + path).removeprefix(prefix).lstrip("/") for path in paths}
    written = (name for name in names if (upper / name).is_file() and not is_from_boot_server(prefix, name))
    return sorted(f"/{name}" for name in written if classify_file(name) not in SETTINGS)


def are_settings_stored(prefix: str) -> bool:
    """Whether the settings in this node's files would survive a reboot. Raises OSError."""
    receipt = Path(prefix or "/", FILES_RECEIPT_PATH)
    if not receipt.exists():
        return True
    written = list_written_files(prefix, SETTINGS)
    files = list(read_written_files(prefix, written))
    return len(files) == len(written) and read_file(receipt) == make_files_receipt(files)


def is_race_history_confirmed(prefix: str) -> bool:
    """Whether a boot server has stored this node's fence race history, and sees no peer that has been running longer."""
    root = Path(prefix or "/")
    with suppress(OSError):
        history = KeptFile(RACE_HISTORY, read_file(root / RACE_HISTORY))
        return read_file(root / RACE_RECEIPT_PATH) == make_race_receipt((history,))
    return False
