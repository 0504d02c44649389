"""Parses a command line according to the declarations and runs the selected command.

argparse cannot do this: it rejects options between optional arguments and values that begin with "-", both of which
released commands accept, and it needs every subcommand to be loaded.
"""

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, TextIO

from standfast.command_line.declaration import (
    HELP,
    Argument,
    Command,
    Invocation,
    Option,
    Parameter,
    UsageError,
    load_command,
)
from standfast.command_line.table import MAIN_PROGRAM, find_form, is_subcommand, list_subcommands
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import run_cli_main
lazy from standfast.command_line.help import render_help, render_unlisted_commands, render_usage_error
lazy from standfast.command_line.suggestions import (
    describe_choices,
    describe_unknown_command,
    describe_unknown_option,
)

USAGE_STATUS = 2


class UnknownCommandError(UsageError):
    """A word is not a subcommand. The exit status is USAGE_STATUS under every command."""


def run_program(name: str) -> int:
    """Run a command with this process's arguments and streams, and return its exit status."""
    return run_cli_main(
        name, lambda out, err: dispatch_command(name, sys.argv[1:], out, err, stdin=sys.stdin)
    )


def dispatch_command(
    name: str,
    argv: Sequence[str],
    out: TextIO,
    err: TextIO,
    environ: Mapping[str, str] = os.environ,
    *,
    stdin: TextIO | None = None,
    **dependencies: object,
) -> int:
    """Run the command `name`, or its subcommand that `argv` selects, and return the exit status.

    `dependencies` are passed to the command's function. A StandfastError is printed and gives status 1.
    """
    args = Invocation(load_command(name), out, err, stdin, environ)
    args.command_name = name
    parser = _CommandLineParser(args, argv)
    try:
        if parser.parse():
            return args.run_subcommand(**dependencies)
        text = render_help(args.command, args.command_name)
        (out if args.help else err).write(
            text + render_unlisted_commands(args.command_name) if parser.lists_all else text
        )
        return 0 if args.help else _get_usage_status(args.command)
    except UsageError as error:
        err.write(render_usage_error(args.command, str(error), args.command_name))
        return USAGE_STATUS if isinstance(error, UnknownCommandError) else _get_usage_status(args.command)
    except StandfastError as error:
        args.print_error(error)
        err.writelines(f"{note}\n" for note in getattr(error, "__notes__", ()))
        return 1


class GivenParameter(NamedTuple):
    """One use of an option or argument, with its unconverted value; "" if it has none."""

    parameter: Parameter
    value: str


def read_parameters(
    name: str, argv: Sequence[str], *, is_getopt: bool
) -> tuple[Command, list[GivenParameter]]:
    """Return the command that `argv` selects and the parameters that it gives, without running anything.

    `is_getopt` is for the RHCS programs, which parse their own command lines with getopt(3). Missing parameters and
    invalid values are left for the command to report. Raises UsageError.
    """
    args = Invocation(load_command(name), sys.stdout, sys.stderr, None, {})
    parser = _CommandLineParser(args, argv, is_getopt=is_getopt)
    given = parser.list_parameters()
    return args.command, given


def _get_usage_status(command: Command) -> int:
    return next(
        (
            ancestor.usage_status
            for ancestor in reversed(command.list_ancestors_and_self())
            if ancestor.usage_status
        ),
        USAGE_STATUS,
    )


