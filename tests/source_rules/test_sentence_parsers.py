"""Only the readers of earlier releases take sentences apart (docs/dev/decisions/reason-codes.md)."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2] / "src/standfast"
ALLOWED = {
    r"\breword_crashes\b": {"messages/instance_names.py"},
    r"\bshorten_agent_calls\b": {
        "messages/agent_call_line.py",
        "messages/instance_names.py",
    },  # a frozen layout
    r"\b(?:split_remedy|parse_warning_text)\b": {"wire/health.py"},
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
    "alerting/legacy_failures.py",
    "alerting/legacy_status.py",
    "messages/legacy_crashes.py",
    "ledger/legacy/report.py",
    "ledger/frozen_texts.py",
    "ledger/migration.py",
    "wire/legacy/reasons.py",
    "wire/legacy/warnings.py",
}
"""The readers of what earlier releases have written. A module's name does not make it one."""

FALLBACKS = {
    "console/pages/editor/version_pages.py": {"complete_config_change"},
    "console/pages/node_query_pages.py": {"strip_placement_choice"},
    "console/pages/timeline_events.py": {"CAUSE_MS", "complete_report"},
    "ledger/incidents.py": {"complete_report"},
}
"""All that other modules take from ledger/legacy. Give an event a field instead of extending this."""


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    files = (file.relative_to(ROOT) for file in ROOT.rglob("*.py"))
    return {
        str(file): (ROOT / file).read_text()
        for file in files
        if "tests" not in file.parts and str(file) not in LEGACY
    }


def test_no_further_module_reads_the_text_of_an_event(sources: dict[str, str]) -> None:
    used = {
        (path, alias.name)
        for path, source in sources.items()
        if "ledger.legacy" in source
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.ImportFrom) and "ledger.legacy" in (node.module or "")
        for alias in node.names
    }
    assert used
    assert [(path, name) for path, name in used if name not in FALLBACKS.get(path, ())] == []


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


def test_no_current_message_has_the_words_that_are_reworded(sources: dict[str, str]) -> None:
    assert [path for path, source in sources.items() if "is not running; its output is in" in source] == []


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
