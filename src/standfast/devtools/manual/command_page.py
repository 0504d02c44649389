"""Generates the man page of a program or of a `standfast` subcommand from its declaration."""

import re
from collections.abc import Iterable, Iterator, Mapping
from textwrap import dedent

from standfast.command_line.declaration import HELP, Command, load_command
from standfast.command_line.help import (
    group_subcommands,
    list_synopses,
    list_visible_parameters,
)
from standfast.command_line.table import MAIN_PROGRAM, get_summary, list_subcommands
from standfast.devtools.manual import roff
from standfast.devtools.manual.commands import walk_commands

SECTION = 8
EXAMPLES_MAX = 12  # per page
_HEADING_OR_BLOCK = re.compile(r"(?ms)^#+ (?:\d+\. )?([^\n]+)|^```(\w*)\n(.*?)^```")
_COMMAND_LINE = {
    "bash": re.compile(r"(?m)^(\w.*?)(?: +# (.*))?$"),
    "console": re.compile(r"(?m)^\$ (.*?)(?: +# (.*))?$"),
}


def read_examples(pages: Iterable[str]) -> dict[str, str]:
    """Return the command lines in the manual's shell code blocks, each with its comment or else its section's heading."""
    examples: dict[str, str] = {}
    for page in pages:
        section = ""
        for heading, kind, block in _HEADING_OR_BLOCK.findall(page):
            section = heading or section
            lines = (
                _COMMAND_LINE[kind].findall(re.sub(r" *\\\n *", " ", block)) if kind in _COMMAND_LINE else ()
            )
            for line, comment in lines:
                if not comment.startswith("exit "):  # an example of a refusal
                    examples.setdefault(line, comment or section)
    return examples


def render_command_page(name: str, examples: Mapping[str, str], release: str) -> str:
    """Return a command's page. It includes the subcommands, except that those of `standfast` have their own pages."""
    command, page, summary = load_command(name), name.replace(" ", "-"), get_summary(name)
    if command.name == MAIN_PROGRAM:
        groups = group_subcommands(command).items()
        subcommands = [
            roff.format_subsection(title, *_format_entries(rows.items())) for title, rows in groups
        ]
        related = [f"{page}-{word}" for word in list_subcommands(command.name)]
    else:
        subcommands = [_format_subcommand(command) for command in walk_commands(name) if command != name]
        related = [MAIN_PROGRAM]
    own_examples = [
        roff.format_list_entry(
            roff.format_literal_input(line), examples[line][0].upper() + examples[line][1:]
        )
        for line in _choose_examples(name, examples)
    ]
    sections: dict[str, Iterable[str]] = {
        "NAME": [roff.format_name_line(page, summary)],
        "SYNOPSIS": _format_synopses(name),
        "DESCRIPTION": [*_format_description(command)],
        "OPTIONS": _format_entries(
            (parameter.syntax, parameter.text) for parameter in list_visible_parameters(command)
        ),
        "COMMANDS": subcommands,
        "EXIT STATUS": [command.exit_status and roff.format_paragraph(command.exit_status)],
        "EXAMPLES": own_examples,
        "SEE ALSO": [
            roff.format_references(
                [*((related_name, SECTION) for related_name in related), ("cluster.conf", 5)]
            ),
            roff.format_paragraph("The full manual is in /usr/share/doc/standfast."),
        ],
    }
    return roff.format_title(page, SECTION, release) + "".join(
        roff.format_section(title, *parts) for title, parts in sections.items()
    )


def _choose_examples(name: str, lines: Iterable[str]) -> list[str]:
    """Return the first example of each subcommand in the order of the help, and then further ones."""
    own = [line for line in lines if f"{line} ".startswith(f"{name} ")]
    by_command = (
        [line for line in own if f"{line} ".startswith(f"{name} {word} ")] for word in list_subcommands(name)
    )
    return list(dict.fromkeys((*(found[0] for found in by_command if found), *own)))[:EXAMPLES_MAX]


def _format_subcommand(name: str) -> str:
    command = load_command(name)
    return roff.format_subsection(
        name,
        *_format_synopses(name),
        *_format_description(command),
        *_format_entries(
            (parameter.syntax, parameter.text)
            for parameter in list_visible_parameters(command)
            if parameter.syntax != HELP.syntax
        ),
        command.exit_status and roff.format_paragraph(f"Exit status: {command.exit_status}"),
    )


def _format_synopses(name: str) -> list[str]:
    return [f".PP\n{roff.format_synopsis(line)}\n" for line in list_synopses(load_command(name), name)]


def _format_description(command: Command) -> Iterator[str]:
    for text in (f"{get_summary(command.name)}.", *command.paragraphs):
        is_verbatim = text.startswith(" ")
        yield (
            roff.format_literal_block(dedent(text).splitlines())
            if is_verbatim
            else roff.format_paragraph(text)
        )


def _format_entries(entries: Iterable[tuple[str, str]]) -> list[str]:
    return [roff.format_list_entry(roff.format_synopsis(term), text) for term, text in entries]
