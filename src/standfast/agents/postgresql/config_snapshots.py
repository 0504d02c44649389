"""Validates the administrator's configuration files, and keeps snapshots of the last ones that worked.

The server reads the administrator's files, so that a reload applies an edit at once, even while the cluster is not
managing it. It reads a snapshot only if these files would prevent a reload by the agent, or a start. A snapshot has
its includes expanded, so no later edit can affect it.
"""

import re
import shutil
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.access_rules import HBA, IDENT, add_managed_lines, locate_access_files
from standfast.agents.postgresql.config_includes import ConfigReader, Line, join_lines
from standfast.agents.postgresql.file_settings import (
    AUTOMATIC,
    SNAPSHOTS,
    expand_automatic_file,
    expand_settings_file,
    select_settings_file,
    validate_settings,
)
from standfast.agents.postgresql.instance import Instance, read_text, update_file

VALID = "valid"  # the last settings that PostgreSQL has accepted
STARTED = "started"  # the last settings with which the server has started
REJECTED = f"rejected-{AUTOMATIC}"  # in the agent's directory

_OVERRIDE = re.compile(
    r"^[ \t]*(synchronous_standby_names|synchronized_standby_slots|primary_conninfo|primary_slot_name)\b.*\n?",
    re.MULTILINE | re.IGNORECASE,
)
_FIRST_ERROR = """
    select format('line %s of %s is invalid%s', line_number,
        coalesce(to_jsonb(r) ->> 'file_name', current_setting('{setting}')), ': ' || error)
    from {view} r where error is not null or {column} is null limit 1"""
_ERROR_QUERIES = {
    HBA: _FIRST_ERROR.format(setting="hba_file", view="pg_hba_file_rules", column="type"),
    IDENT: _FIRST_ERROR.format(setting="ident_file", view="pg_ident_file_mappings", column="map_name"),
}


def remove_overrides(text: str) -> str:
    """Return postgresql.auto.conf without the settings that the agent manages."""
    return _OVERRIDE.sub("", text)


def locate_snapshot(instance: Instance, name: str) -> Path:
    """Return the path of a snapshot's file, such as valid.conf or pg_hba.conf."""
    return instance.work / SNAPSHOTS / name


def read_snapshot(instance: Instance, kind: str) -> tuple[str, str] | None:
    """Return postgresql.conf and postgresql.auto.conf of the snapshot VALID or STARTED, or None if there is none."""
    main, automatic = (locate_snapshot(instance, f"{kind}{end}") for end in (".conf", ".auto.conf"))
    return (read_text(main), read_text(automatic)) if main.exists() else None


def save_snapshot(instance: Instance, kind: str, texts: tuple[str, str]) -> None:
    """Store postgresql.conf and postgresql.auto.conf as the snapshot VALID or STARTED."""
    _save_file(instance, f"{kind}.auto.conf", texts[1])
    _save_file(instance, f"{kind}.conf", texts[0])


def check_settings(instance: Instance) -> str:
    """Return why the administrator's settings are invalid. If they are valid, make them the snapshot and return ""."""
    try:
        main, automatic = expand_settings_file(instance.config), expand_automatic_file(instance)
        texts = join_lines(main), remove_overrides(join_lines(automatic))
        if texts == read_snapshot(instance, VALID) and texts[1] == join_lines(automatic):
            return ""
        validate_settings(instance, [*main, *automatic])
    except OperationError as error:
        return str(error)
    save_snapshot(instance, VALID, texts)
    if read_snapshot(instance, STARTED) is None:  # the server was started by an earlier release, or never
        save_snapshot(instance, STARTED, texts)
    return ""


def check_access_files(instance: Instance) -> str:
    """Return why pg_hba.conf or pg_ident.conf is invalid, or "". A valid file becomes the snapshot.

    Only a server can validate them. Raises OperationError if a file has changed and the server does not answer.
    """
    for name, path in locate_access_files(instance).items():
        try:
            text = expand_access_file(instance, name, path)
        except OperationError as error:
            return str(error)
        if text == read_text(locate_snapshot(instance, name)):
            continue
        if problem := sql.query(instance, _ERROR_QUERIES[name]):
            return problem
        if text == expand_access_file(instance, name, path):
            _save_file(instance, name, text)
    return ""


def expand_access_file(instance: Instance, name: str, path: Path) -> str:
    """Return pg_hba.conf or pg_ident.conf with its includes and the agent's lines. Raises OperationError."""
    text = join_lines(ConfigReader(path.parent).expand_rules(path.name))
    if name == HBA and not re.search(r"^[ \t\r]*[^#\s]", text, re.MULTILINE):
        raise OperationError(Exit.GENERIC, f"{path} has no entries")
    return add_managed_lines(instance, name, text)


def list_unvalidated_access_files(instance: Instance) -> dict[str, Path]:
    """Return those of pg_hba.conf and pg_ident.conf that have a snapshot and differ from it."""
    files = {}
    for name, path in locate_access_files(instance).items():
        with suppress(OperationError):
            if expand_access_file(instance, name, path) == read_text(locate_snapshot(instance, name)):
                continue
        if locate_snapshot(instance, name).exists():
            files[name] = path
    return files


def select_loadable_settings(instance: Instance) -> None:
    """Make sure that the next reload succeeds: with the administrator's settings, or else with the last valid ones."""
    snapshot = locate_snapshot(instance, f"{VALID}.conf")
    has_failed = bool(check_settings(instance)) and snapshot.exists()
    if has_failed and not _is_automatic_file_valid(instance, expand_settings_file(snapshot)):
        # The server always reads this file, so it must be replaced.
        shutil.move(instance.data / AUTOMATIC, instance.work / REJECTED)
        update_file(instance.data / AUTOMATIC, read_text(locate_snapshot(instance, f"{VALID}.auto.conf")))
        has_failed = bool(check_settings(instance))
    select_settings_file(instance, snapshot if has_failed else instance.config)


def _is_automatic_file_valid(instance: Instance, main: list[Line]) -> bool:
    """Return False only if postgresql.auto.conf makes otherwise valid settings invalid."""
    with suppress(OperationError):
        validate_settings(instance, [*main, *expand_automatic_file(instance)])
        return True
    with suppress(OperationError):
        validate_settings(instance, main)
        return False
    return True


def _save_file(instance: Instance, name: str, text: str) -> None:
    (instance.work / SNAPSHOTS).mkdir(exist_ok=True)
    update_file(locate_snapshot(instance, name), text)
