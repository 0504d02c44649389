"""Simulates fence devices: the actual state of each power supply, and the state that the device reports."""

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from standfast.conf.model import ClusterNode
from standfast.devtools.simulation.chronicle import (
    FalseFenceReport,
    OutletReset,
    OutletSwitched,
    Step,
    StorageAccessLost,
    StorageAccessRestored,
)
from standfast.devtools.simulation.fencing.device_wiring import MISLEADING, Device, DeviceFault
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.fencing.method_execution import (
    ALREADY_OFF,
    IS_OFF,
    IS_ON,
    LIST,
    STATUS,
    DeviceCommand,
    DeviceResponse,
)
from standfast.ids import NodeId
from standfast.wire.control.fencing import Result

ASK_MS = (10, 300)
SLOW_MS = 20_000  # maximum extra delay of a slow device
HANG_MS = 30_000  # agent timeout
BACK_MS = (1, 900)  # until power comes back by itself
RESTART_MS = (20_000, 90_000)  # until a machine without storage access is rebooted


class SimulatedFenceDevices:
    """All fence devices and the power supplies that they control."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        devices: Iterable[Device],
        machines: dict[NodeId, Machine],
        *,
        seed: int,
        switch: Callable[[Machine, bool], None],
    ) -> None:
        """`switch` powers a machine on or off."""
        self._rng = derive_rng(seed, "fence devices")
        self._time = time
        self._chronicle = chronicle
        self._devices = {device.name: device for device in devices}
        self._machines = machines
        self._switch = switch
        self._off: set[tuple[str, NodeId]] = set()
        self.cut_in_vain: set[str] = set()  # devices that have cut one supply of a machine that ran on
        self._cut_off: set[NodeId] = set()  # running machines without storage access
        self._unused_on: set[tuple[str, NodeId]] = set()  # unused outlets that a fencing has switched on
        self._known_wrong: dict[
            tuple[str, NodeId], set[NodeId]
        ] = {}  # who knows that this outlet is wrongly off

    def clear_faults(self) -> None:
        """Restore all devices and their cables."""
        for name, device in self._devices.items():
            self._devices[name] = replace(device, trouble=DeviceFault.NONE, reached_by=None)

    def handle_manual_power_on(self, machine: Machine) -> None:
        """Restore everything that a manually powered-on machine needs to run."""
        has_power = self._has_power(machine.nodeid)
        for name, nodeid in sorted(self._off):
            if nodeid == machine.nodeid and (not has_power or self._devices[name].storage):
                self._off.remove((name, nodeid))
                self._chronicle.append(OutletReset(self._time.now_ms, nodeid, name))
        self._cut_off.discard(machine.nodeid)

    def has_outlet_off(self) -> bool:
        """Whether any outlet or BMC is switched off."""
        return any(not self._devices[name].storage for name, _ in self._off)

    def unfence(self, node: ClusterNode) -> None:
        """Switch on the node's unfence devices."""
        for step in node.unfence:
            self._switch_outlet(self._devices[step.device], node.nodeid, on=True)

    def get_response_time_ms(self, question: DeviceCommand) -> int:
        """Return the device's response time."""
        trouble = self._devices[question.task.device.device].trouble
        if trouble is DeviceFault.HANGS:
            return HANG_MS
        return self._rng.randint(*ASK_MS) + (
            self._rng.randint(0, SLOW_MS) if trouble is DeviceFault.SLOW else 0
        )

    def is_proven(self, name: str, by: NodeId) -> bool:
        """Whether a check and a drill from node `by` would have shown that a device switches the right machine's power.

        A device that merely fails, hangs or is slow may have developed its fault since.
        """
        device = self._devices[name]
        is_wrong = device.trouble in (*MISLEADING, DeviceFault.SWAPPED)
        return not is_wrong and not device.storage and device.reached_by in (None, by)

    def reports_off(self, name: str, nodeid: NodeId) -> bool:
        """Whether a proven device reports a node as off. Only a BMC knows of a power loss that it has not caused."""
        device = self._devices[name]
        return self._is_off(device, nodeid) and device.trouble not in (DeviceFault.FAILS, DeviceFault.HANGS)

    def _is_off(self, device: Device, nodeid: NodeId) -> bool:
        is_without_power = device.board_of == nodeid and not self._machines[nodeid].powered
        return is_without_power or (device.name, nodeid) in self._off

    def mark_known_wrong(self, name: str, by: NodeId, victim: NodeId) -> None:
        """Note that node `by` has learned that a device reports a running node as off. That holds until it reports "on"."""
        if self._is_outlet_off(self._devices[name], victim):
            self._known_wrong.setdefault((name, victim), set()).add(by)

    def read_status(self, name: str, by: NodeId, victim: NodeId) -> int | None:
        """Return the exit status of a status query from node `by`, or None if the device does not answer."""
        device = self._devices[name]
        if device.reached_by not in (None, by) or device.trouble in (DeviceFault.FAILS, DeviceFault.HANGS):
            return None
        if self._is_outlet_off(device, victim):
            return IS_OFF
        self._known_wrong.pop((name, victim), None)
        return IS_ON

    def _is_outlet_off(self, device: Device, victim: NodeId) -> bool:
        if device.trouble is DeviceFault.UNUSED:
            return (device.name, victim) not in self._unused_on
        fed = self._find_machine_on_plug(device, victim)
        return device.trouble is DeviceFault.LIES or self._is_off(device, fed)

    def _is_method_known_wrong(self, device: Device, by: NodeId, victim: NodeId) -> bool:
        """Whether a node knows that all devices of this one's method are wrong. One of two looks like a dead supply."""
        method = (other.name for other in self._devices.values() if other.board_of == device.board_of)
        return all(by in self._known_wrong.get((name, victim), ()) for name in method)

    def execute_request(self, question: DeviceCommand, by: NodeId, victim: NodeId) -> DeviceResponse:
        """Execute a device request and return the response, subject to the device's fault."""
        device = self._devices[question.task.device.device]
        if device.reached_by not in (None, by):
            return DeviceResponse(exit_code=1, reason="no route to the device", result=Result.AGENT)
        if device.trouble in (DeviceFault.FAILS, DeviceFault.HANGS):
            if question.action == "off" and self._rng.random() < 0.3:
                self._obey(device, victim, on=False)  # done, and the answer is lost
            return DeviceResponse(exit_code=None, reason="failed", result=Result.AGENT)
        fed = self._find_machine_on_plug(device, victim)
        if question.action == LIST:
            return DeviceResponse(exit_code=0, output=self._list_plugs(device))
        if question.action == STATUS:
            is_off = self.read_status(device.name, by, victim) == IS_OFF
            if is_off and device.trouble in MISLEADING:
                is_known = self._is_method_known_wrong(device, by, victim)
                self._chronicle.append(FalseFenceReport(self._time.now_ms, by, victim, is_known))
            return DeviceResponse(exit_code=IS_OFF if is_off else IS_ON, reason="off" if is_off else "")
        if device.trouble is DeviceFault.UNUSED:
            self._unused_on.discard((device.name, victim))
            if question.action == "on":
                self._unused_on.add((device.name, victim))
        elif device.trouble not in (DeviceFault.CLAIMS, DeviceFault.LIES):
            if question.action == "off" and not device.storage and self._is_off(device, fed):
                return DeviceResponse(exit_code=0, output=ALREADY_OFF)
            self._obey(device, fed, on=question.action == "on")
        return DeviceResponse(exit_code=0)

    def _obey(self, device: Device, nodeid: NodeId, *, on: bool) -> None:
        """Switch an outlet as a fence agent has requested, unless it is in that state already."""
        if not device.storage:
            if self._is_off(device, nodeid) is not on:
                return
            self._chronicle.append(OutletSwitched(self._time.now_ms, nodeid, device.name, on))
        self._switch_outlet(device, nodeid, on=on)

    def _return_power(self, device: Device, nodeid: NodeId) -> None:
        if (device.name, nodeid) in self._off:
            self._chronicle.append(OutletReset(self._time.now_ms, nodeid, device.name))
            self._switch_outlet(device, nodeid, on=True)

    def _switch_outlet(self, device: Device, nodeid: NodeId, *, on: bool) -> None:
        socket = (device.name, nodeid)
        machine = self._machines[nodeid]
        if on:
            self._off.discard(socket)
        else:
            self._off.add(socket)
            if device.trouble is DeviceFault.RETURNS:
                self._time.call_in(self._rng.randint(*BACK_MS), lambda: self._return_power(device, nodeid))
        self._time.log_line(f"{device.name} switches {machine.name} {'on' if on else 'off'}")
        if device.storage:
            self._set_storage_access(machine, on=on)
            return
        if self._has_power(nodeid) is on:
            self._switch(machine, on)
        elif not on:
            self.cut_in_vain.add(device.name)

    def _set_storage_access(self, machine: Machine, *, on: bool) -> None:
        """Grant or revoke a machine's storage access. The machine keeps running until it is rebooted."""
        nodeid, boots = machine.nodeid, machine.boots
        if on and nodeid in self._cut_off:
            self._cut_off.discard(nodeid)
            self._chronicle.append(StorageAccessRestored(self._time.now_ms, nodeid))
        elif not on and machine.powered and nodeid not in self._cut_off:
            self._cut_off.add(nodeid)
            self._chronicle.append(StorageAccessLost(self._time.now_ms, nodeid))

            def restart() -> None:
                if machine.powered and machine.boots == boots and nodeid in self._cut_off:
                    self._switch(machine, False)
                    self._switch(machine, True)

            self._time.call_in(self._rng.randint(*RESTART_MS), restart)

    def _has_power(self, nodeid: NodeId) -> bool:
        """Whether a machine has power from any of its supplies, and its BMC lets it run."""
        boards = [d.name for d in self._devices.values() if d.board_of == nodeid]
        switches = [d.name for d in self._devices.values() if d.board_of is None]
        lets = all((name, nodeid) not in self._off for name in boards)
        return lets and (not switches or any((name, nodeid) not in self._off for name in switches))

    def _find_machine_on_plug(self, device: Device, nodeid: NodeId) -> NodeId:
        """Return the machine that is really behind a node's plug."""
        if device.trouble not in (DeviceFault.SWAPPED, DeviceFault.UNNAMED):
            return nodeid
        ids = list(self._machines)
        return ids[(ids.index(nodeid) + 1) % len(ids)]

    def _list_plugs(self, device: Device) -> str:
        """Return the device's plug names, if it has any. They name the machines that are actually connected."""
        if device.trouble in (DeviceFault.UNNAMED, DeviceFault.UNUSED):
            return "".join(f"{nodeid},outlet\n" for nodeid in self._machines)
        return "".join(
            f"{n},{self._machines[self._find_machine_on_plug(device, n)].name}\n" for n in self._machines
        )
