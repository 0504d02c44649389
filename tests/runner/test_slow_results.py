"""Which recorded passes count, for the order of slow tests and for a release."""

import subprocess

import pytest
from tests.runner.slow_results import (
    RECORD,
    describe_commit,
    find_release_obstacles,
    read_results,
    run_git,
    write_result,
)


def add_commit(root, subject, *options):
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@example.org")
    subprocess.run(
        (*git, "commit", "--quiet", "--allow-empty", "-m", subject, *options), cwd=root, check=True
    )
    return describe_commit(root)


@pytest.fixture
def release(tmp_path):
    """Create a repository with a result of each kind, and return the commit of its release."""
    run_git(tmp_path, "init")
    release = add_commit(tmp_path, "Release")
    rebased = add_commit(tmp_path, "Not pushed")
    recent = add_commit(tmp_path, "Pushed", "--amend")
    rows = {
        "expired": f"passed {release} 2001",
        "recent": f"passed {recent}+ 2002",
        "rebased": f"passed {rebased} 2003",
        "unknown": "passed 0123abcd 2004",
        "failed": "failed 0123abcd 2005",
    }
    (tmp_path / "tests/machines").mkdir(parents=True)
    for name in (*rows, "new"):
        (tmp_path / f"tests/machines/test_{name}.py").touch()
    (tmp_path / RECORD).write_text(
        "".join(f"tests/machines/test_{name}.py {row} 1\n" for name, row in rows.items())
    )
    return release


@pytest.mark.usefixtures("release")
def test_pass_outside_the_history_runs_before_an_older_one(tmp_path):
    order = ("failed", "new", "rebased", "unknown", "expired", "recent")
    assert [*read_results(tmp_path)] == [f"tests/machines/test_{name}.py" for name in order]


def test_release_accepts_only_a_recent_pass_in_the_history(tmp_path, release):
    rebased = read_results(tmp_path)["tests/machines/test_rebased.py"].commit
    assert [line.removeprefix("tests/machines/") for line in find_release_obstacles(tmp_path, release)] == [
        "test_failed.py: no pass is recorded (failed)",
        "test_new.py: no pass is recorded (never)",
        f"test_rebased.py: passed at {rebased}, which is not an ancestor of HEAD",
        "test_unknown.py: passed at 0123abcd, which is not an ancestor of HEAD",
        f"test_expired.py: has not passed since the release {release}",
    ]


def test_release_needs_a_recent_pass_of_each_recorded_tier(tmp_path, release):
    write_result(tmp_path, "debian13:system", "passed", release, 900)
    write_result(tmp_path, "tests/machines/test_new.py", "failed", release, 1)  # rewrites all rows
    assert "debian13:system" not in read_results(tmp_path)  # --stalest runs only files
    obstacles = [*find_release_obstacles(tmp_path, release)]
    assert obstacles[-1] == f"debian13:system: has not passed since the release {release}"
