"""Plans the device actions of a fence method: switch all devices off, verify each, then switch them back on.

Redundant power supplies must be off at the same time, which rebooting one device after the other never achieves. A
reboot is therefore split into off, status and on if the agent supports them. Fabric fencing only blocks access: the
node keeps running and is unfenced after it reboots (node/fencing/unfencing.py).

An unknown agent may be of either kind, so it gets its own `reboot` in place of `on`. That starts a machine which is
off, and cannot undo a fencing. A site's script may only reset a running machine, and once the device is off, no action
tells that from a network fence. Such an agent gets `reboot` first: only a power device is on again afterwards.
"""

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.fencing.fence_effects import OffProof, get_fence_effect
from standfast.conf.fencing.fence_option_names import CUTS, GIVES_BACK
from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.arguments import get_configured_action, has_native_power_cycle
from standfast.fencing.device_trust import is_power_device
from standfast.fencing.metadata import AgentMetadata


class DeviceTask(Struct, frozen=True, kw_only=True):
    """One action on one fence device.

    `step` is the device's index in the method. An empty `action` selects the agent's default. `confirm` means that
    the agent can verify afterwards that the node is off. `reports_power` means that its status shows beforehand whether
    the outlet is on, and `names_plugs` that it can list its plug names.
    `starts_by_reboot` means that the action "on" begins with the agent's "reboot", and `tests_reboot` that the action
    "off" does. `has_rebooted` means that this first "reboot" has succeeded.
    """

    step: int
    device: FenceStep
    action: str
    confirm: bool = False
    reports_power: bool = False
    names_plugs: bool = False
    starts_by_reboot: bool = False
    tests_reboot: bool = False
    has_rebooted: bool = False


class MethodTasks(Struct, frozen=True, kw_only=True):
    """The ordered tasks of a fence method.

    All `cuts` must succeed. The `restores` that follow may fail, because the node is already fenced. If the method
    must not be used, `objection` gives the reason and there are no tasks.
    """

    cuts: tuple[DeviceTask, ...] = ()
    restores: tuple[DeviceTask, ...] = ()
    objection: str = ""


def plan_method_tasks(method: FenceMethod, known: Mapping[str, AgentMetadata]) -> MethodTasks:
    """Return the device tasks of a method. `known` holds the metadata of the agents that provide it."""
    cuts: list[DeviceTask] = []
    restores: list[DeviceTask] = []
    for number, device in enumerate(method.steps):
        metadata = known.get(device.agent)
        action = get_configured_action(device.arguments, metadata)
        if action in GIVES_BACK:
            if not _must_stay_off(device, metadata):
                restores.append(DeviceTask(step=number, device=device, action=action))
        elif action and action not in CUTS:
            return MethodTasks(
                objection=f'device "{device.device}" has action "{action}", which does not fence; set its action '
                'in cluster.conf to "off" or "reboot"'
            )
        else:
            actions = frozenset() if metadata is None else metadata.actions
            cuts.append(
                DeviceTask(
                    step=number,
                    device=device,
                    action=action,
                    reports_power="status" in actions and is_power_device(device, metadata),
                    names_plugs="list" in actions,
                )
            )
    fencing = sum(get_fence_effect(task.device).proof is not OffProof.NOTHING for task in cuts)
    if not fencing:
        return MethodTasks(objection="none of its devices fences the node; add one that does")
    parts = [_split_reboot(task, known.get(task.device.agent), is_only=fencing == 1) for task in cuts]
    given_back = [restore for _, restore in parts if restore is not None]
    return MethodTasks(
        cuts=tuple(cut for cut, _ in parts),
        restores=tuple(sorted((*restores, *given_back), key=lambda task: task.step)),
    )


def _split_reboot(
    task: DeviceTask, metadata: AgentMetadata | None, *, is_only: bool
) -> tuple[DeviceTask, DeviceTask | None]:
    """Return the fencing task and, if a reboot can be split into off and on, the task that restores power."""
    if metadata is None:
        return replace(task, action="off") if _must_stay_off(task.device, None) else task, None
    has_status = "status" in metadata.actions
    whole = task.action in {"reboot", "cycle"}
    off = next((name for name in ("off", "disable") if name in metadata.actions), "")
    if off and (_must_stay_off(task.device, metadata) or (whole and "reboot" not in metadata.actions)):
        return replace(task, action=off, confirm=has_status), None
    may_cycle = is_only and get_fence_effect(task.device).has_checked_cycle
    if whole and may_cycle and has_native_power_cycle(task.device.arguments, metadata):
        return replace(task, action="reboot"), None
    if not off or not has_status or (whole and "on" not in metadata.actions):
        return task, None
    by_reboot = not _is_known_to_switch_power(task.device, metadata)
    # The fence-agents library declares this parameter, and its reboot starts a stopped machine.
    uses_library = metadata.find_parameter("retry_on") is not None
    cut = replace(task, action=off, confirm=True, tests_reboot=whole and by_reboot and not uses_library)
    restore = DeviceTask(step=task.step, device=task.device, action="on", starts_by_reboot=by_reboot)
    return cut, restore if whole else None


def _is_known_to_switch_power(device: FenceStep, metadata: AgentMetadata) -> bool:
    """Return True if an agent that need not stay off is listed, wraps a listed BMC or PDU agent, or cycles power."""
    return (
        get_fence_effect(device).is_known
        or get_fence_effect(replace(device, agent=metadata.name)).is_off_final
        or has_native_power_cycle(device.arguments, metadata)
    )


def _must_stay_off(device: FenceStep, metadata: AgentMetadata | None) -> bool:
    """Return True if `on` would restore the access of a node that is still running."""
    return not get_fence_effect(device).may_power_on or (metadata is not None and metadata.is_fabric_fencing)
