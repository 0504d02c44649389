"""Promotes a copy, and maintains a primary's synchronous setting, slots and barrier."""

import fcntl
import os
import signal
import subprocess
from contextlib import suppress
from functools import partial
from typing import TextIO

from msgspec.structs import replace

from standfast.agents.contract import Exit, OperationError, retry_generic_errors, time_left_s
from standfast.agents.postgresql import archive, settings, slots, sql
from standfast.agents.postgresql.history_files import restore_history_file
from standfast.agents.postgresql.instance import Instance, is_recent, read_text, update_file
from standfast.agents.postgresql.left_recovery import has_left_recovery
from standfast.agents.postgresql.lowered_limits import (
    apply_lowered_limits,
    launch_primary,
    list_needed_limits,
)
from standfast.agents.postgresql.observation import (
    BUNDLE,
    PrimaryView,
    Sender,
    StandbyView,
    locate_history_file,
    observe_primary,
    read_history,
    read_newest_history,
)
from standfast.agents.postgresql.processes import (
    POLL_S,
    is_worker_running,
    repair_summarizer,
    signal_children,
    start_standby,
    stop_server,
)
from standfast.agents.postgresql.replay import finish_replay
from standfast.agents.postgresql.shared_config import publish_config
from standfast.agents.postgresql.stalls import PromotionWatch, end_stalled_senders, track_blocking_standbys
from standfast.agents.postgresql.standby_files import inspect_standby
from standfast.agents.postgresql.start_fallback import start_with_fallback
from standfast.agents.postgresql.subscriptions import protect_subscriptions
from standfast.agents.postgresql.timelines import ORIGIN_COMMENT
from standfast.agents.postgresql.upstream import skip_timelines
from standfast.linux.waiting import poll, wait_until
from standfast.wire.postgresql_names import derive_standby_name
from standfast.wire.replica_agent import (
    BRANCHES_MAX,
    ConditionKind,
    ReplicaCondition,
    ReplicaReport,
    ReplicaState,
    StandbyLink,
)

RELOAD_S_MAX = 20.0
FOREIGN_S = 120.0  # how long a foreign receiver is expected to reconnect after it was disconnected
WAKE_S = 0.1  # interval for waking the WAL summarizer during a promotion

_SESSION_TITLE = r".* (\[local|\S+\([0-9]+)"  # the user and the database, then the client's address

# Files with the output of a checkpoint that runs in the background.
_BARRIER_CHECKPOINT = "checkpoint"
_SWITCHOVER_CHECKPOINT = "switchover-checkpoint"


def promote(instance: Instance, out: TextIO) -> None:
    """Put the order's synchronous setting and the slots into effect, then make the server writable."""
    order, state = instance.order, instance.state
    identity = instance.read_control_file().identity
    if not order.is_primary:
        raise OperationError(Exit.GENERIC, "the cluster has not recorded this copy as the primary")
    if (
        state.is_rewound
        or not identity
        or identity != order.identity
        or is_worker_running(instance, "rebuild")
        or has_left_recovery(instance)
    ):
        raise OperationError(Exit.GENERIC, f"{instance.data} is not an intact copy of the cluster's database")
    if was_standby := instance.is_standby():
        view = _prepare_timeline(instance, finish_replay(instance, out), out)
        state.source = ""
        _reset_checkpoint(instance)
        _apply_standby_names(instance)
        if view.is_from_files:
            _signal_promotion(instance)
        else:
            _request_promotion(instance)
        state.loaded_standby_names, state.skips_timelines = state.standby_names, False
        instance.save_state()
    _await_end_of_recovery(instance, out)
    _restore_parent_history(instance)
    if was_standby:
        apply_lowered_limits(instance, out)
    retry_generic_errors(lambda: sql.update_roles(instance, RELOAD_S_MAX), RELOAD_S_MAX, POLL_S)
    if not (instance.data / BUNDLE).exists():  # the first seed needs it
        with suppress(OperationError, OSError):  # `replicate` tries again and reports the problem
            publish_config(instance, observe_primary(instance).loaded_at)


