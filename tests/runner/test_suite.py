"""`./run test` and `./run quick` on a small project: tiers, failure reports and repetitions."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest
from tests.runner.quick import run_tests_until

ROOT = Path(__file__).resolve().parents[2]
PRELUDE = """
import os, pathlib, signal, pytest
from pytest import mark as tier
from tests.support.lab_logs import report_log_files
from tests.support.waiting import eventually

def note(name):
    "Record a run, and return how many there have been."
    with open("build/ran", "a") as file:
        file.write(f"{name}\\n")
    return pathlib.Path("build/ran").read_text().split().count(name)
"""


class Project:
    """A checkout with this one's runner, and tests of its own."""

    def __init__(self, root):
        self.root = root
        for name in ("tests/runner", "tests/support"):
            shutil.copytree(ROOT / name, root / name, ignore=shutil.ignore_patterns("test_*"))
        for name in ("conftest.py", "pyproject.toml", ".gitignore"):
            shutil.copy(ROOT / name, root)
        (root / "build").mkdir()

    def add(self, file, source):
        """Write a test file. "@tier." stands for "@pytest.mark.", which would put this file into those tiers."""
        path = self.root / "tests" / file
        path.parent.mkdir(exist_ok=True)
        path.write_text(PRELUDE + source.replace("@tier.", "@pytest.mark."))

    def commit(self):
        git = ("git", "-C", self.root, "-c", "user.name=test", "-c", "user.email=test@example.org")
        for words in (
            ("init",),
            ("add", "."),
            ("commit", "--message=test"),
            ("rev-parse", "--short=8", "HEAD"),
        ):
            result = subprocess.run((*git, *words), check=True, capture_output=True, text=True)
        return result.stdout.strip()

    def run(self, *arguments, **environment):
        """Return the runner's exit status, its output, and what the tests have noted."""
        (self.root / "build/ran").write_text("")
        result = subprocess.run(
            (sys.executable, "-m", "tests.runner", *arguments),
            capture_output=True,
            check=False,
            cwd=self.root,
            env={"PATH": os.environ["PATH"], **environment},
            text=True,
        )
        print(output := result.stdout + result.stderr)
        return result.returncode, output, (self.root / "build/ran").read_text().split()


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


def test_tiers_run_in_turn_and_each_test_runs_once(project):
    for directory in ("golden", "simulation", "corosync", "postgresql", "machines"):
        project.add(f"{directory}/test_{directory}.py", f"def test_it(): note('{directory}')")
    project.add("test_marked.py", "@tier.timing\ndef test_it(): note('marked')")
    status, _, ran = project.run("--machines", "-n0")
    assert (status, ran) == (0, ["golden", "simulation", "corosync", "marked", "postgresql", "machines"])


def test_file_runs_in_one_worker_and_other_tiers_are_not_imported(project):
    project.add("test_a.py", "@tier.parametrize('n', range(8))\ndef test_it(n): note(os.getpid())")
    project.add("corosync/test_b.py", "raise ImportError")
    status, _, ran = project.run("-n2")
    assert (status, len(ran), len(set(ran))) == (0, 8, 1)


def test_marker_that_its_tier_would_not_find_is_refused(project):
    project.add("test_a.py", "pytestmark = tier.system\ndef test_it(): pass")
    status, output, _ = project.run("-n0")
    assert (status, "the system tier would not find this file" in output) == (4, True)


@pytest.mark.parametrize(
    "source", ["def test_it(): pytest.skip('no program')", "pytest.importorskip('absent')"]
)
def test_skipped_test_fails_only_in_ci(project, source):
    project.add("test_a.py", source)
    project.add("test_b.py", "def test_it(): pass")
    assert project.run("-n0")[0] == 0
    status, output, _ = project.run("-n1", CI="true")
    assert (status, "every test must run" in output) == (1, True)


def test_missing_release_fails_only_in_ci(project):
    project.add("test_a.py", "from tests.support.releases import has_history\ndef test_it(): has_history()")
    project.commit()
    assert [project.run("-n0", CI=value)[0] for value in ("", "true")] == [0, 1]


FAILING_LABS = """
@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with report_log_files(directory := tmp_path_factory.mktemp("lab"), "*.log"):
        yield directory

@tier.parametrize("name", ["db@1 'x'"])
def test_with_own_lab(tmp_path, name):
    with report_log_files(tmp_path, "*.log"):
        (tmp_path / "node.log").write_text(("early log" + 2000 * "\\n" + "own log").upper())
        assert note("own") == 0

def test_with_shared_lab(shared):
    (shared / "node.log").write_text("shared log".upper())
    assert note("shared") == 0
"""


def test_failure_is_explained_and_its_command_repeats_it(project):
    project.add("test_a.py", FAILING_LABS)
    status, output, ran = project.run("-n1", CI="true")
    assert (status, ran, re.findall(r"\w+ LOG", output)) == (1, ["own", "shared"], ["OWN LOG", "SHARED LOG"])
    assert re.search(r'(?s)assert note\("own"\) == 0.*OWN LOG.*load \d', output)
    assert "EARLY LOG" in (project.root / "build/ci/default/failure-1.log").read_text()
    assert project.run(*shlex.split(re.search(r"\./run test (.*)", output)[1]))[2] == ["own"]


def test_timeout_is_repeated_once_and_printed_as_flaky(project):
    project.add("test_a.py", "def test_it(): eventually(lambda: note('a') > 1, what='the start', within_s=0)")
    project.add("test_b.py", "@tier.timeout(1)\ndef test_it(): note('b') > 1 or signal.pause()")
    status, output, ran = project.run("-n1")
    assert (status, ran, output.count("=== FLAKY")) == (0, ["a", "b", "a", "b"], 2)
    assert "the start did not happen" in output
    assert project.run("-n0", "-qx")[::2] == (1, ["a"])  # the other test has not run


@pytest.mark.parametrize(("workers", "status"), [(0, 0), (0, 1), (1, 1)])
def test_run_that_ends_early_fails_and_repeats_nothing(project, workers, status):
    project.add("test_a.py", "def test_it(): eventually(lambda: note('a') > 1, within_s=0)")
    project.add("test_b.py", f"def test_it(): note('b'); os._exit({status})")
    assert project.run(f"-n{workers}", "--ignore", "tests/absent")[::2] == (1, ["a", "b"])


WRONG_RESULTS = """
@pytest.fixture
def judge():
    yield
    assert note("judge") > 1

def test_timeout_with_a_violation(judge):
    raise TimeoutError

def test_timeout_in_the_cleanup():
    try:
        assert note("cleanup") > 1
    finally:
        raise TimeoutError

def test_lasting_timeout():
    raise TimeoutError(note("lasting"))

def test_flaky():
    eventually(lambda: note("flaky") > 1, within_s=0)
"""


def test_wrong_result_is_never_repeated(project):
    project.add("test_a.py", WRONG_RESULTS)
    status, output, ran = project.run("-n0")
    assert (status, ran) == (1, ["judge", "cleanup", "lasting", "flaky", "lasting", "flaky"])
    assert len(re.findall(r"(?m)^FAILED", output)) == 3


def test_quick_fails_if_one_test_fails_and_another_outlasts_its_time(project):
    project.add("test_a.py", "def test_wrong(): assert False\ndef test_slow(): note('slow'); signal.pause()")
    root, limit_s = project.root, 5
    while not (root / "build/ran").exists():  # a busy host needs longer to reach the second test
        has_passed = run_tests_until(
            time.monotonic() + limit_s, ["tests/test_a.py"], root, root / "build/quick"
        )
        limit_s *= 2
    assert not has_passed
