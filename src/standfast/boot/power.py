"""Controls node power from the boot server, using the fence devices in cluster.conf."""

import asyncio
from collections.abc import Sequence
from enum import StrEnum

from standfast.conf.fencing.fence_effects import OffProof, get_fence_effect
from standfast.conf.model import ClusterNode, FenceMethod
from standfast.fencing.method import DeviceTask
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.fencing.standalone_devices import open_fence_devices


class PowerAction(StrEnum):
    """A power action."""

    ON = "on"
    OFF = "off"
    REBOOT = "reboot"


async def switch_node_power(
    nodes: Sequence[ClusterNode], power: PowerAction, prefix: str = ""
) -> dict[str, str]:
    """Switch all nodes in parallel. Return each node's error message, or "" on success."""
    async with open_fence_devices(prefix) as devices, asyncio.TaskGroup() as tasks:
        begun = {node.name: tasks.create_task(_try_fence_methods(devices, node, power)) for node in nodes}
    return {name: task.result() for name, task in begun.items()}


async def _try_fence_methods(devices: FenceDeviceController, node: ClusterNode, power: PowerAction) -> str:
    """Try the node's methods in order until one has switched it."""
    if not node.methods:
        return f"cluster.conf has no fence device for {node.name}; add one, or switch its power manually"
    reasons: list[str] = []
    for method in node.methods:
        reason = ""
        for action in ("off", "on") if power is PowerAction.REBOOT else (str(power),):
            reason = reason or await _send_power_action(devices, node, method, action)
        if not reason:
            return ""
        reasons.append(reason)
    return "; ".join(reasons)


async def _send_power_action(
    devices: FenceDeviceController, node: ClusterNode, method: FenceMethod, action: str
) -> str:
    """Send an action to every device of a method. Return the first error, or ""."""
    never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    for task in _list_power_device_tasks(method):
        answer = await devices.run_action(task, action, node.name, never)
        if answer.reason:
            return answer.reason
    return ""


def _list_power_device_tasks(method: FenceMethod) -> tuple[DeviceTask, ...]:
    """Return the devices that switch something."""
    return tuple(
        DeviceTask(step=number, device=step, action="")
        for number, step in enumerate(method.steps)
        if get_fence_effect(step).proof is not OffProof.NOTHING
    )
