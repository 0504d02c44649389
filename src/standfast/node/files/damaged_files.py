"""Preserves a damaged state file for inspection before the daemon replaces it."""

from contextlib import suppress
from pathlib import Path

from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file


def save_damaged_file(path: Path, directory: Path | None = None) -> None:
    """Copy a file to NAME.damaged if possible. A rename could remove a valid file that the daemon has just written."""
    with suppress(OSError):
        replace_file((directory or path.parent) / f"{path.name}.damaged", read_file(path))
