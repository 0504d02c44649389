"""Runs subcommands such as standfast node start, whose daemon code commands must not import."""

import json
import subprocess
from collections.abc import Sequence

from standfast.command_line.table import get_module_name
from standfast.linux.programs import build_module_command, run_program


def run_subcommand_process(name: str, arguments: Sequence[str]) -> str:
    """Run a subcommand to completion. Return "" on success, otherwise the error message."""
    result = run_program([*_build_command(name), *arguments], timeout_s=None)
    if result.returncode == 0:
        return ""
    return (
        _extract_final_error(result.stdout)
        or result.stderr.strip()
        or f"exited with status {result.returncode}"
    )


def spawn_detached_subcommand(name: str, arguments: Sequence[str]) -> None:
    """Start a subcommand in the background, in a new session."""
    subprocess.Popen(
        [*_build_command(name), *arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        start_new_session=True,
    )


def _build_command(name: str) -> tuple[str, ...]:
    return build_module_command(get_module_name(f"standfast {name}"), "--json")


def _extract_final_error(output: str) -> str:
    """Return the final error message of the subprocess, or "" if there is none."""
    lines = output.splitlines()
    try:
        last = json.loads(lines[-1]) if lines else {}
    except ValueError:
        return ""
    return str(last.get("text", "")) if last.get("event") == "gave-up" else ""
