"""standfast node pair: prints a pairing code for a console, and lists or removes paired consoles."""

import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TextIO

from msgspec import json

from standfast.command_line.declaration import JSON, Command, Invocation, Option
from standfast.command_line.dispatch import run_program
from standfast.errors import EngineError, RefusedError
from standfast.linux.systemd import find_systemd
from standfast.ricci.consoles import Console, TrustedConsoles
from standfast.ricci.identity import load_or_create_identity
from standfast.ricci.pairing_code import CODE_S, create_code
from standfast.ricci.paths import RicciPaths, build_ricci_paths
from standfast.steps.local_node import LocalNodeReader
from standfast.this_machine.node_settings import (
    find_name_override,
)
from standfast.wire.management.pairing import format_fingerprint, format_pairing_code
from standfast.wire.management.ricci import PORT
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast node pair"
AGENT = "standfast-ricci"  # its program, and its unit

AgentStarter = Callable[[], str]
"""Starts the agent and returns any remaining manual steps, or ""."""


@Command(
    PROGRAM,
    Option("--list", "List the consoles that this node trusts"),
    Option("--remove <console>", "Revoke a console, by its name or the beginning of its fingerprint"),
    JSON,
    description="Prints a one-time pairing code to enter in the console.",
    exclusive=("--list", "--remove"),
)
def main(args: Invocation, switch_on: AgentStarter | None = None) -> int:
    """Print a pairing code, or list or remove consoles. Raises StandfastError."""
    switch_on = switch_on or partial(enable_local_agent, args.environ)
    place = build_ricci_paths(args.environ.get(PREFIX_VARIABLE, ""))
    consoles = TrustedConsoles(place.consoles)
    try:
        if args.list:
            found = consoles.all()
            args.out.write(json.encode(found).decode() + "\n" if args.json else render_consoles(found))
        elif args.remove is not None:
            removed = _unpair_console(consoles, args.remove)
            args.out.write(f'This node no longer trusts the console "{removed.name}".\n')
        else:
            _issue_pairing_code(place, args.environ, switch_on, args.out, as_json=args.json)
    except OSError as failure:
        where = f"{failure.filename}: " if failure.filename else ""
        args.print_error(f"{where}{failure.strerror or failure}; run as root, or free disk space")
        return 1
    return 0


def render_consoles(consoles: Sequence[Console]) -> str:
    """Format one line per console: name, address, pairing time, last use and fingerprint."""
    if not consoles:
        return "No console is paired with this node.\n"
    rows = [("CONSOLE", "FROM", "PAIRED", "LAST USED", "FINGERPRINT")]
    rows += [
        (
            c.name,
            c.address or "?",
            _format_time(c.paired_ms),
            _format_time(c.used_ms),
            format_fingerprint(c.fingerprint[:16]),
        )
        for c in consoles
    ]
    widths = [max(len(row[column]) for row in rows) for column in range(5)]
    return "".join(
        "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() + "\n"
        for row in rows
    )


def render_code(code: str, fingerprint: str, nodename: str) -> str:
    """Format the pairing code and the instructions for the console's user."""
    return (
        f"   {format_pairing_code(code)}\n\n"
        f'In the console, choose "Add a cluster" or "Add a node", and type {nodename} and this code.\n'
        f"It is valid once, for {CODE_S // 60} minutes. The console shows this node's fingerprint:\n\n"
        f"   {format_fingerprint(fingerprint)}\n"
    )


def _issue_pairing_code(
    place: RicciPaths, environ: Mapping[str, str], switch_on: AgentStarter, out: TextIO, *, as_json: bool
) -> None:
    own = LocalNodeReader(
        place.node.cluster_conf, find_name_override(environ), os.uname().nodename
    ).read_current()
    identity = load_or_create_identity(place.identity, own.nodename)
    left_to_do = switch_on()
    code = create_code(place.code, identity.fingerprint)
    if as_json:
        found = {"code": format_pairing_code(code), "fingerprint": identity.fingerprint, "to_do": left_to_do}
        out.write(json.encode(found).decode() + "\n")
        return
    out.write(render_code(code, identity.fingerprint, own.nodename))
    if left_to_do:
        out.write(f"\n{left_to_do}\n")


def _unpair_console(consoles: TrustedConsoles, wanted: str) -> Console:
    """Remove the console of this name or fingerprint. Raises StandfastError where that is none, or several."""
    every = consoles.all()
    digits = wanted.replace(":", "").lower()
    found = [c for c in every if c.name == wanted] or [
        c for c in every if len(digits) >= 6 and c.fingerprint.startswith(digits)
    ]
    if len(found) != 1:
        names = ", ".join(f'"{c.name}"' for c in every) or "none"
        what = "several consoles are" if found else "no console is"
        remedy = "specify the start of its fingerprint" if found else f"this node trusts: {names}"
        raise RefusedError(f'{what} called "{wanted}"; {remedy}', code="ricci-console-unknown")
    consoles.remove(found[0].fingerprint)
    return found[0]


def _format_time(ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M", time.localtime(ms / 1000)) if ms else "?"


def enable_local_agent(environ: Mapping[str, str]) -> str:
    """Enable the agent with systemd. Without systemd, or under a prefix, return instructions for starting it."""
    by_hand = (
        f"If the agent is not yet running on port {PORT}, start it: {Path(sys.executable).with_name(AGENT)}"
    )
    if environ.get(PREFIX_VARIABLE) or (systemd := find_systemd()) is None:
        return by_hand
    try:
        systemd.enable(AGENT)
        systemd.start(AGENT)
    except (OSError, EngineError) as failure:
        return f"{failure}\ndocs/start/installation.md shows how units are installed.\n{by_hand}"
    return ""


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
