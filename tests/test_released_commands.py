"""Every subcommand of every release still runs under its released name, and accepts its released options."""

import io
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.releases import COMMITS, EARLY_RELEASES, extract_release, has_history

from standfast.command_line.declaration import Invocation, UsageError, load_command
from standfast.command_line.dispatch import _CommandLineParser, dispatch_command

DIRECTORY = Path(__file__).with_name("released_commands")

# Each script runs in a release, and prints {command: [words that give one option]}.
FROM_DECLARATIONS = """
import json
from standfast.command_line.declaration import load_command
from standfast.command_line import table

names = [row[0] for rows in table.SECTIONS.values() for row in rows]
if hasattr(table, "RENAMED"):  # protocol 4 added former names, and commands that the help does not list
    listed = [one for one in table.list_command_names() if one.startswith("standfast ")]
    names += [rename(one).partition(" ")[2] for one in listed for rename in (str, table.get_canonical_name)]
found = {}
for name in names:
    command = load_command(f"standfast {name}")
    arguments = ["1" for one in command.arguments if one.is_required]
    found[name] = [
        [flag, *["1"] * bool(one.placeholder), *arguments] for one in command.list_options() for flag in one.flags
    ]
print(json.dumps(found))
"""
FROM_HELP = r"""
import json, os, re, sys
from standfast.cli.standfast import main

def read_help(name):
    reader, writer = os.pipe()
    if (child := os.fork()) == 0:  # some commands replace their process
        os.dup2(writer, 1), os.dup2(writer, 2)
        sys.exit(main([*name.split(), "--help"], sys.stdout, sys.stderr))
    os.close(writer)
    with open(reader) as pipe:
        text = pipe.read()
    os.waitpid(child, 0)
    return text

def visit(name):
    text = read_help(name)
    usages = re.findall(r"(?m)^(?:usage:| {6}) (standfast .*(?:\n {12,}\[.*)*)", text)
    own = [one for one in usages if f"{one} ".startswith(f"standfast {name} ")]
    if name and not own:
        return
    listed = re.findall(r"(?m)^ {2,4}(-\S.*?)(?:  |$)", text) if len(own) == len(usages) == 1 else []
    lines = [one for one in own if not re.match(f"standfast {name} [a-z]", one)] + listed
    options = re.findall(r"(?<![\w-])(--?[a-zA-Z][a-z-]*)( \[?[<{A-Z0-9])?", "\n".join(lines))
    found[name] = [[flag, *["1"] * bool(value)] for flag, value in options]
    for word in dict.fromkeys(re.findall(r"(?m)^    ([a-z][a-z-]*)(?:  |$| [\[<]| restart)", text)):
        visit(f"{name} {word}".strip())

found = {}
visit("")
del found[""]
print(json.dumps(found))
"""
REJECTION = re.compile("unknown (option|command)|is ambiguous|requires (a value|--)|does not take a value")


def extract_commands(protocol: int, directory: Path) -> dict[str, list[str]]:
    """Return the commands of a release, each with the words that give each of its options."""
    source = extract_release(protocol, directory / "tree", "src") / "src"
    script = FROM_HELP if protocol in EARLY_RELEASES else FROM_DECLARATIONS
    environ = {"PYTHONPATH": str(source), "STANDFAST_PREFIX": str(directory / "nowhere")}
    output = subprocess.check_output([sys.executable, "-c", script], env=environ, stdin=subprocess.DEVNULL)
    return {name: sorted(set(map(" ".join, uses))) for name, uses in json.loads(output).items()}


@pytest.fixture(scope="module", params=COMMITS, ids=COMMITS.get)
def released(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> dict[str, list[str]]:
    """The commands of a release. They are extracted from the git history if their file does not exist yet."""
    file = DIRECTORY / f"{COMMITS[request.param]}.json"
    if not file.exists():
        assert has_history()
        commands = extract_commands(request.param, tmp_path_factory.mktemp("release"))
        rows = (f"{json.dumps(name)}: {json.dumps(uses)}" for name, uses in commands.items())
        file.write_text("{\n" + ",\n".join(rows) + "\n}\n")
    found: dict[str, list[str]] = json.loads(file.read_text())
    assert "--force" in found["down"]
    assert {"fence check", "config rollback", "lab up", "why-fenced", "daemon restart"} <= found.keys()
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
    assert find_rejection(["down", "--no-such-option"])
    assert list(filter(None, map(find_rejection, lines))) == []
