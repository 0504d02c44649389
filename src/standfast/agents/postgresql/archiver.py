"""The background process that fills the spool and archives its due files. It exits when it is done, or cannot go on.

It may be killed at any point. archive.py says which files are due.
"""

import filecmp
import gzip
import os
import re
import shlex
import signal
import sys
import zlib
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from standfast.agents.contract import Exit, OperationError, log_line
from standfast.agents.postgresql import archive, history_files, layout, restore_filter, wal_spool
from standfast.agents.postgresql.archive_module import ModuleArchiver
from standfast.agents.postgresql.instance import TAKEOVER_FILE, Instance, read_text, switch_user
from standfast.agents.postgresql.observation import read_newest_history
from standfast.agents.postgresql.shell_commands import expand_command, run_command
from standfast.linux.file_replacement import replace_file

FILE_S_MAX = 900.0
FAILURES_MAX = 3  # in a row; the next run continues with the following file
STOP_S_MAX = 1  # how long a stop waits for the current file, so that the archive does not get half of it

_OVERWRITE_GUARD = re.compile(r"""\s*(?:test|\[) +! +-[ef] +(["']?)(/[^\s"'$`\\;&|]+)\1(?: +\])? *&&""")


def find_guarded_path(command: str, name: str) -> Path | None:
    """Return the archived file of a command that begins with `test ! -f PATH &&`, as those of PostgreSQL's manual do."""
    found = _OVERWRITE_GUARD.match(command)
    return Path(expand_command(found[2], {"f": name})) if found and "%f" in found[2] else None


def _take_over(instance: Instance) -> None:
    """Make everything due that the previous primary had not confirmed."""
    takeover, spool = archive.read_takeover(instance), wal_spool.locate_spool(instance)
    if takeover is None or not archive.is_takeover_due(instance, takeover):
        return
    wal = instance.data / "pg_wal"
    names = list({path.name for path in wal.iterdir()} - wal_spool.list_status(wal, "ready").keys())
    if instance.is_standby():  # its promotion may have failed, and the next primary may have had more WAL
        names = list(wal_spool.list_status(wal, "done"))
    history, size = read_newest_history(instance), instance.read_segment_bytes()
    held = wal_spool.list_status(spool, "held")
    for name in sorted({*held, *archive.select_unconfirmed(names, takeover, history, size)}):
        with layout.lock_files(instance):
            if wal_spool.copy_to_spool(instance, name):
                wal_spool.mark_due(instance, name)
    (instance.work / TAKEOVER_FILE).unlink()


def _update_holds(instance: Instance) -> None:
    """Hold copies of the primary's backlog. What a new primary does not know of becomes this copy's duty."""
    progress = instance.state.archive_progress
    for name, timeline in archive.list_outdated_holds(instance).items():
        if name in progress.pending:
            wal_spool.mark_held(instance, name, progress.newest[:8])
        elif timeline == progress.newest[:8]:
            wal_spool.release_file(instance, name)
        else:
            wal_spool.mark_due(instance, name)
    for name in archive.list_files_to_hold(instance):
        with layout.lock_files(instance):
            if archive.has_room_to_hold(instance) and wal_spool.copy_to_spool(instance, name):
                wal_spool.mark_held(instance, name, progress.newest[:8])


def _run_archive_command(instance: Instance, command: str, name: str) -> None:
    if not command:
        raise OperationError(Exit.GENERIC, "archive_command is not set")
    values = {"f": name, "p": shlex.quote(f"{wal_spool.SPOOL}/{name}")}
    run_command(instance, "archive_command", expand_command(command, values), FILE_S_MAX)


