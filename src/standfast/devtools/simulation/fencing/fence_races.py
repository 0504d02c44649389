"""Simulates two-node fence races: each node checks its connectivity, then fences, waits or defers fencing.

The decision is made by the daemon's real code (cluster/fencing/fence_race.py).
"""

from collections import Counter
from collections.abc import Callable

from msgspec.structs import replace

from standfast.cluster.fencing.fence_deferral import find_fence_deferral
from standfast.cluster.fencing.fence_race import decide_fence_race
from standfast.cluster.fencing.fence_race_history import (
    find_two_node_peer,
    record_responding_router,
    resume_history,
)
from standfast.cluster.participant_events import FenceAttemptEnded
from standfast.cluster.state import ClusterState
from standfast.devtools.simulation.agents import Feed
from standfast.devtools.simulation.client_network import ClientNetwork
from standfast.devtools.simulation.fencing.device_agents import DeviceAgents
from standfast.devtools.simulation.fencing.fences import FenceAgents
from standfast.devtools.simulation.fencing.self_fencing import SimulatedSelfFencing
from standfast.devtools.simulation.links import Links
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.fencing import two_node_race
from standfast.fencing.domain import AttemptId
from standfast.fencing.rejoin_wait import compute_pre_fence_wait_s
from standfast.ids import Incarnation, NodeId

TOKEN_MS = 1_000  # of the simulated engine
PROBE_MS = 50  # to probe the network
ROUTER_MS = 5_000  # router check interval; longer than detecting the loss of the peer can take


class FenceRaces:
    """Applies the fence race policy before any machine calls its fence agents."""

    def __init__(
        self,
        time: Timeline,
        counts: Counter[str],
        clients: ClientNetwork,
        links: Links,
        *,
        fencing: DeviceAgents | FenceAgents | SimulatedSelfFencing,
        feed: Feed,
    ) -> None:
        self._time = time
        self._counts = counts
        self._clients = clients
        self._links = links
        self._fencing = fencing
        self._feed = feed
        self._lost_ms: dict[tuple[Incarnation, tuple[NodeId, int]], int] = {}  # the time of the first attempt
        self._stood_back: set[tuple[Incarnation, tuple[NodeId, int]]] = (
            set()
        )  # which daemon, before which victim

    def begin(self, machine: Machine, daemon: Daemon, attempt: AttemptId, victim: Machine) -> None:
        """Begin a fencing attempt, subject to the two-node race policy."""
        state = daemon.participant.session.state
        assert state is not None
        if find_two_node_peer(state, machine.nodeid) is None and not self._find_deferral(
            machine, state, victim
        ):
            self._fencing.begin(machine, daemon, attempt, victim)
            return
        daemon.attempts.add(attempt)
        self._continue_later(
            PROBE_MS,
            machine,
            daemon,
            attempt,
            lambda: self._decide_race(machine, daemon, attempt, victim),
        )

    def monitor_connectivity(self, machine: Machine, daemon: Daemon) -> None:
        """Track a daemon's contact with its router and its peer until it exits."""
        machine.memory = resume_history(machine.memory.now, can_store=not machine.diskless)
        if self._clients.wires is not None:
            self._poll_connectivity(machine, daemon, was_silent=False)

    def _poll_connectivity(self, machine: Machine, daemon: Daemon, *, was_silent: bool) -> None:
        if machine.daemon is not daemon:
            return
        state = daemon.participant.session.state
        is_silent = not self._clients.reaches_router(machine.nodeid)
        if state is not None and machine.frozen_since is None:
            is_paired = len(state.members) > 1
            if not is_silent or (was_silent and is_paired):
                machine.memory = record_responding_router(machine.memory, "" if is_silent else "router")
        self._time.call_in(ROUTER_MS, lambda: self._poll_connectivity(machine, daemon, was_silent=is_silent))

    def _decide_race(self, machine: Machine, daemon: Daemon, attempt: AttemptId, victim: Machine) -> None:
        state = daemon.participant.session.state
        record = None if state is None else state.fence.victim(victim.nodeid)
        if state is None or record is None:
            return
        lost_ms = self._lost_ms.setdefault((daemon.incarnation, attempt[:2]), self._time.now_ms)
        deferral = self._find_deferral(machine, state, victim)
        if deferral is None and find_two_node_peer(state, machine.nodeid) is None:
            self._fencing.begin(machine, daemon, attempt, victim)
            return
        was_heard = record.incarnation is not None
        pair = (machine.nodeid, victim.nodeid)
        hears = self._links.are_connected(*pair) or self._clients.connects(*pair)
        seen = self._clients.get_network_view(
            machine.nodeid,
            hears=hears,
            is_on=victim.powered and victim.frozen_since is None,
            knew_router=bool(machine.memory.now.router),
        )
        is_off = self._is_reported_off(machine, victim)
        has_virtual_ips = self._clients.wires is None or self._clients.wires.has_virtual_ips
        may_serve = bool(seen.other_answers) and (bool(victim.services) or not has_virtual_ips)
        seen = replace(seen, other_is_off=is_off, other_may_serve=may_serve)
        verdict = deferral or decide_fence_race(state, machine.nodeid, record, machine.memory, seen)
        self._counts[f"races: {verdict.stance.value}"] += 1
        self._time.log_line(f"{machine.name} {verdict.because}")
        if verdict.stance is two_node_race.RaceAction.STAND_BACK:
            self._stood_back.add((daemon.incarnation, attempt[:2]))
            self._fail(machine, daemon, attempt, verdict.because, verdict.deferral)
            return
        if not self._clients.reaches_fence_devices(machine.nodeid):
            self._fail(machine, daemon, attempt, "no route to the device")
            return
        wait_ms = 0
        if victim.powered:
            is_late = (daemon.incarnation, attempt[:2]) in self._stood_back
            if not was_heard or is_late:
                wait_ms = int(compute_pre_fence_wait_s(TOKEN_MS) * 1_000)
            turn = verdict.turn if verdict.turn and (verdict.turn.is_required or is_late) else None
            wait_ms = max(wait_ms, two_node_race.RECORD_MS) + (
                0 if turn and was_heard else verdict.head_start_ms
            )
            if turn is not None:
                wait_ms += turn.compute_wait_ms(self._time.now_ms + wait_ms - (lost_ms if was_heard else 0))
        self._continue_later(
            wait_ms, machine, daemon, attempt, lambda: self._fencing.begin(machine, daemon, attempt, victim)
        )

    def _find_deferral(
        self, machine: Machine, state: ClusterState, victim: Machine
    ) -> two_node_race.RaceDecision | None:
        is_off = self._is_reported_off(machine, victim)
        return find_fence_deferral(state, machine.nodeid, victim.nodeid, machine.memory.now, is_off=is_off)

    def _is_reported_off(self, machine: Machine, victim: Machine) -> bool:
        return not victim.powered and self._clients.reaches_fence_devices(machine.nodeid)

    def _fail(
        self, machine: Machine, daemon: Daemon, attempt: AttemptId, text: str, deferral: str = ""
    ) -> None:
        daemon.attempts.discard(attempt)
        self._feed(machine, daemon.incarnation, FenceAttemptEnded(attempt, False, text, deferral=deferral))

    def _continue_later(
        self, ms: int, machine: Machine, daemon: Daemon, attempt: AttemptId, act: Callable[[], None]
    ) -> None:
        """Resume an attempt later if it is still pending."""

        def due() -> None:
            if machine.daemon is daemon and attempt in daemon.attempts and not machine.defer_if_frozen(due):
                act()

        self._time.call_in(ms, due)
