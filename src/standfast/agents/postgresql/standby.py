"""Makes a copy follow its source, and decides when it must be rewound or seeded."""

from contextlib import suppress
from typing import TextIO

from msgspec import structs

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import processes, replay, restore_filter, settings, slots, sql, stopped_wal
from standfast.agents.postgresql.history_files import is_reachable
from standfast.agents.postgresql.instance import Instance, Postmaster, is_recent, read_text, update_file
from standfast.agents.postgresql.left_recovery import (
    compare_with_primary,
    describe_left_recovery,
    has_left_recovery,
    record_following,
)
from standfast.agents.postgresql.observation import (
    SourceUpdates,
    StandbyView,
    fetch_updates,
    observe_source,
    read_history,
    read_newest_history,
    read_source_history,
)
from standfast.agents.postgresql.shared_config import receive_config
from standfast.agents.postgresql.standby_files import inspect_standby, read_standby_files
from standfast.agents.postgresql.timelines import History, Rejoin, choose_rejoin
from standfast.agents.servers import server_process
from standfast.linux.waiting import wait_until
from standfast.wire.postgresql_names import derive_standby_name, is_user_data_file
from standfast.wire.replica_agent import BRANCHES_MAX, RESEED_COMMAND, ReplicaReport, ReplicaState

RETRY_S = 15.0  # pause after a failed seed or rewind, unless another node has become the primary
FULL_S = 30.0  # how long a rewind waits for a free connection before a seed takes its place
UPDATE_S = 5.0  # interval for copying the primary's configuration and slots
STUCK_S = 60.0  # how long a recovery that needs the archive, or accepts no connections, may make no progress
WAITING_S = 10.0  # how long the latter may make no progress before the report says so
DAMAGED_S = 5.0  # how long a replay may fail to read received WAL before only a force promotes the copy
DEFER_S = 3.0  # how long the server of a former primary stays down while its successor is elected
ATTACH_S_MAX = 0.5  # wait for the server of a former primary, so that the same call attaches it
DETACH_S_MAX = 0.5  # wait for a reload, so that the first report of an election has a final position

_REBUILD_SOURCE = (
    "rebuild-source"  # in the agent's directory: the node that the last seed or rewind copies from
)


def describe_unknown_data(instance: Instance) -> str:
    """Return why the data directory must be left alone, or "" if it is empty or may hold the cluster's database."""
    identity, wanted = instance.read_control_file().identity, instance.order.identity
    remedy = f"move it away, or run: {RESEED_COMMAND}"
    if wanted and identity != wanted and instance.has_recorded_lineage():
        return f"{instance.data} holds data that a restore has replaced; unless a seed begins, run: {RESEED_COMMAND}"
    if identity and wanted and identity != wanted:
        return f"{instance.data} holds another database (system identifier {identity}); {remedy}"
    if not identity and not instance.is_empty():
        return f"{instance.data} is neither empty nor a PostgreSQL data directory; {remedy}"
    return describe_left_recovery(instance) if has_left_recovery(instance) else ""


def holds_unused_database(instance: Instance) -> bool:
    """Return whether the data are another database that nobody has used, such as the one that a package creates.

    After a crash, and on a standby, the WAL may hold more than the files show.
    """
    control = instance.read_control_file()
    is_complete = control.is_in_production if instance.find_postmaster() else control.is_shut_down
    if not is_complete or not instance.order.identity or instance.has_recorded_lineage():
        return False
    patterns = ("base/*", "base/*/*", "global/*", "pg_tblspc/*")
    try:
        files = (path for pattern in patterns for path in instance.data.glob(pattern))
        return not any(is_user_data_file(path.name, path.lstat().st_size) for path in files)
    except OSError:
        return False


def end_outdated_rebuild(instance: Instance, out: TextIO) -> None:
    """End a seed or rewind once another node is the primary. Its deposed source may hang, and would be awaited.

    If it has already failed, that says nothing about the new source, so the next one need not wait.
    """
    source = read_text(instance.work / _REBUILD_SOURCE)
    if instance.order.may_rebuild and source not in {"", instance.order.source}:
        processes.stop_worker(instance, "rebuild", out)
        (instance.work / "progress").unlink(missing_ok=True)
        (instance.work / _REBUILD_SOURCE).unlink()


