"""standfast cluster rotate-key: replaces the cluster key."""

from msgspec import json

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.operation import ACCESS_OPTIONS, CommandRun
from standfast.command_line.declaration import JSON, YES, Command, Invocation
from standfast.operations.cluster.rotate_key import RotateKey


@Command(
    "standfast cluster rotate-key",
    DRY_RUN,
    YES,
    JSON,
    *ACCESS_OPTIONS,
    description="Writes a new key on every node and activates it in maintenance mode. No service is interrupted. "
    "All machines must be reachable. After an interruption, repeat the command on the same node.",
)
def main(args: Invocation) -> int:
    """Rotate the key. Raises StandfastError."""
    with CommandRun(args) as run:
        run.finish_interrupted_change()
        operation = RotateKey()
        nodes = (plan := operation.plan(run.context)).members
        if args.dry_run:
            run.report(f"Dry run: the key would be replaced on {', '.join(nodes)}")
        else:
            run.report(operation.execute(run.context, plan).summary)
    if args.json:
        args.print_line(
            json.encode({"changed": True, "dry_run": bool(args.dry_run), "nodes": nodes}).decode()
        )
    return 0
