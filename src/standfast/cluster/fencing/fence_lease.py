"""The daemon's part of self-fencing: leases through the ordered log, and the orders for the watcher.

A lease counts from the moment of its request, and no node grants a request that follows a decision to fence the requester.
So every lease began before the fencing did.
"""

from msgspec.structs import replace

from standfast.cluster.config.staging import find_config_request
from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.replication.query_entries import LeaseGranted, LeaseRequested
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.conf.fencing.self_fencing import explain_unsafe_lease, find_plan
from standfast.fencing.keepalive_rule import Enforce, Lease
from standfast.fencing.watchdog_wait import is_being_fenced
from standfast.ids import NodeId
from standfast.membership.quorum import is_durable_majority
from standfast.wire.protocol_versions import STORAGE_SINCE

RETRY_MS_MIN, RETRY_MS_MAX = 1_000, 4_000
_REQUESTS_MAX = 64  # requests that are remembered


class LeaseNegotiator:
    """Requests leases for this node, and grants those of the other nodes."""

    def __init__(self) -> None:
        self._lease = Lease()
        self._grants: dict[int, set[NodeId]] = {}  # by the time of the request
        self._view_id = -1  # of the last request
        self._is_in_flight = False
        self._retry_ms = RETRY_MS_MIN

    def request_lease(self, node: Participant, now_ms: int) -> LeaseRequested | None:
        """Return a request to send, if one is due. Retries back off, so that an overloaded node can catch up."""
        if (state := _get_active_state(node)) is None:
            return None
        if state.begun_view != self._view_id:
            self._view_id, self._retry_ms = state.begun_view, RETRY_MS_MIN
        elif self._is_in_flight or now_ms < max(self._grants) + max(RETRY_MS_MIN, self._retry_ms):
            return None
        else:
            self._retry_ms = min(RETRY_MS_MAX, max(RETRY_MS_MIN, 2 * self._retry_ms))
        self._is_in_flight = True
        self._grants[now_ms] = set()
        if len(self._grants) > _REQUESTS_MAX:
            del self._grants[min(self._grants)]
        return LeaseRequested(incarnation=node.session.me.incarnation, sent_ms=now_ms)

    def handle_entry(self, node: Participant, sender: NodeId, entry: Entry) -> LeaseGranted | None:
        """Process a delivered entry, and return the answer to send, if any."""
        if isinstance(entry, LeaseRequested) and entry.incarnation == node.session.me.incarnation:
            self._is_in_flight = False
        if not isinstance(entry, LeaseRequested | LeaseGranted) or (state := _get_active_state(node)) is None:
            return None
        if isinstance(entry, LeaseRequested):
            member = state.member(sender)
            if (
                member is None
                or member.incarnation != entry.incarnation
                or is_being_fenced(state.fence, sender)
            ):
                return None
            if sender != node.session.me.nodeid:  # its own request counts as this node's grant
                return LeaseGranted(incarnation=entry.incarnation, sent_ms=entry.sent_ms)
        if entry.incarnation == node.session.me.incarnation and entry.sent_ms in self._grants:
            granted = self._grants[entry.sent_ms]
            granted.add(sender)
            if granted.issuperset(node.session.synced) and entry.sent_ms == max(self._grants):
                self._retry_ms = 0
            if overlaps_every_quorum(state, granted):
                self._lease = replace(self._lease, peers_ms=entry.sent_ms)
            if granted.issuperset(node.session.synced) and not explain_unsafe_lease(state.config):
                self._lease = replace(self._lease, quorum_ms=entry.sent_ms)
        return None

    def build_order(self, node: Participant) -> Enforce:
        """Return the current order for the watcher.

        During an update a lost node may know either configuration. So a new plan applies from staging on, and the old one
        until every node has the update or is fenced.
        """
        state, configs = node.session.state, [node.session.config]
        if state is not None and state.staging is not None:
            request = find_config_request(state, state.staging.request)
            configs += [request.cluster] if isinstance(request, ConfigRequest) else []
        plans = (find_plan(config, node.session.me.nodeid) for config in configs)
        is_settled = state is not None and state.distribution is None and not state.fence.victims
        return Enforce(
            plans=tuple(dict.fromkeys(filter(None, plans))),
            is_complete=is_settled and compute_permission(node).may_act,
            lease=self._lease,
        )


def is_fencing_under_way(node: Participant) -> bool:
    """Return True if this node knows that it is being fenced, as in a drill."""
    state = node.session.state
    return state is not None and is_being_fenced(state.fence, node.session.me.nodeid)


def overlaps_every_quorum(state: ClusterState, nodes: set[NodeId]) -> bool:
    """Return True if no partition can become quorate without one of these nodes, so that they can grant a lease."""
    if state.ballot.table.arbiter:  # any single node may become quorate, even one that is off now
        return all(node.nodeid in nodes for node in state.config.nodes)
    return is_durable_majority(state.ballot, nodes)


def _get_active_state(node: Participant) -> ClusterState | None:
    state = node.session.state
    is_active = state is not None and state.protocol >= STORAGE_SINCE and compute_permission(node).may_act
    return state if is_active else None
