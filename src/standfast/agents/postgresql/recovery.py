"""Restores a backup with the operator's command, and recovers it to a target, while the live server keeps running.

Source: the PostgreSQL documentation, "Recovering Using a Continuous Archive Backup" and "Recovery Target";
xlogrecovery.c and tablespace.c of its server.
"""

import re
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path

from msgspec.structs import replace

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import (
    archive,
    discarded_periods,
    history_files,
    layout,
    offline_server,
    rebuild,
    sql,
    staging,
    wal_spool,
)
from standfast.agents.postgresql.declared_data import copy_settings, mark_data, measure_data
from standfast.agents.postgresql.discarded_periods import LAST_COMMIT, find_end_time, read_checkpoint_time
from standfast.agents.postgresql.instance import Instance, read_text, update_file
from standfast.agents.postgresql.observation import read_newest_history
from standfast.agents.postgresql.offline_server import LOG, STAGE, TARGET_SETTINGS
from standfast.agents.postgresql.timelines import parse_lsn
from standfast.linux.disk_space import SCARCE_BYTES, SCARCE_PARTS
from standfast.linux.waiting import wait_until
from standfast.wire.control.replicas import get_base_identity
from standfast.wire.steps.replacements import TABLESPACE_STAGE, DataFacts, Recovery, ReplaceData

ARCHIVE_S_MAX = 60.0  # how long to wait until the live primary has archived its latest WAL
REPLAYED_KEPT = 4  # segments; the server reads its last record twice

_EARLY_TARGET = "the target is before the end of the backup; choose an earlier backup"
_REMEDIES = {
    "before configured recovery target": "the archive does not reach the target; choose an earlier one",
    "before consistent recovery point": _EARLY_TARGET,
    "is not a child": "the backup is not on this timeline; choose another backup, or add --target-timeline",
    "required checkpoint record": "the backup's WAL is not in the archive; check the restore command",
    "before end of online backup": "the backup's WAL is not in the archive; check the restore command",
    "recovery target timeline": "the archive does not have this timeline; choose another --target-timeline",
    'symbolic link "pg_tblspc/': "a tablespace was created after the backup; "
    "choose a later backup, or restore by hand and run: standfast replica declare",
}
_DEFAULT_FILES = {"postgresql.conf": "", "pg_hba.conf": "local all all peer\n", "pg_ident.conf": ""}
_MAP_LINE = re.compile(r"^([0-9]+) (.*)", re.MULTILINE)
_RESTORED_SEGMENT = re.compile(r'restored log file "([0-9A-F]{24})" from archive')
_SWITCH_WAL = """
    set synchronous_commit = local;
    select pg_current_xact_id() \\gset
    select pg_switch_wal() where current_setting('archive_mode') <> 'off';
"""


def restore_backup(instance: Instance, step: ReplaceData) -> DataFacts:
    """Prepare the recovered data in a stage, or without a command in place. Raises OperationError."""
    if step.recovery.command:
        archived = _archive_latest_wal(instance)
        staged = _fill_stage(instance, step)
        backup_time = read_checkpoint_time(staged)
        with _forbid_new_tablespaces(staged):
            log = _recover(instance, staged, step, _build_disk_guard(staged))
        _check_end(instance, staged, step.recovery, log, archived=archived, backup_time=backup_time)
        if instance.read_control_file().identity:
            copy_settings(instance, staged)
        discarded_periods.begin_period(instance, staged, step, find_end_time(log, backup_time))
        staging.prepare_activation(instance, STAGE)
    else:
        backup_time = read_checkpoint_time(instance)
        staged, log = instance, _recover(instance, instance, step)
        if get_base_identity(instance.read_control_file().identity) == get_base_identity(step.identity):
            discarded_periods.begin_period(instance, instance, step, find_end_time(log, backup_time))
    mark_data(staged, step.token)
    progress = "".join(f"the last recovered commit was at {time}" for time in LAST_COMMIT.findall(log)[-1:])
    return DataFacts(identity=staged.read_control_file().identity, progress=progress)


