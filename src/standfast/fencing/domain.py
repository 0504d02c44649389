"""The fence domain: tracks victims and decides when, and by which node, each one is fenced.

Source: fenced(8).
"""

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.model import ClusterNode, FenceDaemon
from standfast.fencing.device_checks import CheckReport, DeviceChange
from standfast.fencing.device_failures import DeviceFailure
from standfast.fencing.device_trust import list_power_agents
from standfast.fencing.record import Fencing
from standfast.fencing.requested_fencing import Cut, drop_requests_started_by, find_running_fence_request
from standfast.ids import BootId, Incarnation, NodeId
from standfast.wire.reasons import NO_REASON, Reason

RETRY_MS = 3_000  # initial delay between attempts on one victim (fenced's override_time)
RETRY_MS_MAX = 30_000  # upper limit of the exponential backoff
QUICK_ATTEMPTS = 4  # attempts made before the backoff begins
REJOIN_GRACE_MS = 30_000  # grace period in which a victim that reappeared can restart itself


class Attempt(Struct, frozen=True, kw_only=True):
    """One run of a victim's fence methods."""

    number: int  # counts from 1 for each victim
    by: NodeId
    begun_ms: int = 0  # cluster time


class Victim(Struct, frozen=True, kw_only=True):
    """A node that must be fenced, or rejoin clean, before any service that it may be running can fail over.

    `incarnation` and `boot_id` are the last values seen, or None if the node was never seen (startup fencing).
    `hold_until_ms` is the cluster time until which fencing is deferred; None defers it indefinitely (a delay of
    -1). `pause_ms` is a delay that starts at the coordinator's next log entry, because the entry that set it had no
    timestamp.
    """

    nodeid: NodeId
    generation: int
    reason: Reason
    since_ms: int
    hold_until_ms: int | None
    pause_ms: int = 0
    incarnation: Incarnation | None = None
    boot_id: BootId | None = None
    attempt: Attempt | None = None
    attempts: int = 0
    last_failure: str = ""
    evicted: bool = False  # the node was ordered to restart
    due_ms: int | None = None  # during a restart grace period, the original value of hold_until_ms
    view_id: int = 0  # the membership view in which the node was lost
    since_s: int = 0  # Unix time, for display only
    heard_s: int = 0  # Unix time at which the node was last seen; 0: never
    watchdog_ms: int = 0  # timeout of the node's armed watchdog when it was lost; 0: none
    told: Reason = NO_REASON  # the node's last report
    is_released: bool = False  # services with requires="quorum" have ceased to wait for it
    deferral: str = (
        ""  # if `last_failure` is a deferral by a node that could serve nothing, the name of its cause
    )


class FenceDomain(Struct, frozen=True, kw_only=True):
    """The replicated fencing state: victims sorted by node ID, fencing history and device check reports.

    `device_failures` holds each device's failures since its last success. `cuts` holds running and completed
    operator requests until the resulting loss of the node is observed.
    """

    victims: tuple[Victim, ...] = ()
    history: tuple[Fencing, ...] = ()
    generations: int = 0
    cuts: tuple[Cut, ...] = ()
    checks_asked: int = 0
    reports: tuple[CheckReport, ...] = ()
    device_failures: tuple[DeviceFailure, ...] = ()
    device_changes: tuple[DeviceChange, ...] = ()  # they invalidate earlier checks, and affect no decision

    def victim(self, nodeid: NodeId) -> Victim | None:
        """Return the victim with this node ID, or None."""
        for victim in self.victims:  # faster than a generator; called for each member in each step
            if victim.nodeid == nodeid:
                return victim
        return None


class BeginFencing(Struct, frozen=True, tag=True, kw_only=True):
    """Proposal: run the methods of one victim on node `by`."""

    nodeid: NodeId
    generation: int
    number: int
    by: NodeId
    because: Reason


class StartAttempt(Struct, frozen=True, tag=True, kw_only=True):
    """Task: run the fence methods of `nodeid` and report."""

    nodeid: NodeId
    generation: int
    number: int


class CancelAttempt(Struct, frozen=True, tag=True, kw_only=True):
    """Task: terminate the agents of an attempt that is no longer needed."""

    nodeid: NodeId
    generation: int
    number: int


AttemptId = tuple[NodeId, int, int]
"""The victim's node ID, the victim's generation and the attempt number."""


def compute_fence_delay_end_ms(delay_s: int | None, now_ms: int) -> int | None:
    """Return the cluster time until which fencing is deferred, or None if the delay is indefinite."""
    return None if delay_s is None else now_ms + delay_s * 1000


