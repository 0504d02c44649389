"""Simulates the power probe. The daemon's real code (fencing/power_probe.py) decides when a device is asked."""

from collections import Counter
from collections.abc import Mapping

from standfast.conf.model import FenceStep
from standfast.devtools.sim_engine.sim import SimNetwork
from standfast.devtools.simulation.chronicle import InvalidAction, Step
from standfast.devtools.simulation.fencing.device_behaviour import SimulatedFenceDevices
from standfast.devtools.simulation.links import Links
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.fencing import power_probe
from standfast.fencing.domain import find_busy_devices
from standfast.fencing.method import DeviceTask
from standfast.fencing.method_execution import STATUS, DeviceCommand
from standfast.ids import NodeId

SUSPICION_MS = 300  # shorter than on corosync, like the simulated engine's token timeout
DETECTION_MS = 1_000


class PowerProbes:
    """Runs the power probe of every daemon."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        counts: Counter[str],
        *,
        machines: Mapping[NodeId, Machine],
        links: Links,
        network: SimNetwork,
        sockets: SimulatedFenceDevices,
    ) -> None:
        self._time = time
        self._chronicle = chronicle
        self._counts = counts
        self._machines = machines
        self._links = links
        self._network = network
        self._sockets = sockets

    def watch(self, machine: Machine, daemon: Daemon) -> None:
        """Let a daemon read its packet counters until it exits."""
        tracker, packets = power_probe.SilenceTracker(), Counter[NodeId]()

        def poll() -> None:
            if machine.daemon is not daemon:
                return
            self._time.call_in(power_probe.POLL_MS, poll)
            session = daemon.participant.session
            if machine.frozen_since is not None or session.view is None or not session.quorate:
                return
            others = [nodeid for nodeid in session.view.hosts if nodeid != machine.nodeid]
            packets.update(nodeid for nodeid in others if self._is_heard(machine, nodeid))
            tracker.record_counters({nodeid: packets[nodeid] for nodeid in others}, 0, self._time.now_ms)
            suspect = tracker.find_suspect(
                machine.nodeid, session.view.members, SUSPICION_MS, self._time.now_ms
            )
            if suspect is not None and (steps := self._list_free_devices(machine, daemon, suspect[0])):
                tracker.record_request(suspect[0], self._time.now_ms)
                self._ask(machine, daemon, suspect[0], steps, suspect[1].after_ms + DETECTION_MS)

        poll()

    def _is_heard(self, machine: Machine, nodeid: NodeId) -> bool:
        other = self._machines.get(nodeid)
        is_running = other is None or (other.powered and other.frozen_since is None)
        return is_running and self._links.are_connected(machine.nodeid, nodeid)

    def _list_free_devices(self, machine: Machine, daemon: Daemon, nodeid: NodeId) -> tuple[FenceStep, ...]:
        """Return the devices of the node's first proven method, or none while a fencing uses one of them."""
        state = daemon.participant.session.state
        node = None if state is None else state.node(nodeid)
        if state is None or node is None:
            return ()
        for method in node.methods:
            if all(self._sockets.is_proven(step.device, machine.nodeid) for step in method.steps):
                busy = find_busy_devices(state.fence, state.config.nodes)
                return () if any(step.device in busy for step in method.steps) else method.steps
        return ()

    def _ask(
        self, machine: Machine, daemon: Daemon, nodeid: NodeId, steps: tuple[FenceStep, ...], until_ms: int
    ) -> None:
        """Ask the devices in turn. Each reads the power halfway through its response time, so it can be out of date."""
        self._counts["power probe: requests"] += 1
        if self._is_heard(machine, nodeid):
            text = f"{machine.name} asks the device of node {nodeid}, which it can hear"
            self._chronicle.append(InvalidAction(self._time.now_ms, text))
        self._ask_next_device(machine, daemon, nodeid, steps, until_ms)

    def _ask_next_device(
        self, machine: Machine, daemon: Daemon, nodeid: NodeId, steps: tuple[FenceStep, ...], until_ms: int
    ) -> None:
        if machine.daemon is not daemon or machine.frozen_since is not None or self._time.now_ms > until_ms:
            return
        if not steps:
            self._counts["power probe: found off"] += 1
            self._time.log_line(f"{machine.name} finds node {nodeid} powered off")
            self._network.expel(nodeid)
            return
        task = DeviceTask(step=0, device=steps[0], action="")
        half_ms = self._sockets.get_response_time_ms(DeviceCommand(task=task, action=STATUS)) // 2

        def read_power() -> None:
            if self._sockets.reports_off(steps[0].device, nodeid):
                self._time.call_in(
                    half_ms, lambda: self._ask_next_device(machine, daemon, nodeid, steps[1:], until_ms)
                )

        self._time.call_in(half_ms, read_power)
