"""standfast cluster import pacemaker --takeover: replaces a running Pacemaker while its resources keep running."""

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.operation import ACCESS_OPTIONS, run_operation
from standfast.cli.services.wait import TIMEOUT
from standfast.command_line.declaration import YES, Invocation, Option, UsageError
from standfast.operations.takeover.revert import RevertTakeover
from standfast.operations.takeover.take_over import TakeOverCluster

OPTIONS = (
    Option(
        "--takeover", "Replace the running Pacemaker while its resources keep running, or resume doing so"
    ),
    Option("--revert", "Hand the cluster back to Pacemaker after a complete or partial takeover"),
    DRY_RUN,
    YES,
    TIMEOUT,
    *ACCESS_OPTIONS,
)


def is_requested(args: Invocation) -> bool:
    """Return True for --takeover or --revert. Raises UsageError if the other options do not fit."""
    if not (args.takeover or args.revert):
        if args.dry_run or args.yes or args.ssh_user or args.pair:
            raise UsageError("--dry-run, --yes, --ssh-user and --pair need --takeover or --revert")
        return False
    if args.takeover and args.revert:
        raise UsageError("--takeover cannot be combined with --revert")
    if any(args.values.get(key) for key in ("cib", "corosync", "output", "force", "compare")):
        raise UsageError(
            "--takeover and --revert work on the running cluster; omit files, --force and --compare"
        )
    return True


def run(args: Invocation) -> int:
    """Take the local Pacemaker cluster over or hand it back, and return the exit status."""
    return run_operation(args, TakeOverCluster() if args.takeover else RevertTakeover())
