"""Resuming `./run test --machines` from the record of passed files."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
TEST = """
import os, pathlib, pytest

@pytest.mark.parametrize("number", range(2))
def test_it(number):
    name = pathlib.Path(__file__).stem.removeprefix("test_")
    pathlib.Path("../ran", name).touch()
    assert (name, number) != (os.environ["FAILING"], 0)
"""


def commit(checkout: Path) -> None:
    git = ("git", "-C", checkout, "-c", "user.name=test", "-c", "user.email=test@example.org")
    for words in (("init",), ("add", "."), ("commit", "--allow-empty", "--message=test")):
        subprocess.run((*git, *words), check=True, capture_output=True)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name in ("checkout", "ran"):
        (tmp_path / name).mkdir()
    for name in "ab":
        (tmp_path / f"checkout/test_{name}.py").write_text(TEST)
    commit(tmp_path / "checkout")
    return tmp_path / "checkout"


def run_tests(checkout: Path, *options: str, failing: str = "") -> tuple[int, str]:
    """Return pytest's exit status and the names of the files that ran."""
    plugins = ("-p", "xdist.plugin", "-p", "tests.passed_files", "-p", "no:cacheprovider")
    command = (sys.executable, "-m", "pytest", *plugins, "--passed-files=../record", "--rootdir=.", *options)
    variables = {
        "PYTHONPATH": str(ROOT),
        "PYTHONDONTWRITEBYTECODE": "1",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    environment = {"PATH": os.environ["PATH"], "FAILING": failing, **variables}
    status = subprocess.run(command, cwd=checkout, env=environment, check=False).returncode
    ran = sorted((checkout.parent / "ran").iterdir())
    for file in ran:
        file.unlink()
    return status, "".join(file.name for file in ran)


def test_repeated_run_continues_until_the_next_commit(checkout: Path) -> None:
    assert run_tests(checkout, "-n1", failing="b") == (1, "ab")
    assert run_tests(checkout, "-n1") == (0, "b")
    assert run_tests(checkout) == (0, "")
    assert run_tests(checkout, "test_a.py") == (0, "a")
    commit(checkout)
    assert run_tests(checkout) == (0, "ab")


def test_part_of_a_file_and_uncommitted_changes_are_not_recorded(checkout: Path) -> None:
    assert run_tests(checkout, "-k", "1") == (0, "ab")
    (checkout / "change").touch()
    assert run_tests(checkout) == (0, "ab")
    assert not (checkout.parent / "record").exists()
