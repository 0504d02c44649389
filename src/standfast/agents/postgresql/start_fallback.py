"""Starts a server whose configuration files do not work, with the primary's files or with a snapshot.

The server finds pg_hba.conf, pg_ident.conf and postgresql.auto.conf at fixed paths. They are therefore moved aside for
the moment of the start, and a journal allows a later call to put them back.
"""

import hashlib
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, log_line
from standfast.agents.postgresql import config_snapshots as snapshots
from standfast.agents.postgresql import settings
from standfast.agents.postgresql.access_rules import HBA, IDENT, locate_access_files
from standfast.agents.postgresql.config_includes import ConfigReader
from standfast.agents.postgresql.file_settings import AUTOMATIC, read_settings, select_settings_file
from standfast.agents.postgresql.instance import Instance, read_text, update_file
from standfast.agents.postgresql.shared_config import fetch_config
from standfast.linux.waiting import wait_until

PROBATION_S = 2.0  # some settings end the server only once its recovery begins
POLL_S = 0.01

_FAILURE = "start-failure"  # the digest of the files with which the start failed, and the error
_JOURNAL = "withheld"
_MARK = "# Standfast uses this temporary copy to start the server.\n"


def start_with_fallback(instance: Instance, out: TextIO, start: Callable[[], None]) -> None:
    """Call `start` with the administrator's files, then the primary's, then the snapshots, until it succeeds.

    Raises the error of the administrator's files if none of them works.
    """
    restore_withheld_files(instance)
    order = instance.order
    if order.may_rebuild and not order.upstream:
        fetch_config(instance, (order.source,))
    failure = _try_start(instance, start, "")
    if failure and fetch_config(instance, instance.peers):
        log_line(out, f"PostgreSQL does not start, so this copy takes the primary's configuration: {failure}")
        failure = _try_start(instance, start, "")
    if failure is None:
        (instance.work / _FAILURE).unlink(missing_ok=True)
        return
    for kind in _list_fallbacks(instance):
        if _try_start(instance, start, kind) is None:
            log_line(
                out, f"PostgreSQL has started with the last configuration that worked, because: {failure}"
            )
            update_file(instance.work / _FAILURE, f"{_hash_files(instance)}\n{failure}")
            return
    raise failure


def read_start_failure(instance: Instance) -> str:
    """Return why the server did not start with the administrator's files, or "" if it did or they have changed."""
    digest, _, error = read_text(instance.work / _FAILURE).partition("\n")
    return error if error and digest == _hash_files(instance) else ""


def restore_withheld_files(instance: Instance) -> bool:
    """Put back the files that a start has moved aside, unless they were rewritten. Return whether there were any."""
    if not (journal := read_text(instance.work / _JOURNAL)):
        return False
    for path in map(Path, journal.split("\0")):
        with suppress(OSError):
            if _MARK in read_text(path):
                path.unlink()
            if not path.exists():
                _locate_withheld_file(path).replace(path)
    (instance.work / _JOURNAL).unlink()
    return True


def _list_fallbacks(instance: Instance) -> list[str]:
    """Return the snapshots that differ from what has been tried, newest first."""
    valid, started = (
        snapshots.read_snapshot(instance, snapshot) for snapshot in (snapshots.VALID, snapshots.STARTED)
    )
    is_new = snapshots.check_settings(instance) or HBA in snapshots.list_unvalidated_access_files(instance)
    return [
        *([snapshots.VALID] if valid and is_new else []),
        *([snapshots.STARTED] if started and started != valid else []),
    ]


def _try_start(instance: Instance, start: Callable[[], None], kind: str) -> OperationError | None:
    """Start with a snapshot, or with the administrator's files if `kind` is empty. Return the error, if any."""
    problem = snapshots.check_settings(instance)
    texts = snapshots.read_snapshot(instance, kind or snapshots.VALID)
    select_settings_file(
        instance, snapshots.locate_snapshot(instance, f"{kind}.conf") if kind else instance.config
    )
    try:
        if kind and texts:
            _withhold_file(instance, instance.data / AUTOMATIC, texts[1])
        read_settings(instance, settings.START_SETTINGS)
        instance.state.hba_file = instance.state.settings["hba_file"]
        for name, path in snapshots.list_unvalidated_access_files(instance).items():
            # A server starts despite an invalid pg_ident.conf, but without the map that the agent logs in with.
            if kind or name == IDENT:
                _withhold_file(instance, path, read_text(snapshots.locate_snapshot(instance, name)))
        start()
    except OperationError as error:
        return error
    finally:
        has_withheld = restore_withheld_files(instance)
    if texts and (kind or not problem) and texts != snapshots.read_snapshot(instance, snapshots.STARTED):
        if _has_exited_early(instance):
            return OperationError(Exit.GENERIC, "PostgreSQL exited during its recovery; see its log")
        snapshots.save_snapshot(instance, snapshots.STARTED, texts)
    if kind or has_withheld:  # the server takes from the administrator's files whatever it can load
        settings.write_settings(instance)
        settings.reload_settings(instance)
    return None


def _has_exited_early(instance: Instance) -> bool:
    wait_until(
        lambda: (server := instance.find_postmaster()) is None or server.status in {"ready", "standby"},
        PROBATION_S,
        POLL_S,
    )
    return instance.find_postmaster() is None


def _withhold_file(instance: Instance, path: Path, replacement: str) -> None:
    journal = instance.work / _JOURNAL
    update_file(journal, "\0".join(filter(None, (read_text(journal), str(path)))))
    with suppress(OSError):
        if path.exists():
            path.replace(_locate_withheld_file(path))
        update_file(path, replacement + _MARK)


def _locate_withheld_file(path: Path) -> Path:
    return path.with_name(f"{path.name}.withheld")


def _hash_files(instance: Instance) -> str:
    """Return a hash of the administrator's files, as far as they can be read."""
    reader, lines = ConfigReader(instance.config.parent), []
    for path in (instance.config, instance.data / AUTOMATIC):
        with suppress(OperationError):
            lines += reader.expand_settings(str(path))
    for path in locate_access_files(instance).values():
        with suppress(OperationError):
            lines += reader.expand_rules(str(path))
    return hashlib.sha256(os.fsencode("\n".join(line.text for line in lines))).hexdigest()