def report_rebuild(instance: Instance) -> ReplicaReport:
    """Report the progress of the running seed or rewind."""
    kind, _, percent = read_text(instance.work / "progress").partition(" ")
    state = ReplicaState.REWINDING if kind == ReplicaState.REWINDING else ReplicaState.SEEDING
    progress = min(100, int(percent[:3])) if percent.isdecimal() else 0
    return ReplicaReport(state=state, progress=progress, problem=instance.state.problem)


def converge_standby(instance: Instance, out: TextIO) -> ReplicaReport:
    """Take a step towards the order, and report."""
    order, state = instance.order, instance.state
    server = instance.find_postmaster()
    if server is None:
        instance.refresh_data_id()
    if order.may_rebuild and order.discard and order.discard == state.data_id:
        return _begin_rebuild(instance, ReplicaState.SEEDING, out)
    if order.may_rebuild:
        compare_with_primary(instance)
    if problem := describe_unknown_data(instance):
        if order.may_rebuild and holds_unused_database(instance):
            return _begin_rebuild(instance, ReplicaState.SEEDING, out)
        return ReplicaReport(problem=problem)
    if server is None:
        return _converge_stopped(instance, out)
    record_following(instance)
    with suppress(OSError):  # a full disk must not hide the copy's position
        instance.save_state()
    if server.status == "starting":
        return _converge_starting(instance, server, out)
    return _converge_running(instance, out)


def _report_recovery(instance: Instance, problem: str = "") -> ReplicaReport:
    rebuild = ReplicaState.SEEDING if instance.state.is_restored else ReplicaState.REWINDING
    state = rebuild if instance.state.is_rewound else ReplicaState.RECOVERING
    # An election waits for a copy whose history shows a manual promotion.
    history = () if instance.order.source else read_newest_history(instance)[-BRANCHES_MAX:]
    return ReplicaReport(state=state, history=history, problem=problem)


def defer_start(instance: Instance) -> bool:
    """Leave a demoted server down until its successor is chosen. Return False if only the server knows its position."""
    if not stopped_wal.read_final_position(instance):
        return False
    mark_deferred(instance)
    return True


def mark_deferred(instance: Instance) -> None:
    """Leave the start of a former primary's server to a later `replicate`."""
    update_file(instance.data / "standby.signal", "")
    (instance.work / processes.DEFERRED_MARK).touch()


def is_recovery_deferred(instance: Instance) -> bool:
    """Return whether a crashed primary stays down while another copy is elected and promoted."""
    is_marked = instance.order.is_replaceable and is_recent(instance.work / processes.DEFERRED_MARK, DEFER_S)
    return is_marked and not instance.read_control_file().is_shut_down


def is_start_deferred(instance: Instance) -> bool:
    """Return whether the server has not been started since `defer_start`."""
    is_marked = (instance.work / processes.DEFERRED_MARK).exists() and (
        instance.data / "standby.signal"
    ).exists()
    return is_marked and instance.find_postmaster() is None and instance.read_control_file().is_shut_down


def _report_stopped_primary(instance: Instance) -> ReplicaReport | None:
    """Return the report of a copy whose start is deferred, or None if it is time to start the server."""
    if is_recovery_deferred(instance):
        return _report_recovery(instance)
    is_needed = instance.order.source or instance.order.upstream  # the other site queries the server
    if is_needed or not is_recent(instance.work / processes.DEFERRED_MARK, DEFER_S):
        return None
    position, timeline = stopped_wal.read_final_position(instance), instance.read_control_file().timeline
    history = read_history(instance, timeline)[-BRANCHES_MAX:]
    return ReplicaReport(state=ReplicaState.STANDBY, history=history, position=position) if position else None


