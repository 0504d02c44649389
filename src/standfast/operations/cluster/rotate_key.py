"""Replaces the cluster key. corosync switches to it without a restart."""

import os
from contextlib import suppress

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.operations.cluster.context import (
    ClusterContext,
    ClusterPlan,
    ClusterResult,
    describe_action,
)
from standfast.operations.cluster.live_change import (
    JOIN_S_MAX,
    await_status,
    distribute_key,
    hold_maintenance,
)
from standfast.operations.cluster.maintenance import fetch_status, send_request
from standfast.wire.control.maintenance import ChangeMaintenance, MaintenanceAction
from standfast.wire.control.protocol import Status
from standfast.wire.steps import node_steps

REJOIN_S_MAX = 30.0


class RotateKey(Struct, frozen=True):
    """Write a new key on every node, and activate it in maintenance mode."""

    def plan(self, context: ClusterContext) -> ClusterPlan:
        """Check that the key can be replaced on all nodes, which are the plan's `members`."""
        access, nodes = context.access, _list_nodes(fetch_status(context))
        access.connect(nodes)
        access.map(nodes, lambda node: access.run_step(node, node_steps.CheckKey()))
        return ClusterPlan(
            summary="The new key is in use. Make a new backup with: standfast cluster backup",
            changes=tuple(describe_action("replace the key on", nodes)),
            members=nodes,
        )

    def execute(self, context: ClusterContext, plan: ClusterPlan) -> ClusterResult:
        """Replace the key. After a failure, maintenance mode stays on until the change is finished."""
        with hold_maintenance(context, "rotating the key"):
            status = fetch_status(context)  # a node may have been added or removed since the plan
            nodes, members = _list_nodes(status), [node.name for node in status.nodes if node.manager]
            context.reporter.report(f"Replacing the key on {', '.join(nodes)}")
            context.access.connect(nodes)
            # The first node requests the reload, and cannot miss it.
            ordered = sorted(nodes, key=context.access.is_local, reverse=True)
            distribute_key(context.access, ordered, os.urandom(node_steps.KEY_BYTES))
            _recover_lost_members(context, members)
        return ClusterResult(plan.summary)


def _list_nodes(status: Status) -> tuple[str, ...]:
    return tuple(node.name for node in status.nodes if not node.estranged)


def _recover_lost_members(context: ClusterContext, members: list[str]) -> None:
    """Wait for members that the key change has disconnected, and restart the stack of those that do not return.

    corosync discards the old key without waiting for a slow node to switch to the new one.
    """
    access = context.access

    def list_lost(status: Status) -> list[str]:
        return [
            node.name for node in status.nodes if node.name in members and (node.victim or not node.manager)
        ]

    def describe_lost(status: Status) -> str:
        names = ", ".join(list_lost(status))
        return names and f"{names} did not rejoin with the new key"

    with suppress(StandfastError):  # quorum may be lost
        # A probe ends when every member has responded or was lost.
        send_request(context, ChangeMaintenance(action=MaintenanceAction.PROBE))
    if not (lost := list_lost(fetch_status(context))):
        return
    context.reporter.report(f"Waiting for {', '.join(lost)} to rejoin")
    try:
        await_status(context, describe_lost, REJOIN_S_MAX)
    except StandfastError:
        lost = [node for node in list_lost(fetch_status(context)) if not access.is_local(node)]
        context.reporter.report(f"Restarting corosync and the daemon on {', '.join(lost)}")
        access.map(lost, lambda node: access.run(node, "node", "stop", "--keep-services"))
        access.map(lost, lambda node: access.run(node, "node", "start", "--no-wait", timeout_s=JOIN_S_MAX))
        await_status(context, describe_lost, JOIN_S_MAX, started=members)
