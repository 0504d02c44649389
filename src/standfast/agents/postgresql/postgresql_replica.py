"""The postgresql-replica resource: one copy of a database with streaming replication.

The cluster chooses the primary and the synchronous standbys. Source: docs/dev/decisions/replicated-data.md.
"""

import signal
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TextIO

from msgspec import json, structs

from standfast.agents import contract
from standfast.agents.contract import Exit, OperationError, log_line, time_left_s
from standfast.agents.postgresql import (
    archive,
    config_monitor,
    config_snapshots,
    layout,
    leftovers,
    primary,
    processes,
    settings,
    shared_config,
    staging,
    stalls,
    standby,
    stopped_wal,
    upstream,
)
from standfast.agents.postgresql.conditions import (
    DROPPED_MARK,
    NOREAD_MARK,
    UNFENCED_MARK,
    add_service_conditions,
)
from standfast.agents.postgresql.full_disk import check_disk_room
from standfast.agents.postgresql.instance import Instance, switch_user, update_file
from standfast.agents.postgresql.left_recovery import describe_left_recovery, has_left_recovery
from standfast.agents.postgresql.liveness import check_liveness, is_suspension_observed
from standfast.agents.postgresql.observer_process import maintain_observer, stop_observer
from standfast.agents.postgresql.progress import ROUND_S, read_stall_timeout_s
from standfast.agents.postgresql.reachability import add_reachability
from standfast.agents.postgresql.supervision import supervise_action
from standfast.agents.postgresql.unlogged_data import add_unlogged_data
from standfast.agents.servers import server_process
from standfast.linux.waiting import wait_until
from standfast.resources.declaration import RELOAD_SERVER, RESTART_SERVER
from standfast.wire.replica_agent import REPORT_PREFIX, RESEED_COMMAND, ReplicaReport, ReplicaState

RECOVERY_WAIT_S = 2.0  # a longer recovery continues after the start, so that it does not delay a failover
QUICK_RECOVERY_BYTES = 16 * 2**20  # with more WAL to replay, the start does not wait for the recovery at all


def _build_operation(action: Callable[[Instance, TextIO], None]) -> contract.Operation:
    """Return an operation that runs `action` as the database's user."""

    def operate(env: Mapping[str, str], out: TextIO) -> None:
        try:
            instance = Instance(env)
        except OperationError:  # the user is unknown, though a server may have started while it was known
            if action is _stop:
                stop_observer(env)
                server_process.stop_server(env, out, number=signal.SIGINT, hurry=signal.SIGQUIT)
                return
            if action is _check_status and server_process.find_main_pid(env) is None:
                raise OperationError(Exit.NOT_RUNNING, "the copy is not started") from None
            raise

        def run_action() -> None:
            with _act_as_user(instance):
                action(instance, out)

        if (watch := _choose_watch(action, instance, out)) is None:
            run_action()
        else:
            supervise_action(run_action, _act_as_user(instance)(watch), ROUND_S)

    return operate


@contextmanager
def _act_as_user(instance: Instance) -> Iterator[None]:
    try:
        with switch_user(instance.account):
            yield
    except OSError as error:
        raise OperationError(Exit.GENERIC, f'{error} (as user "{instance.account.pw_name}")') from error


def _choose_watch(action: object, instance: Instance, out: TextIO) -> Callable[[], bool] | None:
    """Return the check that ends an action if the disk hangs, or None if the action's own timeout is enough."""
    if action is _check_status:
        return partial(stalls.check_pending_status, instance)
    if action is _replicate and instance.order.is_primary and not instance.order.is_switchover:
        return partial(_report_stall, instance, out)
    is_watched = action in (_start, _stop, _promote, _demote, _restart)
    return stalls.DiskWatch(instance).check_disk if is_watched else None


def _locate_start_marker(instance: Instance) -> Path:
    """Return the file that exists while the copy is started, with or without a server."""
    return contract.locate_resource_run_file(instance.env, "replicas")


