"""An entry of the platforms page is "supported" only if CI runs its tests, for every change or on a schedule.

A setup also needs the three kinds of evidence that its row shows.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.manual.pages import ROOT, read_page
from tests.manual.quoted_facts import PLATFORMS
from tests.runner.schedule import list_slow_files
from tests.support.tiers import SLOW_TIERS, find_file_tiers


def has_tests_in_ci(path: Path) -> bool:
    """Return False if a test file is missing, or is slow as a whole by its directory or its `pytestmark`."""
    if not path.is_file() or find_file_tiers(path, ROOT) <= {*SLOW_TIERS}:
        return False
    statements = (
        ast.unparse(one) for one in ast.parse(path.read_bytes()).body if isinstance(one, ast.Assign)
    )
    return not any(re.match(rf"pytestmark = .*mark\.({'|'.join(SLOW_TIERS)})", one) for one in statements)


def find_unproven_claims(tables: str) -> Iterator[str]:
    """Yield what is missing from the evidence of each supported row."""
    slow_files, workflow = list_slow_files(ROOT), (ROOT / ".github/workflows/slow-tests.yml").read_text()
    for row in re.findall(r"(?im)^.*\| supported\b.*$", tables):
        evidence = re.findall(r"<!-- (ci|slow|job): (.+?) -->", row)
        if not evidence:
            yield f"no test is named in {row}"
        for kind, names in evidence:
            for name in names.split():
                file = f"tests/{name}"
                if kind == "ci" and not has_tests_in_ci(ROOT / file):
                    yield f"CI does not run {file}"
                if kind == "slow" and file not in slow_files:
                    yield f"no schedule runs {file}"
                if kind == "job" and f"\n  {name}:\n" not in workflow:
                    yield f"there is no scheduled job {name}"


def find_unearned_setups(table: str) -> Iterator[str]:
    """Yield each supported setup whose failure table, hour of torture or last trial has not passed."""
    for setup, evidence in re.findall(r"(?m)^\| ([^|]+) \| supported\b[^|]*\|(.*)\|$", table):
        if not all(cell.strip().startswith("passed") for cell in evidence.split("|")):
            yield setup


def test_every_supported_entry_is_tested():
    _, tables = read_page(PLATFORMS).split("\n## Setups\n")
    assert list(find_unproven_claims(tables)) == []
    assert list(find_unearned_setups(tables.partition("\n## ")[0])) == []


def test_setup_without_all_evidence_is_found():
    table = "| A | supported | passed | passed | passed |\n| B | supported | passed | not recorded | passed |"
    assert list(find_unearned_setups(table)) == ["B"]


def test_every_experimental_entry_has_a_reason():
    assert re.findall(r"(?m)^.*\| experimental(?!: \w).*$", read_page(PLATFORMS)) == []


@pytest.mark.parametrize(
    ("evidence", "fault"),
    [
        ("", "no test is named"),
        ("<!-- ci: test_missing.py -->", "CI does not run"),
        ("<!-- ci: machines/test_iscsi.py -->", "CI does not run"),
        ("<!-- ci: corosync/test_ansible.py -->", "CI does not run"),
        ("<!-- slow: machines/test_iscsi.py test_missing.py -->", "no schedule runs tests/test_missing.py"),
        ("<!-- job: debian13 debian11 -->", "there is no scheduled job debian11"),
    ],
)
def test_claim_without_a_test_is_found(evidence, fault):
    (found,) = find_unproven_claims(f"| Feature | supported {evidence} | |")
    assert fault in found
