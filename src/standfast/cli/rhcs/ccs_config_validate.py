"""ccs_config_validate: validates a cluster.conf, with the options, last line and exit status of RHEL 6.

Exit status: 0 if valid (even with warnings), 3 if invalid, 1 for malformed XML, 255 for a missing configuration or
a usage error.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from typing import TextIO

lazy from msgspec import json

from standfast.cli.options import Option, OptionError, read_options, render_usage
from standfast.conf.checks.findings import Level, render_finding
from standfast.conf.load import LoadedConfig
from standfast.conf.syntax.parse import BYTES_MAX, validate_against_schema
from standfast.conf.syntax.schema import render_schema
from standfast.linux.command_wrapper import run_cli_main
from standfast.operations.config.active import NotRunningError, read_running_conf
from standfast.operations.daemon_client import Ask, make_daemon_client
from standfast.this_machine.conf_file import read_file
from standfast.this_machine.facts import collect_machine_facts, load_with_machine_facts
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
lazy from standfast.cli.config.check import build_finding_rows
lazy from standfast.cli.version import render_version

PROGRAM = "ccs_config_validate"
INVALID = 3
NOT_XML = 1
NO_FILE = 255
USAGE_FAULT = 255


_SOURCES = ("-f", "-l", "-r", "-C")


def main(argv: Sequence[str], ask: Ask, out: TextIO, err: TextIO, environ: Mapping[str, str]) -> int:
    """Run the command and return its exit status."""
    try:
        options, rest = read_options(PROGRAM, argv, "f:l:rC:t:novqhV", ["json", "help"])
        given = dict(options)
        if given.keys() & {"-h", "--help"}:
            out.write(render_usage(PROGRAM))
            return 0
        if "-V" in given:
            out.write(render_version(PROGRAM))
            return 0
        _check_options(options, rest)
    except OptionError as error:
        err.write(f"{error}\n")
        return USAGE_FAULT
    paths = paths_under(environ.get(PREFIX_VARIABLE, ""))
    name = given.get("-f") or given.get("-l") or paths.cluster_conf
    try:
        data = read_running_conf(ask, paths) if "-r" in given else read_file(name, BYTES_MAX)
    except (OSError, NotRunningError) as error:
        reason = (error.strerror or str(error)) if isinstance(error, OSError) else str(error)
        if isinstance(error, FileNotFoundError):
            reason += (
                "; name a file with -f, copy it from another node, or create it with: ccs_tool create NAME"
            )
        err.write(f"{name}: {reason}\nUnable to get the configuration\n")
        return NO_FILE
    if "-v" in given:
        out.write(f"Validating: {name}\n")
    return _validate_and_print(name, data, out, environ, given)


def choose_rhcs_exit_status(loaded: LoadedConfig) -> int:
    """Return 0 for a usable file, whatever its warnings."""
    if loaded.cluster is not None:
        return 0
    return NOT_XML if any(finding.level is Level.FATAL for finding in loaded.findings) else INVALID


def run() -> int:
    """Run ccs_config_validate as a program."""
    ask = make_daemon_client(os.environ)
    return run_cli_main(PROGRAM, lambda out, err: main(sys.argv[1:], ask, out, err, os.environ))


def _validate_and_print(
    name: str, data: bytes, out: TextIO, environ: Mapping[str, str], given: Mapping[str, str]
) -> int:
    loaded = load_with_machine_facts(name, data, environ)
    status = choose_rhcs_exit_status(loaded)
    lines = list(loaded.lines)
    if loaded.cluster is not None and not loaded.findings:
        lines += (
            render_finding(name, finding)
            for finding in validate_against_schema(
                data, render_schema(collect_machine_facts(environ).parameters)
            )
        )
    if "--json" in given:
        out.write(json.encode(build_finding_rows(loaded)).decode() + "\n")
    elif status or "-q" not in given:
        verdict = "Configuration fails to validate" if status else "Configuration validates"
        out.write("".join(f"{line}\n" for line in (*lines, verdict)))
    return status


def _check_options(options: Sequence[Option], rest: Sequence[str]) -> None:
    """Raise OptionError for mutually exclusive or unusable options."""
    names = [name for name, _ in options]
    for group in (_SOURCES, ("-v", "-q")):
        both = [name for name in dict.fromkeys(names) if name in group]
        if len(both) > 1:
            others = ", ".join(name for name in group if name != both[1])
            raise OptionError(f"Error: invalid options. {both[1]} can not be set together with {others}")
    loader = dict(options).get("-C", "xmlconfig")
    if loader != "xmlconfig":
        raise OptionError(f'{PROGRAM}: unknown loader "{loader}"; only xmlconfig is supported')
    if rest:
        raise OptionError(f'{PROGRAM}: unexpected argument "{rest[0]}"; name a file with -f')
