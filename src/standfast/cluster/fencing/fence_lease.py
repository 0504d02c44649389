"""The daemon's part of self-fencing: leases through the ordered log, and the orders for the watcher.

Without a fence device, nobody can switch a lost node off. Instead, the node resets itself, and the others wait until it
must have. A *lease* is the other nodes' permission to keep running for `lease_ms`. A separate process, the *watcher*,
feeds the watchdog only while the lease lasts (fencing/keepalive_rule.py), so a hung daemon cannot keep its node alive.

Invariant: when the wait for a node ends, that node has reset itself, or knows that it runs nothing (`can_avoid_reset`).

Why it holds:

1. A lease counts from the moment at which its holder sent the request, on the holder's clock. A delayed grant therefore
   gives no extra time, and no two clocks are compared.
2. A lease needs grants from nodes that overlap every possible quorum, normally a majority that includes the requester.
   So every partition that can decide to fence the node has a member whose grant it would need.
3. Requests and the decision to fence pass through the same log, and no node grants a request that follows the decision.
   With 2, every lease began before that decision.
4. The node resets within `SelfFencingPlan.reset_ms` of the start of its last lease: the lease, one watchdog timeout for
   which the watcher may stall before its last keepalive, the watchdog's timeout itself, and a margin.
5. Both sides derive those times from cluster.conf alone (conf/fencing/self_fencing.py). A node comes online only once
   its watcher enforces them, and during an update it enforces both the old and the new ones (`build_order`).

Waiting `reset_ms` from the decision is therefore safe. That is the *full wait*. If `lease_margin` is a number, the full
wait is computed with the largest allowed number, because earlier releases ignore the setting and assume that one.

The last lease usually began much earlier, and `compute_credit_s` can prove that. After the decision, each node reports
when it last saw a request of the victim. If a majority of the configured votes has reported, one of them took part in
the last lease, so the wait may count from the latest reported time. One node's record is not enough: another majority
may have granted a lease while that node was cut off.

Example, with the nodes a, b and c, a lease of 20 s and a watchdog timeout of 5 s, so that `reset_ms` is 31 s. c requests
its last lease at 0 s, and is cut off at 1 s. At 9 s, the log decides that a fences it. c cannot stop its services;
otherwise it would only restart its daemon.

- c's watcher stops the keepalives at 20 s, and c resets at 25 s, or by 30 s if the watcher has stalled.
- a and b both report a request at 0 s. They are a majority, so c counts as fenced at 31 s.
- If b's daemon has restarted and has no record, a waits in full, until 40 s.
- If c is reachable again at 12 s, it gets no lease, and still resets.

Variations:

- With a quorum device, a node that holds the device's vote can be quorate alone, so the grants of its own quorate
  partition suffice (`Lease.quorum_ms`). It may be late to notice that it has lost the vote, so `reset_ms` is longer, and
  the full wait always applies.
- With fence_disk, a read of the node's empty mailboxes takes the place of a lease, and a lease is only the fallback.
- Where 2 or 5 may not hold, no wait counts as fencing: while the majority depends on nodes that left with
  `--remove`, and in maintenance mode, for a node that is absent or may be disarmed (`explain_unsafe_wait`). The proof for
  that is in maintenance/lease_suspension.py.

See docs/dev/decisions/self-fencing.md for the lengths of leases.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.config.staging import find_config_request
from standfast.cluster.entry import Entry
from standfast.cluster.fencing.lease_quorum import overlaps_every_quorum
from standfast.cluster.fencing.watchdog_proof import is_in_watchdog_drill
from standfast.cluster.maintenance.lease_suspension import get_lease_suspension, may_disarm, may_join_unarmed
from standfast.cluster.maintenance.local_mode import are_leases_disarmed, get_maintenance
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.participant_events import WatchdogArmed
from standfast.cluster.replication.query_entries import LeaseGranted, LeaseRequested
from standfast.cluster.state import ClusterState, ConfigRequest, MemberStatus
from standfast.cluster.store.departure_marks import has_departure_mark
from standfast.cluster.store.durable_store import FREEZE, select_kind
from standfast.cluster.store.outdated_leases import list_nodes_with_outdated_leases
from standfast.conf.fencing.self_fencing import (
    SelfFencingPlan,
    compute_full_wait_s,
    explain_unsafe_lease,
    find_plan,
    is_fenced_by_watchdog,
    is_self_fencing,
)
from standfast.fencing.device_trust import is_power_device
from standfast.fencing.keepalive_rule import Enforce, Lease, WatcherState
from standfast.fencing.watchdog_wait import is_being_fenced
from standfast.ids import NodeId
from standfast.membership.quorum import is_durable_majority
from standfast.wire.protocol_versions import METHOD_DRILLS_SINCE

RETRY_MS_MIN, RETRY_MS_MAX = 1_000, 4_000
_REQUESTS_MAX = 64  # requests that are remembered


class _SeenRequest(Struct, frozen=True):
    """A delivered request, with this node's time and configuration version at its delivery."""

    request: LeaseRequested
    at_ms: int
    config_version: int


