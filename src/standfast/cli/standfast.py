"""standfast: the main program. Its subcommands are listed in `command_line/table.py`."""

import os
import sys
from collections.abc import Sequence
from typing import TextIO

from standfast.command_line.declaration import Command, Option
from standfast.command_line.dispatch import dispatch_command
from standfast.command_line.previous_release import translate_call
from standfast.command_line.table import MAIN_PROGRAM
from standfast.linux.command_wrapper import run_cli_main
lazy from standfast.release import release

VERSION = Option("-V, -v, --version", "Print the installed version and exit")
Command(
    MAIN_PROGRAM,
    VERSION,
    description='Run "standfast help <command>" for details. "standfast help --all" also lists the test tools and '
    "the commands that other programs run.",
    usage_status=1,
)


def main(argv: Sequence[str], out: TextIO, err: TextIO) -> int:
    """Run the subcommand that `argv` begins with and return its exit status."""
    if argv and argv[0] in VERSION.flags:
        out.write(f"{MAIN_PROGRAM} {release()}\n")
        return 0
    argv = translate_call(argv, os.environ, is_terminal=out.isatty())
    return dispatch_command(MAIN_PROGRAM, argv, out, err, stdin=sys.stdin)


def run() -> int:
    """Run standfast as a program."""
    return run_cli_main(MAIN_PROGRAM, lambda out, err: main(sys.argv[1:], out, err))
