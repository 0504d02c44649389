"""Describes the simulated fence devices: their faults, the nodes that reach them and the methods that use them.

Pure. A BMC ("board") powers a whole machine; each power switch feeds one supply of every machine. A storage switch
cuts a machine's access to the disks and leaves it running.
"""

from enum import StrEnum

from msgspec import Struct

from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.metadata import AgentMetadata, AgentParameter
from standfast.ids import NodeId

AGENT = "fence_apc_snmp"  # the name of a known power agent; the program is never run
STORAGE_AGENT = "fence_brocade"
KNOWN = {
    STORAGE_AGENT: AgentMetadata(
        name=STORAGE_AGENT,
        parameters=(AgentParameter(name="action", default="off"), AgentParameter(name="port")),
        actions=frozenset({"on", "off", "status"}),
        automatic=True,
    ),
    AGENT: AgentMetadata(
        name=AGENT,
        parameters=(AgentParameter(name="action", default="reboot"), AgentParameter(name="port")),
        actions=frozenset({"on", "off", "reboot", "status", "list"}),
    ),
}


class DeviceFault(StrEnum):
    """The fault of a fence device."""

    NONE = "none"
    FAILS = "fails"  # any agent failure: refused or dropped connection, no output, killed by a signal
    HANGS = "hangs"
    SLOW = "slow"
    CLAIMS = "claims"  # reports success without acting; its status is correct
    LIES = "lies"  # also reports the status "off"
    RETURNS = "returns"  # power returns spontaneously
    SWAPPED = "swapped"  # each plug feeds the next machine, and the device has their names
    UNNAMED = "unnamed"  # the same, and it has no names
    UNUSED = "unused"  # each port names an unlabeled outlet that is off and feeds nothing


MISLEADING = (DeviceFault.LIES, DeviceFault.UNNAMED, DeviceFault.UNUSED)  # they report running nodes as off


class Device(Struct, frozen=True, kw_only=True):
    """A fence device. `board_of` is a BMC's machine, or None for a switch. `storage`: it cuts storage access,
    not power.
    """

    name: str
    board_of: NodeId | None = None
    trouble: DeviceFault = DeviceFault.NONE
    reached_by: NodeId | None = None  # the only node that reaches it; None: all do
    storage: bool = False


def build_fence_methods(devices: tuple[Device, ...], nodeid: NodeId) -> tuple[FenceMethod, ...]:
    """Return a node's fence methods: first its BMC, then its power supplies or its storage access."""
    boards = tuple(_build_fence_step(device, ()) for device in devices if device.board_of == nodeid)
    switches = tuple(
        # Common in real files. The action is meant for power switches; an agent without reboot must ignore
        # it.
        _build_fence_step(
            device, (("port", str(nodeid)), *((("action", "reboot"),) if device.storage else ()))
        )
        for device in devices
        if device.board_of is None
    )
    methods = (FenceMethod(name="board", steps=boards), FenceMethod(name="power", steps=switches))
    return tuple(method for method in methods if method.steps)


def _build_fence_step(device: Device, arguments: tuple[tuple[str, str], ...]) -> FenceStep:
    agent = STORAGE_AGENT if device.storage else AGENT
    return FenceStep(device=device.name, agent=agent, arguments=(*arguments, ("ip", device.name)))