class LeaseNegotiator:
    """Requests leases for this node, and grants those of the other nodes."""

    def __init__(self) -> None:
        self._lease = Lease()
        self._grants: dict[int, set[NodeId]] = {}  # by the time of the request
        self._seen: dict[NodeId, _SeenRequest] = {}  # the last request of each node, granted or not
        self._view_id = -1  # of the last request
        self._is_in_flight = False
        self._retry_ms = RETRY_MS_MIN
        self._disarmed_ms = -1  # the time of the last request before the last order to disarm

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
        last = {
            victim.nodeid: self._find_last_request_ms(state, victim.nodeid) for victim in state.fence.victims
        }
        return LeaseRequested(
            incarnation=node.session.me.incarnation,
            sent_ms=now_ms,
            plans=node.own_work.armed_plans,
            view_id=state.begun_view,
            ages_ms=tuple((nodeid, now_ms - at_ms) for nodeid, at_ms in last.items() if at_ms is not None),
        )

    def handle_entry(
        self, node: Participant, sender: NodeId, entry: Entry, now_ms: int
    ) -> LeaseGranted | None:
        """Process a delivered entry, and return the answer to send, if any."""
        if isinstance(entry, LeaseRequested):
            self._seen[sender] = _SeenRequest(entry, now_ms, node.session.config.config_version)
        if isinstance(entry, LeaseRequested) and entry.incarnation == node.session.me.incarnation:
            self._is_in_flight = False
        if not isinstance(entry, LeaseRequested | LeaseGranted) or (state := _get_active_state(node)) is None:
            return None
        if isinstance(entry, LeaseRequested):
            member = state.member(sender)
            if member is None or member.incarnation != entry.incarnation or is_lease_withheld(state, sender):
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

    def compute_credit_s(self, node: Participant, victim: NodeId, begun_ms: int, now_ms: int) -> int | None:
        """Return by how much the full wait can be shortened for a fencing attempt that began at `begun_ms`.

        None means that the other nodes have yet to report, and that asking again shortly costs no time.
        """
        state, elapsed_s = _get_active_state(node), (now_ms - begun_ms) // 1000
        if state is None or (own_ms := self._find_last_request_ms(state, victim)) is None:
            return elapsed_s
        plan, configured = find_plan(state.config, victim), state.node(victim)
        assert plan is not None
        assert configured is not None
        reports = {
            sender: seen.at_ms - age_ms
            for sender, seen in self._seen.items()
            for nodeid, age_ms in seen.request.ages_ms
            if nodeid == victim and seen.request.view_id == state.begun_view
        } | {node.session.me.nodeid: own_ms}
        votes = dict(state.ballot.table.votes)
        if 2 * sum(votes.get(sender, 0) for sender in reports) > sum(votes.values()):
            left_ms = max(reports.values()) + plan.reset_ms - now_ms
            return (compute_full_wait_s(state.config, victim) * 1000 - left_ms) // 1000
        is_first_method = all(map(is_self_fencing, configured.methods[0].steps))
        return None if is_first_method and now_ms < begun_ms + plan.lease_ms // 2 else elapsed_s

    def build_order(self, node: Participant, watcher: WatcherState | None = None) -> Enforce:
        """Return the current order for the watcher, whose last report is given.

        During an update a lost node may know either configuration. So a new plan applies from staging on, and the old one
        until every node has the update or is fenced. With a quorum device, any absent node can start alone with the old
        one, so that stays until all are members, or until the device is removed.
        """
        state, configs = node.session.state, [node.session.config]
        if state is not None and state.staging is not None:
            request = find_config_request(state, state.staging.request)
            configs += [request.cluster] if isinstance(request, ConfigRequest) else []
        plans = [find_plan(config, node.session.me.nodeid) for config in configs]
        if _is_excused_from_lease(node):
            watcher = watcher or WatcherState()
            return self._build_suspension_order(node, watcher, [plan for plan in plans if plan != plans[0]])
        is_settled = state is not None and state.distribution is None and not state.fence.victims
        if (
            state is not None
            and watcher is not None
            and any(known.plan.witness_lag_ms for known in watcher.plans)
        ):
            is_settled &= state.config.messaging.voting_device is None or not list_nodes_with_outdated_leases(
                state
            )
        active, me = _get_active_state(node), node.session.me
        return Enforce(
            plans=tuple(dict.fromkeys(filter(None, plans))),
            is_complete=is_settled and compute_permission(node).may_act,
            lease=self._lease,
            is_in_drill=active is not None and is_in_watchdog_drill(active, me.nodeid, me.incarnation),
        )

    def report_arming(self, watcher: WatcherState) -> WatchdogArmed:
        """Return what the watcher is certain to enforce, given its last report.

        That report may precede an order to disarm. It does not if it has a lease that was requested after the order.
        """
        is_current = watcher.lease.latest_ms > self._disarmed_ms
        return WatchdogArmed(
            plans=watcher.armed_plans if is_current else (),
            is_disarmed=bool(watcher.checked_ms) and not watcher.plans,
        )

    def _build_suspension_order(
        self, node: Participant, watcher: WatcherState, staged: list[SelfFencingPlan | None]
    ) -> Enforce:
        """Return the order that disarms the watcher, or leaves it as it is. A new plan is still tried while it is staged."""
        state = _get_active_state(node)
        is_complete = state is not None and bool(watcher.checked_ms) and may_disarm(state)
        if is_complete:
            self._disarmed_ms = max(self._disarmed_ms, watcher.lease.latest_ms, *self._grants)
        return Enforce(plans=tuple(filter(None, staged)), is_complete=is_complete, lease=self._lease)

    def _find_last_request_ms(self, state: ClusterState, nodeid: NodeId) -> int | None:
        """Return when a victim's last request arrived, if it is being fenced and had armed its current plan."""
        seen, victim, plan = (
            self._seen.get(nodeid),
            state.fence.victim(nodeid),
            find_plan(state.config, nodeid),
        )
        if seen is None or victim is None or victim.attempt is None or plan is None:
            return None
        is_current = (
            seen.request.incarnation == victim.incarnation
            and seen.config_version == state.config.config_version
            and plan.digest in seen.request.plans
        )
        return seen.at_ms if is_current and plan.needs_majority else None


