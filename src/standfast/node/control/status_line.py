"""How this node stands, in a line for a person: what it waits for, or what runs here.

Pure.
"""

from standfast.cluster.durable_store import FREEZE, get_record
from standfast.cluster.participant import Participant, permission
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.ids import ServiceName
from standfast.services.work import count_in_care, needs_care


def standing(node: Participant) -> str:
    """Return the line."""
    session = node.session
    here = count_in_care(node.own_work.services)
    stopping = f"; stopping {_services(here)}" if here else ""
    if session.evicted:
        return f"evicted from the cluster: {session.evicted}{stopping}"
    if session.view is not None and node.gap_until_ms is not None and (awaited := _awaited(node)):
        return f"waiting for the daemon of {awaited}"
    if session.view is None or session.quorate is None:
        return "waiting for the cluster engine"
    if not session.quorate:
        return f"waiting for quorum{stopping}"
    if session.state is None or not permission(node).begun:
        return "waiting for the state of the cluster"
    if node.held:
        return "waiting for what it missed while it stood still"
    return _part(session.state, node, here)


def takes_part(node: Participant) -> bool:
    """Whether the node belongs to a quorate cluster and knows its present state."""
    return permission(node).may_act


def is_frozen(node: Participant, service: ServiceName) -> bool:
    """Whether a service is to be left alone; without a state, by what operators had decided before."""
    state = node.session.state
    if state is None:
        return bool(get_record(node.session.store, FREEZE, service).value)
    record = state.service(service)
    return record is not None and record.frozen


def is_leaving(node: Participant) -> bool:
    """Whether the cluster has let this node go, and it is on its way."""
    state, me = node.session.state, node.session.me
    member = None if state is None else state.member(me.nodeid)
    return member is not None and member.incarnation == me.incarnation and member.leaving


def may_run(node: Participant, found_at_start: bool) -> bool:
    """Whether anything of a service may run here; `found_at_start`: an earlier daemon of this boot left something."""
    if not node.own_work.inventory_taken:
        return found_at_start
    return any(needs_care(work) for work in node.own_work.services)


def _part(state: ClusterState, node: Participant, here: int) -> str:
    member = state.member(node.session.me.nodeid)
    victims = ", ".join(state.name_of(victim.nodeid) for victim in state.fence.victims)
    fencing = f"; waiting for the fencing of {victims}" if victims else ""
    if member is None or member.status is not MemberStatus.ONLINE:
        return f"looking what runs here{fencing}"
    if member.leaving:
        return f"leaving the cluster, {_services(here)} still here"
    return f"synced, {_services(here)} here{fencing}"


def _awaited(node: Participant) -> str:
    """Nodes whose machine is there without its daemon."""
    view = node.session.view
    names = {n.nodeid: n.name for n in node.session.config.nodes}
    return (
        ""
        if view is None
        else ", ".join(names[n] for n in view.hosts if n in names and n not in view.members)
    )


def _services(count: int) -> str:
    return f"{count or 'no'} service{'' if count == 1 else 's'}"
