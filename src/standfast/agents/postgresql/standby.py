"""Makes a copy follow its source, and decides when it must be rewound or seeded."""

import time
from typing import TextIO

from standfast.agents.contract import OperationError
from standfast.agents.postgresql import processes, settings, sql
from standfast.agents.postgresql.instance import Condition, Instance, read_text
from standfast.agents.postgresql.observation import (
    StandbyView,
    observe_source,
    observe_standby,
    read_history,
    read_history_if_ahead,
)
from standfast.agents.postgresql.shared_config import poll_config
from standfast.agents.postgresql.timelines import Rejoin, choose_rejoin, parse_history
from standfast.agents.servers import server_process
from standfast.wire.replica_agent import BRANCHES_MAX, ReplicaReport, ReplicaState

RETRY_S = 15.0  # pause after a failed seed


def describe_unknown_data(instance: Instance) -> str:
    """Return why the data directory must be left alone, or "" if it is empty or may hold the cluster's database."""
    identity, wanted = instance.read_control_file().identity, instance.order.identity
    remedy = "move it away, or run: standfast replica reseed"
    if identity and wanted and identity != wanted:
        return f"{instance.data} holds another database (system identifier {identity}); {remedy}"
    if not identity and not instance.is_empty():
        return f"{instance.data} is neither empty nor a PostgreSQL data directory; {remedy}"
    return ""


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
    if problem := describe_unknown_data(instance):
        return ReplicaReport(problem=problem)
    if server is None:
        return _converge_stopped(instance, out)
    if server.status == "starting":
        # It may need WAL from the primary before it accepts connections.
        is_safe = state.condition is Condition.REWOUND or order.source == state.timeline_writer
        _set_source(instance, order.source if is_safe else "")
        return _report_recovery(instance)
    return _converge_running(instance, out)


def _report_recovery(instance: Instance) -> ReplicaReport:
    is_intact = instance.state.condition is Condition.INTACT
    return ReplicaReport(state=ReplicaState.RECOVERING if is_intact else ReplicaState.REWINDING)


def _converge_stopped(instance: Instance, out: TextIO) -> ReplicaReport:
    order, state = instance.order, instance.state
    with processes.switch_to_root():
        has_crashed = server_process.has_main_process_ended(instance.env)
    if has_crashed and state.condition is Condition.INTACT:
        return ReplicaReport(problem="PostgreSQL is not running")
    if has_crashed or state.condition is Condition.DAMAGED or instance.is_empty():
        if order.may_rebuild:
            return _begin_rebuild(instance, ReplicaState.SEEDING, out)
        return ReplicaReport(state=ReplicaState.EMPTY, problem=state.problem)
    processes.stop_worker(instance, "rebuild", out)
    processes.start_standby(instance, out, order.source if state.condition is Condition.REWOUND else "")
    return _report_recovery(instance)


def _converge_running(instance: Instance, out: TextIO) -> ReplicaReport:
    order, state = instance.order, instance.state
    if state.source != order.source or (order.may_rebuild and not state.uses_slot):
        _set_source(instance, "")
    view = observe_standby(instance)
    is_loaded = view.conninfo == settings.build_primary_conninfo(instance)
    if not is_loaded:
        settings.write_settings(instance)
        settings.reload_settings(instance)
    problem = ""
    try:
        if view.has_slots and not order.is_primary:
            sql.run_sql(instance, sql.build_slot_script(()))
        if order.may_rebuild and view.sender == state.source == order.source:
            state.condition, state.problem = Condition.INTACT, ""
            state.timeline = max(state.timeline, view.timeline)
            instance.save_state()
            poll_config(instance)
        elif order.may_rebuild and view.is_end_known and (rebuild := _rejoin(instance, view)):
            return _begin_rebuild(instance, rebuild, out)
        elif not order.may_rebuild and state.source != order.source and _can_catch_up(instance, view):
            _set_source(instance, order.source)
    except OperationError as error:
        problem = str(error)
    is_settled = is_loaded and view.is_end_known and view.sender in {"", order.source}
    reported = ReplicaState.STREAMING if view.sender else ReplicaState.STANDBY
    return ReplicaReport(
        state=reported
        if is_settled and state.condition is Condition.INTACT
        else _report_recovery(instance).state,
        history=read_history(instance, view.timeline)[-BRANCHES_MAX:],
        position=view.position,
        replay_lag=max(0, view.position - view.replayed),
        pending_restart=view.pending_restart,
        problem=problem,
    )


def _can_catch_up(instance: Instance, view: StandbyView) -> bool:
    """Return whether the source is a standby whose WAL continues this copy's."""
    history = read_history_if_ahead(instance, view.position) if view.is_end_known else ()
    own = read_history(instance, view.timeline)
    return bool(history) and choose_rejoin(own, view.replayed, view.position, history, 0) is Rejoin.FOLLOW


def _rejoin(instance: Instance, view: StandbyView) -> ReplicaState | None:
    """Attach the standby to the primary if their histories allow it; otherwise return the rebuild that it needs."""
    order, state = instance.order, instance.state
    source = observe_source(instance)
    if view.timeline == source.timeline == state.timeline and state.timeline_writer != order.source:
        return ReplicaState.SEEDING  # two promotions have chosen the same timeline number
    end = view.replayed if view.is_wal_exhausted else view.position  # an incomplete record does not count
    history = parse_history(source.timeline, source.history_file)
    step = choose_rejoin(
        read_history(instance, view.timeline), view.replayed, end, history, source.oldest_wal
    )
    if step is Rejoin.FOLLOW:
        state.timeline, state.timeline_writer = source.timeline, order.source
    _set_source(instance, order.source if step is Rejoin.FOLLOW else "")
    if step in {Rejoin.FOLLOW, Rejoin.WAIT}:
        return None
    can_rewind = step is Rejoin.REWIND and state.condition is Condition.INTACT
    return ReplicaState.REWINDING if can_rewind else ReplicaState.SEEDING


def _set_source(instance: Instance, source: str) -> None:
    instance.state.source, instance.state.uses_slot = source, instance.order.may_rebuild
    if settings.write_settings(instance):
        settings.reload_settings(instance)


def _begin_rebuild(instance: Instance, kind: ReplicaState, out: TextIO) -> ReplicaReport:
    progress = instance.work / "progress"
    has_failed = bool(instance.state.problem) and progress.exists()
    if not (has_failed and 0 <= time.time() - progress.stat().st_mtime < RETRY_S):
        observe_source(instance)
        processes.stop_worker(instance, "rebuild", out)
        progress.write_text(kind)
        with processes.switch_to_root():
            server_process.forget_main_process(instance.env)  # the server's exit is not a failure
        processes.start_worker(instance, "rebuild", out, kind)
    return report_rebuild(instance)
