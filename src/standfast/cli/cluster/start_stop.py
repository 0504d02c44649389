"""standfast cluster start, stop and destroy: act on all nodes together."""

from standfast.cli.cluster.operation import OPERATION_OPTIONS, run_operation
from standfast.cli.services.operation_runner import FORCE
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.operations.cluster.destroy import DestroyCluster
from standfast.operations.cluster.single_nodes import StartNodes, StopNodes
from standfast.operations.cluster.start_stop import StartCluster, StopCluster

WITHOUT = Option("--without <node>...", "Leave out a node that is down")


@Command(
    "standfast cluster start",
    Argument("[<node>...]", "Start only these nodes"),
    WITHOUT,
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    description="Starts all nodes at the same time and waits until they have joined.",
)
def start_cluster(args: Invocation) -> int:
    """Start all nodes, or the named ones."""
    if nodes := _read_nodes(args):
        return run_operation(args, StartNodes(nodes, may_fence=bool(args.yes or args.dry_run)))
    return run_operation(args, StartCluster(without=tuple(args.without or ())))


@Command(
    "standfast cluster stop",
    Argument("[<node>...]", "Stop only these nodes, after moving their services"),
    WITHOUT,
    *OPERATION_OPTIONS,
    FORCE,
    Option("--wait", "Wait until all nodes have stopped (the default)"),
    description="Stops all services in dependency order without moving any, and then all nodes. In maintenance mode, "
    "the services keep running. The nodes still start at boot.",
)
def stop_cluster(args: Invocation) -> int:
    """Stop all services and nodes, or the named nodes."""
    if nodes := _read_nodes(args):
        return run_operation(args, StopNodes(nodes))
    return run_operation(args, StopCluster(without=tuple(args.without or ())))


@Command(
    "standfast cluster destroy",
    WITHOUT,
    *OPERATION_OPTIONS,
    FORCE,
    description="Stops all services and nodes, deletes the configuration and key on every node, and disables it at boot. "
    "Service data is kept. Copies of the configuration, with its passwords, remain in /etc/cluster/cluster.conf.old and "
    '/var/lib/standfast/former-cluster. To be able to restore the cluster, first run "standfast cluster backup".',
)
def destroy_cluster(args: Invocation) -> int:
    """Stop the cluster, and remove it from all nodes."""
    return run_operation(args, DestroyCluster(without=tuple(args.without or ())))


def _read_nodes(args: Invocation) -> tuple[str, ...]:
    if args.node and args.without:
        raise UsageError(
            "--without cannot be combined with <node>; repeat the option for each node to leave out"
        )
    return tuple(args.node)