def _converge_stopped(instance: Instance, out: TextIO) -> ReplicaReport:
    order, state = instance.order, instance.state
    with processes.switch_to_root():
        # An exiting server removes its lock file first. A start at that moment would hide its failure.
        is_exiting = server_process.find_main_pid(instance.env) is not None
        has_crashed = server_process.has_main_process_ended(instance.env)
    if (has_crashed and not state.is_rewound) or (is_exiting and not instance.is_empty()):
        return ReplicaReport(problem="PostgreSQL is not running")
    if has_crashed or instance.is_empty():
        if order.may_rebuild:
            return _begin_rebuild(instance, ReplicaState.SEEDING, out)
        return ReplicaReport(state=ReplicaState.EMPTY, problem=state.problem)
    if report := _report_stopped_primary(instance):
        return report
    processes.stop_worker(instance, "rebuild", out)
    is_awaited = bool(order.source) and is_start_deferred(instance)  # by the first commit of its successor
    processes.start_standby(instance, out)
    if is_awaited and wait_until(lambda: _has_replayed_own_wal(instance), ATTACH_S_MAX, processes.POLL_S):
        return _converge_running(instance, out)
    return _report_recovery(instance)


def _has_replayed_own_wal(instance: Instance) -> bool:
    server = instance.find_postmaster()
    return server is not None and server.status == "ready" and inspect_standby(instance).is_end_known


def _converge_starting(instance: Instance, server: Postmaster, out: TextIO) -> ReplicaReport:
    """Handle a server that cannot be queried yet. It may need WAL from the primary to accept connections."""
    order = instance.order
    try:
        if not order.may_rebuild:
            return _report_starting(instance, out)
        history = observe_source(instance).history
        if instance.state.is_rewound and not _can_become_consistent(instance, history):
            return _begin_rebuild(instance, ReplicaState.SEEDING, out)
        # Without a position, other data may only follow a timeline that the server is already heading for.
        is_safe = instance.state.is_rewound or read_newest_history(instance) == history
        if not is_safe and (view := read_standby_files(instance)):
            rebuild = _rejoin(instance, view)
            return _begin_rebuild(instance, rebuild, out) if rebuild else _report_recovery(instance)
        _set_source(instance, order.source if is_safe else "")
        segment = processes.read_awaited_segment(server)
        if _is_stuck(instance, segment) and segment:
            return _begin_rebuild(instance, ReplicaState.SEEDING, out)
        if segment and _is_stuck(instance, segment, WAITING_S):
            return _report_recovery(instance, "its recovery makes no progress; see the server's log")
    except OperationError as error:
        return _report_recovery(instance, str(error))
    return _report_recovery(instance)


def _can_become_consistent(instance: Instance, primary: History) -> bool:
    """Return whether a primary with this history has the WAL that rewound or restored data need before they open.

    pg_rewind copies pages from a running source, so its result needs all WAL up to the source's position at the end of
    the rewind. If that source fails, its successor may have branched off earlier. Those pages can then contain changes
    that no WAL describes, and only a seed helps.
    """
    newest = read_newest_history(instance)
    return newest == primary[: len(newest)] and is_reachable(primary, instance.read_control_file())


def _report_starting(instance: Instance, out: TextIO) -> ReplicaReport:
    """Detach a server that has not opened for reading, and report the position in its files once that is final."""
    _set_source(instance, "")
    view = read_standby_files(instance)
    if view and view.receiver_pid:
        processes.terminate_child(instance, view.receiver_pid)
    if view is None or view.receiver_pid:
        return _report_recovery(instance)
    if replay.has_unreadable_wal(instance, view):
        return _handle_damaged_wal(instance, view, out)
    return _report_position(instance, view, is_settled=True)


def _handle_damaged_wal(instance: Instance, view: StandbyView, out: TextIO) -> ReplicaReport:
    """Withhold the position of a copy that may have confirmed commits behind a damaged record, unless it is forced."""
    if instance.order.force and instance.order.force == instance.state.data_id:
        replay.restart_standby(instance, out)  # the next server takes that record for the end of the WAL
        return _report_recovery(instance)
    report = _report_recovery(instance, "it cannot replay all WAL that it has received; see the server's log")
    if report.state is ReplicaState.RECOVERING and _is_stuck(instance, view.replayed, DAMAGED_S):
        return structs.replace(report, state=ReplicaState.UNCONFIRMED)
    return report


