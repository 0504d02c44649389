"""Decides what `standfast boot rollout` may do to a node, and what becomes of an unfinished rollout.

Pure.
"""

from standfast.conf.instances import get_configured_name
from standfast.wire.bans import list_bans
from standfast.wire.control.protocol import Moves, NodeStatus, Status
from standfast.wire.control.rollout import Rollout, RolloutPhase


def find_member(status: Status, name: str) -> NodeStatus | None:
    """Return a node's line in the status. boot.toml and cluster.conf may spell its name in different case."""
    return next((node for node in status.nodes if node.name.lower() == name.lower()), None)


def is_single_reboot(rollout: Rollout) -> bool:
    """Whether a rollout only reboots one node, as those of a boot server do. Any other is an operator's own."""
    order = rollout.order
    return order.reboot and len(order.nodes) == 1 and not order.command and not order.unit


def has_gone_down(rollout: Rollout, node: NodeStatus, boot_id: str) -> bool:
    """Whether a rollout has rebooted its node, which is still drained. `boot_id` is "" if the node does not respond."""
    if rollout.phase is RolloutPhase.REBOOTING:
        return node.drained and (boot_id != rollout.boot if boot_id else not node.online)
    return node.drained and rollout.phase is RolloutPhase.RETURNING


def find_interrupted_service(status: Status, name: str, plan: Moves) -> str:
    """Return why node `name` is the last one that can run one of its services, or "". `plan` is that of its drain.

    A service that may run on no other node has to stop for the reboot. Any other must not: if the remaining nodes
    cannot run it now, the new image is the likely cause, and would then take the last node too.
    """
    permitted = {
        result.service: {*result.ready, *result.not_ready, *result.unknown} for result in status.readiness
    }
    unavailable = {node.name for node in status.nodes if not node.estranged and not _takes_services(node)}
    for move in plan.moves:
        if move.source and move.target is None and not move.is_redundant:
            service = get_configured_name(move.service)
            banned = {ban.node for ban in list_bans(status.attributes) if ban.service == service}
            if others := sorted((permitted.get(service, unavailable) | banned) - {name}):
                return (
                    f"{name} is the last node that can run {service}, because {', '.join(others)} cannot now"
                )
    return ""


def find_direct_reboot_obstacle(status: Status, node: NodeStatus) -> str:
    """Return why a node must not be rebooted without a drain, or "". The only node of a cluster has no alternative."""
    others = [other for other in status.nodes if other.name != node.name and not other.estranged]
    if not others or not node.online:
        return ""
    if (election := status.election) and election.total_votes - node.membership.votes < election.quorum:
        return f"without {node.name} the cluster would have no quorum"
    running = [service.name for service in status.services or () if service.owner == node.name]
    if running and not any(map(_takes_services, others)):
        return f"{node.name} is the last node that can run {running[0]}"
    return ""


def _takes_services(node: NodeStatus) -> bool:
    return node.manager and not node.manager_stopped and not node.drained
