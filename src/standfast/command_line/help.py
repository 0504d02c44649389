"""Renders --help output and usage errors from a command's declaration."""

from collections.abc import Iterable, Mapping
from textwrap import fill

from standfast.command_line.declaration import HELP, Command, Parameter
from standfast.command_line.table import MAIN_PROGRAM, SECTIONS, get_summary, list_subcommands

WIDTH = 100
SYNOPSIS_OPTIONS_MAX = 3  # more are abbreviated to [<options>]


def render_help(command: Command) -> str:
    """Return the help text of a command."""
    blocks = [
        render_synopsis(command),
        (summary := get_summary(command.name)) and f"{summary}.\n",
        *render_description(command),
        *(
            f"{title}:\n{render_definition_list(rows.items())}"
            for title, rows in group_subcommands(command).items()
        ),
        ("Options:\n" if list_subcommands(command.name) else "")
        + render_definition_list((one.syntax, one.text) for one in list_visible_parameters(command)),
        command.exit_status and _wrap_paragraph(f"Exit status: {command.exit_status}") + "\n",
    ]
    return "\n".join(block for block in blocks if block)


def render_usage_error(command: Command, message: str) -> str:
    """Return an error message, followed by the synopsis and a pointer to the help."""
    message = "".join(letter if letter.isprintable() else "?" for letter in message)
    return f'{command.name}: {message}\n{render_synopsis(command)}Run "{command.name} --help" for details.\n'


def list_synopses(command: Command) -> list[str]:
    """Return the forms in which a command can be called."""
    if command.synopsis:
        return [f"{command.name} {form}".rstrip() for form in command.synopsis]
    if list_subcommands(command.name):
        return [f"{command.name} <command> [<options>]"]
    options = [one for one in command.list_options() if one.text and one is not HELP]
    optional = [f"[{one.syntax.rpartition(', ')[2]}]" for one in options if not one.is_required]
    words = [
        *(one.syntax for one in options if one.is_required),
        *(optional if len(optional) <= SYNOPSIS_OPTIONS_MAX else ["[<options>]"]),
        *(one.syntax for one in command.arguments),
    ]
    return [" ".join((command.name, *words))]


def render_description(command: Command) -> list[str]:
    """Return the wrapped paragraphs of a command's description."""
    return [f"{text if text.startswith(' ') else _wrap_paragraph(text)}\n" for text in command.paragraphs]


def list_visible_parameters(command: Command) -> list[Parameter]:
    """Return the arguments and options that have a help text."""
    return [one for one in (*command.arguments, *command.list_options()) if one.text]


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


def render_synopsis(command: Command) -> str:
    """Return the "usage:" lines of a command."""
    return "usage: " + "       ".join(f"{line}\n" for line in list_synopses(command))


def _wrap_paragraph(text: str, indent: str = "") -> str:
    return fill(text, WIDTH, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False)
