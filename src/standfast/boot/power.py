"""Controls node power from the boot server, using the fence devices in cluster.conf."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path
from tempfile import TemporaryDirectory

from msgspec.structs import replace

from standfast.boot.identity.overlay import read_applied_overlay
from standfast.boot.saved_files import list_kept_files
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import BootPaths
from standfast.conf.fencing.fence_agent_quirks import MANUAL
from standfast.conf.fencing.fence_effects import OffProof, get_fence_effect
from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing.method import DeviceTask
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.fencing.standalone_devices import open_fence_devices

_IS_ON_BY_EXIT_CODE: dict[int | None, bool] = {0: True, 2: False}  # of a fence agent's status action


class PowerAction(StrEnum):
    """A power action."""

    ON = "on"
    OFF = "off"
    REBOOT = "reboot"


_BY_HAND = {
    PowerAction.ON: "on manually",
    PowerAction.OFF: "off manually",
    PowerAction.REBOOT: "off and on manually",
}


async def switch_node_power(
    paths: BootPaths, nodes: Sequence[ClusterNode], power: PowerAction
) -> dict[str, str]:
    """Switch all nodes in parallel. Return each node's error message, or "" on success."""
    with _borrow_device_files(paths, nodes) as usable:
        async with open_fence_devices(paths.prefix) as devices, asyncio.TaskGroup() as tasks:
            begun = {
                node.name: tasks.create_task(_try_fence_methods(devices, node, power)) for node in usable
            }
    return {name: task.result() for name, task in begun.items()}


async def query_node_power(
    paths: BootPaths, nodes: Sequence[ClusterNode], limit_s: float
) -> dict[str, bool | None]:
    """Return whether each node is powered on, or None if no fence device has told within `limit_s`."""
    loop = asyncio.get_running_loop()
    expired: asyncio.Future[None] = loop.create_future()
    loop.call_later(limit_s, expired.set_result, None)
    with _borrow_device_files(paths, nodes) as usable:
        async with open_fence_devices(paths.prefix) as devices, asyncio.TaskGroup() as tasks:
            begun = {node.name: tasks.create_task(_query_power(devices, node, expired)) for node in usable}
    return {name: task.result() for name, task in begun.items()}


@contextmanager
def _borrow_device_files(paths: BootPaths, nodes: Sequence[ClusterNode]) -> Iterator[list[ClusterNode]]:
    """Yield the nodes with private copies of the files that their devices name and that only the nodes have."""
    with TemporaryDirectory(prefix="standfast-") as directory:

        def locate(value: str) -> str:
            if not value.startswith("/") or (data := _read_node_file(paths, value[1:])) is None:
                return value
            copy = Path(directory, value.replace("/", "-"))
            copy.touch(mode=0o600)
            copy.write_bytes(data)
            return str(copy)

        def adapt(step: FenceStep) -> FenceStep:
            return replace(step, arguments=tuple((key, locate(value)) for key, value in step.arguments))

        yield [
            replace(node, methods=tuple(replace(m, steps=tuple(map(adapt, m.steps))) for m in node.methods))
            for node in nodes
        ]


def _read_node_file(paths: BootPaths, name: str) -> bytes | None:
    """Return a file that some node boots with and this server lacks, or None. A node's programs never run here."""
    if Path(paths.prefix or "/", name).exists():
        return None
    site = load_site(paths)
    for node in site.nodes:
        kept = {file.path: file for file in list_kept_files(paths, site, node.name)}
        if (
            file := read_applied_overlay(paths, site, node).get(name) or kept.get(name)
        ) and not file.mode & 0o111:
            return file.data
    return None


async def _query_power(
    devices: FenceDeviceController, node: ClusterNode, cancel: asyncio.Future[None]
) -> bool | None:
    """Ask the node's methods in order. With several power supplies, a node is off only if all of them are."""
    for method in node.methods:
        answers = set[bool | None]()
        for task in _list_power_device_tasks(method):
            effect = get_fence_effect(task.device)
            if effect.proof is OffProof.STATUS and effect.may_power_on:  # others only revoke access
                response = await devices.run_action(task, "status", node.name, cancel)
                answers.add(_IS_ON_BY_EXIT_CODE.get(response.exit_code))
        if True in answers or answers == {False}:
            return True in answers
    return None


async def _try_fence_methods(devices: FenceDeviceController, node: ClusterNode, power: PowerAction) -> str:
    """Try the node's methods in order until one has switched it."""
    if not node.methods:
        return f"cluster.conf has no fence device for {node.name}; add one, or switch its power manually"
    if not (methods := [method for method in node.methods if _list_power_device_tasks(method)]):
        return (
            f"no fence device in cluster.conf controls the power of {node.name}; switch it {_BY_HAND[power]}"
        )
    reasons: list[str] = []
    for method in methods:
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
        and step.agent.rpartition("/")[2] not in MANUAL
    )