def add_victim(
    domain: FenceDomain,
    nodeid: NodeId,
    *,
    reason: Reason,
    now_ms: int,
    hold_until_ms: int | None,
    incarnation: Incarnation | None,
    boot_id: BootId | None,
    view_id: int = 0,
    since_s: int = 0,
    heard_s: int = 0,
    watchdog_ms: int = 0,
    told: Reason = NO_REASON,
) -> FenceDomain:
    """Add a node to the victims. An existing victim is left unchanged."""
    if domain.victim(nodeid) is not None:
        return domain
    victim = Victim(
        nodeid=nodeid,
        generation=domain.generations + 1,
        reason=reason,
        since_ms=now_ms,
        hold_until_ms=hold_until_ms,
        incarnation=incarnation,
        boot_id=boot_id,
        view_id=view_id,
        since_s=since_s,
        heard_s=heard_s,
        watchdog_ms=watchdog_ms,
        told=told,
    )
    victims = tuple(sorted((*domain.victims, victim), key=lambda v: v.nodeid))
    return replace(domain, victims=victims, generations=domain.generations + 1)


def grant_restart_grace(domain: FenceDomain, nodeid: NodeId, *, until_ms: int, evicted: bool) -> FenceDomain:
    """Give a victim that reappeared time to restart itself, and cancel any attempt in progress."""
    victim = domain.victim(nodeid)
    if victim is None:
        return domain
    hold = None if victim.hold_until_ms is None else max(victim.hold_until_ms, until_ms)
    due_ms = victim.hold_until_ms if victim.due_ms is None else victim.due_ms
    spared = replace(
        victim, hold_until_ms=hold, attempt=None, evicted=victim.evicted or evicted, due_ms=due_ms
    )
    return update_victim(domain, spared)


def revoke_restart_grace(domain: FenceDomain, hosts: Collection[NodeId]) -> FenceDomain:
    """End the grace period of victims that are no longer among `hosts`, since they will not restart themselves."""
    for victim in domain.victims:
        # An indefinite delay is kept: it was configured after the grace period began.
        if victim.due_ms is not None and victim.hold_until_ms is not None and victim.nodeid not in hosts:
            domain = update_victim(domain, replace(victim, hold_until_ms=victim.due_ms, due_ms=None))
    return domain


def begin_attempt(domain: FenceDomain, proposal: BeginFencing, now_ms: int) -> FenceDomain:
    """Apply an accepted proposal, unless it is stale; the victim may have been given a grace period since."""
    victim = domain.victim(proposal.nodeid)
    if victim is None or victim.generation != proposal.generation or victim.attempt is not None:
        return domain
    if victim.pause_ms or (victim.hold_until_ms or 0) > now_ms or is_operator_fencing(domain, victim):
        return domain
    if proposal.number != victim.attempts + 1:
        return domain
    attempt = Attempt(number=proposal.number, by=proposal.by, begun_ms=now_ms)
    return update_victim(domain, replace(victim, attempt=attempt, attempts=proposal.number))


def compute_retry_delay_ms(attempts: int) -> int:
    """Return the delay after this many attempts: constant at first, then doubling up to RETRY_MS_MAX."""
    doublings = min(max(0, attempts - QUICK_ATTEMPTS), 10)
    return min(RETRY_MS_MAX, RETRY_MS << doublings)


def start_retry_delays(domain: FenceDomain, now_ms: int) -> FenceDomain:
    """Convert pending retry delays into deadlines, now that the cluster time is known."""
    if not has_unstarted_retry_delay(domain):
        return domain
    return replace(
        domain,
        victims=tuple(
            replace(v, pause_ms=0, hold_until_ms=_extend_fence_delay(v.hold_until_ms, now_ms + v.pause_ms))
            if v.pause_ms
            else v
            for v in domain.victims
        ),
    )


def cancel_retry_delays(domain: FenceDomain, now_ms: int) -> FenceDomain:
    """Cancel the delays after failed attempts, because the next attempt may now succeed."""
    victims = tuple(
        replace(v, pause_ms=0, hold_until_ms=min(v.hold_until_ms, now_ms))
        if v.attempts and v.attempt is None and v.due_ms is None and v.hold_until_ms is not None
        else v
        for v in domain.victims
    )
    return domain if victims == domain.victims else replace(domain, victims=victims)


def has_unstarted_retry_delay(domain: FenceDomain) -> bool:
    """Return True if a retry delay is waiting for the timestamp of the coordinator's next log entry."""
    return bool(domain.victims) and any(victim.pause_ms for victim in domain.victims)


def drop_attempts_run_by(domain: FenceDomain, nodeid: NodeId) -> FenceDomain:
    """Discard the attempts that a lost node was running, since their progress is unknown."""
    return replace(
        domain,
        cuts=drop_requests_started_by(domain.cuts, nodeid),
        history=tuple(
            replace(done, giving_back=False) if done.giving_back and done.by == nodeid else done
            for done in domain.history
        ),
        victims=tuple(
            replace(victim, attempt=None)
            if victim.attempt is not None and victim.attempt.by == nodeid
            else victim
            for victim in domain.victims
        ),
    )


def is_operator_fencing(domain: FenceDomain, victim: Victim) -> bool:
    """Return True if an operator is currently fencing this victim, which suspends automatic fencing."""
    return find_running_fence_request(domain.cuts, victim.nodeid, victim.incarnation) is not None


