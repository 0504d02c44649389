"""Each commit's package is newer than the one before, however the checkout came to the machine."""

import shutil
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pytest
from packaging.version import Version
from version import RELEASE, RELEASED

from standfast.cli.version import render_version
from standfast.release import release

ROOT = Path(__file__).resolve().parents[1]
AUTHOR = ("-c", "user.name=a", "-c", "user.email=a@example.org")


def git(checkout: Path, *words: str) -> bytes:
    return subprocess.run(
        ("git", "-C", str(checkout), *AUTHOR, *words), check=True, capture_output=True
    ).stdout


def version_of(checkout: Path) -> Version:
    """What hatchling asks for as it builds."""
    words = (sys.executable, "-c", "from version import version; print(version())")
    return Version(subprocess.run(words, cwd=checkout, check=True, capture_output=True, text=True).stdout)


def change(checkout: Path, text: str) -> None:
    (checkout / "src/program.py").write_text(text)


@pytest.fixture(name="checkout")
def _checkout(tmp_path: Path) -> Path:
    checkout = tmp_path / "checkout"
    (checkout / "src").mkdir(parents=True)
    for name in ("version.py", "pyproject.toml", ".gitattributes"):
        shutil.copy(ROOT / name, checkout)
    change(checkout, "first")
    git(checkout, "init", "--quiet")
    git(checkout, "add", ".")
    git(checkout, "commit", "--quiet", "--message", "first")
    return checkout


def test_later_commit_is_newer_even_within_a_second(checkout: Path) -> None:
    first = version_of(checkout)
    change(checkout, "second")
    git(checkout, "commit", "--quiet", "--all", "--message", "second")
    assert version_of(checkout) > first > Version("0.1.0")  # which all packages were at first


def test_release_has_a_plain_version_and_the_next_commit_sorts_after_it(checkout, monkeypatch):
    monkeypatch.setenv("GIT_COMMITTER_DATE", RELEASED.isoformat())
    git(checkout, "commit", "--quiet", "--allow-empty", "--message", "release")
    assert str(version_of(checkout)) == RELEASE
    monkeypatch.setenv("GIT_COMMITTER_DATE", f"@{RELEASED.timestamp() + 1:.0f} +0000")
    git(checkout, "commit", "--quiet", "--allow-empty", "--message", "next")
    assert version_of(checkout) > Version(RELEASE) > Version("0.1.20261231.51437.2230")


def test_archive_has_the_time_of_its_commit(checkout: Path, tmp_path: Path) -> None:
    unpacked = tmp_path / "unpacked"
    unpacked.mkdir()
    subprocess.run(
        ("tar", "--extract", "--directory", str(unpacked)), input=git(checkout, "archive", "HEAD"), check=True
    )
    assert version_of(unpacked).release[:5] == version_of(checkout).release[:5]


def test_copy_without_history_has_the_time_of_its_last_change(checkout: Path) -> None:
    shutil.rmtree(checkout / ".git")
    before = version_of(checkout)
    later = (checkout / "src/program.py").stat().st_mtime + 100
    subprocess.run(("touch", "--date", f"@{later}", str(checkout / "src/program.py")), check=True)
    assert version_of(checkout) > before


def test_command_tells_the_version() -> None:
    assert Version(render_version("standfast").split()[1]) > Version("0.1.0")


def test_the_installed_release_is_the_packages_version():
    assert release() == metadata.version("standfast")
