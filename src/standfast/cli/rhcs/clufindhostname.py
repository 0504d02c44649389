"""clufindhostname: prints the canonical name of a host that is given by its address or by one of its names."""

import socket
import sys
from collections.abc import Sequence
from typing import TextIO

from standfast.cli.options import OptionError, read_options
from standfast.linux.command_wrapper import run_cli_main

PROGRAM = "clufindhostname"
NOT_FOUND = 2


def main(argv: Sequence[str], out: TextIO, err: TextIO) -> int:
    """Run the command and return its exit status."""
    if len(argv) != 2:
        err.write(f"Usage: {PROGRAM} [-i ip_addr] [-n ip_name]\n")
        return 1
    try:
        options, _ = read_options(PROGRAM, argv, "i:n:")
    except OptionError as error:
        err.write(f"{error}\n")
        return 0
    for option, value in options:
        name = _reverse_lookup_address(value) if option == "-i" else _resolve_canonical_name(value)
        if name is None:
            return NOT_FOUND
        out.write(f"{name}\n")
    return 0


def _reverse_lookup_address(address: str) -> str | None:
    family = socket.AF_INET if "." in address else socket.AF_INET6
    try:
        socket.inet_pton(family, address)
        return socket.getnameinfo((address, 0), socket.NI_NAMEREQD)[0]
    except OSError, ValueError:
        return None


def _resolve_canonical_name(name: str) -> str | None:
    try:
        found = socket.getaddrinfo(name, None, family=socket.AF_INET, flags=socket.AI_CANONNAME)
    except OSError, ValueError:  # a name with a NUL, or one that no encoding takes
        return None
    return found[0][3] or None


def run() -> int:
    """Run clufindhostname as a program."""
    return run_cli_main(PROGRAM, lambda out, err: main(sys.argv[1:], out, err))