def choose_fencing_node(able: tuple[NodeId, ...], attempts: int) -> NodeId:
    """Return the node for the next attempt, rotating through `able` because another node may reach the device."""
    return able[attempts % len(able)]


def propose_fencing(
    domain: FenceDomain, nodes: tuple[ClusterNode, ...], able: tuple[NodeId, ...], now_ms: int
) -> tuple[BeginFencing, ...]:
    """Propose to fence each victim whose delay has expired, using each device for one victim at a time.

    Victims are ordered by attempt count and node ID. `able` lists at least one node that may fence; the first is
    preferred.
    """
    busy = find_busy_devices(domain, nodes)
    proposals: list[BeginFencing] = []
    # Victims that were tried less often go first, so that a stuck one does not starve the others.
    for victim in sorted(domain.victims, key=lambda v: (v.attempts, v.nodeid)):
        if victim.attempt is not None or victim.pause_ms or is_operator_fencing(domain, victim):
            continue
        if victim.hold_until_ms is None or victim.hold_until_ms > now_ms:
            continue
        devices = _list_device_names(nodes, victim.nodeid)
        if devices & busy or _awaits_verification(domain, nodes, victim.nodeid):
            continue
        busy |= devices
        proposals.append(
            BeginFencing(
                nodeid=victim.nodeid,
                generation=victim.generation,
                number=victim.attempts + 1,
                by=choose_fencing_node(able, victim.attempts),
                because=victim.reason,
            )
        )
    return tuple(proposals)


def _awaits_verification(domain: FenceDomain, nodes: tuple[ClusterNode, ...], victim: NodeId) -> bool:
    """Return True if a running request to fence a member may have switched this victim off by mistake."""
    targets = {
        cut.nodeid
        for cut in domain.cuts
        if cut.until_ms is None and cut.incarnation is not None and domain.victim(cut.nodeid) is None
    }
    agents = {agent for node in nodes if node.nodeid in targets for agent in list_power_agents(node)}
    return bool(agents) and any(agents & list_power_agents(node) for node in nodes if node.nodeid == victim)


def find_busy_devices(domain: FenceDomain, nodes: tuple[ClusterNode, ...]) -> set[str]:
    """Return the devices that may currently be fencing a node or restoring its power."""
    fenced = {victim.nodeid for victim in domain.victims if victim.attempt is not None}
    fenced |= {cut.nodeid for cut in domain.cuts if cut.until_ms is None}
    fenced |= {done.nodeid for done in domain.history if done.giving_back}
    return {device for nodeid in fenced for device in _list_device_names(nodes, nodeid)}


def reconcile_attempts(
    domain: FenceDomain, me: NodeId, running: frozenset[AttemptId]
) -> tuple[StartAttempt | CancelAttempt, ...]:
    """Return the tasks that cancel this node's obsolete attempts and start its newly assigned ones."""
    wanted = {
        (victim.nodeid, victim.generation, victim.attempt.number)
        for victim in domain.victims
        if victim.attempt is not None and victim.attempt.by == me
    }
    if wanted == running:
        return ()
    return (
        *(CancelAttempt(nodeid=n, generation=g, number=k) for n, g, k in sorted(running - wanted)),
        *(StartAttempt(nodeid=n, generation=g, number=k) for n, g, k in sorted(wanted - running)),
    )


def next_deadline_ms(domain: FenceDomain, now_ms: int) -> int | None:
    """Return the first cluster time after `now_ms` at which a fencing delay expires, or None if no delay is running."""
    ends_ms = (victim.hold_until_ms for victim in domain.victims if victim.attempt is None)
    return min((end_ms for end_ms in ends_ms if end_ms is not None and end_ms > now_ms), default=None)


def find_startup_victims(
    nodes: tuple[ClusterNode, ...], present: frozenset[NodeId], settings: FenceDaemon
) -> tuple[NodeId, ...]:
    """Return the configured nodes that are fenced when a cluster starts without them."""
    if settings.clean_start:
        return ()
    return tuple(
        node.nodeid
        for node in nodes
        if node.nodeid not in present and not (settings.skip_undefined and not node.methods)
    )


def _extend_fence_delay(hold_until_ms: int | None, until_ms: int) -> int | None:
    return None if hold_until_ms is None else max(hold_until_ms, until_ms)


def _list_device_names(nodes: tuple[ClusterNode, ...], nodeid: NodeId) -> set[str]:
    return {
        step.device
        for node in nodes
        if node.nodeid == nodeid
        for method in node.methods
        for step in method.steps
    }


def update_victim(domain: FenceDomain, changed: Victim) -> FenceDomain:
    """Return the domain with `changed` replacing the victim that has the same node ID."""
    return replace(
        domain, victims=tuple(changed if v.nodeid == changed.nodeid else v for v in domain.victims)
    )