def restore_foreign_backup(instance: Instance, step: ReplaceData) -> Instance:
    """Recover the backup of any database in a stage, without regard to the live data. Raises OperationError."""
    staged = instance.relocate(rebuild.fill_stage(instance, STAGE, step.recovery.command, {}))
    if (version := staged.read_version()) != str(offline_server.read_programs_version(instance)):
        raise OperationError(
            Exit.GENERIC, f"the backup is of PostgreSQL {version}; add the --bindir of that version"
        )
    _check_backup(instance, staged, "")
    _link_tablespaces(staged, {})
    wal_spool.forget_pending(staged)
    for name, text in _DEFAULT_FILES.items():  # a backup from Debian's layout has none of these
        if not (staged.data / name).exists():
            update_file(staged.data / name, text)
    # A base backup can have all its WAL.
    command = step.recovery.restore_command or _read_restore_command(staged, staged.config) or "false"
    step = replace(step, recovery=replace(step.recovery, restore_command=command))
    backup_time = read_checkpoint_time(staged)
    with _forbid_new_tablespaces(staged):
        log = _recover(instance, staged, step, _build_disk_guard(staged))
    _check_end(instance, staged, step.recovery, log, archived=0, backup_time=backup_time)
    return staged


def _archive_latest_wal(instance: Instance) -> int:
    """Archive the primary's current segment, with a commit at which the recovery to any earlier time can stop.

    Return the position up to which the archive is then complete, or 0 if that is unknown.
    """
    with suppress(OperationError):
        position = sql.run_sql(instance, _SWITCH_WAL)
        if position and wait_until(lambda: not archive.count_backlog(instance), ARCHIVE_S_MAX, 0.2):
            return parse_lsn(position)
    return 0


def _fill_stage(instance: Instance, step: ReplaceData) -> Instance:
    """Run the operator's command, and return the backup once its recovery cannot harm the live database."""
    tablespaces = layout.list_tablespaces(instance.data)
    size = measure_data(instance, instance.data, *tablespaces.values())
    staged = instance.relocate(rebuild.fill_stage(instance, STAGE, step.recovery.command, tablespaces, size))
    _check_backup(instance, staged, step.identity)
    _link_tablespaces(staged, tablespaces)
    wal_spool.forget_pending(staged)
    for path in instance.data.glob("pg_wal/*.history"):  # the archive may be younger than the timeline
        if history_files.is_history_file(path.name):
            history_files.write_history_file(staged, int(path.stem, 16), read_text(path))
    return staged


def _recover(
    instance: Instance, staged: Instance, step: ReplaceData, watch: offline_server.Watcher | None = None
) -> str:
    """Run the recovery, and return the server's log."""
    # The backup's settings are gone if a tool has skipped them.
    config = staged.config if staged.config.exists() else instance.config
    settings = _build_settings(instance, staged, config, step.recovery)
    target = step.recovery.timeline
    reserved = range(target + 1, step.timeline + 1) if target else range(0)
    try:
        return offline_server.recover_to_new_timeline(staged, settings, reserved, config, watch)
    except OperationError as error:
        remedy = next((text for cause, text in _REMEDIES.items() if cause in str(error)), "")
        raise OperationError(
            Exit.GENERIC, f"{remedy} (see {instance.work / LOG})" if remedy else str(error)
        ) from None


