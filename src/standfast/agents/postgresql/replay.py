"""Reports why a standby's replay has stalled, and removes the obstacle.

Source: the PostgreSQL documentation, "Hot Standby": "Handling Query Conflicts" and "Administrator's Overview".
"""

import shutil
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, retry_generic_errors, time_left_s
from standfast.agents.postgresql import processes, settings, sql, stopped_wal
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance
from standfast.agents.postgresql.observation import (
    StandbyView,
    read_history,
    read_newest_history,
)
from standfast.agents.postgresql.stalls import PromotionWatch
from standfast.agents.postgresql.standby_files import inspect_standby
from standfast.agents.servers import server_process
from standfast.decoding import from_json
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.waiting import poll
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition

BLOCKED_S = 35  # by default, the server itself ends a conflict after 30 s
SHUTDOWN_S_MAX = 3.0  # a standby needs no restartpoint, and `replicate` must not time out
ANSWER_S_MAX = 20.0
POLL_S = 0.1
PROMOTION_SEGMENTS = 2  # a promotion copies the last WAL segment to a new file, and soon needs the next one

# The server does not say which sessions hold a conflicting snapshot or buffer pin.
_END_TRANSACTIONS = """
    select pg_terminate_backend(pid) from pg_stat_activity
    where backend_type = 'client backend' and pid <> pg_backend_pid()
        and (xact_start is not null or backend_xmin is not null or pid in (select pid from pg_locks))
"""


def list_replay_conditions(instance: Instance, view: StandbyView) -> tuple[ReplicaCondition, ...]:
    """Return the condition of a standby that could not be promoted at once."""
    needed = PROMOTION_SEGMENTS * view.segment_bytes
    paths = (instance.data / "pg_wal", instance.data, instance.work)
    if full := next((path for path in paths if shutil.disk_usage(path).free < needed), None):
        condition = ReplicaCondition(
            kind=ConditionKind.DISK_FULL,
            text=f"the disk of {full} has less than {needed // 2**20} MB free",
            remedy="free space there, or enlarge it",
            prevents_promotion=True,
        )
    elif view.is_paused:
        condition = ReplicaCondition(
            kind=ConditionKind.REPLAY_PAUSED,
            text="pg_wal_replay_pause() was called",
            remedy="run on that server: select pg_wal_replay_resume()",
            prevents_promotion=True,
        )
    elif view.is_blocked:
        condition = ReplicaCondition(
            kind=ConditionKind.REPLAY_BLOCKED,
            text="a query conflicts with the replay",
            remedy="end the query, or lower max_standby_streaming_delay",
            prevents_promotion=True,
            grace_s=BLOCKED_S if instance.order.source else 0,  # an election cannot wait
        )
    elif view.is_from_files:
        condition = ReplicaCondition(
            kind=ConditionKind.NO_QUERIES,
            text="PostgreSQL answers no query, so its position was read from pg_wal",
            remedy="unless a promotion ends this, see the server's log",
            prevents_promotion=True,
        )
    else:
        return ()
    return (condition,)


def repair_replay(instance: Instance, view: StandbyView, out: TextIO) -> bool:
    """Remove an obstacle that would stop the replay, or an election, for good. Return whether the server was restarted."""
    if view.is_paused and _has_insufficient_settings(instance):
        restart_standby(instance, out)
        return True
    if _awaits_abandoned_record(instance, view):
        _shut_down(instance)
        _begin_next_timeline(instance, view)
        processes.start_standby(instance, out)
        return True
    if not instance.order.source and not view.is_end_known:
        _release_replay(instance, view)
    return False


def has_unreadable_wal(instance: Instance, view: StandbyView) -> bool:
    """Return whether the replay waits for more WAL although the server has received its next record.

    If that lasts, the file is damaged, and a promotion would discard commits that this copy has confirmed.
    """
    is_short = view.is_wal_exhausted and view.replayed < view.position
    return is_short and not stopped_wal.is_incomplete_record(
        instance, view.timeline, view.replayed, view.position
    )


