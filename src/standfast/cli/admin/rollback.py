"""standfast config rollback: activates an earlier version of cluster.conf under a new number."""

from functools import partial

from standfast.cli.admin.apply import follow_activation
from standfast.cli.admin.change import DRY_RUN
from standfast.cli.config.config import PROGRAM, fetch_active_version, parse_version, read_stored_version
from standfast.cli.config.plan import VERBOSE, StopError, activate_config
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation
from standfast.conf.edit.versions import set_config_version
from standfast.operations.config.archive import ConfigArchive
from standfast.operations.config.rollback import mark_as_rollback
from standfast.operations.daemon_client import DaemonRequestSender


@Command(
    f"{PROGRAM} rollback",
    Argument("[<version>]", "The version to restore (default: the one before the active one)"),
    DRY_RUN,
    YES,
    FORCE,
    JSON,
    VERBOSE,
    *WAIT_OPTIONS,
    description="A rollback is a change too, so a second one without a version undoes the first.",
)
def _roll_back(args: Invocation, archive: ConfigArchive, ask: DaemonRequestSender) -> int:
    version = _find_previous_version(archive, ask) if args.version is None else parse_version(args.version)
    document = read_stored_version(archive, version, needs_secrets=True)
    text = set_config_version(document, fetch_active_version(ask) + 1).text
    return activate_config(
        args,
        f"rollback to version {version}",
        text,
        mark_as_rollback(ask, version),
        partial(follow_activation, args, ()),
    )


def _find_previous_version(archive: ConfigArchive, ask: DaemonRequestSender) -> int:
    """Return the version before the active one. Raises StopError at a gap, where this node may have missed a change."""
    active = fetch_active_version(ask)
    previous = max(
        (stored_version for stored_version in archive.list_versions() if stored_version < active),
        default=None,
    )
    if previous is None:
        raise StopError(f"{PROGRAM}: this node has no version before {active}; see: {PROGRAM} history")
    if previous != active - 1:
        raise StopError(
            f"{PROGRAM}: this node has no version between {previous} and {active}, and may have missed a change; "
            f"preview it with: {PROGRAM} rollback {previous} --dry-run"
        )
    return previous
