"""Every subcommand that the previous release listed still runs, and accepts its released options."""

import io
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.releases import COMMITS, extract_release, has_history

from standfast.command_line.declaration import Invocation, UsageError, load_command
from standfast.command_line.dispatch import _CommandLineParser, dispatch_command

DIRECTORY = Path(__file__).with_name("released_commands")

# It runs in a release, and prints {command: [words that give one option]}.
LIST_COMMANDS = """
import json
from standfast.command_line.declaration import load_command
from standfast.command_line import table

names = [row[0] for rows in (*table.SECTIONS.values(), *table.UNLISTED_SECTIONS.values()) for row in rows]
found = {}
for name in names:
    command = load_command(f"standfast {name}")
    arguments = ["1" for one in command.arguments if one.is_required]
    found[name] = [
        [flag, *["1"] * bool(one.placeholder), *arguments] for one in command.list_options() for flag in one.flags
    ]
print(json.dumps(found))
"""
REJECTION = re.compile("unknown (option|command)|is ambiguous|requires (a value|--)|does not take a value")


def extract_commands(protocol: int, directory: Path) -> dict[str, list[str]]:
    """Return the commands of a release, each with the words that give each of its options."""
    source = extract_release(protocol, directory / "tree", "src") / "src"
    environ = {"PYTHONPATH": str(source), "STANDFAST_PREFIX": str(directory / "nowhere")}
    output = subprocess.check_output(
        [sys.executable, "-c", LIST_COMMANDS], env=environ, stdin=subprocess.DEVNULL
    )
    return {name: sorted(set(map(" ".join, uses))) for name, uses in json.loads(output).items()}


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    """The commands of the previous release. They are extracted from the git history if their file does not exist yet."""
    file = DIRECTORY / f"{COMMITS[max(COMMITS)]}.json"
    if not file.exists():
        assert has_history()
        commands = extract_commands(max(COMMITS), tmp_path_factory.mktemp("release"))
        rows = (f"{json.dumps(name)}: {json.dumps(uses)}" for name, uses in commands.items())
        file.write_text("{\n" + ",\n".join(rows) + "\n}\n")
    found: dict[str, list[str]] = json.loads(file.read_text())
    assert "--force" in found["node stop"]
    assert {"fence check", "config rollback", "lab up", "why --node", "node restart-daemon"} <= found.keys()
    return found


def find_rejection(words: list[str]) -> str:
    """Return the parser's error if it does not know a command or an option. A wrong or missing value is no rejection."""
    try:
        _CommandLineParser(
            Invocation(load_command("standfast"), io.StringIO(), io.StringIO(), None, {}), words
        ).parse()
    except UsageError as error:
        return f"{' '.join(words)}: {error}" if REJECTION.search(str(error)) else ""
    return ""


def test_command_runs_under_its_released_name(released: dict[str, list[str]]) -> None:
    for name in released:
        out, err = io.StringIO(), io.StringIO()
        status = dispatch_command("standfast", [*name.split(), "--help"], out, err)
        assert (status, out.getvalue().startswith(f"usage: standfast {name}"), err.getvalue()) == (
            0,
            True,
            "",
        ), name


def test_released_options_are_accepted(released: dict[str, list[str]]) -> None:
    lines = [f"{name} {words}".split() for name, uses in released.items() for words in uses]
    assert find_rejection(["node", "stop", "--no-such-option"])
    assert list(filter(None, map(find_rejection, lines))) == []
