"""ccs_test: queries configuration values, for scripts written for RHEL 5 and 6.

There are no sessions: a descriptor is accepted and ignored, as in RHEL 6, and `get_list` prints the whole list at once.
Exit status: 0 done, 1 not.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from typing import TextIO

from msgspec import Struct

from standfast.cli.options import render_usage
from standfast.conf.redact import redact_document
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.conf.syntax.query import query
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import run_cli_main
from standfast.operations.config.active import NotRunningError, read_running_conf
from standfast.operations.daemon_client import Ask, make_daemon_client
from standfast.this_machine.conf_file import read_file
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.paths import PREFIX_VARIABLE, Paths, paths_under

PROGRAM = "ccs_test"
DESCRIPTOR = 1


class CcsTestContext(Struct, frozen=True):
    """The context of a ccs_test command."""

    ask: Ask
    out: TextIO
    paths: Paths


class _FailedError(Exception):
    """The command failed. The exception text is its error message."""


def main(argv: Sequence[str], ask: Ask, out: TextIO, err: TextIO, environ: Mapping[str, str]) -> int:
    """Run the command and return its exit status."""
    if not argv or argv[0] in {"-h", "--help", "help"}:
        (out if argv else err).write(render_usage(PROGRAM))
        return 0 if argv else 1
    session = CcsTestContext(ask, out, paths_under(environ.get(PREFIX_VARIABLE, "")))
    word, rest = argv[0], argv[1:]
    try:
        match word:
            case "connect":
                _connect(session, rest)
            case "get" | "get_list" if len(rest) == 2:
                _print_values(session, word, rest[1])
            case "disconnect" if len(rest) == 1:
                out.write("Disconnect successful.\n")
            case "set" | "get_state" | "set_state" if rest:
                raise _FailedError(f"ccs_{word} failed: Function not implemented")
            case "get" | "get_list" | "disconnect" | "set" | "get_state" | "set_state":
                raise _FailedError("Wrong number of arguments.")
            case _:
                raise _FailedError(f"Unknown command: {word}")
    except _FailedError as failure:
        err.write(f"{failure}\n")
        return 1
    return 0


def run() -> int:
    """Run ccs_test as a program."""
    ask = make_daemon_client(os.environ)
    return run_cli_main(PROGRAM, lambda out, err: main(sys.argv[1:], ask, out, err, os.environ))


def _connect(session: CcsTestContext, words: Sequence[str]) -> None:
    """Run `connect`, which requires a quorate cluster unless `force` is given."""
    names = [word for word in words if word not in {"force", "block"}]
    is_forced = "force" in words
    if "block" in words and not is_forced:
        raise _FailedError('Blocking can only be used with "force".')
    if names and not is_forced:
        raise _FailedError("A cluster name can only be specified when using 'force'.")
    said = ("Force is set.", "Blocking is set.", f"Setting cluster name to {names[0] if names else ''}")
    for line, is_so in zip(said, (is_forced, "block" in words, bool(names)), strict=True):
        session.out.write(f"{line}\n" if is_so else "")
    if not is_forced:
        try:
            answer = session.ask(GetStatus())
        except StandfastError as error:
            raise _FailedError(f"ccs_connect failed: Connection refused\n{PROGRAM}: {error}") from error
        if not isinstance(answer, Status) or not answer.quorate:
            raise _FailedError("ccs_connect failed: Connection refused\nccs_test: the cluster is not quorate")
    elif names and names[0] != _query_values(session, "/cluster/@name")[0]:
        raise _FailedError("ccs_connect failed: No such file or directory")
    session.out.write(f"Connect successful.\n Connection descriptor = {DESCRIPTOR}\n")


def _print_values(session: CcsTestContext, word: str, path: str) -> None:
    values = _query_values(session, path)
    if not values:
        raise _FailedError(f"ccs_{word} failed: No data available")
    session.out.write("Get successful.\n")
    for value in values if word == "get_list" else values[:1]:
        session.out.write(f" Value = <{value}>\n")


def _query_values(session: CcsTestContext, path: str) -> tuple[str, ...]:
    """Query the active configuration, or the local file if the daemon is not running."""
    try:
        try:
            data = read_running_conf(session.ask, session.paths)
        except NotRunningError:
            data = read_file(session.paths.cluster_conf, BYTES_MAX)
        return query(redact_document(parse(session.paths.cluster_conf, data)), path)
    except (OSError, StandfastError) as error:
        reason = (
            f"{session.paths.cluster_conf}: {error.strerror}" if isinstance(error, OSError) else str(error)
        )
        raise _FailedError(f"ccs_get failed: {reason}") from error
