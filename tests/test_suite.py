"""The test suite's own behavior: tiers, order, failure reports and skipped tests."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support import tiers

ROOT = Path(__file__).resolve().parents[1]
RUN_S_MAX = 110  # longest run of the few tests below


def run_pytest(
    folder: Path, source: str, *arguments: str, **environment: str
) -> subprocess.CompletedProcess[str]:
    """Run `source` as the only test module, under this checkout's conftest.py and settings."""
    folder.joinpath("test_of_the_suite.py").write_text(source, encoding="utf-8")
    folder.joinpath("conftest.py").write_text(
        (ROOT / "conftest.py").read_text(encoding="utf-8"), encoding="utf-8"
    )
    return subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "-v",
            f"--rootdir={folder}",
            "-c",
            ROOT / "pyproject.toml",
            *arguments,
            folder,
        ],
        capture_output=True,
        check=False,
        cwd=folder,
        env={"PATH": os.environ["PATH"], "HOME": str(folder), "PYTHONPATH": str(ROOT), **environment},
        text=True,
        timeout=RUN_S_MAX,
    )


LAB_TESTS = """
import pytest

@pytest.mark.lab
@pytest.mark.parametrize("n", range(8))
def test_lab(n):
    pass
"""

MIXED = """
import pytest

@pytest.mark.lab
@pytest.mark.parametrize("n", range(3))
def test_with_daemons(n):
    pass

def test_that_is_quick():
    assert "the sky" == "green"
"""

QUICK = """
@pytest.mark.parametrize("n", range(8))
def test_quick(n):
    pass
"""

SKIPPED = """
import pytest

def test_that_runs():
    pass

def test_that_is_skipped():
    pytest.skip("for want of a program")
"""


def test_lab_tests_run_in_one_process(tmp_path: Path) -> None:
    run = run_pytest(tmp_path, LAB_TESTS, "-n", "2", "--dist", "loadgroup")
    assert len(re.findall(r"PASSED", run.stdout)) == 8, run.stdout
    assert len(set(re.findall(r"\[(gw\d)\]", run.stdout))) == 1, run.stdout


def test_quick_tests_come_first_and_a_failure_is_told_at_once(tmp_path: Path) -> None:
    run = run_pytest(tmp_path, MIXED, "-n", "1", "--dist", "loadgroup")
    told = run.stdout.find("FAILED test_of_the_suite.py::test_that_is_quick: ")
    assert 0 < told < run.stdout.index("test_with_daemons"), run.stdout


def test_of_two_processes_one_begins_with_tests_that_wait(tmp_path: Path) -> None:
    run = run_pytest(tmp_path, MIXED + QUICK, "-n", "2", "--dist", "loadgroup")
    told = re.findall(r"\[(gw\d)\].* (?:PASSED|FAILED) \S+::(test_\w+)", run.stdout)
    first = dict(reversed(told))
    assert sorted(test == "test_with_daemons" for test in first.values()) == [False, True], run.stdout


def test_skipped_test_fails_the_run_where_all_must_run(tmp_path: Path) -> None:
    run = run_pytest(tmp_path, SKIPPED, STANDFAST_REQUIRE_ALL="1")
    assert (run.returncode, "1 skipped, but all must run" in run.stdout) == (1, True), run.stdout


def test_skipped_test_does_not_fail_an_ordinary_run(tmp_path: Path) -> None:
    assert run_pytest(tmp_path, SKIPPED).returncode == 0


def test_every_pattern_of_the_tiers_matches_a_test() -> None:
    files = [*ROOT.glob("tests/**/test_*.py"), *ROOT.glob("src/**/test_*.py")]
    assert set(tiers.LONGEST) <= {path.stem for path in files}
    nodeids = [
        f"{path.relative_to(ROOT)}::{name}{batch}"
        for path in files
        for name in re.findall(r"^def (test_\w+)", path.read_text(encoding="utf-8"), re.MULTILINE)
        for batch in (("[any-1]", "[structure-1]") if path.stem == "test_seeds" else ("",))
    ]
    patterns = (*tiers.NEEDS_PACKAGES, *tiers.SLOW, *tiers.REPRESENTATIVE, *tiers.LONG)
    assert [one for one in patterns if not any(map(tiers.compile_patterns(one).match, nodeids))] == []


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--tier=default"], {"leaving", "of_the_suite"}),
        (["--tier=extended"], {"new"}),
        (["--tier=long"], {"campaign"}),
        ([], {"leaving", "new", "campaign", "of_the_suite"}),
    ],
)
def test_tier_runs_and_times_only_its_files(tmp_path: Path, options: list[str], expected: set[str]) -> None:
    (tmp_path / "tests/corosync").mkdir(parents=True)
    for name in ("leaving", "new"):
        (tmp_path / f"tests/corosync/test_{name}.py").write_text(LAB_TESTS, encoding="utf-8")
    (tmp_path / "test_campaign.py").write_text(LAB_TESTS.replace("mark.lab", "mark.long"), encoding="utf-8")
    run = run_pytest(tmp_path, LAB_TESTS, "--times", *options)
    assert set(re.findall(r"\d s  \S*test_(\w+)\.py", run.stdout)) == expected, run.stdout


FAILING_LABS = """
import pytest
from tests.support.lab_logs import report_log_files

@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    directory = tmp_path_factory.mktemp("lab")
    with report_log_files(directory, "*.log"):
        yield directory

def test_with_own_lab(tmp_path):
    with report_log_files(tmp_path, "*.log"):
        (tmp_path / "node.log").write_text("own log".upper())
        assert False

def test_with_shared_lab(shared):
    (shared / "node.log").write_text("shared log".upper())
    assert False

def test_that_passes(shared):
    pass
"""


def test_failure_shows_the_log_of_its_lab_once(tmp_path: Path) -> None:
    run = run_pytest(tmp_path, FAILING_LABS, "-n", "1")
    assert re.findall(r"\w+ LOG", run.stdout) == ["OWN LOG", "SHARED LOG"], run.stdout
