"""Renders --help output and usage errors from a command's declaration."""

from collections.abc import Iterable, Mapping
from textwrap import fill

from standfast.command_line.declaration import HELP, Command, Parameter, load_command
from standfast.command_line.table import (
    MAIN_PROGRAM,
    SECTIONS,
    UNLISTED_SECTIONS,
    get_summary,
    list_forms,
    list_subcommands,
)

WIDTH = 100
SYNOPSIS_OPTIONS_MAX = 3  # more are abbreviated to [<options>]


def render_help(command: Command, name: str = "") -> str:
    """Return the help text of a command that was called as `name`."""
    name = name or command.name
    blocks = [
        render_synopsis(command, name),
        f"{get_summary(command.name)}.\n",
        *render_description(command),
        *(
            f"{title}:\n{render_definition_list(rows.items())}"
            for title, rows in group_subcommands(command).items()
        ),
        ("Options:\n" if list_subcommands(command.name) else "")
        + render_definition_list(
            (parameter.syntax, parameter.text) for parameter in list_visible_parameters(command)
        ),
        command.exit_status and _wrap_paragraph(f"Exit status: {command.exit_status}") + "\n",
        *(render_help(load_command(form), form) for form in list_forms(name)),
    ]
    return "\n".join(block for block in blocks if block)


def render_unlisted_commands(name: str) -> str:
    """Return what `help --all` adds: the unlisted commands that belong to a command."""
    prefix = f"{name} ".removeprefix(f"{MAIN_PROGRAM} ")
    found = {
        title: [(row[0], row[1]) for row in rows if row[0].startswith(prefix) and row[2:]]  # without "lab up"
        for title, rows in UNLISTED_SECTIONS.items()
    }
    return "".join(f"\n{title}:\n{render_definition_list(rows)}" for title, rows in found.items() if rows)


def render_usage_error(command: Command, message: str, name: str = "") -> str:
    """Return an error message, followed by the synopsis and a pointer to the help."""
    message = "".join(letter if letter.isprintable() else "?" for letter in message)
    name = name or command.name
    return f'{name}: {message}\n{render_synopsis(command, name)}Run "{name} --help" for details.\n'


def list_synopses(command: Command, name: str = "") -> list[str]:
    """Return the ways in which a command can be called under `name`."""
    name = name or command.name
    if command.synopsis:
        return [f"{name} {form}".rstrip() for form in command.synopsis]
    if list_subcommands(command.name):
        return [f"{name} <command> [<options>]"]
    options = [option for option in command.list_options() if option.text and option is not HELP]
    optional = [f"[{option.syntax.rpartition(', ')[2]}]" for option in options if not option.is_required]
    words = [
        *(option.syntax for option in options if option.is_required),
        *(optional if len(optional) <= SYNOPSIS_OPTIONS_MAX else ["[<options>]"]),
    ]
    arguments = [argument.syntax for argument in command.arguments]
    is_form = " --" in name  # its argument reads as the value of the option that selects it
    return [" ".join((name, *arguments, *words) if is_form else (name, *words, *arguments))]


def render_description(command: Command) -> list[str]:
    """Return the wrapped paragraphs of a command's description."""
    return [f"{text if text.startswith(' ') else _wrap_paragraph(text)}\n" for text in command.paragraphs]


def list_visible_parameters(command: Command) -> list[Parameter]:
    """Return the arguments and options that have a help text."""
    return [parameter for parameter in (*command.arguments, *command.list_options()) if parameter.text]


def group_subcommands(command: Command) -> dict[str, Mapping[str, str]]:
    """Return the summaries of a command's subcommands, by section title and name."""
    found = list_subcommands(command.name)
    if command.name != MAIN_PROGRAM:
        return {"Commands": found} if found else {}
    return {title: {row[0]: row[1] for row in rows if row[0] in found} for title, rows in SECTIONS.items()}


def render_definition_list(entries: Iterable[tuple[str, str]], indent: int = 4, column: int = 23) -> str:
    """Return a two-column list of terms and their descriptions."""
    lines = []
    for term, text in entries:
        head, body = " " * indent + term, _wrap_paragraph(text, " " * column)
        lines.append(f"{head}{body[len(head) :]}\n" if len(head) + 2 <= column else f"{head}\n{body}\n")
    return "".join(lines)


def render_synopsis(command: Command, name: str = "") -> str:
    """Return the "usage:" lines of a command."""
    return "usage: " + "       ".join(f"{line}\n" for line in list_synopses(command, name))


def _wrap_paragraph(text: str, indent: str = "") -> str:
    return fill(text, WIDTH, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False)
