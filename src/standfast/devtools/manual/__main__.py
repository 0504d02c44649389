"""Writes the man pages and shell completions to a directory: `python -m standfast.devtools.manual DOCS DIRECTORY VERSION`.

DOCS is the directory of the manual, which supplies the examples. The package build runs this module.
"""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from standfast.command_line.declaration import Command
from standfast.command_line.table import MAIN_PROGRAM, list_subcommands
from standfast.devtools.manual import agent_page, command_page, conf_page
from standfast.devtools.manual.commands import load_command_declarations
from standfast.devtools.manual.completion import render_completion_files
from standfast.linux.command_wrapper import run_cli_main
from standfast.resources.builtin import BUILTIN_AGENTS

# A man page shows the first examples that it finds, so the pages with the most basic ones come first.
_GUIDES = (
    "operate/services.md",
    "operate/clusters.md",
    "operate/*.md",
    "start/*.md",
    "workloads/*.md",
    "migrate/*.md",
)


def render_man_pages(commands: Sequence[Command], docs: Path, version: str) -> Iterator[tuple[str, str]]:
    """Yield the path of each page relative to `man`, and its text."""
    examples = command_page.read_examples(
        page.read_text(encoding="utf-8") for pattern in _GUIDES for page in sorted(docs.glob(pattern))
    )
    for name in (
        *(command.name for command in commands),
        *(f"{MAIN_PROGRAM} {word}" for word in list_subcommands(MAIN_PROGRAM, with_hidden=True)),
    ):
        text = command_page.render_command_page(name, examples, version)
        yield _build_page_path(name.replace(" ", "-"), command_page.SECTION), text
    for agent in BUILTIN_AGENTS.values():
        yield (
            _build_page_path(agent_page.get_agent_page_name(agent), agent_page.SECTION),
            agent_page.render_agent_page(agent, version),
        )
    names = [agent_page.get_agent_page_name(agent) for agent in BUILTIN_AGENTS.values()]
    yield _build_page_path(conf_page.NAME, conf_page.SECTION), conf_page.render_conf_page(names, version)


def _build_page_path(name: str, section: int) -> str:
    return f"man{section}/{name}.{section}"


def write_share_directory(docs: Path, directory: Path, version: str) -> None:
    """Write everything as it is installed below /usr/share."""
    commands = load_command_declarations()
    for path, text in render_man_pages(commands, docs, version):
        _write_file(directory / "man" / path, text)
    for path, text in render_completion_files(commands):
        _write_file(directory / path, text)


def _write_file(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


def run() -> int:
    """Write the files to the directory given on the command line, and return the exit status."""
    docs, directory, version = sys.argv[1:]
    write_share_directory(Path(docs), Path(directory), version)
    return 0


if __name__ == "__main__":
    sys.exit(run_cli_main("standfast.devtools.manual", lambda _out, _err: run()))
