"""Records of real daemons lead to the states that they had, in this release too, and tell the same story.

`./run keep-record RECORD NAME` adds one. REWRITE=1 renews the stories, and the fingerprints where the states are meant to be
others: then nodes of both releases would not agree (docs/dev/development.md).
"""

import os
from pathlib import Path

import pytest
from tests.records.keep import HERE, SUFFIX, keep, replayed

NAMES = sorted(path.name.removesuffix(SUFFIX) for path in HERE.glob(f"*{SUFFIX}"))


@pytest.mark.parametrize("name", NAMES)
def test_record_leads_to_the_same_states_and_tells_the_same_story(name: str, tmp_path: Path) -> None:
    record, story = HERE / f"{name}{SUFFIX}", HERE / f"{name}.txt"
    if os.environ.get("REWRITE") == "1":
        if replayed("--check", str(record)).returncode != 0:
            assert keep(str(record.rename(tmp_path / "record")), name) == ""
        story.write_text(replayed(str(record)).stdout, encoding="utf-8")

    checked, told = replayed("--check", str(record), seed="2"), replayed(str(record), seed="3")

    assert (checked.returncode, checked.stderr) == (0, "")
    assert told.stdout == story.read_text(encoding="utf-8")


def test_there_are_records() -> None:
    assert NAMES
