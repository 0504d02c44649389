"""Decides whether a command line may be run through a management agent, and with which permission.

The console and the agent both ask here. The line is read by the command's own parser and declaration, so every spelling of
a command or an option gets the same verdict.
"""

import re
from collections.abc import Sequence

from msgspec import Struct

from standfast.command_line.declaration import Argument, Parameter, UsageError, load_command
from standfast.command_line.dispatch import GivenParameter, read_parameters
from standfast.command_line.remote_table import (
    FILE_PLACEHOLDERS,
    REMOTE_FORMS,
    SLASH_PLACEHOLDERS,
    RemoteForm,
)
from standfast.command_line.suggestions import describe_unknown_command
from standfast.command_line.table import MAIN_PROGRAM, find_form, is_subcommand, list_subcommands
from standfast.conf.redact import is_secret
from standfast.wire.management.ricci import Right

ARGUMENTS_MAX = 64
ARGUMENT_BYTES_MAX = 4096

_HELP_FLAG = "-h"  # allowed wherever it takes no value
_SETTING_FROM_FILE = re.compile(r"[^=@]*@(?!-\Z)")  # KEY@FILE, but not KEY@-


class RemoteAccessError(Exception):
    """The command line may not be run remotely with any permission. The message says which part of it is denied."""


class RemoteUsageError(RemoteAccessError):
    """The command line is mistyped, and would fail on the node too."""


class RemoteCommand(Struct, frozen=True, kw_only=True):
    """A permitted command line. If it `reads_file`, its argument "-" stands for the text that the caller sends."""

    right: Right
    reads_file: bool
    dry_run_option: str  # "" if it has none


def authorize_remote_command(words: Sequence[str]) -> RemoteCommand:
    """Return what a command line, beginning with the program's name, requires. Raises RemoteAccessError."""
    if len(words) > ARGUMENTS_MAX or any("\0" in w or len(w.encode()) > ARGUMENT_BYTES_MAX for w in words):
        raise RemoteAccessError(
            f"a command has at most {ARGUMENTS_MAX} arguments of {ARGUMENT_BYTES_MAX} bytes each, and no NUL"
        )
    name = _find_command_name(words)
    forms = [form for command, form in REMOTE_FORMS if command == name]
    if not forms:
        _refuse_unknown_subcommand(name, words[len(name.split()) :])
        raise RemoteAccessError(
            f'"{name}" is not available remotely' if name else "the program is not available remotely"
        )
    given = _read_command_line(name, words)
    form = _select_form(name, forms, given)
    for parameter in given:
        _check_value(parameter, name)
    return RemoteCommand(
        right=form.right,
        reads_file=any(_get_table_names(parameter.parameter) == {"<file>"} for parameter in given),
        dry_run_option=form.dry_run,
    )


def get_required_permission(words: Sequence[str]) -> Right | None:
    """Return the permission that a command line requires, or None if it may not be run remotely."""
    try:
        return authorize_remote_command(words).right
    except RemoteAccessError:
        return None


def convert_to_dry_run(words: Sequence[str]) -> tuple[str, ...] | None:
    """Return the command line that changes nothing, or None if there is none. Raises RemoteAccessError."""
    command = authorize_remote_command(words)
    if command.right is Right.VIEW:
        return tuple(words)
    if not command.dry_run_option:
        return None
    end = words.index("--") if "--" in words else len(words)
    converted = (*words[:end], command.dry_run_option, *words[end:])
    return converted if get_required_permission(converted) else None


def load_remote_commands() -> None:
    """Import all declarations now, so that a running program does not mix its modules with those of an upgrade."""
    for name, _ in REMOTE_FORMS:
        load_command(name)


def _find_command_name(words: Sequence[str]) -> str:
    """Return the command that the words name, without importing it; "" for an unknown program.

    The options that may precede a subcommand take no values. `_read_command_line` confirms the result.
    """
    name = ""
    for word in words:
        if is_subcommand(name, word):
            name = f"{name} {word}".lstrip()
        elif not name or not word.startswith("-"):
            break
    index = find_form(name, words)
    return name if index is None else f"{name} {words[index].partition('=')[0]}"


def _refuse_unknown_subcommand(name: str, rest: Sequence[str]) -> None:
    """Raise RemoteUsageError if `name` needs a subcommand, and `rest` begins with another word."""
    is_group = name.partition(" ")[0] == MAIN_PROGRAM and list_subcommands(name)
    is_word = rest and rest[0].replace("-", "").isalpha() and not rest[0].startswith("-")
    if is_group and is_word and rest[0] != "help" and not is_subcommand(name, rest[0]):
        raise RemoteUsageError(f"{name}: {describe_unknown_command(name, rest)}")


def _read_command_line(name: str, words: Sequence[str]) -> list[GivenParameter]:
    try:
        command, given = read_parameters(words[0], words[1:], is_getopt=words[0] != MAIN_PROGRAM)
    except UsageError as error:
        raise RemoteUsageError(f"{name}: {error}") from error
    if command.name != name:
        raise RemoteAccessError(f'write the options after "{name}"')
    return given


def _select_form(name: str, forms: Sequence[RemoteForm], given: Sequence[GivenParameter]) -> RemoteForm:
    parameters = [parameter.parameter for parameter in given if not _is_help(parameter.parameter)]
    names = [_get_table_names(parameter) for parameter in parameters]
    for form in forms:
        if all(spellings & form.allowed for spellings in names) and form.required <= set().union(*names):
            return form
    for parameter, spellings in zip(parameters, names, strict=True):
        if not any(spellings & form.allowed for form in forms):
            raise RemoteAccessError(f'{_get_label(parameter)} of "{name}" is not available remotely')
    raise RemoteAccessError(f'"{name}" is not available remotely with this combination of options')


def _check_value(given: GivenParameter, command: str) -> None:
    placeholder, label, value = given.parameter.placeholder, _get_label(given.parameter), given.value
    if placeholder in FILE_PLACEHOLDERS and value != "-":
        raise RemoteAccessError(f"{label} cannot read files on the node for a console, and must be -")
    if placeholder == "setting" and _SETTING_FROM_FILE.match(value):
        raise RemoteAccessError("a setting cannot be read from a file on the node")
    key, _, text = value.partition("=")
    element = "fencedevice" if command.startswith(f"{MAIN_PROGRAM} fence ") else ""
    if placeholder == "setting" and text and is_secret(key, element):
        raise RemoteAccessError(
            f"{key} would be visible in the node's process list; write {key}@- and send it as stdin"
        )
    if "/" in value and placeholder not in SLASH_PLACEHOLDERS:
        raise RemoteAccessError(f"{label} cannot contain a slash")
    if value == "--":  # `standfast cluster rollout` would take the following words for a program
        raise RemoteAccessError(f'{label} cannot be "--"')


def _is_help(parameter: Parameter) -> bool:
    return _HELP_FLAG in parameter.flags and not parameter.placeholder


def _get_table_names(parameter: Parameter) -> set[str]:
    """Return the names by which a RemoteForm can list a parameter."""
    return {f"<{parameter.placeholder}>"} if isinstance(parameter, Argument) else set(parameter.flags)


def _get_label(parameter: Parameter) -> str:
    return f"<{parameter.placeholder}>" if isinstance(parameter, Argument) else parameter.flags[-1]
