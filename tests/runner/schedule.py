"""Selects the slow test files for one job of the scheduled runs in .github/workflows/slow-tests.yml.

The files behind the supported setups run every night, and all others every week.
"""

import argparse
import re
from pathlib import Path

from tests.support.tiers import SLOW_TIERS, find_file_tiers

PLATFORMS = "docs/reference/platforms.md"


def list_slow_files(root: Path) -> list[str]:
    """Return the files of a checkout that have tests in a slow tier."""
    paths = (path for top in ("src", "tests") for path in (root / top).rglob("test_*.py"))
    return sorted(
        str(path.relative_to(root)) for path in paths if find_file_tiers(path, root) & {*SLOW_TIERS}
    )


def list_scheduled_files(root: Path, schedule: str) -> list[str]:
    """Return the files of the "nightly" or the "weekly" run. Each slow file is in exactly one of them."""
    setups = (root / PLATFORMS).read_text().partition("\n## Setups\n")[2].partition("\n## ")[0]
    named = " ".join(re.findall(r"\| supported\b[^|]*<!-- slow: (.+?) -->", setups)).split()
    nightly = {f"tests/{name}" for name in named}
    return [file for file in list_slow_files(root) if (file in nightly) == (schedule == "nightly")]


def main() -> None:
    """Print the files of one job."""
    parser = argparse.ArgumentParser("python -m tests.runner.schedule", description=main.__doc__)
    parser.add_argument("schedule", choices=("nightly", "weekly"))
    parser.add_argument("--job", type=int, default=0, help="the index of this job, from 0")
    parser.add_argument("--jobs", type=int, default=1, help="the number of jobs that share the files")
    options = parser.parse_args()
    files = list_scheduled_files(Path.cwd(), options.schedule)
    if not 0 <= options.job < options.jobs <= len(files):  # without files, ./run test would run whole tiers
        parser.error(f"--job must be less than --jobs, which can be at most {len(files)}")
    print(*files[options.job :: options.jobs], sep="\n")


if __name__ == "__main__":
    main()