def can_avoid_reset(node: Participant, *, is_busy: bool) -> bool:
    """Return True if a node whose lease has expired may restart its daemon instead of resetting.

    The restart discards the cluster state, so it is as good as a reset if the node knows that it runs nothing. A wrong
    True lets a service run twice. `is_busy` says whether the daemon knows of a service or lock that may be active.
    In maintenance mode and during a freeze, an administrator may have started a service without its knowledge.
    """
    session = node.session
    if is_busy or get_maintenance(session) is not None:
        return False
    if session.state is None:
        return not any(record.value for record in select_kind(session.store, FREEZE))
    if any(record.frozen for record in session.state.services):
        return False
    return not is_being_fenced(session.state.fence, session.me.nodeid)  # a drill must end with a reset


def is_lease_withheld(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node gets no lease because it is being fenced.

    It keeps its lease in the drill of a power method, or its watchdog would prove a device that switches nothing.
    """
    node = state.node(nodeid)
    methods = () if node is None or state.protocol < METHOD_DRILLS_SINCE else node.methods
    powered = {number for number, method in enumerate(methods) if all(map(is_power_device, method.steps))}
    cuts = tuple(cut for cut in state.fence.cuts if not (cut.drill and cut.method in powered))
    return is_being_fenced(replace(state.fence, cuts=cuts), nodeid)


def must_stay_armed(node: Participant, *, is_leaving: bool) -> bool:
    """Return True if an exiting daemon must leave its watchdog armed, although it has stopped all services it knows of.

    That is so in maintenance mode, unless the node `is_leaving` at an operator's request and nobody waits for its reset.
    """
    session = node.session
    if get_maintenance(session) is None or not node.own_work.armed_plans:
        return False
    return not is_leaving or (
        session.state is not None and is_being_fenced(session.state.fence, session.me.nodeid)
    )


def explain_unsafe_wait(state: ClusterState, victim: NodeId) -> str:
    """Return why waiting for a victim's watchdog would not prove that it has stopped, with the remedy; or ""."""
    if not is_fenced_by_watchdog(state.config, victim):
        return ""
    name, member = state.name_of(victim), state.member(victim)
    remedy = f"power it off, and run: standfast fence confirm {name}"
    if state.maintenance is not None and (member is None or member.status is not MemberStatus.ONLINE):
        # Its watchdog is armed only once it has joined, and it may have rebooted since it was last seen.
        return f"{name} is absent in maintenance mode, so its watchdog may not be armed; {remedy}"
    if get_lease_suspension(state) is not None:
        return f"maintenance mode has disarmed the watchdog of {name}; {remedy}"
    if departed := _list_departed_voters(state, victim):
        names = " and ".join(map(state.name_of, departed))
        return (
            f"{names} left with --remove, so {name} may still have a lease under the lowered votes; "
            f"let it rejoin, or {remedy}"
        )
    return ""


def _list_departed_voters(state: ClusterState, victim: NodeId) -> list[NodeId]:
    """Return the members with a departure mark, if the cluster's claim to be the only one depends on their votes."""
    members = {member.nodeid for member in state.members if not member.removing}
    departed = sorted(nodeid for nodeid in members if has_departure_mark(state, nodeid))
    if not state.ballot.table.arbiter:
        return [] if is_durable_majority(state.ballot, members.difference(departed)) else departed
    plan = find_plan(state.config, victim)
    # In place of its fence disks, a node then needs a lease from every configured node, whatever the votes are.
    return [] if plan is not None and plan.disks else departed


def _is_excused_from_lease(node: Participant) -> bool:
    """Return True if maintenance mode has disarmed the leases, and this node needs none to come online either."""
    state = node.session.state
    if not are_leases_disarmed(node.session):
        return False
    member = None if state is None else state.member(node.session.me.nodeid)
    return state is None or member is None or member.status is MemberStatus.ONLINE or may_join_unarmed(state)


def _get_active_state(node: Participant) -> ClusterState | None:
    state = node.session.state
    is_active = state is not None and compute_permission(node).may_act
    return state if is_active else None