def _validate(instance: Instance, _out: TextIO) -> None:
    instance.find_program("postgres")
    layout.check_data_directory(instance)


def _start(instance: Instance, out: TextIO) -> None:
    if not instance.order.node:
        raise OperationError(
            Exit.NOT_CONFIGURED,
            'it must be in a clone with replication, such as <clone primaries="1" replication="degrade">',
        )
    if stalls.is_disk_still_hung(instance):  # an election would wait for a start that hangs
        raise OperationError(Exit.GENERIC, f"a write to {instance.data} does not complete; check its disks")
    _validate(instance, out)
    _prepare_work_directory(instance)
    instance.load_state()
    if problem := standby.describe_unknown_data(instance):
        # The report has the problem for as long as it lasts. A warning would outlast the reseed, until the next stop.
        log_line(out, problem)
        if has_left_recovery(instance):  # clients could take its server for the primary
            processes.stop_server(instance, out, time_left_s(instance.env) / 2)
    elif not _is_server_recorded(instance) and not processes.is_worker_running(instance, "rebuild"):
        _restart_as_standby(instance, out)
    with processes.switch_to_root():
        contract.write_file_atomically(_locate_start_marker(instance), b"")
    if not standby.is_recovery_deferred(instance):
        maintain_observer(instance, out)


def _prepare_work_directory(instance: Instance) -> None:
    layout.create_work_directory(instance)
    staging.finish_move(instance)
    settings.write_password_file(instance)


def _is_server_recorded(instance: Instance) -> bool:
    """Return whether a server that the agent knows of is running, even if its files are gone."""
    with processes.switch_to_root():
        return server_process.find_main_pid(instance.env) is not None


def _reconfigure(instance: Instance, out: TextIO) -> None:
    """Move the health checks to a changed port. The other parameters that may have changed are read when needed."""
    maintain_observer(instance, out)


def _reload(instance: Instance, out: TextIO) -> None:
    """Make the server reread its files if they are valid.

    A primary publishes its files, and a secondary first fetches them. So once all copies are reloaded, a failover
    keeps the edit.
    """
    instance.load_state()
    if not instance.find_postmaster() or processes.is_worker_running(instance, "rebuild"):
        contract.warn(out, "the copy has no server yet, and reads the files when that starts")
        return
    if instance.is_standby() and not instance.state.upstream:
        _update_files(instance, out)
    if error := config_snapshots.check_settings(instance) or config_snapshots.check_access_files(instance):
        raise OperationError(Exit.GENERIC, f"the configuration is not valid: {error}")
    config_monitor.repair_access(instance)
    settings.signal_reload(instance)
    if not instance.is_standby():
        shared_config.publish_config(instance, loaded_at=time.time())


def _restart(instance: Instance, out: TextIO) -> None:
    instance.load_state()
    primary.restart_primary(instance, out)


def _update_files(instance: Instance, out: TextIO) -> None:
    """Install the primary's files on a secondary. Raises OperationError if they are not valid here."""
    source = instance.state.source
    if not (bundle := source and shared_config.fetch_bundle(instance, (source,))):
        contract.warn(out, "the copy cannot reach a primary, and gets its files once it streams")
        return
    shared_config.receive_config(instance, bundle)
    if refusal := shared_config.read_refusal(instance):
        raise OperationError(Exit.GENERIC, f"the primary's files are not valid on this node: {refusal}")


def _restart_as_standby(instance: Instance, out: TextIO, *, may_defer: bool = False) -> None:
    processes.retain_primary_wal(instance)
    processes.stop_server(instance, out, time_left_s(instance.env) / 2)
    instance.refresh_data_id()
    if instance.is_empty() or instance.state.is_rewound:
        return
    if may_defer and standby.defer_start(instance):
        return
    wait_s = 0 if stopped_wal.has_long_recovery(instance, QUICK_RECOVERY_BYTES) else RECOVERY_WAIT_S
    if not wait_s and instance.order.is_replaceable:  # its recovery would only delay the election
        standby.mark_deferred(instance)
        return
    processes.start_standby(instance, out)
    wait_until(
        lambda: (server := instance.find_postmaster()) is None or server.status != "starting",
        wait_s,
        processes.POLL_S,
    )
    with processes.switch_to_root():
        server_process.check_main_process_running(instance.env, "PostgreSQL")


