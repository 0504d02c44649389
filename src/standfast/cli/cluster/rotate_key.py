"""standfast cluster rotate-key: replaces the cluster key. corosync switches to it without a restart."""

import os

from msgspec import json

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.live_change import distribute_key, finish_interrupted_change, hold_maintenance
from standfast.cli.cluster.maintenance import fetch_status, print_progress
from standfast.cli.cluster.remote import ACCESS_OPTIONS, NodeAccess
from standfast.command_line.declaration import JSON, YES, Command, Invocation
from standfast.wire import node_steps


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
    with NodeAccess(args) as access:
        finish_interrupted_change(args, access)
        nodes = [node.name for node in fetch_status(args).nodes if not node.estranged]
        access.connect(nodes)
        access.map(nodes, lambda node: access.run_step(node, node_steps.CheckKey()))
        if args.dry_run:
            print_progress(args, f"Dry run: the key would be replaced on {', '.join(nodes)}")
        else:
            with hold_maintenance(args, "rotating the key"):
                print_progress(args, f"Replacing the key on {', '.join(nodes)}")
                distribute_key(access, nodes, os.urandom(node_steps.KEY_BYTES))
            print_progress(args, "The new key is in use. Make a new backup with: standfast cluster backup")
    if args.json:
        args.print_line(
            json.encode({"changed": True, "dry_run": bool(args.dry_run), "nodes": nodes}).decode()
        )
    return 0