def _build_disk_guard(staged: Instance) -> offline_server.Watcher:
    """Return a watcher that keeps a recovery from filling the disks, which it shares with the live database.

    A single-user server makes no restartpoints, so it would keep all WAL since the backup. The watcher deletes what is
    replayed, unless there may be prepared transactions, whose records the server reads again at the end.
    """
    wal, restored = staged.data / "pg_wal", set[str]()
    may_delete = staged.read_control_data()["max_prepared_xacts setting"] == "0"
    volumes = (staged.data, *layout.list_tablespaces(staged.data).values())
    # A disk that is nearly full already must not prevent a small recovery.
    reserves = {
        path: min(SCARCE_BYTES, usage.total // SCARCE_PARTS, usage.free // 2)
        for path in volumes
        for usage in [shutil.disk_usage(path)]
    }

    def watch(output: str) -> None:
        found = _RESTORED_SEGMENT.findall(output) if may_delete else []
        restored.update(found)
        # The segment with the backup's checkpoint is read first, out of order.
        replayed = sorted(
            (segment for segment in restored if found and segment[8:] < found[-1][8:]),
            key=lambda segment: segment[8:],
        )
        for name in replayed[:-REPLAYED_KEPT]:
            restored.remove(name)
            for path in (wal / name, wal / f"archive_status/{name}.done"):
                path.unlink(missing_ok=True)
        for path, reserve in reserves.items():
            if shutil.disk_usage(path).free < reserve:
                raise OperationError(
                    Exit.GENERIC, f"the recovery would fill the disk of {path}; free some space"
                )

    return watch


def _check_end(
    instance: Instance,
    staged: Instance,
    recovery: Recovery,
    log: str,
    *,
    archived: int,
    backup_time: datetime,
) -> None:
    """Refuse the two wrong results that the server takes for a success.

    It stops at the first commit after a target time, even if the backup has later ones already. Without a target, it
    stops at the first file that the restore command does not deliver.
    """
    kind, value = recovery.target or ("", "")
    if kind == "time" and not LAST_COMMIT.search(log) and datetime.fromisoformat(value) < backup_time:
        raise OperationError(Exit.GENERIC, _EARLY_TARGET)
    end = read_newest_history(staged)[-1].start
    is_live_timeline = str(recovery.timeline) == read_newest_history(instance)[-1].name
    if "starting archive recovery" in log and is_live_timeline and end < archived:
        raise OperationError(
            Exit.GENERIC,
            f"the recovery ended at {end >> 32:X}/{end & 0xFFFFFFFF:X}, although the primary has archived later WAL; "
            f"check the restore command and the archive (see {instance.work / LOG})",
        )


def _check_backup(instance: Instance, staged: Instance, identity: str) -> None:
    found, wanted = get_base_identity(staged.read_control_file().identity), get_base_identity(identity)
    if wanted and found != wanted:
        raise OperationError(
            Exit.GENERIC,
            f"the backup is of another database (system identifier {found}, not {wanted}); choose another backup",
        )
    if (version := staged.read_version()) != str(offline_server.read_programs_version(instance)):
        raise OperationError(Exit.GENERIC, f"the backup is of PostgreSQL {version}; choose a later backup")
    if (wal := staged.data / "pg_wal").is_symlink():  # to the live WAL, or to the backup's
        raise OperationError(
            Exit.GENERIC,
            f"the backup links pg_wal to {wal.readlink()}; make the command restore it as a directory",
        )


def _link_tablespaces(staged: Instance, live: Mapping[str, Path]) -> None:
    """Link the backup's tablespaces to their parts of the stage. Raises OperationError unless the command has filled them.

    Any other link would make the recovery write to the live database or to the backup. So would tablespace_map, from
    which the server restores the original links.
    """
    linked = layout.list_tablespaces(staged.data)
    locations = {
        oid: Path(path) for oid, path in _MAP_LINE.findall(read_text(staged.data / "tablespace_map"))
    }
    locations |= {
        oid: layout.get_volume(path) for oid, path in linked.items() if path.match(TABLESPACE_STAGE)
    }
    missing = []
    for oid in sorted({*linked, *locations}):
        (link := staged.data / "pg_tblspc" / oid).unlink(missing_ok=True)
        part = layout.locate_part(live.get(oid) or locations.get(oid, Path("LOCATION")), STAGE)
        if part.is_absolute() and any(part.glob("PG_*")):
            link.symlink_to(part)
        else:
            missing.append(f"{oid} into {part}")
    (staged.data / "tablespace_map").unlink(missing_ok=True)
    if missing:
        raise OperationError(
            Exit.GENERIC,
            f"a tablespace of the backup is missing; make the command restore {', '.join(missing)}",
        )


@contextmanager
def _forbid_new_tablespaces(staged: Instance) -> Iterator[None]:
    """Make the replay of CREATE TABLESPACE fail, since it would link the stage to a location of the live database."""
    (staged.data / "pg_tblspc").chmod(0o500)
    yield
    (staged.data / "pg_tblspc").chmod(0o700)
    for oid, part in layout.list_tablespaces(staged.data).items():
        if not any(part.glob("PG_*")):  # the replay of DROP TABLESPACE has had to leave the link
            (staged.data / "pg_tblspc" / oid).unlink()
            shutil.rmtree(part)


def _build_settings(instance: Instance, staged: Instance, config: Path, recovery: Recovery) -> dict[str, str]:
    """Return the settings that override those of the backup tool."""
    command = recovery.restore_command or _read_restore_command(staged, config)
    if not command and instance.config.exists():
        command = _read_restore_command(instance, instance.config)
    if not command and (recovery.command or (staged.data / "recovery.signal").exists()):
        remedy = "set it, or add --restore-command" if recovery.command else f"set it in {config}"
        raise OperationError(Exit.GENERIC, f"restore_command is not set; {remedy}")
    settings = {"restore_command": command or "false"}  # a base backup can have all its WAL
    if recovery.timeline:
        settings["recovery_target_timeline"] = str(recovery.timeline)
    if recovery.target:  # the server rejects even an empty target that follows another one
        name = f"recovery_target_{recovery.target[0]}"
        settings |= {other: "" for other in TARGET_SETTINGS if other != name} | {name: recovery.target[1]}
    return settings


def _read_restore_command(instance: Instance, config: Path) -> str:
    options = ("-D", str(instance.data), f"--data_directory={instance.data}", f"--config_file={config}")
    return instance.run((instance.find_program("postgres"), "-C", "restore_command", *options))
