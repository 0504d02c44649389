"""Only the readers of earlier releases take sentences apart (docs/dev/decisions/reason-codes.md)."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2] / "src/standfast"
ALLOWED = {
    r"\bshorten_agent_calls\b": {
        "messages/agent_call_line.py",
        "messages/instance_names.py",
    },  # a frozen layout
    r"\bsplit_remedy\b": {"wire/health.py"},
    r"\bdecode_agent_message\b": {  # where an agent's output enters the daemon
        "wire/health.py",
        "node/daemon/storage/dlm_subsystem.py",
        "node/daemon/storage/iscsi_imports.py",
        "node/services/reload.py",
        "node/services/resource_warnings.py",
    },
    r"""\.r?(?:partition|split)\(["']; ["']""": {
        "wire/health.py",
        "console/pages/timeline_events.py",  # the list of changes in a stored event
    },
}
"""Each way to parse a sentence, with the modules that may use it besides the legacy ones."""

LEGACY = {
    "ledger/frozen_texts.py",
    "ledger/migration.py",
    "wire/legacy/reasons.py",
}
"""The readers of what earlier releases have written. A module's name does not make it one."""


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    files = (file.relative_to(ROOT) for file in ROOT.rglob("*.py"))
    return {
        str(file): (ROOT / file).read_text()
        for file in files
        if "tests" not in file.parts and str(file) not in LEGACY
    }


def test_frozen_texts_gain_no_further_reader(sources: dict[str, str]) -> None:
    """Give an event a field instead of extending this list."""
    assert {path for path, source in sources.items() if "ledger.frozen_texts" in source} == {
        "cluster/explanation/cman_status.py",
        "devtools/demos/demo_output.py",
        "ledger/absences.py",
        "ledger/causes.py",
        "ledger/incident_text.py",
        "ledger/line_fields.py",
        "node/control/caller_identity.py",
    }


@pytest.mark.parametrize("parser", ALLOWED)
def test_parser_is_used_only_where_no_fields_can_exist(parser: str, sources: dict[str, str]) -> None:
    users = {path for path, source in sources.items() if re.search(parser, source)}
    assert users
    assert users - ALLOWED[parser] == set()


def test_console_and_takeover_do_not_search_the_text_of_a_finding(sources: dict[str, str]) -> None:
    parser = re.compile(
        r"\.text\.(?:startswith|endswith|removeprefix|removesuffix)\(|(?:search|match)\((?:\w+\.text|line)\)"
    )
    places = ("console/config/", "console/pages/editor/", "console/pages/fencing/", "operations/takeover/")
    assert [
        path for path, source in sources.items() if path.startswith(places) and parser.search(source)
    ] == []
