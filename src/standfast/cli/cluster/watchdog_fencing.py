"""standfast fence watchdog enable|disable: fencing for machines without a fence device."""

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.operation import OPERATION_OPTIONS, CommandRun, run_command, run_operation
from standfast.cli.config.plan import VERBOSE
from standfast.command_line.declaration import JSON, YES, Command, Invocation, Option
from standfast.operations.cluster.shell_transport import parse_node_name
from standfast.operations.cluster.watchdog_fencing import DisableWatchdog, EnableWatchdog

WITNESS = Option(
    "--witness <host>",
    "For two nodes: first make this third machine the quorum server; it needs ssh and the package corosync-qnetd",
    convert=parse_node_name,
)

Command("standfast fence watchdog")


@Command(
    "standfast fence watchdog enable",
    WITNESS,
    Option(
        "--force",
        "Accept softdog and virtual machines for shared disks or guests, also for those that are added later",
    ),
    *OPERATION_OPTIONS,
    description="Each node arms its hardware watchdog, or else softdog, now and at every start. Services keep running. "
    "If a node has no usable watchdog, nothing is changed. After an interruption, repeat the command on the same node.",
)
def _enable_watchdog(args: Invocation, *_: object) -> int:
    def enable(run: CommandRun) -> str:
        if args.witness:
            run.finish_interrupted_change()
        return run.perform(
            EnableWatchdog(ssh=run.transport, witness=args.witness or "", accepts_risk=bool(args.force))
        )

    return run_command(args, enable)


@Command(
    "standfast fence watchdog disable",
    DRY_RUN,
    YES,
    JSON,
    VERBOSE,
    description="Each node disarms its watchdog, unless /etc/default/standfast names it. A quorum server stays.",
)
def _disable_watchdog(args: Invocation, *_: object) -> int:
    return run_operation(args, DisableWatchdog())
