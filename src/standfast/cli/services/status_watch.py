"""Redraws the output of standfast status for --watch."""

import re
from collections.abc import Callable
from contextlib import suppress

from standfast.cli.rhcs.clustat import CLEAR_SCREEN
from standfast.command_line.declaration import Invocation
from standfast.linux.waiting import pause

REFRESH_S = 1.0
_CLOCK = re.compile(r" @ .*|\d+ s\b")


def watch_status(args: Invocation, render: Callable[[], str]) -> None:
    """Redraw a terminal until interrupted. Other output receives a status whenever more than the time has changed."""
    previous = None
    with suppress(KeyboardInterrupt):
        while True:
            text = render()
            if has_escape_sequences(args):
                args.print_line(CLEAR_SCREEN + text)
            elif (current := _CLOCK.sub("", text)) != previous:
                args.print_line(text)
                previous = current
            pause(REFRESH_S)


def has_escape_sequences(args: Invocation) -> bool:
    """Return True if the output is a terminal that can show colours and clear its screen."""
    return args.out.isatty() and args.environ.get("TERM") != "dumb"
