"""The warning of `standfast down` about clusvcadm decisions, which last only until the whole cluster has been off."""

import shlex

from standfast.wire.control import UNTIL_FULL_STOP, NodeState, Status


def list_expiring_decisions(status: Status) -> list[str]:
    """Return the lines of the warning, or none if a quorate cluster remains without this node.

    The node that takes the quorum with it warns too, because an inquorate node reports no services.
    """
    staying = [
        n for n in status.nodes if n.manager and not n.local and n.membership.state is NodeState.MEMBER
    ]
    votes, election = sum(node.membership.votes for node in staying), status.election
    if staying and (election is None or votes + election.device_votes >= election.quorum):
        return []
    lines = ["  services are locked (clusvcadm -l)"] if status.locked else []
    for service in status.services or ():
        name = shlex.quote(service.name.removeprefix("service:"))
        if service.state_lifetime == UNTIL_FULL_STOP:
            verb, option = ("disable", "-d") if service.state == "disabled" else ("enable", "-e")
            lines.append(
                f"  {service.name} is {verb}d (clusvcadm {option}); permanent form: standfast service {verb} {name}"
            )
        if service.freeze_lifetime == UNTIL_FULL_STOP:
            lines.append(
                f"  {service.name} is frozen (clusvcadm -Z); permanent form: standfast service freeze {name}"
            )
    return ["warning: these decisions are forgotten once all nodes are down:", *lines] if lines else []
