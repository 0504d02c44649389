"""Builds the data that cman_tool shows in addition to clustat's: cman node states and vote counts."""

from collections.abc import Mapping

from standfast.cluster.participant import Participant
from standfast.cluster.replication.replica import get_last_epoch, get_quorum_votes, has_epoch_begun
from standfast.cluster.state import ClusterState, Member
from standfast.conf.corosync.quorum import compute_expected_votes
from standfast.conf.model import Cluster
from standfast.fencing.record import Fencing
from standfast.ids import NodeId
from standfast.ledger.frozen_texts import parse_fence_agents
from standfast.membership.quorum import Ballot, MembersChanged, apply_quorum_event
from standfast.wire.control.protocol import Election, Membership, NodeState
from standfast.wire.storage import StorageKind

Addresses = Mapping[NodeId, tuple[str, ...]]


def compute_cluster_id(config: Cluster) -> int:
    """Return the cluster's 16-bit id: the file's, or cman's hash of the name."""
    if config.cluster_id is not None:
        return config.cluster_id & 0xFFFF
    value = 0
    for byte in config.name.encode():
        value = 2 * value + byte
    return value % 65536


def derive_multicast_address(number: int) -> str:
    """Return the address that cman derives from a cluster's id: the last part is modulo 255 (section 11.2)."""
    return f"239.192.{number >> 8}.{number % 255}"


def compute_current_votes(node: Participant) -> Ballot:
    """Return the votes of the current view's members, as this node's engine counts them."""
    ballot, view = get_quorum_votes(node.session), node.session.view
    return ballot if view is None else apply_quorum_event(ballot, MembersChanged(view.members))


def describe_qdevice_expected_votes(node: Participant, requested: int) -> str:
    """Explain how a quorum device overrides the expected votes that an operator requests; return "" if it does not.

    Source: recalculate_quorum in exec/votequorum.c of corosync 3.1.7.
    """
    config = node.session.config
    configured_votes = compute_expected_votes(config)
    if config.messaging.voting_device is None or requested == configured_votes:
        return ""
    least = (
        compute_current_votes(node).total
        + configured_votes
        - sum(cluster_node.votes for cluster_node in config.nodes)
    )
    program = "qdiskd" if config.messaging.disk else "corosync-qdevice"
    return (
        f"with a quorum device, corosync keeps expecting {configured_votes} votes; if {program} is "
        f"stopped, the minimum is {least}: the votes of the members and the device"
    )


def build_quorum_status(node: Participant, config: Cluster, clients: int) -> Election:
    """Return the data for `cman_tool status`. `clients` is the number of control socket connections."""
    session = node.session
    ballot = compute_current_votes(node)
    state = session.state
    me = None if state is None else state.member(session.me.nodeid)
    mine = me is not None and me.incarnation == session.me.incarnation
    return Election(
        generation=_get_generation(node),
        joining=session.view is None,
        leaving=me is not None and me.leaving,
        expected_votes=ballot.expected,
        total_votes=ballot.total,
        quorum=ballot.quorum,
        two_node=config.two_node,
        dirty=mine,
        managing=mine and has_epoch_begun(session) and session.quorate is True,
        clients=clients,
        quorum_disk=_find_quorum_disk_name(config, me),
        multicast=(derive_multicast_address(compute_cluster_id(config)),),
    )


def _find_quorum_disk_name(config: Cluster, me: Member | None) -> str:
    """Return the quorum disk's name in RHCS member lists: cman_label, or else its path on this node if known."""
    disk = config.messaging.disk
    if disk is None:
        return ""
    items = () if me is None else me.storage
    paths = (path for item in items if item.kind == StorageKind.QUORUM_DISK for path in item.devices)
    return disk.cman_label or next(paths, disk.name)


def build_cman_node_row(node: Participant, nodeid: NodeId, addresses: Addresses) -> Membership:
    """Return one row of cman_tool nodes."""
    ballot, state = compute_current_votes(node), node.session.state
    condition = _get_node_state(node, nodeid)
    there = condition is not NodeState.DEAD
    member = None if state is None else state.member(nodeid)
    if not there:
        incarnation, joined_s = 0, 0
    elif member is None:
        incarnation, joined_s = _get_generation(node), dict(node.arrivals).get(nodeid, 0)
    else:
        incarnation, joined_s = member.joined_epoch, member.joined_s
    fenced = None if state is None else _find_last_fencing(state, nodeid)
    return Membership(
        state=condition,
        incarnation=incarnation,
        joined_s=joined_s,
        votes=dict(ballot.table.votes).get(nodeid, 0),
        expected_votes=dict(ballot.expects).get(nodeid, ballot.table.expected_votes),
        addresses=addresses.get(nodeid, ()),
        fenced_s=0 if fenced is None or state is None else _to_unix_time(state, fenced.at_ms),
        fenced_by="" if fenced is None else _get_fence_agent_name(fenced),
        lost_s=0 if fenced is None else fenced.heard_s or fenced.since_s,
        unfenced=not there and state is not None and _is_down_and_not_fenced(state, nodeid, fenced),
    )


def _get_generation(node: Participant) -> int:
    session = node.session
    return get_last_epoch(session).number if session.state is None else session.state.epoch


def _get_node_state(node: Participant, nodeid: NodeId) -> NodeState:
    session = node.session
    state, view = session.state, session.view
    if view is None or nodeid not in view.members:
        return NodeState.DEAD
    member = None if state is None else state.member(nodeid)
    if member is not None and (member.leaving or member.killed):
        return NodeState.LEAVING
    decided = any(n != nodeid for n in session.synced) or has_epoch_begun(session)
    return NodeState.JOINING if decided and member is None else NodeState.MEMBER


def _find_last_fencing(state: ClusterState, nodeid: NodeId) -> Fencing | None:
    done = [
        f for f in state.fence.history if f.nodeid == nodeid and f.how in ("agent", "override", "external")
    ]
    return done[-1] if done else None


def _is_down_and_not_fenced(state: ClusterState, nodeid: NodeId, fenced: Fencing | None) -> bool:
    """Return True if a node that is down was once up and has not been fenced since."""
    was_up = any(boot.nodeid == nodeid for boot in state.boots)
    return was_up and (state.fence.victim(nodeid) is not None or fenced is None)


def _to_unix_time(state: ClusterState, at_ms: int) -> int:
    return state.wall_s - (state.now_ms - at_ms) // 1000


def _get_fence_agent_name(fenced: Fencing) -> str:
    """Return the agents of the method that succeeded. Only the latest entries of the history keep their runs."""
    agents = dict.fromkeys(run.agent for run in fenced.runs if run.method == fenced.runs[-1].method)
    if fenced.how == "override" or not agents:
        return parse_fence_agents(fenced.text) or fenced.how
    return ", ".join(agents)