def _is_archived(instance: Instance, name: str) -> bool:
    """Return whether the archive has an identical file, which makes many commands fail."""
    settings, own = instance.state.archive_settings, wal_spool.locate_spool(instance) / name
    assert settings
    with suppress(OSError, EOFError, zlib.error):
        if path := find_guarded_path(settings.command, name):
            with (gzip.open if path.suffix == ".gz" else open)(path, "rb") as file:
                return bool(file.read(own.stat().st_size + 1) == own.read_bytes())
    with suppress(OperationError):
        if settings.restore_command:
            with restore_filter.fetch_file(instance, settings.restore_command, name, FILE_S_MAX) as path:
                return path is not None and filecmp.cmp(path, own, shallow=False)
    return False


def _is_name_taken(instance: Instance, name: str) -> bool:
    """Return whether the archive is known to have any file of this name. Raises OperationError if it hangs."""
    settings = instance.state.archive_settings
    assert settings
    if path := find_guarded_path(settings.command, name):
        return path.exists()
    with restore_filter.fetch_file(instance, settings.restore_command or "false", name, FILE_S_MAX) as path:
        return path is not None


def _archive_file(instance: Instance, module: ModuleArchiver, name: str) -> None:
    """Archive a file unless it is gone, or archiving is off. Raises OperationError."""
    settings = instance.state.archive_settings
    assert settings
    if settings.mode == "off" or not (wal_spool.locate_spool(instance) / name).exists():
        return
    if history_files.is_skipped(instance, name) and _is_name_taken(instance, name):
        return
    if history_files.is_history_file(name):  # it may have been spooled during a promotion
        history_files.restore_history_file(wal_spool.locate_spool(instance) / name)
    push = module.push if settings.library else partial(_run_archive_command, instance, settings.command)
    try:
        push(name)
    except OperationError:
        if not _is_archived(instance, name):
            raise


def _record_failure(instance: Instance, name: str, error: Exception) -> None:
    with suppress(OSError):  # on a full disk, only archiving frees space
        log_line(sys.stdout, f"{name}: {error}")
        replace_file(instance.work / archive.ERROR_FILE, f"{name} {error}".encode(errors="replace"))


def _archive_due_files(instance: Instance, is_stopping: Callable[[], bool]) -> None:
    due = list(wal_spool.list_status(wal_spool.locate_spool(instance), "ready"))
    failed = read_text(instance.work / archive.ERROR_FILE).partition(" ")[0]
    first, failures = due.index(failed) + 1 if failed in due else 0, 0
    with ExitStack() as stack:
        module = ModuleArchiver(instance, stack, FILE_S_MAX)
        for name in due[first:] + due[:first]:
            instance.load_state()  # the administrator may have corrected the command
            if is_stopping() or failures >= FAILURES_MAX or instance.state.archive_settings is None:
                return
            try:
                _archive_file(instance, module, name)
            except OperationError as error:
                failures += 1
                _record_failure(instance, name, error)
            else:
                failures = 0
                wal_spool.release_file(instance, name)
                log_line(sys.stdout, f"{name} is archived")


def _replace_links(instance: Instance) -> None:
    """Make a primary fit for a backup, which may begin as soon as the archive works again."""
    for name in wal_spool.list_status(wal_spool.locate_spool(instance), "ready"):
        if not instance.is_standby() and archive.has_room_to_hold(instance):
            wal_spool.replace_link_with_copy(instance, name)


def main() -> None:
    """Do the pending work of the copy that the environment describes."""
    signals: list[int] = []

    def stop_soon(number: int, _frame: object) -> None:
        signals.append(number)
        signal.alarm(STOP_S_MAX)

    signal.signal(signal.SIGTERM, stop_soon)
    instance = Instance(os.environ)
    with switch_user(instance.account):
        instance.load_state()
        for step in (wal_spool.attach_spool, _take_over, _update_holds):
            try:
                step(instance)
            except (OperationError, OSError) as error:  # archiving may free the space that the step lacks
                _record_failure(instance, archive.SPOOL_STEP, error)
        try:
            _archive_due_files(instance, lambda: bool(signals))
            if not signals:
                _replace_links(instance)
        except OSError as error:
            _record_failure(instance, archive.SPOOL_STEP, error)


if __name__ == "__main__":
    main()
