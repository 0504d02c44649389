"""Runs PostgreSQL's programs on data that the cluster is not serving.

The server runs in single-user mode, so no client, subscription, scheduled job or archiver acts on these data.
Source: postgres(1), "Single-User Mode"; the PostgreSQL documentation, "Continuous Archiving" and "Timelines".
"""

import math
import os
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import history_files
from standfast.agents.postgresql.instance import Instance, update_file
from standfast.agents.postgresql.observation import locate_history_file
from standfast.agents.postgresql.shell_commands import build_command_environment
from standfast.agents.postgresql.sql import AGENT_ROLE
from standfast.linux.waiting import wait_until

STAGE = "replacement"  # where new data are prepared
LOG = "replacement.log"  # in the agent's directory
TARGET_SETTINGS = tuple(f"recovery_target{kind}" for kind in ("", "_lsn", "_name", "_time", "_xid"))
WATCH_S = 0.1

Watcher = Callable[[str], None]
"""Is called often while a program runs, with its new output. An exception kills the program."""

_SETTINGS = {
    # Finished WAL is marked for the archive, and archived only if these data are put into service.
    "archive_mode": "on",
    "archive_command": "",
    "archive_library": "",
    "archive_cleanup_command": "",
    "recovery_end_command": "",
    "recovery_min_apply_delay": "0",
    "recovery_target_action": "promote",
    "hot_standby": "off",
    "synchronous_standby_names": "",
    "default_transaction_read_only": "off",
    "fsync": "on",
    "full_page_writes": "on",
    "wal_log_hints": "on",
    "shared_buffers": "128MB",  # the live server may be running too
    "huge_pages": "off",
    "log_destination": "stderr",
    "log_line_prefix": "",
    "log_min_messages": "warning",
    "lc_messages": "C",
}
# Data from before the adoption lack the agent's role, and pg_hba.conf may no longer allow the login that creates it.
_CREATE_AGENT_ROLE = (
    f"do $$begin if to_regrole('{AGENT_ROLE}') is null then "
    f"create role {AGENT_ROLE} login superuser replication; end if; end$$\n"
)
_FATAL = re.compile(r"^(?:FATAL|PANIC): +(.*)", re.MULTILINE)


def run_logged(
    instance: Instance, words: Sequence[str], watch: Watcher | None = None, line: str = ""
) -> tuple[int, str]:
    """Run a program for as long as it takes, and return its exit status and output. The log shows its progress.

    `line` is the program's input, and must fit into a pipe's buffer.
    """
    variables = {**build_command_environment(instance), "LC_ALL": "C"}  # a restore_command may need them
    with (instance.work / LOG).open("ab") as log, (instance.work / LOG).open("rb") as reader:
        start = reader.seek(log.tell())

        def has_ended() -> bool:
            if watch:
                watch(reader.read().decode(errors="replace"))
            return process.poll() is not None

        with instance.spawn(words, log, subprocess.STDOUT, variables=variables) as process:
            assert process.stdin
            with suppress(BrokenPipeError), process.stdin:  # the exit status reports an early end
                os.write(process.stdin.fileno(), line.encode())
            try:
                wait_until(has_ended, math.inf, WATCH_S)
            finally:
                process.kill()
        reader.seek(start)
        return process.returncode, reader.read().decode(errors="replace")


def run_single_user(
    instance: Instance,
    settings: Mapping[str, str],
    config: Path | None = None,
    watch: Watcher | None = None,
    statements: str = "",
) -> str:
    """Recover the data, add the agent's role, run `statements`, one on each line, and shut them down as a primary.

    Return the server's log. Raises OperationError.
    """
    require_stopped(instance)
    (instance.data / "standby.signal").unlink(missing_ok=True)
    (instance.data / "postmaster.pid").unlink(missing_ok=True)  # a backup may have the live server's
    if instance.read_version() >= "17":  # the end of a recovery would wait for a summarizer that never runs
        settings = {**settings, "summarize_wal": "off"}
    paths = {"config_file": config or instance.config, "data_directory": instance.data}
    options = (f"--{name}={value}" for name, value in {**paths, **_SETTINGS, **settings}.items())
    program = instance.find_program("postgres")
    words = (program, "--single", "-D", str(instance.data), *options, "template1")
    status, log = run_logged(instance, words, watch, _CREATE_AGENT_ROLE + statements)
    if status:
        cause = next(iter(_FATAL.findall(log)), f"exit status {status}")
        raise OperationError(Exit.GENERIC, f"PostgreSQL failed: {cause}; see {instance.work / LOG}")
    return log


def recover_to_new_timeline(
    instance: Instance,
    settings: Mapping[str, str],
    reserved: range,
    config: Path | None = None,
    watch: Watcher | None = None,
) -> str:
    """Run an archive recovery that ends on a timeline above `reserved`, and return the server's log.

    The server takes the first number after its target timeline for which it finds no history file.
    """
    for timeline in reserved:
        if not locate_history_file(instance, timeline).exists():
            history_files.write_history_file(instance, timeline, history_files.PLACEHOLDER)
    update_file(instance.data / "recovery.signal", "")
    return run_single_user(instance, settings, config, watch)


def require_stopped(instance: Instance) -> None:
    """Raise OperationError if a server runs in the data directory."""
    if server := instance.find_postmaster():
        raise OperationError(Exit.GENERIC, f"a server runs in {instance.data} (PID {server.pid}); stop it")


def read_programs_version(instance: Instance) -> int:
    """Return the major version of the programs that would run the copy. Raises OperationError."""
    program = instance.find_program("postgres")
    if not Path(program).is_file():
        raise OperationError(Exit.NOT_INSTALLED, f"{program} does not exist; install PostgreSQL there")
    if not (found := re.search(r"\(PostgreSQL\) ([0-9]+)", instance.run((program, "--version")))):
        raise OperationError(Exit.NOT_INSTALLED, f"{program} is not a PostgreSQL server")
    return int(found[1])
