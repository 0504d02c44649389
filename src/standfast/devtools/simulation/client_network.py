"""The client network of a two-node cluster: one switch per machine, and a router on one of them.

Links, switches and the router fail independently. Corosync uses the same network, and can also fail alone.
"""

from msgspec import Struct

from standfast.devtools.simulation.chronicle import ClientReachability, Step
from standfast.devtools.simulation.timeline import Timeline
from standfast.fencing.two_node_race import Connectivity, RouterStatus
from standfast.ids import NodeId

BMC_TIMEOUT_MS = 20_000  # until an agent gives up on a BMC without power


class NetworkTopology(Struct, frozen=True, kw_only=True):
    """The network topology. `router` is the node whose switch has the router; if None, clients use both
    switches.

    `is_shared`: the router is on both switches, so both machines can reach it without reaching each other.
    `in_band`: fence devices are on this network, next to the router.
    `cut_ms`: for each machine, the time from the command to its fence device until the power is cut.
    `bmc_dies`: a machine's BMC loses power with it, and a second method follows after BMC_TIMEOUT_MS.
    """

    router: NodeId | None = None
    is_shared: bool = False
    in_band: bool = False
    cut_ms: tuple[int, int] = (300, 300)
    bmc_dies: bool = False
    has_virtual_ips: bool = True


class ClientNetwork:
    """The current state of the client network. Without `wires`, machines cannot observe it."""

    def __init__(
        self, wires: NetworkTopology | None, nodes: tuple[NodeId, ...], time: Timeline, chronicle: list[Step]
    ) -> None:
        self.wires = wires
        self._nodes = nodes
        self._time = time
        self._chronicle = chronicle
        self._unplugged: dict[NodeId, int] = {}  # until when
        self._apart_until = 0
        self._router_off_until = 0
        if wires is not None:
            self._record_reachability(0)

    def unplug(self, nodeid: NodeId, ms: int) -> None:
        """Disconnect a machine's cable temporarily."""
        self._unplugged[nodeid] = self._time.now_ms + ms
        self._record_reachability(ms)

    def disconnect_switches(self, ms: int) -> None:
        """Disconnect the two switches temporarily."""
        self._apart_until = self._time.now_ms + ms
        self._record_reachability(ms)

    def stop_router(self, ms: int) -> None:
        """Switch the router off for a while."""
        self._router_off_until = self._time.now_ms + ms
        self._record_reachability(ms)

    def clear_faults(self) -> None:
        """Clear all network faults."""
        self._unplugged.clear()
        self._apart_until = self._router_off_until = 0
        self._record_reachability(0)

    def reaches_router(self, nodeid: NodeId) -> bool:
        """Whether a machine reaches the router, and clients behind it the machine."""
        return self._time.now_ms >= self._router_off_until and self._reaches_router_switch(nodeid)

    def connects(self, first: NodeId, other: NodeId) -> bool:
        """Whether the two machines reach each other on this network, even if corosync's traffic does not pass."""
        is_unplugged = self._is_unplugged(first) or self._is_unplugged(other)
        return self.wires is not None and not is_unplugged and self._time.now_ms >= self._apart_until

    def reaches_fence_devices(self, nodeid: NodeId) -> bool:
        """Whether a machine reaches the fence devices."""
        return self.wires is None or not self.wires.in_band or self._reaches_router_switch(nodeid)

    def get_network_view(
        self, nodeid: NodeId, *, hears: bool, is_on: bool, knew_router: bool
    ) -> Connectivity:
        """Return a machine's view of the network. `hears`: the link to its peer is up; `is_on`: the peer
        responds.
        """
        answers = hears and is_on
        if self.wires is None:
            return Connectivity(other_answers=answers or None)
        return Connectivity(
            has_link=not self._is_unplugged(nodeid),
            router=self._get_router_status(nodeid, knew_router=knew_router),
            other_answers=answers,
        )

    def _get_router_status(self, nodeid: NodeId, *, knew_router: bool) -> RouterStatus:
        assert self.wires is not None
        if self.wires.router is None:
            return RouterStatus.NONE
        if self.reaches_router(nodeid):
            return RouterStatus.ANSWERS
        return RouterStatus.LOST if knew_router else RouterStatus.SILENT

    def _is_unplugged(self, nodeid: NodeId) -> bool:
        return self._time.now_ms < self._unplugged.get(nodeid, 0)

    def _reaches_router_switch(self, nodeid: NodeId) -> bool:
        """Whether a machine reaches the switch on which the router is."""
        assert self.wires is not None
        is_apart = self._time.now_ms < self._apart_until and not self.wires.is_shared
        return not self._is_unplugged(nodeid) and (not is_apart or nodeid == self.wires.router)

    def _record_reachability(self, ms: int) -> None:
        """Record which machines clients can reach, now and when the fault ends."""

        def note() -> None:
            if self.wires is not None:
                reached = tuple(n for n in self._nodes if self._is_reachable_by_clients(n))
                fencing_ms = max(self.wires.cut_ms) + BMC_TIMEOUT_MS * self.wires.bmc_dies
                self._chronicle.append(ClientReachability(self._time.now_ms, reached, fencing_ms))

        self._time.call_in(0, note)
        self._time.call_in(ms, note)

    def _is_reachable_by_clients(self, nodeid: NodeId) -> bool:
        assert self.wires is not None
        return not self._is_unplugged(nodeid) if self.wires.router is None else self.reaches_router(nodeid)
