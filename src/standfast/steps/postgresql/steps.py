"""Runs the node steps with which a PostgreSQL server becomes a replicated clone."""

from pathlib import Path
from typing import assert_never

from msgspec.structs import replace

from standfast.steps.postgresql import handover as postgresql_handover
from standfast.steps.postgresql.account import build_refusal
from standfast.steps.postgresql.new_server import plan_server
from standfast.steps.postgresql.patroni import Patroni
from standfast.steps.postgresql.replication import inspect_setup
from standfast.steps.postgresql.repmgr import require_no_repmgrd
from standfast.steps.postgresql.server import inspect_server, is_installed_by_root, list_postmasters
from standfast.steps.postgresql.target import check_target
from standfast.wire.steps.node_steps import StepResult
from standfast.wire.steps.postgresql_steps import (
    CheckPostgresqlTarget,
    InspectPostgresql,
    PostgresqlServer,
    ReleaseAction,
    ReleasePostgresql,
)


def run_step(
    step: InspectPostgresql | CheckPostgresqlTarget | ReleasePostgresql,
    state_dir: Path,
) -> StepResult:
    """Run one step. Raises StandfastError and OSError."""
    if isinstance(step, InspectPostgresql):
        return StepResult(
            postgresql=plan_server(step) if step.is_new else _select_server(step.directory, state_dir)
        )
    if isinstance(step, CheckPostgresqlTarget):
        detached = postgresql_handover.find_detached_standby(state_dir, step.server)
        setup, is_unused = check_target(step.server, detached)
        return StepResult(changed=is_unused, postgresql=replace(step.server, setup=setup))
    match step.action:
        case ReleaseAction.PREPARE_PRIMARY | ReleaseAction.PREPARE_STANDBY:
            is_primary = step.action is ReleaseAction.PREPARE_PRIMARY
            postgresql_handover.prepare_server(state_dir, step.server, is_primary=is_primary)
        case ReleaseAction.PRIMARY | ReleaseAction.STANDBY:
            is_primary = step.action is ReleaseAction.PRIMARY
            postgresql_handover.release_server(state_dir, step.server, is_primary=is_primary)
        case ReleaseAction.UNDO:
            postgresql_handover.restore_server(state_dir, step.server.directory)
        case ReleaseAction.COMMIT:
            postgresql_handover.delete_record(state_dir, step.server.directory)
        case _:
            assert_never(step.action)
    return StepResult(changed=True)


def _select_server(directory: str, state_dir: Path) -> PostgresqlServer:
    """Describe the server in `directory`, or the only one. Any user can start a program, so it must be root's."""
    running = {postmaster.data: postmaster for postmaster in list_postmasters()}
    stopped = {
        Path(server.directory): server for server in postgresql_handover.list_interrupted_servers(state_dir)
    }
    if directory:
        candidates = {Path(directory).resolve()} & {*running, *stopped}
    else:
        candidates = {
            *stopped,
            *(data for data, postmaster in running.items() if is_installed_by_root(postmaster.program)),
        }
    if not candidates and running and not directory:
        found = (
            f'{data}: {postmaster.program}, run by "{postmaster.account.name}"'
            for data, postmaster in running.items()
        )
        raise build_refusal(
            "these servers run programs that root did not install; to adopt one, add --data:", *found
        )
    if not candidates:
        raise build_refusal(
            f"no PostgreSQL server is running{directory and f' in {directory}'}; start it first"
        )
    if len(candidates) > 1:
        names = ", ".join(sorted(map(str, candidates)))
        raise build_refusal(f"several servers are running; choose one with --data: {names}")
    (data,) = candidates
    if data in running:
        # First, because Patroni's standby cluster would otherwise be refused as a mere standby.
        patroni = Patroni(data, running[data].account)
        patroni.inspect()
        require_no_repmgrd(data, running[data].account)
        return replace(inspect_server(running[data]), setup=inspect_setup(running[data], patroni))
    warning = "an interrupted adoption has stopped the server; this command resumes it"
    return replace(stopped[data], warnings=(warning, *stopped[data].warnings))