def _is_stuck(instance: Instance, place: object, limit_s: float = STUCK_S) -> bool:
    """Record how far the server's recovery has come, and return whether it has been there for `limit_s`."""
    server, stamp = instance.find_postmaster(), instance.work / "recovery"
    update_file(stamp, f"{server and server.pid} {instance.order.term} {place}")
    return not is_recent(stamp, limit_s)


def _detach(instance: Instance) -> StandbyView:
    """Stop following the present source, and return the state once the server has reloaded and has no WAL receiver.

    The startup process would end the receiver, but may be stalled while that one still confirms commits.
    """
    _set_source(instance, "")
    views: list[StandbyView] = []

    def has_detached() -> bool:
        views.append(view := inspect_standby(instance))
        if view.receiver_pid and not view.conninfo:
            processes.terminate_child(instance, view.receiver_pid)
        return not (view.receiver_pid or view.conninfo)

    wait_until(has_detached, DETACH_S_MAX, processes.POLL_S)
    return views[-1]


def _converge_running(instance: Instance, out: TextIO) -> ReplicaReport:
    order, state = instance.order, instance.state
    needs_detach = state.source != order.source or (order.must_detach and not order.source)
    view = _detach(instance) if needs_detach else inspect_standby(instance)
    if needs_detach and view.receiver_pid and (order.requires_quorum or view.is_from_files):
        # After a new source is set, this receiver could be taken for one that connects to it.
        return _report_recovery(instance, "its WAL receiver has not exited yet")
    if replay.repair_replay(instance, view, out):
        return _report_recovery(instance)
    if not order.source and replay.has_unreadable_wal(instance, view):
        return _handle_damaged_wal(instance, view, out)
    is_loaded = view.conninfo == settings.build_primary_conninfo(instance)
    if not is_loaded:
        settings.write_settings(instance)
        settings.reload_settings(instance)
    elif view.receiver_pid and view.sender not in {"", state.source}:
        # A receiver that is idle between two timelines survives a reload, and keeps its connection.
        processes.terminate_child(instance, view.receiver_pid)
    problem = ""
    try:
        if view.slots != set(map(derive_standby_name, instance.peers)):
            sql.query(instance, sql.build_slot_script(instance.peers))
        if order.may_rebuild and view.sender == state.source == order.source:
            state.is_rewound, state.problem = False, ""
            instance.save_state()
            _copy_updates(instance, view)
        elif order.is_switchover and view.sender == state.source == order.source:
            with suppress(OperationError):  # the primary may be shutting down
                _copy_updates(instance, view)
        elif order.may_rebuild and view.is_end_known:
            if rebuild := _rejoin(instance, view):
                return _begin_rebuild(instance, rebuild, out)
            if state.source and order.missing_slots:  # it may count as synchronous before the next call
                with suppress(OperationError):
                    _copy_updates(instance, view)
        elif not order.may_rebuild and state.source != order.source and _can_follow(instance, view):
            _set_source(instance, order.source)
    except OperationError as error:
        problem = str(error)
    is_settled = is_loaded and view.is_end_known and view.sender in {"", order.source}
    return _report_position(instance, view, problem, is_settled=is_settled)


def _report_position(
    instance: Instance, view: StandbyView, problem: str = "", *, is_settled: bool
) -> ReplicaReport:
    order, state = instance.order, instance.state
    reported = ReplicaState.STREAMING if view.sender else ReplicaState.STANDBY
    report = ReplicaReport(
        state=reported if is_settled and not state.is_rewound else _report_recovery(instance).state,
        history=read_history(instance, view.timeline)[-BRANCHES_MAX:],
        position=view.position,
        replay_lag=max(0, view.position - view.replayed),
        is_detached=order.must_detach and is_settled and not state.is_rewound,
        conditions=replay.list_replay_conditions(instance, view),
        pending_restart=view.pending_restart,
        problem=problem,
    )
    return slots.add_standby_slots(report, instance)


