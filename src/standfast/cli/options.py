"""Option parsing for the RHCS commands, with their getopt error messages."""

import getopt
from collections.abc import Sequence

lazy from standfast.command_line.rhcs import render_rhcs_help

Option = tuple[str, str]
"""An option as written, such as "-m" or "--json", and its argument ("" where it takes none)."""


class OptionError(Exception):
    """An unknown option or a missing argument. The message matches getopt's."""


def render_usage(name: str) -> str:
    """Return the help text of an RHCS command. The declarations are only loaded when help is needed."""
    return render_rhcs_help(name)


def read_options(
    program: str, argv: Sequence[str], letters: str, words: Sequence[str] = ()
) -> tuple[list[Option], list[str]]:
    """Split `argv` into options, in order, and the other arguments. `letters` and `words` are as for getopt."""
    try:
        options, rest = getopt.gnu_getopt(list(argv), letters, list(words))
    except getopt.GetoptError as error:
        raise OptionError(_format_getopt_error(program, error)) from error
    return options, rest


def _format_getopt_error(program: str, error: getopt.GetoptError) -> str:
    if len(error.opt) == 1:
        if "requires" in error.msg:
            return f"{program}: option requires an argument -- '{error.opt}'"
        return f"{program}: invalid option -- '{error.opt}'"
    return f"{program}: {error.msg}"
