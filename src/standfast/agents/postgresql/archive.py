"""Decides which WAL a copy must archive or keep, so that a change of the primary leaves no hole in the archive.

- A former primary archives what its server had left (wal_spool.py).
- A standby asks the primary what is archived, and holds copies of the primary's backlog.
- A promoted standby archives what the old primary had not confirmed, since that one may never return.

A file may thus be archived twice. The process in archiver.py does the work, not the server's own archiver, which
such a file could block.
"""

import shutil
import time
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from msgspec import Struct, json, structs

from standfast.agents.contract import OperationError, warn
from standfast.agents.postgresql import processes, restore_filter, sql, wal_spool
from standfast.agents.postgresql.instance import (
    JSON_BYTES_MAX,
    TAKEOVER_FILE,
    ArchiveProgress,
    ArchiveSettings,
    Instance,
    is_recent,
    read_text,
    update_file,
)
from standfast.agents.postgresql.observation import observe_source, read_newest_history
from standfast.agents.postgresql.shell_commands import refresh_archive_settings
from standfast.agents.postgresql.timelines import History, find_reused_timelines, is_segment_of, name_segment
from standfast.decoding import UnreadableError, from_json
from standfast.wire.replica_agent import Branch, ConditionKind, ReplicaCondition, ReplicaReport, ReplicaState

POLL_S = 5.0  # interval for asking the primary what it has archived
RETRY_S = 10.0  # pause after the archiver process has failed
BACKLOG_S = 60  # a file that has waited this long is a problem
NORMAL_BACKLOG = 2  # files; a standby holds copies only of a longer backlog
PENDING_MAX = 10_000  # files that a standby keeps track of
FREE_SHARE_MIN = 0.2  # of the WAL volume; a standby holds no further copies below it

ERROR_FILE = "archive-error"  # the last file that the archiver process could not archive, and why
SPOOL_STEP = "spool"  # in ERROR_FILE, instead of a name, if the process could not fill the spool

# The position is read first, so each segment up to it is either listed or archived.
_PROGRESS = f"""
    select pg_walfile_name(pg_current_wal_lsn() - pg_size_bytes(current_setting('wal_segment_size'))) as newest,
        array(select distinct left(f, -6) from unnest(array['pg_wal', '{wal_spool.SPOOL}']) d,
            pg_ls_dir(d || '/archive_status', true, false) f
            where f ~ '^[0-9A-F]{{8}}([0-9A-F]{{16}}|[.]history)[.]ready$' order by 1 limit {PENDING_MAX}) as pending
"""
_FAILED_FILE = """select last_failed_wal from pg_stat_archiver
    where last_failed_time > coalesce(last_archived_time, '-infinity')"""


class Takeover(Struct, frozen=True):
    """The duty of a promoted copy to archive the WAL up to `timeline` that was not confirmed."""

    data_id: str
    timeline: int
    progress: ArchiveProgress


def maintain_archive(instance: Instance, report: ReplicaReport, out: TextIO) -> ReplicaReport:
    """Take a step for a copy that is not being rebuilt, and add the archive's problems to its report."""
    conditions: tuple[ReplicaCondition, ...] = ()
    with suppress(OperationError, OSError):  # invalid files and failed disks are reported elsewhere
        if instance.find_postmaster() and instance.has_recorded_lineage():
            settings = refresh_archive_settings(instance)
            with suppress(OperationError, OSError):  # archiving may free the space that this lacks
                _follow_primary(instance, settings, report.state)
                report = _prepare_switchover(instance, settings.restore_command, report)
            if _has_work(instance) and not is_recent(instance.work / ERROR_FILE, RETRY_S):
                _start_archiver(instance, report.state, out)
            conditions = _list_conditions(instance) if settings.mode != "off" else ()
    return structs.replace(report, conditions=(*report.conditions, *conditions))


def prepare_promotion(instance: Instance, timeline: int, position: int, out: TextIO) -> None:
    """Record what a standby at this position must archive once it is promoted. No failure prevents the promotion."""
    try:
        settings = refresh_archive_settings(instance)
        # With archive_mode=always there is no takeover, and the server itself archives all WAL of its timeline.
        first = position if settings.mode == "on" else 0
        current = name_segment((Branch(str(timeline), 0),), first, instance.read_segment_bytes())
        wal_spool.forget_old_segments(instance, current)
        if settings.mode == "on":
            earlier = read_takeover(instance)
            progress = earlier.progress if earlier else instance.state.archive_progress
            takeover = Takeover(instance.state.data_id, timeline, progress)
            update_file(instance.work / TAKEOVER_FILE, json.encode(takeover).decode())
        restore_filter.prepare_promotion(instance, settings.restore_command, timeline, position)
    except (OperationError, OSError) as error:
        warn(out, f"the promotion continues without the WAL archive: {error}")


