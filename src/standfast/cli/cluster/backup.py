"""standfast cluster backup and restore: save the cluster's files, and install them on all nodes again."""

from pathlib import Path

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.operation import OPERATION_OPTIONS, run_operation
from standfast.cli.cluster.start_stop import WITHOUT
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation
from standfast.operations.cluster.backup import BackUpCluster, RestoreCluster


@Command(
    "standfast cluster backup",
    Argument("<file>", "The archive to create, such as shop.tar.gz"),
    DRY_RUN,
    YES,
    JSON,
    description="Saves this node's configuration, key, other files in /etc/cluster and permanent decisions, such as "
    "disabled services. The archive contains secrets and no application data.",
)
def back_up_cluster(args: Invocation) -> int:
    """Write a backup."""
    return run_operation(args, BackUpCluster(Path(args.file)))


@Command(
    "standfast cluster restore",
    Argument("<file>", 'An archive from "standfast cluster backup"'),
    WITHOUT,
    *OPERATION_OPTIONS,
    description='Installs a backup on all its nodes, which must be stopped or new. Then run "standfast cluster start".',
)
def restore_cluster(args: Invocation) -> int:
    """Restore a backup."""
    return run_operation(args, RestoreCluster(file=args.file, without=tuple(args.without or ())))
