"""Lets a service or resource require fencing again only when no other node can hold it without fencing.

Part of `decide`. See docs/dev/decisions/requires-quorum.md.
"""

from standfast.cluster.config.update_policy import reject_for_now
from standfast.cluster.fencing.fence_waivers import build_waiver, index_service_keys, read_waiver
from standfast.cluster.proposal import Proposal, RejectConfig
from standfast.cluster.state import ClusterState, ConfigRequest, HaltRequest
from standfast.cluster.store.store_replication import is_store_durable
from standfast.cluster.store.stored_waivers import ANY_SERVICE, list_waived_keys, list_withdrawn_keys
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

_REJOIN_OR_REMOVE = "let that node rejoin, or run: standfast node remove"


def guard_waiver_withdrawal(
    state: ClusterState, request: ConfigRequest | HaltRequest, steps: tuple[Proposal, ...], now_ms: int
) -> tuple[Proposal, ...]:
    """Return the proposed `steps` of an update, unless it must be rejected, or must wait for the members' disks."""
    if not steps or isinstance(steps[0], RejectConfig):
        return steps
    obstacle = describe_unfenced_holder(state, request.cluster)
    if not obstacle and state.staging and (late := _list_unwritten_members(state, request.cluster)):
        if now_ms < state.staging.deadline_ms:
            return ()
        obstacle = ReasonCode.WAIVER_NOT_WITHDRAWN(nodes=", ".join(late))
    return (reject_for_now(request, obstacle),) if obstacle else steps


def describe_unfenced_holder(state: ClusterState, new: Cluster) -> Reason:
    """Return which node may hold something under requires="quorum" that `new` protects by fencing, or NO_REASON."""
    promised = _list_withdrawn_promises(state, new)
    for nodeid, remedy in _index_possible_holders(state, new).items():
        waived = read_waiver(state, nodeid).keys | build_waiver(state.config).keys | promised
        if withdrawn := list_withdrawn_keys(waived - {ANY_SERVICE}, new):
            name = next(name for name, keys in index_service_keys(new).items() if keys & withdrawn)
            return ReasonCode.WAIVER_IN_USE(service=name, node=state.name_of(nodeid), command=remedy)
    if ANY_SERVICE in promised and (absent := _list_absent_nodes(state, new)):
        name, node = next(s.name for s in new.rm.services if s.requires_fencing), state.name_of(absent[0])
        return ReasonCode.WAIVER_HOLDER_ABSENT(service=name, node=node, command=_REJOIN_OR_REMOVE)
    return NO_REASON


def _list_withdrawn_promises(state: ClusterState, new: Cluster) -> frozenset[str]:
    """Return the keys that `new` begins to protect, but that a node which starts alone may find waived on its disk."""
    if not state.ballot.table.arbiter:
        return frozenset()
    waivers = (read_waiver(state, node.nodeid) for node in state.config.nodes)
    keys = frozenset(key for waiver in waivers for key in list_waived_keys(waiver) | waiver.revoked)
    return list_withdrawn_keys(keys, new) - list_withdrawn_keys(keys, state.config)


def _list_absent_nodes(state: ClusterState, new: Cluster) -> list[NodeId]:
    return [node.nodeid for node in new.nodes if state.node(node.nodeid) and not state.member(node.nodeid)]


def _index_possible_holders(state: ClusterState, new: Cluster) -> dict[NodeId, str]:
    """Return the nodes that may run a released service, each with a remedy that its name completes."""
    released = (
        r for r in state.services if r.name in build_waiver(state.config).keys and r.owner and not r.frozen
    )
    holders = {n: "wait until it has stopped on" for r in released for n in r.may_run_on if n != r.owner}
    holders |= {
        member.nodeid: "wait until it has stopped on" for member in state.members if member.stuck_stops
    }
    for victim in state.fence.victims:
        holders[victim.nodeid] = "let that node rejoin, or power it off and run: standfast fence confirm"
    if state.ballot.table.arbiter:  # even a fenced node can start alone from its old file
        holders |= dict.fromkeys(_list_absent_nodes(state, new), _REJOIN_OR_REMOVE)
    return holders


def _list_unwritten_members(state: ClusterState, new: Cluster) -> list[str]:
    """Return the members that could still form a cluster with a waiver that `new` withdraws."""
    withdrawn = list_withdrawn_keys(list_waived_keys(build_waiver(state.config)), new)
    if not (withdrawn or _list_withdrawn_promises(state, new)) or is_store_durable(state):
        return []
    return [
        state.name_of(m.nodeid) for m in state.members if m.store_index < state.store_index or m.store_error
    ]