def release_reused_timelines(instance: Instance, primary: History) -> bool:
    """Give up the files of this copy's timelines whose numbers the primary has used too. Return whether there are any.

    In the archive, they would take the place of the primary's files. A seed keeps them with the previous data.
    """
    reused, spool = (
        find_reused_timelines(read_newest_history(instance), primary),
        wal_spool.locate_spool(instance),
    )
    for name in (*wal_spool.list_status(spool, "ready"), *wal_spool.list_status(spool, "held")):
        if int(name[:8], 16) in reused:
            wal_spool.release_file(instance, name)
    return bool(reused)


def count_backlog(instance: Instance) -> int:
    """Return how many WAL files this copy has yet to archive."""
    return len(_list_backlog(instance))


def read_takeover(instance: Instance) -> Takeover | None:
    """Return the takeover that a promotion of the live data has left, if any."""
    with suppress(UnreadableError):
        takeover = from_json(read_text(instance.work / TAKEOVER_FILE), Takeover, bytes_max=JSON_BYTES_MAX)
        return takeover if takeover.data_id == instance.state.data_id else None
    return None


def is_takeover_due(instance: Instance, takeover: Takeover | None) -> bool:
    """Return whether the timeline that the copy took over has ended."""
    return takeover is not None and int(read_newest_history(instance)[-1].name) > takeover.timeline


def select_unconfirmed(
    names: list[str], takeover: Takeover, history: History, segment_bytes: int
) -> list[str]:
    """Return those files of pg_wal that a promoted copy must archive. Its server archives the partial last segment."""
    newest, pending = takeover.progress.newest, set(takeover.progress.pending)
    timelines = {f"{int(branch.name):08X}" for branch in history if int(branch.name) <= takeover.timeline}

    def is_unconfirmed(name: str) -> bool:
        if wal_spool.SEGMENT.fullmatch(name):
            return is_segment_of(history, name, segment_bytes) and (name in pending or name[8:] > newest[8:])
        return name[8:] == ".history" and (name in pending or name[:8] > max(newest[:8], "00000001"))

    return sorted(name for name in names if name[:8] in timelines and is_unconfirmed(name))


def list_files_to_hold(instance: Instance) -> list[str]:
    """Return the files of the primary's backlog that this standby has received, but not copied yet."""
    pending, wal = instance.state.archive_progress.pending, instance.data / "pg_wal"
    if len(pending) <= NORMAL_BACKLOG or not instance.is_standby() or not has_room_to_hold(instance):
        return []
    spool, received = wal_spool.locate_spool(instance), wal_spool.list_status(wal, "done")
    names = [name for name in pending if name in received and not (spool / name).exists()]
    if not names:
        return []
    history, size = read_newest_history(instance), instance.read_segment_bytes()
    segments = filter(wal_spool.SEGMENT.fullmatch, names)  # the server never removes history files
    return [name for name in segments if is_segment_of(history, name, size) and (wal / name).exists()]


def has_room_to_hold(instance: Instance) -> bool:
    """Return whether spare copies leave enough of the WAL volume free."""
    usage = shutil.disk_usage(instance.data / "pg_wal")
    return usage.free > usage.total * FREE_SHARE_MIN


def list_outdated_holds(instance: Instance) -> dict[str, str]:
    """Return the held files that the primary no longer lists, or that an earlier primary listed, with that timeline."""
    progress = instance.state.archive_progress
    settings, pending = instance.state.archive_settings, set(progress.pending)
    # After a seed, the primary must be asked first. Its server may fail on a file that this copy has archived.
    if not progress.newest and settings and settings.mode == "on":
        return {}
    held = wal_spool.list_status(wal_spool.locate_spool(instance), "held")
    return {
        name: timeline
        for name, status in held.items()
        if (timeline := read_text(status)) != progress.newest[:8] or name not in pending
    }