def restart_primary(instance: Instance, out: TextIO) -> None:
    """Restart the server as the primary, with its synchronous setting.

    Unlike a start as a standby, this keeps the rows of unlogged tables, and unlike a switchover, every slot.
    """
    if not instance.order.is_primary or instance.is_standby() or instance.find_postmaster() is None:
        raise OperationError(Exit.GENERIC, "this copy is not the running primary")
    with suppress(OperationError):  # clients are served meanwhile, and the shutdown then has little to write
        sql.run_sql(instance, "checkpoint", limit_s=time_left_s(instance.env) / 3)
    stop_server(instance, out, time_left_s(instance.env) / 2)
    start_with_fallback(instance, out, lambda: launch_primary(instance, out, list_needed_limits(instance)))


def _request_promotion(instance: Instance) -> None:
    """Promote the server once it has loaded the synchronous setting."""
    query = partial(sql.query, instance, limit_s=RELOAD_S_MAX)
    # Slots that cannot be created, as when other tools use them all, must not prevent the promotion.
    with suppress(OperationError):
        query(sql.build_slot_script(instance.peers))
    is_loaded = f"current_setting('synchronous_standby_names') = '{instance.state.standby_names}'"
    request = f"select case when not {is_loaded} then false when pg_is_in_recovery() then pg_promote(false) else true end"
    if not wait_until(lambda: query(slots.END_SYNCHRONIZATION, request).endswith("t"), RELOAD_S_MAX, POLL_S):
        raise OperationError(
            Exit.GENERIC, f"the server does not reload its settings; check {instance.config}"
        )


def _signal_promotion(instance: Instance) -> None:
    """Promote a server that answers no query, as pg_ctl does. Until it has reloaded, its setting blocks every commit."""
    if (server := instance.find_postmaster()) is None:
        raise OperationError(Exit.NOT_RUNNING, "PostgreSQL is not running")
    signal_children(instance, _SESSION_TITLE, signal.SIGTERM)  # any of them may block the replay
    (instance.data / "promote").touch(0o600)
    os.kill(server.pid, signal.SIGUSR1)


def _await_end_of_recovery(instance: Instance, out: TextIO) -> None:
    """Wait until the server is writable or has exited. It removes standby.signal earlier than that."""

    def has_ended() -> bool:
        server = instance.find_postmaster()
        return server is None or (server.status == "ready" and instance.read_control_file().is_in_production)

    watch = PromotionWatch(instance, out)
    for _ in poll(time_left_s(instance.env), 0):
        if wait_until(has_ended, WAKE_S, POLL_S):
            return
        watch.check_progress()
        # With an archive, the server waits for the summarizer, which sleeps for up to 30 s.
        signal_children(instance, "walsummarizer", signal.SIGHUP)
    raise OperationError(Exit.GENERIC, "the server has not finished its recovery")


def _prepare_timeline(instance: Instance, view: StandbyView, out: TextIO) -> StandbyView:
    """Make the next timeline a child of the standby's last one, with an origin of its own. Return its final state."""

    def read_final_view() -> StandbyView:
        if not (current := inspect_standby(instance)).is_end_known:
            raise OperationError(Exit.GENERIC, "the server has not finished its recovery")
        return current

    if not view.is_end_known:
        view = retry_generic_errors(read_final_view, RELOAD_S_MAX, POLL_S)
    timeline = view.timeline
    if (newest := int(read_newest_history(instance)[-1].name)) > timeline:
        # The server would name that timeline as the parent, although it has none of its WAL.
        stop_server(instance, out, time_left_s(instance.env) / 2)
        for unreached in range(newest, timeline, -1):
            locate_history_file(instance, unreached).unlink(missing_ok=True)
        start_standby(instance, out)
        view = retry_generic_errors(read_final_view, time_left_s(instance.env), POLL_S)
    repair_summarizer(instance, timeline)
    archive.prepare_promotion(instance, timeline, view.position if view.is_from_files else view.replayed, out)
    skip_timelines(instance, timeline)
    # The server begins the new history file with a copy of this one, including its comments.
    parent = locate_history_file(instance, timeline)
    instance.state.promotion_origin = origin = os.urandom(8).hex()
    instance.save_state()
    update_file(parent, f"{read_text(parent)}{ORIGIN_COMMENT}{origin}\n")
    return view


