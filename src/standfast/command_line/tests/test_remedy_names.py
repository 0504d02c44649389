"""Messages, remedies and help texts name only existing `standfast` commands."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import standfast
from standfast.command_line.table import MAIN_PROGRAM, is_subcommand, list_subcommands
from standfast.wire.reasons import ReasonCode
from standfast.wire.remedy_names import rename_commands

pytestmark = pytest.mark.xdist_group("remedies")  # one worker parses the sources

ROOT = Path(standfast.__file__).parent
EXEMPT_PATHS = {
    "the RHCS programs": "command_line/rhcs.py cli/rhcs/c cli/rhcs/fence_tool.py ricci/old/",
    "the names themselves": "command_line/table.py command_line/remote_table.py wire/remedy_names.py conf/redact_output.py",
    "it recognizes commands in other texts": "messages/instance_names.py",
    "they run the RHCS programs": "lab/ devtools/demos/ devtools/emulated/ boot/running_nodes.py",
    "stored texts": (
        "wire/legacy/reasons.py node/control/caller_identity.py steps/takeover_files.py wire/steps/takeover_steps.py"
    ),
}
REPLICATED_PATHS = (
    "cluster/maintenance/",
    "conf/fencing/reservations.py",
    "wire/control/maintenance.py",
    "wire/reasons.py",
)
"""Their texts cannot be reworded, and are displayed through `rename_commands`."""

EXEMPT_PHRASES = {
    "it says what an RHCS program is or has done": (
        r"\(clusvcadm |made with clusvcadm|same as clustat|status of clusvcadm|Standfast's fence_ack_manual|^clusvcadm $"
    ),
    "it is for nodes that may run an earlier release": (
        r"upgrade all nodes, or use clusvcadm|&& ccs_tool update \$f"
    ),
}
RHCS_PROGRAMS = (
    r"clustat|clusvcadm|ccs|ccs_\w+|cman_tool|fence_ack_manual|fence_node|fence_tool|mkqdisk|rg_test"
)
RELEASED = re.compile(rf"(?<![\w/.-])(?:{RHCS_PROGRAMS})(?![\w/-])")


def list_literals(source: str) -> Iterator[str]:
    """Yield the sentences of a module: its strings, except for docstrings and the names in declarations."""
    nodes = list(ast.walk(ast.parse(source)))
    skipped = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("Command", "dispatch_command"):
            skipped.update(part for name in node.args[:1] for part in ast.walk(name))
        if isinstance(node, ast.Assign) and getattr(node.targets[0], "id", "") == "PROGRAM":
            skipped.add(node.value)
    for node in nodes:
        if (
            isinstance(node, ast.Constant)
            and isinstance(node.value, str)
            and " " in node.value
            and node not in skipped
        ):
            yield node.value


@pytest.fixture(scope="module")
def texts() -> list[tuple[str, str]]:
    """Every text of the product that is not exempt, with its file."""
    exempt, found = tuple(" ".join(EXEMPT_PATHS.values()).split()), []
    for file in (*ROOT.rglob("*.py"), *ROOT.rglob("*.html")):
        path, source = str(file.relative_to(ROOT)), file.read_text()
        if "/tests/" in f"/{path}" or path.startswith(exempt):
            continue
        if MAIN_PROGRAM + " " in source or re.search(RHCS_PROGRAMS, source):
            lines = list_literals(source) if file.suffix == ".py" else source.splitlines()
            display = rename_commands if path.startswith(REPLICATED_PATHS) else str
            found += [(path, display(text)) for text in lines]
    return found


def test_no_text_names_an_rhcs_program(texts: list[tuple[str, str]]) -> None:
    exempt = re.compile("|".join(EXEMPT_PHRASES.values()))
    assert len(texts) > 1000
    assert [(path, text) for path, text in texts if RELEASED.search(exempt.sub("", text))] == []


def test_every_remedy_names_a_command_that_exists(texts: list[tuple[str, str]]) -> None:
    def is_known(words: list[str]) -> bool:
        name = MAIN_PROGRAM
        for word in words:
            if not is_subcommand(name, word):
                return word == "help" or not list_subcommands(name)
            name += f" {word}"
        return True

    remedies = [
        (path, line)
        for path, text in texts
        for line in re.findall(r'(?:\w: |")standfast((?: [a-z][a-z-]*)+)', text)
    ]
    assert len(remedies) > 100
    assert [(path, line) for path, line in remedies if not is_known(line.split())] == []


def test_replicated_command_is_displayed_by_its_primary_name() -> None:
    reason = ReasonCode.FAILED_STOP_DISABLED(command="clusvcadm -e web")
    assert str(reason).endswith("enable it with: standfast service enable web")
    assert reason.arguments == {"command": "clusvcadm -e web"}


def test_only_whole_command_names_are_renamed() -> None:
    text = "run standfast up; the standfast upgrade has failed"
    assert rename_commands(text) == "run standfast node start; the standfast upgrade has failed"
