"""Colours the output of standfast status, and redraws it for --watch."""

import re
import time
from collections.abc import Callable
from contextlib import suppress

from standfast.cli.services.clustat import CLEAR_SCREEN
from standfast.command_line.declaration import Invocation

REFRESH_S = 1.0
_COLOURS = {
    **dict.fromkeys(("Quorate", "Online", "started"), 32),
    **dict.fromkeys(("starting", "stopping", "stopped", "migrating", "disabled"), 33),
    **dict.fromkeys(("Inquorate", "Offline", "failed", "recoverable", "recovering"), 31),
}
_STATE = re.compile(rf"^( \S.* |Member Status: )({'|'.join(_COLOURS)})(?=[ ,]|$)", re.MULTILINE)
_CLOCK = re.compile(r" @ .*|\d+ s\b")


def colour_states(args: Invocation, text: str) -> str:
    """Colour the states of nodes and services, if the output is a terminal and NO_COLOR is not set."""
    if not _is_terminal(args) or args.environ.get("NO_COLOR"):
        return text
    return _STATE.sub(lambda match: f"{match[1]}\x1b[{_COLOURS[match[2]]}m{match[2]}\x1b[0m", text)


def watch_status(args: Invocation, render: Callable[[], str]) -> None:
    """Redraw a terminal until interrupted. Other output receives a status whenever more than the time has changed."""
    previous = None
    with suppress(KeyboardInterrupt):
        while True:
            text = render()
            if _is_terminal(args):
                args.print_line(CLEAR_SCREEN + colour_states(args, text))
            elif (current := _CLOCK.sub("", text)) != previous:
                args.print_line(text)
                previous = current
            time.sleep(REFRESH_S)


def _is_terminal(args: Invocation) -> bool:
    return args.out.isatty() and args.environ.get("TERM") != "dumb"