def finish_replay(instance: Instance, out: TextIO) -> StandbyView:
    """Let a standby that is about to be promoted replay all that it has received, whatever its sessions do.

    Return its last state. Raises OperationError if the replay stalls.
    """
    watch = PromotionWatch(instance, out)
    for _ in poll(time_left_s(instance.env), POLL_S):
        watch.check_progress()
        view = retry_generic_errors(lambda: inspect_standby(instance), ANSWER_S_MAX, POLL_S)
        if view.is_paused and _has_insufficient_settings(instance):
            restart_standby(instance, out)
            continue
        _release_replay(instance, view)
        # Without SQL, only the promotion itself ends a pause. It replays the rest first.
        is_replaying = view.replayed < view.position and not (view.is_wal_exhausted or view.is_from_files)
        if not (view.is_paused or view.is_blocked or is_replaying or has_unreadable_wal(instance, view)):
            return view
    raise OperationError(Exit.GENERIC, "the server has not finished its replay")


def _release_replay(instance: Instance, view: StandbyView) -> None:
    if view.is_paused:
        sql.query(instance, "select pg_wal_replay_resume()")
    elif view.is_blocked:
        sql.query(instance, _END_TRANSACTIONS)


def _has_insufficient_settings(instance: Instance) -> bool:
    """Return whether the primary has raised a limit above the running value. Resuming would then stop the server."""
    select = "select jsonb_object_agg(name, setting) from pg_settings where name like 'max%'"
    running = from_json(sql.query(instance, select), dict[str, str], bytes_max=JSON_BYTES_MAX)
    return bool(settings.list_lowered_capacities(instance, running))


def restart_standby(instance: Instance, out: TextIO) -> None:
    """Restart the server without making that a failure of the copy."""
    _shut_down(instance)
    processes.start_standby(instance, out)


def _shut_down(instance: Instance) -> None:
    """Stop the server without making it a failure of the copy. If the agent dies here, `replicate` starts it again."""
    with processes.switch_to_root():
        server_process.forget_main_process(instance.env)
    processes.shut_down(instance, SHUTDOWN_S_MAX)
    if instance.find_postmaster():
        raise OperationError(Exit.GENERIC, "the server does not stop")


def _awaits_abandoned_record(instance: Instance, view: StandbyView) -> bool:
    """Return whether the WAL ends in an incomplete record of a former primary, and the server asks for its rest.

    The new timeline begins where that record does, and the primary refuses a request beyond its own WAL.
    """
    order = instance.order
    is_attached = order.may_rebuild and instance.state.source == order.source
    if not is_attached or view.sender or not view.is_wal_exhausted:
        return False
    if (view.received or 0) // view.segment_bytes <= view.replayed // view.segment_bytes:
        return False
    own, newest = read_history(instance, view.timeline), read_newest_history(instance)
    if len(newest) <= len(own) or newest[: len(own)] != own or newest[len(own)].start != view.replayed:
        return False
    return not _locate_segment(instance, view, int(newest[len(own)].name)).exists()


def _begin_next_timeline(instance: Instance, view: StandbyView) -> None:
    """Create the next timeline's first segment as a promotion does: the WAL up to the fork, then zeros.

    The server reads it in place of the one with the incomplete record, and so streams from the fork. pg_rewind would
    change nothing, because nothing beyond the fork was replayed.
    """
    branch = read_newest_history(instance)[len(read_history(instance, view.timeline))]
    target, length = _locate_segment(instance, view, int(branch.name)), view.replayed % view.segment_bytes
    if not target.exists():
        shared = _locate_segment(instance, view, view.timeline).read_bytes()[:length] if length else b""
        replace_file_durably(target, shared.ljust(view.segment_bytes, b"\0"), mode=0o600)


def _locate_segment(instance: Instance, view: StandbyView, timeline: int) -> Path:
    """Return a timeline's file for the position up to which the server has replayed."""
    high, low = divmod(view.replayed, 2**32)
    return instance.data / f"pg_wal/{timeline:08X}{high:08X}{low // view.segment_bytes:08X}"