def _follow_primary(instance: Instance, settings: ArchiveSettings, state: ReplicaState) -> None:
    order, stamp = instance.order, instance.work / "archive-polled"
    if settings.mode == "off" and instance.state.archive_progress.pending:  # nothing is to be held any longer
        instance.state.archive_progress = ArchiveProgress()
        instance.save_state()
    if order.is_primary:
        return
    restore_filter.follow_order(instance, settings.restore_command)
    is_attached = state is ReplicaState.STREAMING and order.may_rebuild and not order.upstream
    if settings.mode == "on" and is_attached and not is_recent(stamp, POLL_S):
        stamp.touch()
        conninfo = sql.build_conninfo(instance, order.source)
        progress = sql.query_row(instance, _PROGRESS, ArchiveProgress, conninfo)
        if len(progress.pending) == PENDING_MAX:
            progress = structs.replace(progress, newest=progress.newest[:8] + progress.pending[-1][8:])
        instance.state.archive_progress = progress
        instance.save_state()


def _prepare_switchover(instance: Instance, command: str, report: ReplicaReport) -> ReplicaReport:
    """Let a standby query the archive while the primary still serves, and report whether that is in progress."""
    if not (command and instance.order.is_switchover and report.state is ReplicaState.STREAMING):
        return report
    has_ended = restore_filter.probe_next_timeline(instance, command, int(report.history[-1].name))
    return report if has_ended else structs.replace(report, is_preparing=True)


def _has_work(instance: Instance) -> bool:
    return bool(
        wal_spool.list_status(wal_spool.locate_spool(instance), "ready")
        or wal_spool.locate_detached_spool(instance).exists()
        or is_takeover_due(instance, read_takeover(instance))
        or list_outdated_holds(instance)
        or list_files_to_hold(instance)
    )


def _start_archiver(instance: Instance, state: ReplicaState, out: TextIO) -> None:
    if not processes.is_worker_running(instance, "archiver") and _may_archive(instance, state):
        processes.stop_worker(instance, "archiver", out)
        processes.start_worker(instance, "archiver", out)


def _may_archive(instance: Instance, state: ReplicaState) -> bool:
    """Return False while this copy's files may have the same names as different files of the primary."""
    order = instance.order
    if order.is_primary or not order.source or state is ReplicaState.STREAMING:
        return True
    with suppress(OperationError):
        return order.may_rebuild and not release_reused_timelines(instance, observe_source(instance).history)
    return False


def _list_backlog(instance: Instance) -> dict[str, Path]:
    spools = (wal_spool.locate_detached_spool(instance), wal_spool.locate_spool(instance))
    return {
        name: status
        for directory in (instance.data / "pg_wal", *spools)
        for name, status in wal_spool.list_status(directory, "ready").items()
    }


def _list_conditions(instance: Instance) -> tuple[ReplicaCondition, ...]:
    backlog, times = _list_backlog(instance), {}
    if is_takeover_due(instance, read_takeover(instance)):
        backlog[SPOOL_STEP] = instance.work / TAKEOVER_FILE
    for name, status in backlog.items():
        with suppress(FileNotFoundError):
            times[name] = int(status.stat().st_mtime)
    if not times or time.time() - (since_s := max(0, min(times.values()))) < BACKLOG_S:
        return ()
    names = sorted(times.keys() - {SPOOL_STEP})
    waiting = f"{len(names)} WAL files are" if len(names) > 1 else "1 WAL file is"
    text = (
        f"{waiting} not archived, beginning with {names[0]}"
        if names
        else "the old primary's last WAL is not archived"
    )
    failed, _, cause = read_text(instance.work / ERROR_FILE).partition(" ")
    remedy = "fix the archive; archive_command must also succeed if the archive has an identical file"
    if failed not in backlog:
        cause, remedy = "", "see the server's log, and fix the archive or archive_command"
        with suppress(OperationError):
            if sql.query(instance, _FAILED_FILE) in backlog:
                cause = "the server's archiver is failing"
    if cause:
        kind, text = ConditionKind.ARCHIVE_FAILED, f"{text}: {cause}"
    else:
        kind, remedy = ConditionKind.ARCHIVE_BACKLOG, "check that archive_command is set, and can keep up"
    return (ReplicaCondition(kind=kind, text=text, remedy=remedy, since_s=since_s),)