def _stop(instance: Instance, out: TextIO) -> None:
    stop_observer(instance.env)
    for worker in ("rebuild", "archiver"):
        processes.stop_worker(instance, worker, out)
    if stalls.has_failed_to_write(instance):
        processes.kill_stalled_server(instance, out)
    if not stalls.is_disk_still_hung(instance, stalls.STOP_PROBE_S_MAX):
        _stop_in_order(instance, out)
    with processes.switch_to_root():
        _locate_start_marker(instance).unlink(missing_ok=True)


def _stop_in_order(instance: Instance, out: TextIO) -> None:
    with suppress(OSError):
        instance.load_state()
        (instance.work / processes.DEFERRED_MARK).unlink()
    with processes.switch_to_root():
        was_started = contract.locate_process_record(instance.env).exists()
    if was_started or instance.state.hba_file:  # a server that the cluster has never run is left alone
        processes.retain_primary_wal(instance)
        processes.stop_server(instance, out, time_left_s(instance.env) / 2)
    with suppress(OSError, OperationError):  # a failed disk must not fail the stop
        if was_started and instance.read_control_file().identity:
            update_file(instance.data / "standby.signal", "")
            instance.refresh_data_id()
        if instance.is_standby() or instance.is_empty():
            settings.locate_guard(instance).unlink(missing_ok=True)


def _check_status(instance: Instance, _out: TextIO) -> None:
    record = contract.locate_process_record(instance.env)
    with processes.switch_to_root():
        if not _locate_start_marker(instance).exists() and not record.exists():
            raise OperationError(Exit.NOT_RUNNING, "the copy is not started")
    stalls.check_progress(instance)
    instance.load_state()
    if is_suspension_observed(instance):  # `check_progress` fails it, counting from the first blocked login
        if not instance.is_standby():
            raise OperationError(Exit.RUNNING_PRIMARY, "PostgreSQL is the primary, and is suspended")
        return
    with processes.switch_to_root():
        try:
            server_process.check_main_process_running(
                instance.env, "PostgreSQL", read_stall_timeout_s(instance)
            )
        except OperationError:
            if record.exists() and not instance.state.is_rewound:
                raise
            return  # empty, or being rebuilt
    if has_left_recovery(instance):
        instance.load_state()  # a promotion may have begun since the state was read
        if has_left_recovery(instance):  # it must not be adopted as the primary
            raise OperationError(Exit.GENERIC, describe_left_recovery(instance))
    check_liveness(instance)
    if not instance.is_standby():
        check_disk_room(instance)
        raise OperationError(Exit.RUNNING_PRIMARY, "PostgreSQL is the primary")


def _promote(instance: Instance, out: TextIO) -> None:
    instance.load_state()
    if standby.is_start_deferred(instance):  # the switchover has found no other copy
        _restart_as_standby(instance, out)
    primary.promote(instance, out)


def _demote(instance: Instance, out: TextIO) -> None:
    if stalls.has_failed_to_write(instance):  # a stop follows
        raise OperationError(
            Exit.GENERIC, "PostgreSQL cannot shut down cleanly, because it is unable to write"
        )
    instance.load_state()
    # Even a standby is restarted, because it may be about to complete a promotion.
    if instance.find_postmaster() or _is_server_recorded(instance):
        _restart_as_standby(instance, out, may_defer=instance.order.is_switchover)
    elif not instance.is_empty() and not standby.is_start_deferred(instance):
        raise OperationError(Exit.NOT_RUNNING, "PostgreSQL is not running")


