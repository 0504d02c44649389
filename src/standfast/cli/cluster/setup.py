"""standfast cluster setup: turns machines with the package into a running cluster."""

from pathlib import Path

from standfast.cli.cluster.operation import OPERATION_OPTIONS, CommandRun, run_command, run_operation
from standfast.cli.cluster.watchdog_fencing import WITNESS
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.operations.cluster.setup import SetUpCluster, WriteInitialConf
from standfast.operations.cluster.shell_transport import parse_node_name
from standfast.operations.cluster.watchdog_fencing import EnableWatchdog
from standfast.wire.steps.node_steps import NODES_MAX


@Command(
    "standfast cluster setup",
    Argument("<name>", "The name of the cluster"),
    Argument("<node>...", "The host name of each node", convert=parse_node_name),
    Option("-f, --file <file>", "Only write the configuration to this new file", key="conf_file"),
    Option("--watchdog", "Also enable watchdog fencing; run the command on one of the nodes"),
    WITNESS,
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    description="Checks names, ports, clocks and versions on all nodes, installs a new key and configuration, starts "
    "the nodes and enables them at boot. A failure is rolled back, and the command can be repeated.",
)
def main(args: Invocation) -> int:
    """Set up a cluster, or complete an earlier setup."""
    if len(args.node) > NODES_MAX:
        raise UsageError(
            f"at most {NODES_MAX} nodes can be set up at once; add the others with: standfast node add"
        )
    if len({node.lower() for node in args.node}) < len(args.node):
        raise UsageError("name each node only once")
    if args.witness and not args.watchdog:
        raise UsageError("--witness needs --watchdog")
    if args.watchdog and args.conf_file is not None:
        raise UsageError(
            "--watchdog cannot be combined with --file; later, run: standfast fence watchdog enable"
        )
    if args.conf_file is not None:
        return run_operation(
            args, WriteInitialConf(name=args.name, nodes=tuple(args.node), path=Path(args.conf_file))
        )

    def set_up(run: CommandRun) -> str:
        if args.witness:
            run.finish_interrupted_change()
        watchdog = EnableWatchdog(ssh=run.transport, witness=args.witness or "") if args.watchdog else None
        return run.perform(SetUpCluster(name=args.name, nodes=tuple(args.node), watchdog=watchdog))

    return run_command(args, set_up)
