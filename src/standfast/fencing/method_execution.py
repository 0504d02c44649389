"""Executes one fence method on one victim, verifying each device after its own action and again after the last.

The procedure yields device commands, and the daemon or the simulator sends back the responses.
"""

from collections.abc import Callable, Collection, Generator

from msgspec import Struct

from standfast.fencing.method import DeviceTask, MethodTasks
from standfast.fencing.plug_identity import PlugMatch, get_configured_plugs, identify_plug_owner
from standfast.wire.control.fencing import Result

STATUS, LIST = "status", "list"
IS_ON, IS_OFF = 0, 2  # what an agent's `status` returns


class DeviceCommand(Struct, frozen=True, kw_only=True):
    """A command or query for a fence device. An empty `action` selects the agent's default."""

    task: DeviceTask
    action: str


class DeviceResponse(Struct, frozen=True, kw_only=True):
    """The result of one device command. `reason` describes a failure, and is "" if the agent exited as expected."""

    exit_code: int | None = None
    output: str = ""
    reason: str = ""
    result: Result = Result.SUCCESS
    ms: int = 0


class MethodOutcome(Struct, frozen=True, kw_only=True):
    """The result of a fence method. `reason` is "" if the victim is off; `extra` lists failures to restore power."""

    reason: str = ""
    extra: str = ""


MethodExecution = Generator[DeviceCommand, DeviceResponse, MethodOutcome]


def execute_fence_method(
    tasks: MethodTasks,
    victim: str,
    others: Collection[str],
    tell: Callable[[DeviceTask, DeviceResponse], None],
    off: Callable[[], None],
) -> MethodExecution:
    """Fence a victim with one method, then restore its power. `tell` is called with the result of each task.

    `victim` and `others` are node names; a plug that the device labels with another node's name is not switched.
    `off` is called when the victim is off and power has yet to be restored, so that failover can begin immediately.
    """
    for task in tasks.cuts:
        reason = yield from _fence_with_device(task, victim, others, tell)
        if reason:
            return MethodOutcome(reason=reason)
    # A device that was switched off earlier may have come back on, automatically or manually.
    for task in tasks.cuts[:-1]:
        if task.confirm:
            reason = yield from _verify_off(task)
            if reason:
                tell(task, DeviceResponse(reason=reason, result=Result.AGENT))
                return MethodOutcome(reason=reason)
    if tasks.restores:
        off()
    late: list[str] = []
    for task in tasks.restores:
        answer = yield DeviceCommand(task=task, action=task.action)
        tell(task, answer)
        late.append(answer.reason)
    return MethodOutcome(
        extra="".join(f"; but it could not be powered on again: {reason}" for reason in late if reason)
    )


def describe_plug_mismatch(task: DeviceTask, plugs: tuple[str, ...], name: str, victim: str) -> str:
    """Return the error message for a plug that the device and cluster.conf assign to different nodes."""
    return (
        f'device "{task.device.device}" labels plug {",".join(plugs)} "{name}", not "{victim}", so it was '
        "not switched; correct the plugs in cluster.conf, or their labels on the device"
    )


def _fence_with_device(
    task: DeviceTask, victim: str, others: Collection[str], tell: Callable[[DeviceTask, DeviceResponse], None]
) -> Generator[DeviceCommand, DeviceResponse, str]:
    reason = yield from _check_plug_owner(task, victim, others)
    if reason:
        tell(task, DeviceResponse(reason=reason, result=Result.CONFIG_DEVICE))
        return reason
    answer = yield DeviceCommand(task=task, action=task.action)
    if not answer.reason and task.confirm:
        still = yield from _verify_off(task)
        if still:
            answer = DeviceResponse(reason=still, result=Result.AGENT, ms=answer.ms)
    tell(task, answer)
    return answer.reason


def _verify_off(task: DeviceTask) -> Generator[DeviceCommand, DeviceResponse, str]:
    """Query the device's status; return "" if the node is confirmed off, otherwise an error message."""
    answer = yield DeviceCommand(task=task, action=STATUS)
    if answer.exit_code == IS_OFF:
        return ""
    where = f'{task.device.agent} for device "{task.device.device}"'
    if answer.exit_code == IS_ON:
        return f"{where} reported success, but the node is still on according to the device"
    return f"{where} reported success, but cannot confirm that the node is off: {answer.reason}"


def _check_plug_owner(
    task: DeviceTask, victim: str, others: Collection[str]
) -> Generator[DeviceCommand, DeviceResponse, str]:
    """Query the device's plug names; return an error message if a plug belongs to another node, otherwise ""."""
    plugs = get_configured_plugs(task.device.arguments)
    if not plugs or not task.names_plugs:
        return ""
    answer = yield DeviceCommand(task=task, action=LIST)
    verdict, name = identify_plug_owner(answer.output, plugs, victim, others)
    if answer.reason or verdict is not PlugMatch.OTHER:
        return ""
    return describe_plug_mismatch(task, plugs, name, victim)