def _replicate(instance: Instance, out: TextIO) -> None:
    with processes.switch_to_root():
        if not _locate_start_marker(instance).exists():
            raise OperationError(Exit.NOT_RUNNING, "the copy is not started")
    findings = stalls.fetch_findings(instance)
    is_deferred = instance.order.is_replaceable and standby.is_recovery_deferred(instance)
    problem = "" if is_deferred else maintain_observer(instance, out, findings)
    report = stalls.report_stalled_writes(findings) or _follow_order(instance, out)
    report = stalls.add_stalled_replay(instance, report, findings)
    _print_report(structs.replace(report, problem=report.problem or problem), out)


def _report_stall(instance: Instance, out: TextIO) -> bool:
    """Print the report of a primary that cannot write. Return False if the copy is not such a primary."""
    if report := stalls.report_stalled_writes(stalls.fetch_findings(instance)):
        _print_report(report, out)
    return report is not None


def _print_report(report: ReplicaReport, out: TextIO) -> None:
    log_line(out, REPORT_PREFIX + json.encode(report).decode())


def _follow_order(instance: Instance, out: TextIO) -> ReplicaReport:
    choice = upstream.choose_source(instance)
    with suppress(OperationError, OSError):  # a worker that does not stop is still reported
        standby.end_outdated_rebuild(instance, out)
    is_rebuilding = processes.is_worker_running(instance, "rebuild")
    instance.load_state()  # afterwards, since the worker writes it
    try:
        _prepare_work_directory(instance)
        _publish_marks(instance)
        report = standby.report_rebuild(instance) if is_rebuilding else _converge(instance, choice, out)
    except (OperationError, OSError) as error:
        report = ReplicaReport(problem=str(error))
    report = add_reachability(instance, add_service_conditions(instance, report))
    report = upstream.add_upstream(report, choice)
    if not is_rebuilding:
        report = archive.maintain_archive(instance, report, out)
        leftovers.discard_outdated_stage(instance)
        if report.state in {ReplicaState.PRIMARY, ReplicaState.STREAMING}:
            processes.repair_summarizer(instance)
        report = add_unlogged_data(instance, report)
    if report.state not in {ReplicaState.EMPTY, ReplicaState.SEEDING}:
        report = structs.replace(
            report, identity=instance.read_control_file().identity, data_id=instance.state.data_id
        )
    elif RESEED_COMMAND in instance.state.problem and not instance.is_empty():  # that command names the data
        report = structs.replace(report, data_id=instance.state.data_id)
    return report


def _publish_marks(instance: Instance) -> None:
    """Pass those parts of the order to the observer that its health checks depend on."""
    order = instance.order
    marks = {
        DROPPED_MARK: order.is_dropped,
        NOREAD_MARK: order.refuses_reads,
        UNFENCED_MARK: order.requires_quorum,
    }
    for name, applies in marks.items():
        with suppress(OSError):  # a full disk must not hide the copy's position
            if applies:
                (instance.work / name).touch()
            else:
                (instance.work / name).unlink()


def _converge(instance: Instance, choice: upstream.Choice, out: TextIO) -> ReplicaReport:
    upstream.apply_choice(instance, choice)
    server = instance.find_postmaster()
    if not instance.state.data_id:
        instance.refresh_data_id()
    if server and not standby.describe_unknown_data(instance):
        with processes.switch_to_root():
            if not contract.locate_process_record(
                instance.env
            ).exists():  # a rebuild failed before it stopped the server
                server_process.record_main_process(instance.env, server.pid)
        config_monitor.repair_access(instance)
        if not instance.is_standby():
            return config_monitor.add_config_conditions(instance, primary.converge_primary(instance))
    return config_monitor.add_config_conditions(instance, standby.converge_standby(instance, out))


main = contract.build_agent_entry_point(
    "postgresql-replica",
    *map(_build_operation, (_start, _stop, _check_status, _validate)),
    promote=_build_operation(_promote),
    demote=_build_operation(_demote),
    replicate=_build_operation(_replicate),
    reconfig=_build_operation(_reconfigure),
    **{RELOAD_SERVER: _build_operation(_reload), RESTART_SERVER: _build_operation(_restart)},
)


if __name__ == "__main__":
    contract.run(main)
