"""standfast cluster rotate-key: replaces the cluster key. corosync switches to it without a restart."""

import os
from contextlib import suppress

from msgspec import json

from standfast.cli.admin.change import DRY_RUN
from standfast.cli.cluster.live_change import (
    JOIN_S_MAX,
    await_status,
    distribute_key,
    finish_interrupted_change,
    hold_maintenance,
)
from standfast.cli.cluster.maintenance import fetch_status, print_progress, send_request
from standfast.cli.cluster.remote import ACCESS_OPTIONS, NodeAccess
from standfast.command_line.declaration import JSON, YES, Command, Invocation
from standfast.errors import StandfastError
from standfast.wire import node_steps
from standfast.wire.control import Status
from standfast.wire.maintenance import ChangeMaintenance, MaintenanceAction

REJOIN_S_MAX = 30.0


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
                members = [node.name for node in fetch_status(args).nodes if node.manager]
                # The first node requests the reload, and cannot miss it.
                ordered = sorted(nodes, key=access.is_local, reverse=True)
                distribute_key(access, ordered, os.urandom(node_steps.KEY_BYTES))
                _recover_lost_members(args, access, members)
            print_progress(args, "The new key is in use. Make a new backup with: standfast cluster backup")
    if args.json:
        args.print_line(
            json.encode({"changed": True, "dry_run": bool(args.dry_run), "nodes": nodes}).decode()
        )
    return 0


def _recover_lost_members(args: Invocation, access: NodeAccess, members: list[str]) -> None:
    """Wait for members that the key change has disconnected, and restart the stack of those that do not return.

    corosync discards the old key without waiting for a slow node to switch to the new one.
    """

    def list_lost(status: Status) -> list[str]:
        return [one.name for one in status.nodes if one.name in members and (one.victim or not one.manager)]

    def describe_lost(status: Status) -> str:
        names = ", ".join(list_lost(status))
        return names and f"{names} did not rejoin with the new key"

    with suppress(StandfastError):  # quorum may be lost
        # A probe ends when every member has responded or was lost.
        send_request(args, ChangeMaintenance(action=MaintenanceAction.PROBE))
    if not (lost := list_lost(fetch_status(args))):
        return
    print_progress(args, f"Waiting for {', '.join(lost)} to rejoin")
    try:
        await_status(args, describe_lost, REJOIN_S_MAX)
    except StandfastError:
        lost = [node for node in list_lost(fetch_status(args)) if not access.is_local(node)]
        print_progress(args, f"Restarting corosync and the daemon on {', '.join(lost)}")
        access.map(lost, lambda node: access.run(node, "down", "--keep-services"))
        access.map(lost, lambda node: access.run(node, "up", "--no-wait", timeout_s=JOIN_S_MAX))
        await_status(args, describe_lost, JOIN_S_MAX)
