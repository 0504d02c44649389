"""Restores a backup with the operator's command, and recovers it to a target, while the live server keeps running.

Source: the PostgreSQL documentation, "Recovering Using a Continuous Archive Backup" and "Recovery Target".
"""

import re
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import Exit, OperationError, wait_until
from standfast.agents.postgresql import (
    archive,
    history_files,
    layout,
    offline_server,
    rebuild,
    sql,
    wal_spool,
)
from standfast.agents.postgresql.declared_data import copy_settings, mark_data, measure_data
from standfast.agents.postgresql.instance import Instance, read_text
from standfast.agents.postgresql.offline_server import LOG, STAGE, TARGET_SETTINGS
from standfast.wire.replacements import DataFacts, Recovery, ReplaceData
from standfast.wire.replicas import get_base_identity

ARCHIVE_S_MAX = 60.0  # how long to wait until the live primary has archived its latest WAL

_REMEDIES = {
    "before configured recovery target": "the archive does not reach the target; choose an earlier one",
    "before consistent recovery point": "the target is before the end of the backup; choose an earlier backup",
    "is not a child": "the backup is not on this timeline; choose another backup, or add --target-timeline",
    "required checkpoint record": "the backup's WAL is not in the archive; check the restore command",
}
_LAST_COMMIT = re.compile(r"last completed transaction was at log time (.*)")


def restore_backup(instance: Instance, step: ReplaceData) -> DataFacts:
    """Prepare the recovered data in a stage, or without a command in place. Raises OperationError."""
    staged = instance
    if command := step.recovery.command:
        _archive_latest_wal(instance)
        tablespaces = layout.list_tablespaces(instance.data)
        size = measure_data(instance, instance.data, *tablespaces.values())
        staged = instance.relocate(rebuild.fill_stage(instance, STAGE, command, tablespaces, size))
        _check_links(staged)
        _check_backup(instance, staged, step.identity)
        wal_spool.forget_pending(staged)
        for path in instance.data.glob("pg_wal/*.history"):  # the archive may be younger than the timeline
            if history_files.is_history_file(path.name):
                history_files.write_history_file(staged, int(path.stem, 16), read_text(path))
    # The backup's settings are gone if a tool has skipped them.
    config = staged.config if staged.config.exists() else instance.config
    settings = _build_settings(instance, staged, config, step.recovery)
    target = step.recovery.timeline
    reserved = range(target + 1, step.timeline + 1) if target else range(0)
    try:
        log = offline_server.recover_to_new_timeline(staged, settings, reserved, config)
    except OperationError as error:
        remedy = next((text for cause, text in _REMEDIES.items() if cause in str(error)), "")
        raise OperationError(
            Exit.GENERIC, f"{remedy} (see {instance.work / LOG})" if remedy else str(error)
        ) from None
    if staged is not instance and instance.read_control_file().identity:
        copy_settings(instance, staged)
    mark_data(staged, step.token)
    progress = "".join(f"the last recovered commit was at {time}" for time in _LAST_COMMIT.findall(log)[-1:])
    return DataFacts(identity=staged.read_control_file().identity, progress=progress)


def _archive_latest_wal(instance: Instance) -> None:
    """Archive the primary's current segment, with a commit at which the recovery to any earlier time can stop."""
    with suppress(OperationError):
        sql.run_sql(
            instance, "set synchronous_commit = local; select pg_current_xact_id(); select pg_switch_wal();"
        )
        wait_until(lambda: not archive.count_backlog(instance), ARCHIVE_S_MAX, 0.2)


def _check_backup(instance: Instance, staged: Instance, identity: str) -> None:
    found, wanted = get_base_identity(staged.read_control_file().identity), get_base_identity(identity)
    if wanted and found != wanted:
        raise OperationError(
            Exit.GENERIC,
            f"the backup is of another database (system identifier {found}, not {wanted}); choose another backup",
        )
    if (version := staged.read_version()) != str(offline_server.read_programs_version(instance)):
        raise OperationError(Exit.GENERIC, f"the backup is of PostgreSQL {version}; choose a later backup")


def _check_links(staged: Instance) -> None:
    """Refuse symbolic links through which the recovery would write to the live database, or to the backup."""
    links = [path for path in (staged.data / "pg_wal", *staged.data.glob("pg_tblspc/*")) if path.is_symlink()]
    targets = {link: link.resolve() for link in links if not link.resolve().is_relative_to(staged.data)}
    foreign = {
        link: to for link, to in targets.items() if to != layout.locate_part(layout.get_volume(to), STAGE)
    }
    for link in foreign:
        link.unlink()
    if foreign:
        link, target = min(foreign.items())
        raise OperationError(
            Exit.GENERIC,
            f"the backup links {link.name} to {target}; make the command restore it with %p or %t",
        )


def _build_settings(instance: Instance, staged: Instance, config: Path, recovery: Recovery) -> dict[str, str]:
    """Return the settings that override those of the backup tool."""
    command = recovery.restore_command or _read_restore_command(staged, config)
    if not command and instance.config.exists():
        command = _read_restore_command(instance, instance.config)
    if not command:
        raise OperationError(Exit.GENERIC, "restore_command is not set; set it, or add --restore-command")
    settings = {"restore_command": command}
    if recovery.timeline:
        settings["recovery_target_timeline"] = str(recovery.timeline)
    if recovery.target:  # the server rejects even an empty target that follows another one
        name = f"recovery_target_{recovery.target[0]}"
        settings |= {other: "" for other in TARGET_SETTINGS if other != name} | {name: recovery.target[1]}
    return settings


def _read_restore_command(instance: Instance, config: Path) -> str:
    options = ("-D", str(instance.data), f"--data_directory={instance.data}", f"--config_file={config}")
    return instance.run((instance.find_program("postgres"), "-C", "restore_command", *options))
