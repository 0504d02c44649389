"""A release has the version in version.py, and development builds sort between releases."""

import shutil
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pytest
from packaging.version import Version
from version import VERSION

from standfast.cli.version import render_version
from standfast.release import release

ROOT = Path(__file__).resolve().parents[2]
AUTHOR = ("-c", "user.name=a", "-c", "user.email=a@example.org")


def git(checkout: Path, *words: str) -> bytes:
    return subprocess.run(
        ("git", "-C", str(checkout), *AUTHOR, *words), check=True, capture_output=True
    ).stdout


def version_of(checkout: Path) -> Version:
    """What hatchling asks for as it builds."""
    words = (sys.executable, "-Bc", "from version import version; print(version())")
    return Version(subprocess.run(words, cwd=checkout, check=True, capture_output=True, text=True).stdout)


def change(checkout: Path, text: str) -> None:
    (checkout / "src/program.py").write_text(text)


@pytest.fixture(name="checkout")
def _checkout(tmp_path: Path) -> Path:
    checkout = tmp_path / "checkout"
    (checkout / "src").mkdir(parents=True)
    for name in ("version.py", "pyproject.toml"):
        shutil.copy(ROOT / name, checkout)
    change(checkout, "first")
    git(checkout, "init", "--quiet")
    git(checkout, "add", ".")
    git(checkout, "commit", "--quiet", "--message", "first")
    return checkout


def set_version(checkout: Path, version: str) -> None:
    (checkout / "version.py").write_text((ROOT / "version.py").read_text().replace(VERSION, version))
    git(checkout, "commit", "--quiet", "--all", "--allow-empty", "--message", version)


def test_development_builds_sort_in_order_between_the_releases(checkout: Path) -> None:
    set_version(checkout, "0.4.90")
    first = version_of(checkout)
    change(checkout, "second")
    git(checkout, "commit", "--quiet", "--all", "--message", "second")
    assert Version("0.4.0") < first < version_of(checkout) < Version("0.5.0")


def test_release_keeps_its_version_when_its_commit_is_rewritten(checkout, monkeypatch):
    set_version(checkout, "0.5.0")
    monkeypatch.setenv("GIT_COMMITTER_DATE", "2040-01-01T00:00:00Z")
    git(checkout, "commit", "--quiet", "--amend", "--no-edit")
    assert str(version_of(checkout)) == "0.5.0"


def test_copy_without_history_has_the_version_in_the_file(checkout: Path) -> None:
    shutil.rmtree(checkout / ".git")
    assert str(version_of(checkout)) == VERSION


def test_command_prints_the_version() -> None:
    assert Version(render_version("standfast").split()[1]) > Version("0.1.0")


def test_the_installed_release_is_the_packages_version():
    assert release() == metadata.version("standfast")
