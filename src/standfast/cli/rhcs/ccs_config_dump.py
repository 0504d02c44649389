"""ccs_config_dump: prints the configuration, in canonical form and without its passwords.

Exit status: 0 printed, 255 there is none.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from typing import TextIO

from standfast.cli.options import OptionError, read_options, render_usage
from standfast.conf.redact import redact_document
from standfast.conf.syntax.parse import BYTES_MAX, parse
from standfast.conf.syntax.write import render_canonical_xml
from standfast.errors import StandfastError
from standfast.linux.command_wrapper import run_cli_main
from standfast.operations.config.active import read_running_conf
from standfast.operations.daemon_client import Ask, make_daemon_client
from standfast.this_machine.conf_file import read_file
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
lazy from standfast.cli.version import render_version

PROGRAM = "ccs_config_dump"
FAILURE = 255


def main(argv: Sequence[str], ask: Ask, out: TextIO, err: TextIO, environ: Mapping[str, str]) -> int:
    """Run the command and return its exit status."""
    try:
        found, rest = read_options(PROGRAM, argv, "rVh", ["show-secrets", "help"])
    except OptionError as error:
        err.write(f"{error}\n{render_usage(PROGRAM)}")
        return FAILURE
    names = dict(found)
    if names.keys() & {"-h", "--help"}:
        out.write(render_usage(PROGRAM))
        return 0
    if "-V" in names:
        out.write(render_version(PROGRAM))
        return 0
    with_secrets = "--show-secrets" in names
    if rest or (with_secrets and os.geteuid() != 0):
        fault = f'unexpected argument "{rest[0]}"' if rest else "--show-secrets is for root only"
        err.write(f"{PROGRAM}: {fault}\n{render_usage(PROGRAM)}")
        return FAILURE
    paths = paths_under(environ.get(PREFIX_VARIABLE, ""))
    path = paths.cluster_conf
    try:
        document = parse(path, read_running_conf(ask, paths) if "-r" in names else read_file(path, BYTES_MAX))
    except (OSError, StandfastError) as error:
        reason = f"{path}: {error.strerror or error}" if isinstance(error, OSError) else str(error)
        err.write(f"{PROGRAM}: {reason}\nUnable to get the configuration\n")
        return FAILURE
    out.write(render_canonical_xml(document if with_secrets else redact_document(document)))
    return 0


def run() -> int:
    """Run ccs_config_dump as a program."""
    ask = make_daemon_client(os.environ)
    return run_cli_main(PROGRAM, lambda out, err: main(sys.argv[1:], ask, out, err, os.environ))
