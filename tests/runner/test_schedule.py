"""The scheduled runs cover every slow test file once."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.runner.schedule import PLATFORMS

ROOT = Path(__file__).resolve().parents[2]
PAGE = """# Platforms

## Setups

| A | supported <!-- slow: machines/test_a.py postgresql/test_b.py --> | passed |
| B | experimental: it is new <!-- slow: machines/test_c.py --> | none |

## Features

| C | supported <!-- slow: machines/test_d.py --> | |
"""


@pytest.fixture
def checkout(tmp_path):
    files = {f"tests/machines/test_{name}.py": "" for name in "acde"}
    files |= {"tests/postgresql/test_b.py": "", "tests/corosync/test_in_ci.py": "", PLATFORMS: PAGE}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def select(checkout, *words):
    """Return the exit status, and the last letter of the name of each selected file."""
    command = (sys.executable, "-m", "tests.runner.schedule", *words)
    environ = {"PYTHONPATH": str(ROOT)}
    done = subprocess.run(command, cwd=checkout, env=environ, capture_output=True, text=True, check=False)
    return done.returncode, "".join(Path(file).stem[-1] for file in done.stdout.split())


def test_only_the_files_of_supported_setups_run_nightly(checkout):
    assert select(checkout, "nightly") == (0, "ab")


def test_weekly_jobs_share_the_other_files(checkout):
    assert [select(checkout, "weekly", f"--job={job}", "--jobs=2") for job in (0, 1)] == [(0, "ce"), (0, "d")]


def test_job_without_files_is_refused(checkout):
    assert select(checkout, "nightly", "--job=2", "--jobs=3") == (2, "")
