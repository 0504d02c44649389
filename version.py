"""Computes the version of the package that is being built, so that a later build always sorts after an earlier one.

hatchling runs this (pyproject.toml), and git fills in ARCHIVED as it makes an archive (.gitattributes).
The reasons: docs/dev/decisions/version-numbers.md.
"""

import os
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

RELEASE = "0.4.0"
RELEASED = datetime(2027, 1, 8, 20, 42, 49, tzinfo=UTC)  # the time of its commit
ARCHIVED = "$Format:%ct$"  # seconds since 1970
ROOT = Path(__file__).parent
PACKAGED = ("src", "systemd", "pyproject.toml", "version.py")


def version(root: Path = ROOT, archived: str = ARCHIVED) -> str:
    """Return the release. After it, add the UTC date and time of the last change and the commit count (0 without git)."""
    commits, changed_s = _history(root)
    if not commits:
        changed_s = int(archived) if archived.isdigit() else _last_change_s(root)
    if changed_s <= RELEASED.timestamp():
        return RELEASE
    day, time = datetime.fromtimestamp(changed_s, UTC).strftime("%Y%m%d %H%M%S").split()
    return f"{RELEASE}.{day}.{int(time)}.{commits}"


def _history(root: Path) -> tuple[int, int]:
    """Return the number of commits, and when the last one was made or something was changed since; zeros where git fails."""
    if not (root / ".git").exists():  # a copy may lie in somebody else's repository
        return 0, 0
    try:
        commits, committed_s = (
            _git(root, "rev-list", "--count", "HEAD"),
            _git(root, "log", "-1", "--format=%ct"),
        )
        is_changed = _git(root, "status", "--porcelain", "--", *PACKAGED)
    except OSError, subprocess.SubprocessError:  # no git, or the checkout is somebody else's
        return 0, 0
    return int(commits), max(int(committed_s), _last_change_s(root) if is_changed else 0)


def _git(root: Path, *words: str) -> str:
    command = ("git", "-C", str(root), *words)
    return subprocess.run(command, capture_output=True, check=True, text=True).stdout.strip()


def _last_change_s(root: Path) -> int:
    return int(max(path.stat().st_mtime for path in _files(root)))


def _files(root: Path) -> Iterator[Path]:
    for name in PACKAGED:
        if (root / name).is_file():
            yield root / name
        for folder, _, files in os.walk(root / name):
            yield from (Path(folder, file) for file in files if not file.endswith(".pyc"))
