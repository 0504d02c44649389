"""Predicts from a status whether the other members keep quorum when this node leaves."""

from standfast.wire.control.protocol import NodeState, NodeStatus, Status


def describe_quorum_loss(status: Status) -> str:
    """Return a warning if the remaining members lose quorum when this node leaves; "" otherwise."""
    names = ", ".join(node.name for node in list_remaining_members(status))
    if status.maintenance is not None or not (names and status.quorate and leaving_breaks_quorum(status)):
        return ""
    return f"warning: without this node, {names} will lose quorum and stop all services; to restore it: standfast node start"


def list_remaining_members(status: Status) -> list[NodeStatus]:
    """Return the other members that are not leaving."""
    return [n for n in status.nodes if n.manager and not n.local and n.membership.state is NodeState.MEMBER]


def leaving_breaks_quorum(status: Status) -> bool:
    """Return True if the remaining members have too few votes without this node."""
    election, remaining = status.election, list_remaining_members(status)
    if election is None:
        return False
    votes, names = sum(node.membership.votes for node in remaining), {node.name for node in remaining}
    keeps_disk = any(item.votes for node in status.storage if node.node in names for item in node.items)
    return votes + (election.device_votes if keeps_disk or not election.quorum_disk else 0) < election.quorum
