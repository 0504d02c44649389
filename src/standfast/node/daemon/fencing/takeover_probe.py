"""Confirms that one of two nodes has its link and its router, before it takes services over without fencing.

A node that already serves probes too, because the one that was cut off loses the later merge.

A node that has just started alone may be behind a switch port that does not forward yet. It would miss the holder's
answer for an address, add it, and draw the clients away when the port opens. It therefore waits until its router
answers or another machine is heard. A network can also be silent because all else is off, so that wait has a limit.
"""

import asyncio

from standfast.cluster.fencing.service_release import awaits_network_probe
from standfast.cluster.participant_events import NetworkConfirmed
from standfast.cluster.replication.two_node_merge import is_serving_after_loss
from standfast.cluster.state import ClusterState
from standfast.fencing.two_node_race import RouterStatus, describe_isolation
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.fencing.race import FenceRaceArbiter

RETRY_S = 1.0
PORT_DELAY_S = 35  # longer than the listening and learning states of the spanning tree protocol


class TakeoverProbe:
    """Probes the network for as long as a release of services, or the rank in a merge, depends on it."""

    def __init__(self, runtime: DaemonRuntime, race: FenceRaceArbiter) -> None:
        self._runtime = runtime
        self._race = race
        self._is_due = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._port_open_s = self._loop.time() + (0 if runtime.setup.found_running else PORT_DELAY_S)

    def handle_state_change(self) -> None:
        """Begin to probe if the result is needed."""
        if self._find_waiting_state() is not None:
            self._is_due.set()

    async def run(self) -> None:
        """Probe whenever it is due, until cancelled."""
        while await self._is_due.wait():
            self._is_due.clear()
            logged = ""
            while (state := self._find_waiting_state()) is not None:
                isolation = await self._find_isolation(state)
                if not isolation:
                    self._runtime.dispatcher.dispatch(NetworkConfirmed(state.begun_view))
                    break
                if isolation != logged and awaits_network_probe(state):
                    logged = isolation
                    self._runtime.record_event(
                        "takeover.deferred",
                        f"{self._runtime.setup.me.name} {isolation}, and takes no service over",
                    )
                await asyncio.sleep(RETRY_S)

    async def _find_isolation(self, state: ClusterState) -> str:
        """Return why clients may not reach this node, phrased to follow its name, or "" if they can."""
        never: asyncio.Future[None] = self._loop.create_future()
        seen = await self._race.probe_connectivity(state, (), never)
        if isolation := describe_isolation(seen):
            if not seen.has_link and not self._runtime.setup.found_running:
                self._port_open_s = self._loop.time() + PORT_DELAY_S  # the delay begins with the link
            return isolation
        has_met_peer = any(victim.incarnation is not None for victim in state.fence.victims)
        if has_met_peer or seen.router is RouterStatus.ANSWERS or self._loop.time() >= self._port_open_s:
            return ""
        is_silent = await self._race.is_network_silent(state, never)
        return "has not heard another machine on the network of its services yet" if is_silent else ""

    def _find_waiting_state(self) -> ClusterState | None:
        session = self._runtime.get_participant().session
        state = session.state
        if state is None or session.connected_view == state.begun_view:
            return None
        is_waiting = awaits_network_probe(state) or is_serving_after_loss(state, session.me.nodeid)
        return state if is_waiting else None