def _restore_parent_history(instance: Instance) -> None:
    """Undo the edit of `_prepare_timeline` once the server has copied it, so that no standby or archive receives it."""
    with suppress(OSError):
        if not instance.is_standby():
            for parent in read_newest_history(instance)[-2:-1]:
                restore_history_file(locate_history_file(instance, int(parent.name)))


def converge_primary(instance: Instance) -> ReplicaReport:
    """Take a step towards the order, and report. An order for a standby changes nothing."""
    order, state = instance.order, instance.state
    view = observe_primary(instance)
    problem = drift = _describe_drift(instance, view)
    has_passed = False
    if drift:
        _reset_checkpoint(instance)
    else:
        state.loaded_standby_names = view.standby_names
    if order.is_primary and not (drift and order.is_relied_on):
        wanted = settings.format_standby_names(order.wait_for, order.wait_count)
        if view.standby_names == state.standby_names == wanted:
            has_passed = not drift and _pass_barrier(instance, view)
        else:
            _apply_standby_names(instance)
        problem = _maintain_server(instance, view) or drift
    instance.save_state()
    delays = {sender.name: sender.lag_s for sender in view.senders if sender.has_slot}
    report = ReplicaReport(
        state=ReplicaState.PRIMARY,
        history=read_history(instance, view.timeline)[-BRANCHES_MAX:],
        position=view.position,
        links=tuple(
            StandbyLink(node, max(0, view.position - flushed), delays[derive_standby_name(node)])
            for node, flushed in _map_flushed(instance, view).items()
        ),
        has_passed_barrier=has_passed,
        has_drifted=bool(drift),
        is_preparing=not _prepare_switchover(instance),
        pending_restart=view.pending_restart,
        problem=problem,
        conditions=_track_async_commits(instance, view),
    )
    return slots.add_primary_slots(report, instance, view.all_slots)


def _track_async_commits(instance: Instance, view: PrimaryView) -> tuple[ReplicaCondition, ...]:
    """Protect new subscriptions, and return a notice of the commits that do not wait for the synchronous standbys."""
    if not view.standby_names:
        return ()
    condition = protect_subscriptions(instance) if view.has_async_subscriptions else None
    if not view.async_defaults:
        return (condition,) if condition else ()
    defaults = ", ".join(view.async_defaults)
    if condition:  # a report has only one condition of a kind
        return (replace(condition, text=f"{condition.text}, and for {defaults}"),)
    condition = ReplicaCondition(
        kind=ConditionKind.ASYNC_COMMITS,
        text=f"synchronous_commit is lowered for {defaults}",
        remedy="to protect these writes, reset it with ALTER DATABASE or ALTER ROLE",
        is_advisory=True,
    )
    return (condition,)


def _prepare_switchover(instance: Instance) -> bool:
    """Write the dirty buffers before a planned demotion locks the clients out. Return whether nothing is left to do."""
    if instance.order.is_switchover:
        return _complete_checkpoint(instance, _SWITCHOVER_CHECKPOINT)
    (instance.work / _SWITCHOVER_CHECKPOINT).unlink(missing_ok=True)
    return True


def _map_flushed(instance: Instance, view: PrimaryView) -> dict[str, int]:
    """Return the flushed position of each node that streams through its own slot."""
    nodes = {derive_standby_name(node): node for node in instance.peers}
    return {
        nodes[sender.name]: sender.flushed
        for sender in view.senders
        if sender.is_link and sender.name in nodes
    }


def _list_foreign_senders(instance: Instance, view: PrimaryView) -> set[int]:
    """Return the senders that can release commits, but do not serve a standby's role and slot."""

    def select_pids(senders: tuple[Sender, ...]) -> set[int]:
        return {
            sender.pid
            for sender in senders
            if sender.is_synchronous and not (sender.has_role and sender.has_slot)
        }

    pids = select_pids(view.senders)
    # A standby's own sender releases its slot just before it exits.
    return pids and pids & select_pids(observe_primary(instance).senders)