class _CommandLineParser:
    """Reads one command line into an Invocation."""

    def __init__(self, args: Invocation, argv: Sequence[str], *, is_getopt: bool = False) -> None:
        self._args = args
        self._is_getopt_forced = is_getopt
        self._words = list(reversed(argv))  # unread; the next one is last
        self._positional: list[str] = []
        self._options: list[tuple[Option, str, str | None]] = []
        self._settings: dict[str, list[list[str]]] = {}  # for each use of an option that takes settings
        self._has_help_word = False
        self.lists_all = False  # `help --all`
        args.argv = argv

    @property
    def _is_getopt(self) -> bool:
        commands = self._args.command.list_ancestors_and_self()
        return self._is_getopt_forced or any(command.getopt for command in commands)

    def parse(self) -> bool:
        """Return True if the command can run, or False if its help is to be shown. Raises UsageError."""
        args = self._args
        args.values["help"] = False
        errors = self._read_words()
        if args.command.with_arguments and self._positional and not args.help:
            name, args.command_name = args.command_name, args.command.with_arguments
            self._words, self._positional, self._options = list(reversed(args.argv)), [], []
            errors, args.command_name = self._read_words(), name
            if not self._positional:  # the word was the value of an option
                errors.append(UsageError(f"missing argument <{args.command.arguments[0].placeholder}>"))
        if errors and (self._is_getopt or not args.help):
            raise errors[0]
        if args.help and not self._has_help_word:
            return False
        is_group = bool(list_subcommands(args.command.name))
        if is_group and self._positional:
            raise UnknownCommandError(describe_unknown_command(args.command_name, self._positional))
        if is_group or args.help:
            return False
        self._bind_options()
        self._bind_arguments()
        return True

    def list_parameters(self) -> list[GivenParameter]:
        """Return the options and arguments of the command line. Raises UsageError."""
        self._args.values["help"] = False
        errors = self._read_words()
        if self._args.command.raw_after == 0:  # the command passes all its words to an RHCS program
            self._words, self._positional = self._positional[::-1], []
            self._is_getopt_forced = True
            errors += self._read_words(honours_raw_after=False)
        if errors:
            raise errors[0]
        settings = (word for groups in self._settings.values() for words in groups for word in words)
        return [
            *(GivenParameter(Argument("<setting>"), word) for word in settings),
            *(GivenParameter(option, text or "") for option, _, text in self._options),
            *(
                GivenParameter(argument, word)
                for argument, words in self._split_arguments()
                for word in words
            ),
        ]

    def _read_words(self, *, honours_raw_after: bool = True) -> list[UsageError]:
        """Select the subcommand and collect its words. Errors are deferred, because the subcommand sets their status."""
        args, has_options = self._args, True
        errors = self._select_command(args.command_name)
        while self._words:
            word = self._words.pop()
            if honours_raw_after and len(self._positional) == args.command.raw_after:
                has_options = False
            if has_options and word == "--" and args.command.name != MAIN_PROGRAM:
                has_options = False
            elif word == "--all" and self._has_help_word:
                self.lists_all = True
            elif has_options and self._is_option(word):
                try:
                    self._options += list(self._read_options(word))
                    self._read_settings(self._options[-1][0])
                    args.values["help"] |= any(option is HELP for option, _, _ in self._options)
                except UsageError as error:
                    if args.command.name == MAIN_PROGRAM and not args.help:
                        raise
                    errors.append(error)
            elif not self._positional and is_subcommand(args.command.name, word):
                errors += self._select_command(f"{args.command_name} {word}")
            elif self._positional or not list_subcommands(args.command.name):
                self._positional.append(word)
            elif word == "help":
                args.values["help"] = self._has_help_word = True
            else:
                self._positional.append(word)
                has_options = False  # an unknown command's options are unknown too
        return errors

    def _select_command(self, name: str) -> list[UsageError]:
        """Continue with the command `name`, or with the form or the implied subcommand that the unread words select."""
        args, words = self._args, self._words[::-1]
        if (index := find_form(name, words)) is not None:
            flag, equals, value = words[index].partition("=")
            name, words[index : index + 1] = f"{name} {flag}", [value] if equals else []
        command = load_command(name)
        if command.find_implied and (implied := command.find_implied(words)):
            command = load_command(f"{name} {implied}")
        args.command, args.command_name, args.argv, self._words = command, name, words, words[::-1]
        try:  # options that precede a subcommand mean what they would mean after it
            self._options = [(self._find_option(flag)[1], flag, text) for _, flag, text in self._options]
        except UsageError as error:
            return [error]
        return []

    def _is_option(self, word: str) -> bool:
        is_value = not self._is_getopt and (word[1:2].isdigit() or " " in word.partition("=")[0])
        return word.startswith("-") and word != "-" and not is_value

    def _read_options(self, word: str) -> Iterator[tuple[Option, str, str | None]]:
        """Yield each option in `word`, with its spelling and its value."""
        if word.startswith("--"):
            flag, equals, attached = word.partition("=")
            flag, option = self._find_option(flag)
            if equals and not option.placeholder:
                raise UsageError(f"option {flag} does not take a value")
            yield option, flag, attached if equals else self._read_value(option, flag)
            return
        for end, letter in enumerate(word[1:], 2):
            flag, option = self._find_option(f"-{letter}")
            attached = word[end:] if option.placeholder else ""
            yield option, flag, attached or self._read_value(option, flag)
            if attached:
                return

    def _read_settings(self, option: Option) -> None:
        if option.takes_settings:
            words = []
            while self._words and not self._is_option(self._words[-1]) and set("=@") & set(self._words[-1]):
                words.append(self._words.pop())
            self._settings.setdefault(option.key, []).append(words)

    def _find_option(self, flag: str) -> tuple[str, Option]:
        known = {
            name: option for option in reversed(self._args.command.list_options()) for name in option.flags
        }
        if flag in known:
            return flag, known[flag]
        matches = sorted(name for name in known if self._is_getopt and flag[2:] and name.startswith(flag))
        matches = [name for name in matches if known[name].can_abbreviate]
        if len(matches) == 1:
            return matches[0], known[matches[0]]
        if matches:
            raise UsageError(f'option "{flag}" is ambiguous; use {" or ".join(matches)}')
        raise UsageError(describe_unknown_option(self._args.command, self._args.command_name, flag))

    def _read_value(self, option: Option, flag: str) -> str | None:
        if not option.placeholder:
            return None
        if self._words and (self._is_getopt or not self._is_option(self._words[-1])):
            return self._words.pop()
        if option.is_value_optional:
            return None
        raise UsageError(f"option {flag} requires a value")

    def _bind_options(self) -> None:
        args = self._args
        for option in args.command.list_options():
            found = [(flag, text) for given, flag, text in self._options if given.key == option.key]
            if option.is_required and not found:
                raise UsageError(f"option {option.flags[-1]} is required")
            values = [True if text is None else _convert_value(option, flag, text) for flag, text in found]
            if option.takes_settings:
                values = list(zip(values, self._settings.get(option.key, ()), strict=True))
            args.values.setdefault(option.key, _resolve_parameter_value(option, values))
        args.given = {flag: text or "" for _, flag, text in self._options}
        if len(conflicting := [flag for flag in args.command.exclusive if flag in args.given]) > 1:
            raise UsageError(f"{conflicting[0]} cannot be combined with {conflicting[1]}")

    def _bind_arguments(self) -> None:
        for argument, words in self._split_arguments():
            if argument.is_required and not words:
                raise UsageError(f"missing argument <{argument.placeholder}>")
            if not words and (flag := argument.required_unless) and flag not in self._args.given:
                raise UsageError(f"missing argument <{argument.placeholder}>; name one, or add {flag}")
            values = [_convert_value(argument, argument.key, word) for word in words]
            self._args.values[argument.key] = _resolve_parameter_value(argument, values)

    def _split_arguments(self) -> Iterator[tuple[Parameter, list[str]]]:
        """Yield each declared argument with its words. Raises UsageError if words remain."""
        command, words = self._args.command, self._positional
        spare = max(0, len(words) - sum(argument.is_required for argument in command.arguments))
        for argument in command.arguments:
            extra = spare if argument.is_repeatable else min(spare, not argument.is_required)
            count = argument.is_required + extra
            yield argument, words[:count]
            words, spare = words[count:], spare - extra
        if words:
            hint = command.extra_argument_hint
            raise UsageError(f'unexpected argument "{words[0]}"{hint and f"; {hint}"}')


def _convert_value(parameter: Parameter, label: str, text: str) -> object:
    invalid = f'invalid value "{text}" for {label}'
    text = text.lower() if text.lower() in parameter.choices else text
    if parameter.choices and text not in parameter.choices:
        raise UsageError(f"{invalid}; {describe_choices(text, parameter.choices)}")
    try:
        return parameter.convert(text)
    except ValueError as error:
        raise UsageError(
            f"{invalid}; {'expected an integer' if parameter.convert is int else error}"
        ) from None


def _resolve_parameter_value(parameter: Parameter, values: list[object]) -> object:
    """Return all values of a repeatable parameter; otherwise the last value or the default."""
    if parameter.is_repeatable:
        return values
    if values:
        return values[-1]
    return parameter.default if parameter.placeholder else False
