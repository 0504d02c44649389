"""The child processes of a command ignore the administrator's own Python files and settings."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """from standfast.cli.subcommand_process import run_subcommand_process
print(run_subcommand_process("node start", ["--help"]), end="")"""


@pytest.mark.parametrize(
    ("option", "variables"),
    [("-P", {}), ("-I", {"PYTHONHOME": "/nowhere", "PYTHONPATH": "."})],
    ids=["pip", "package"],
)
def test_child_imports_only_the_installation(tmp_path: Path, option: str, variables: dict[str, str]) -> None:
    (tmp_path / "standfast.py").write_text("raise SystemExit('a file of the working directory has run')")
    command = (sys.executable, option, "-c", PROGRAM)
    assert subprocess.check_output(command, cwd=tmp_path, env=os.environ | variables, text=True) == ""
