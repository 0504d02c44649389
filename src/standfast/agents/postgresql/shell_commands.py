"""Runs the administrator's shell commands, such as archive_command, as the server would.

Source: the PostgreSQL documentation, "Archiving" and "Archive Recovery"; pgBackRest's configuration reference.
"""

import io
import os
import pwd
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import TextIO

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql.file_settings import compute_digest, read_setting
from standfast.agents.postgresql.instance import ArchiveSettings, Instance, read_text, switch_user
from standfast.agents.servers import postgres_8
from standfast.agents.servers.unit_environment import build_environment
from standfast.linux.waiting import wait_until

REREAD_S = 60.0  # interval for reading the settings if the files' changes cannot be detected

_TAIL_BYTES = 300


class CommandTimeoutError(OperationError):
    """A command was killed because it did not end in time."""


def refresh_archive_settings(instance: Instance) -> ArchiveSettings:
    """Return the administrator's archive settings, or the last valid ones. Raises OperationError if there are none."""
    state, digest = instance.state, compute_digest(instance) or str(time.time() // REREAD_S)
    if state.archive_settings is None or digest != state.archive_digest:
        try:
            mode, restore = (read_setting(instance, name) for name in ("archive_mode", "restore_command"))
            command, library = (
                read_setting(instance, f"archive_{kind}") if mode != "off" else ""
                for kind in ("command", "library")
            )
            state.archive_settings = ArchiveSettings(mode, command, library, restore)
        except OperationError:
            if state.archive_settings is None:
                raise
        state.archive_digest = digest
        instance.save_state()
    return state.archive_settings


def expand_command(command: str, values: Mapping[str, str]) -> str:
    """Replace each placeholder, such as %p, for which there is a value, and %% by a percent sign."""
    known = {"%": "%", **values}
    return re.sub("%(.)", lambda found: known.get(found[1], found[0]), command)


def read_server_variables(instance: Instance, out: TextIO) -> tuple[tuple[str, str], ...]:
    """Return the variables of Debian's file `environment`."""
    # Debian's parser is slow to start, and the file usually has only comments.
    if not re.search(r"^[ \t]*[^#\s]", read_text(instance.config.with_name("environment")), re.MULTILINE):
        return ()
    with switch_user(pwd.getpwuid(0)):
        return postgres_8.read_pg_environment_file(str(instance.config), instance.account.pw_name, out)


def build_command_environment(instance: Instance) -> dict[str, str]:
    """Return the variables that a command would inherit from the server."""
    inherited = {name: value for name, value in instance.env.items() if not name.startswith("OCF_RESKEY_")}
    variables = read_server_variables(instance, io.StringIO())
    # pgBackRest has only one queue for each stanza, which the server is using.
    return build_environment(inherited, instance.account.pw_name, variables) | {
        "PGBACKREST_ARCHIVE_ASYNC": "n"
    }


def run_command(instance: Instance, label: str, command: str, limit_s: float) -> None:
    """Run a command in the data directory. Raises OperationError with the end of its output, which `label` names."""
    words, variables = ("/bin/sh", "-c", command), build_command_environment(instance)
    with (
        tempfile.TemporaryFile() as output
    ):  # a pipe would make us wait for the command's background processes
        process = instance.spawn(
            words, output, subprocess.STDOUT, detach=True, directory=instance.data, variables=variables
        )
        assert process.stdin
        process.stdin.close()
        if not wait_until(lambda: process.poll() is not None, limit_s, 0.01):
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            raise CommandTimeoutError(Exit.GENERIC, f"{label} timed out after {limit_s:.0f} s")
        if process.returncode:
            output.seek(max(0, output.seek(0, os.SEEK_END) - _TAIL_BYTES))
            tail = " ".join(output.read().decode(errors="replace").split())
            raise OperationError(
                Exit.GENERIC, f"{label} exited with status {process.returncode}{f': {tail}' if tail else ''}"
            )
