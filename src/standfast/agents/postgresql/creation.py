"""Prepares the first data of a new database, for `standfast replica create`.

No action of the agent leads here, so an unmounted disk never becomes an empty primary. Source: initdb(1).
"""

import re

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql import offline_server, recovery, staging, wal_spool
from standfast.agents.postgresql.access_rules import HBA, IDENT
from standfast.agents.postgresql.declared_data import mark_data
from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.offline_server import STAGE
from standfast.agents.postgresql.site_config import isolate_archive
from standfast.wire.postgresql_formats import describe_unsupported_version
from standfast.wire.steps.replacements import DataFacts, ReplaceData

_INITDB_DEFAULTS = ("--data-checksums", "--locale=C.UTF-8", "--auth-local=peer", "--auth-host=scram-sha-256")
# It would otherwise consume, or drop, the original's slots on their publishers.
_DETACH_SUBSCRIPTIONS = "update pg_catalog.pg_subscription set subenabled = false, subslotname = null\n"


def prepare_data(instance: Instance, step: ReplaceData) -> DataFacts:
    """Put an empty database, or the clone of a backup, into a stage. Raises OperationError."""
    staged = _clone_backup(instance, step) if step.recovery.command else _run_initdb(instance, step)
    if problem := describe_unsupported_version(
        staged.read_version(), staged.read_control_file().format_version
    ):
        raise OperationError(Exit.NOT_INSTALLED, problem)
    offline_server.run_single_user(staged, {"exit_on_error": "on"}, statements=_DETACH_SUBSCRIPTIONS)
    wal_spool.forget_pending(staged)
    if not staged.config.is_relative_to(staged.data):  # nothing reads these
        for name in ("postgresql.conf", HBA, IDENT):
            (staged.data / name).unlink(missing_ok=True)
    mark_data(staged, step.token)
    return DataFacts(identity=staged.read_control_file().identity)


def delete_data(instance: Instance, token: str) -> None:
    """Delete the live data if `prepare_data` has made them with this token, and no server runs on them."""
    staging.finish_move(instance)
    if token and instance.read_control_file().identity.endswith(f"/{token}"):
        staging.discard_stage(instance, STAGE)
        staging.set_aside(instance, STAGE)
        staging.discard_stage(instance, STAGE)


def _run_initdb(instance: Instance, step: ReplaceData) -> Instance:
    staging.discard_stage(instance, STAGE)
    staged = instance.relocate(staging.create_stage(instance, STAGE))
    fixed = (
        "--no-sync",
        "--no-instructions",
        f"--username={instance.account.pw_name}",
        f"--pgdata={staged.data}",
    )
    words = (instance.find_program("initdb"), *_INITDB_DEFAULTS, *step.initdb_options, *fixed)
    status, output = offline_server.run_logged(instance, words)
    if status or not staged.read_control_file().identity:
        cause = next(
            iter(re.findall(r"(?m)^\S*initdb: (?:error: )?(.*)", output)), "it has created no database"
        )
        raise OperationError(Exit.GENERIC, f"initdb failed: {cause}; check --initdb")
    return staged


def _clone_backup(instance: Instance, step: ReplaceData) -> Instance:
    staged = recovery.restore_foreign_backup(instance, step)
    isolate_archive(staged)
    return staged