def _has_foreign_receiver(instance: Instance, view: PrimaryView) -> bool:
    """Return whether a foreign receiver is connected, or could reconnect to a primary that nobody fences."""
    stamp = instance.work / "foreign-receiver"
    if not _list_foreign_senders(instance, view):
        return instance.order.requires_quorum and is_recent(stamp, FOREIGN_S)
    with suppress(OSError):
        stamp.touch()
    return True


def _describe_drift(instance: Instance, view: PrimaryView) -> str:
    """Return why commits may be acknowledged without the standbys that the agent has named, or ""."""
    if view.standby_names not in {instance.state.standby_names, instance.state.loaded_standby_names}:
        return f'synchronous_standby_names was changed to "{view.standby_names}" outside the cluster'
    if view.standby_names and view.synchronous_commit not in {"on", "remote_apply"}:
        return f"synchronous_commit is {view.synchronous_commit}; set it to on"
    return "a foreign receiver uses the name of a standby" if _has_foreign_receiver(instance, view) else ""


def _apply_standby_names(instance: Instance) -> None:
    state = instance.state
    state.standby_names = settings.format_standby_names(instance.order.wait_for, instance.order.wait_count)
    state.barrier = None
    if not state.standby_names:
        _reset_checkpoint(instance)
    settings.write_settings(instance)
    settings.reload_settings(instance)


def _maintain_server(instance: Instance, view: PrimaryView) -> str:
    """Repair the slots, files and grants, disconnect stalled and foreign synchronous receivers, and return any problem."""
    peers = instance.peers
    end_stalled_senders(instance, view)
    track_blocking_standbys(instance, view)
    try:
        for pid in _list_foreign_senders(instance, view):
            sql.query(instance, f"select pg_terminate_backend({pid})")
        if view.slots != set(map(derive_standby_name, peers)):
            sql.query(instance, sql.build_slot_script(peers))
        if settings.write_settings(instance):
            settings.reload_settings(instance)
        publish_config(instance, view.loaded_at)
        if not view.has_grants:
            sql.update_roles(instance)
    except (OperationError, OSError) as error:
        return str(error)
    return ""


def _pass_barrier(instance: Instance, view: PrimaryView) -> bool:
    """Return whether enough standbys have everything that was acknowledged under an earlier setting."""
    order, state = instance.order, instance.state
    if not order.wait_count:
        return True
    names = set(map(derive_standby_name, order.wait_for))
    if any(sender.is_synchronous and sender.name not in names for sender in view.senders):
        return False  # that sender has not reloaded, and still releases commits
    # Commits only wait once the checkpointer has reloaded, whatever pg_stat_replication shows.
    if not _complete_checkpoint(instance, _BARRIER_CHECKPOINT):
        return False
    if state.barrier is None or state.barrier[:2] != (order.term, order.revision):
        view = observe_primary(instance)
        state.barrier = order.term, order.revision, view.position
    flushed = _map_flushed(instance, view)
    return sum(flushed.get(node, 0) >= state.barrier[2] for node in order.wait_for) >= order.wait_count


def _reset_checkpoint(instance: Instance) -> None:
    instance.state.barrier = None
    (instance.work / _BARRIER_CHECKPOINT).unlink(missing_ok=True)


def _complete_checkpoint(instance: Instance, name: str) -> bool:
    """Return whether a checkpoint has completed since the file `name` was removed; if not, request one."""
    result = instance.work / name
    if read_text(result):
        return True
    with result.open("ab") as output, suppress(BlockingIOError):
        fcntl.flock(output, fcntl.LOCK_EX | fcntl.LOCK_NB)  # psql inherits the lock
        psql = sql.build_psql_command(instance, sql.build_local_conninfo(instance))
        instance.spawn((*psql, "-c", "checkpoint; select 'done'"), output, subprocess.DEVNULL, detach=True)
    return False