def _copy_updates(instance: Instance, view: StandbyView) -> None:
    """Copy the primary's configuration, and its slots, which the other copies and tools need after a failover."""
    stamp = instance.work / "updated"
    if is_recent(stamp, UPDATE_S) and not slots.is_transfer_urgent(instance):
        return
    stamp.touch()
    # Another site's files and slots stay there. Its archive_command would write to its archive after a promotion here.
    updates = SourceUpdates("", ()) if instance.order.upstream else fetch_updates(instance)
    try:
        receive_config(instance, bytes.fromhex(updates.bundle_hex))
    finally:
        slots.transfer_slots(instance, updates.slots, view.replayed)
    if settings.write_settings(instance) or slots.hasten_synchronization(instance):
        settings.reload_settings(instance)


def _compare(instance: Instance, view: StandbyView, source: History, oldest_wal: int) -> Rejoin:
    end = view.replayed if view.is_wal_exhausted else view.position  # an incomplete record does not count
    own, newest = read_history(instance, view.timeline), read_newest_history(instance)
    return choose_rejoin(own, newest, view.replayed, end, primary=source, oldest_wal=oldest_wal)


def _can_follow(instance: Instance, view: StandbyView) -> bool:
    """Return whether the source, which may be about to be promoted, has all of this copy's WAL."""
    history = read_source_history(instance, view) if view.is_end_known else ()
    return bool(history) and _compare(instance, view, history, 0) is Rejoin.FOLLOW


def _rejoin(instance: Instance, view: StandbyView) -> ReplicaState | None:
    """Attach the standby to the primary if their histories allow it; otherwise return the rebuild that it needs."""
    source = observe_source(instance)
    is_archived = (
        view.position < source.oldest_wal
        # The file may be damaged, or its last record may continue in one that is missing.
        and not (_is_stuck(instance, view.position) and view.is_wal_exhausted)
        and restore_filter.has_archived_wal(instance, source.history, view.position)
    )
    step = _compare(instance, view, source.history, 0 if is_archived else source.oldest_wal)
    _set_source(instance, instance.order.source if step is Rejoin.FOLLOW else "")
    if step in {Rejoin.FOLLOW, Rejoin.WAIT}:
        return None
    can_rewind = step is Rejoin.REWIND and not instance.state.is_rewound and _await_free_connection(instance)
    return ReplicaState.REWINDING if can_rewind else ReplicaState.SEEDING


def _await_free_connection(instance: Instance) -> bool:
    """Return whether pg_rewind can connect to the primary. Raises OperationError while it is worth waiting.

    If the clients that fill the primary wait for this copy, they never leave. A seed needs no ordinary connection.
    """
    order, stamp = instance.order, instance.work / "rewind-refused"
    if sql.accepts_ordinary_connection(instance, order.source):
        stamp.unlink(missing_ok=True)
        return True
    update_file(stamp, f"{order.source} {order.term}")
    if is_recent(stamp, FULL_S):
        raise OperationError(
            Exit.GENERIC,
            f"{order.source} has no free connection for pg_rewind; end a session there, or this copy is seeded",
        )
    return False


def _set_source(instance: Instance, source: str) -> None:
    instance.state.source = source
    record_following(instance)
    if settings.write_settings(instance):
        settings.reload_settings(instance)


def _begin_rebuild(instance: Instance, kind: ReplicaState, out: TextIO) -> ReplicaReport:
    progress = instance.work / "progress"
    if not (instance.state.problem and is_recent(progress, RETRY_S)):
        observe_source(instance)
        processes.stop_worker(instance, "rebuild", out)
        progress.write_text(kind)
        update_file(instance.work / _REBUILD_SOURCE, instance.order.source)
        with processes.switch_to_root():
            server_process.forget_main_process(instance.env)  # the server's exit is not a failure
        processes.start_worker(instance, "rebuild", out, kind)
    return report_rebuild(instance)
