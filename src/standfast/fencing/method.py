"""From a method of cluster.conf to what its devices have to do: all off, each asked whether it is, then all on again.

Two power supplies must be without power at one moment, which two devices that each reboot never achieve. So a reboot is
done in its parts where the agent can do them, and between them the device is asked. What takes a node's access away, and
not its power, only ever cuts: the node runs on, and gets its access back when its machine has started anew
(node/fencing/unfencing.py). Pure.
"""

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.fencing.fence_agent_quirks import CUT_ACCESS, agent_name
from standfast.conf.fencing.fence_option_names import CUTS, GIVES_BACK
from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.arguments import configured_action, reboots_by_itself
from standfast.fencing.metadata import AgentMetadata

ONLY_CONDITIONS = frozenset({"fence_heuristics_ping"})  # they must agree, and cut nothing themselves
UNCHECKED_CYCLE = frozenset(
    f"fence_{name}" for name in ("docker", "pve", "ilo_ssh", "ilo3_ssh", "ilo4_ssh", "ilo5_ssh", "zvmip")
)
"""Agents that get off and on despite method="cycle": their cycle succeeds even if the device refuses, or (zvmip) they
have none. Source: fence-agents 4.12.1."""


class DeviceTask(Struct, frozen=True, kw_only=True):
    """One thing that one device has to do. `step` is its place in the method, `action` "": what the agent does by default.

    `confirm`: the agent can be asked afterwards whether the node is off. `names_plugs`: and before, what it calls its plugs.
    """

    step: int
    device: FenceStep
    action: str
    confirm: bool = False
    names_plugs: bool = False


class MethodTasks(Struct, frozen=True, kw_only=True):
    """What is done, in order: every cut must succeed; what is given back afterwards may fail, the node was off by then.

    `objection` says why the method must not be used; then nothing is to be done.
    """

    cuts: tuple[DeviceTask, ...] = ()
    restores: tuple[DeviceTask, ...] = ()
    objection: str = ""


def method_tasks(method: FenceMethod, known: Mapping[str, AgentMetadata]) -> MethodTasks:
    """Return what the devices of a method have to do; `known` is the metadata of the agents that have some."""
    cuts: list[DeviceTask] = []
    restores: list[DeviceTask] = []
    for number, device in enumerate(method.steps):
        metadata = known.get(device.agent)
        action = configured_action(device.arguments, metadata)
        if action in GIVES_BACK:
            if not _cuts_access(device, metadata):
                restores.append(DeviceTask(step=number, device=device, action=action))
        elif action and action not in CUTS:
            return MethodTasks(
                objection=f'device "{device.device}" is told "{action}", which switches nothing off; '
                'correct its action in cluster.conf to "off" or "reboot"'
            )
        else:
            names_plugs = metadata is not None and "list" in metadata.actions
            cuts.append(DeviceTask(step=number, device=device, action=action, names_plugs=names_plugs))
    if all(agent_name(task.device.agent) in ONLY_CONDITIONS for task in cuts):
        return MethodTasks(objection="none of its devices switches anything off; add one that does")
    is_only = sum(agent_name(task.device.agent) not in ONLY_CONDITIONS for task in cuts) == 1
    parts = [_parts(task, known.get(task.device.agent), is_only=is_only) for task in cuts]
    given_back = [restore for _, restore in parts if restore is not None]
    return MethodTasks(
        cuts=tuple(cut for cut, _ in parts),
        restores=tuple(sorted((*restores, *given_back), key=lambda task: task.step)),
    )


def _parts(
    task: DeviceTask, metadata: AgentMetadata | None, *, is_only: bool
) -> tuple[DeviceTask, DeviceTask | None]:
    """Return a cut, and what gives the power back where a reboot can be done in its parts."""
    if metadata is None:
        return replace(task, action="off") if _cuts_access(task.device, None) else task, None
    can_tell = "status" in metadata.actions
    whole = task.action in {"reboot", "cycle"}
    off = next((name for name in ("off", "disable") if name in metadata.actions), "")
    if off and (_cuts_access(task.device, metadata) or (whole and "reboot" not in metadata.actions)):
        return replace(task, action=off, confirm=can_tell), None
    may_cycle = is_only and agent_name(task.device.agent) not in UNCHECKED_CYCLE
    if whole and may_cycle and reboots_by_itself(task.device.arguments, metadata):
        return replace(task, action="reboot"), None
    if not off or not can_tell or (whole and "on" not in metadata.actions):
        return task, None
    cut = replace(task, action=off, confirm=True)
    return cut, DeviceTask(step=task.step, device=task.device, action="on") if whole else None


def _cuts_access(device: FenceStep, metadata: AgentMetadata | None) -> bool:
    """Whether the node runs on after this device. An agent that did not answer in time is known by its name."""
    return agent_name(device.agent) in CUT_ACCESS if metadata is None else metadata.cuts_access
