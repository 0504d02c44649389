"""Executes one fence method on one victim, verifying each device after its own action and again after the last.

The procedure yields device commands, and the daemon or the simulator sends back the responses.
"""

from collections.abc import Callable, Collection, Generator, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.fencing.fence_effects import get_fence_effect
from standfast.fencing.device_trust import (
    DeviceEvidence,
    EvidenceKind,
    explain_distrusted_method,
    find_distrust,
    is_power_device,
)
from standfast.fencing.method import DeviceTask, MethodTasks
from standfast.fencing.plug_identity import find_other_owner, get_configured_plugs
from standfast.wire.control.fencing import Result

STATUS, LIST, REBOOT = "status", "list", "reboot"
IS_ON, IS_OFF = 0, 2  # what an agent's `status` returns
ALREADY_OFF = "Success: Already OFF"  # what the fence-agents library prints if `off` had nothing to switch
# Ends the text of a fencing. This is a stored format, from which the status derives a warning.
MAY_BE_SUSPENDED = "; it was not started, because it was already off and may be suspended"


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
    """The result of a fence method. `reason` is "" if the victim is off; `extra` says why power was not restored."""

    reason: str = ""
    extra: str = ""


MethodExecution = Generator[DeviceCommand, DeviceResponse, MethodOutcome]


def execute_fence_method(
    tasks: MethodTasks,
    victim: str,
    others: Collection[str],
    tell: Callable[[DeviceTask, DeviceResponse], None],
    off: Callable[[], None],
    *,
    list_distrusted: Callable[[], Collection[DeviceEvidence]] = tuple,
) -> MethodExecution:
    """Fence a victim with one method, then restore its power. `tell` is called with the result of each task.

    `victim` and `others` are node names; a plug that the device labels with another node's name is not switched.
    `off` is called when the victim is off and power has yet to be restored, so that failover can begin immediately.
    `list_distrusted` returns the current evidence against the victim's devices.
    """
    outdated = yield from _find_outdated_distrust(tasks, list_distrusted())

    def list_evidence() -> list[DeviceEvidence]:
        return [evidence for evidence in list_distrusted() if evidence not in outdated]

    def check_trust() -> str:
        reason = explain_distrusted_method(list_evidence(), (task.device for task in tasks.cuts))
        if reason:
            task = next(task for task in tasks.cuts if is_power_device(task.device))
            tell(task, DeviceResponse(reason=reason, result=Result.CONFIG_DEVICE))
        return reason

    if reason := check_trust():
        return MethodOutcome(reason=reason)
    outputs: list[tuple[DeviceTask, str]] = []
    reboots: dict[int, bool] = {}
    for task in tasks.cuts:
        if reason := (yield from _check_plug_owner(task, victim, others)):
            answer = DeviceResponse(reason=reason, result=Result.CONFIG_DEVICE)
        else:
            final = yield from _test_reboot(task, tell, reboots, is_last=task is tasks.cuts[-1])
            answer = final or (yield from _fence_with_device(task))
        tell(task, answer)
        if answer.reason:
            return MethodOutcome(reason=answer.reason)
        outputs.append((task, answer.output))
    # A device that was switched off earlier may have come back on, automatically or manually.
    for task in tasks.cuts[:-1]:
        if task.confirm:
            reason = yield from _verify_off(task)
            if reason:
                tell(task, DeviceResponse(reason=reason, result=Result.AGENT))
                return MethodOutcome(reason=reason)
    if reason := check_trust():  # a check may have reported in the meantime
        return MethodOutcome(reason=reason)
    if any(_may_be_suspended(task, output, list_evidence()) for task, output in outputs):
        return MethodOutcome(extra=MAY_BE_SUSPENDED)
    restores = select_restores(tasks, list_evidence(), reboots)
    if restores:
        off()
    late: list[str] = []
    for task in restores:
        answer = yield from restore_device(task)
        tell(task, answer)
        late.append(answer.reason)
    return MethodOutcome(
        extra="".join(f"; but it could not be powered on again: {reason}" for reason in late if reason)
    )


def restore_device(task: DeviceTask) -> Generator[DeviceCommand, DeviceResponse, DeviceResponse]:
    """Switch a device on again, and return the last response.

    An agent of unknown kind gets `on` only if it has rebooted the running node, but now refuses that twice and accepts
    `off` in between. Its reboot then needs a running machine, and is neither unsupported nor another name for `off`.
    """
    if task.starts_by_reboot:
        answer = yield DeviceCommand(task=task, action=REBOOT)
        if not answer.exit_code or not task.has_rebooted:
            return answer
        if (yield DeviceCommand(task=task, action=STATUS)).exit_code != IS_OFF:
            return answer
        if (yield DeviceCommand(task=task, action="off")).exit_code != 0:
            return answer
        answer = yield DeviceCommand(task=task, action=REBOOT)
        if not answer.exit_code:  # None is a timeout or a signal, not a refusal
            return answer
    return (yield DeviceCommand(task=task, action=task.action))


def select_restores(
    tasks: MethodTasks, distrusted: Collection[DeviceEvidence], reboots: Mapping[int, bool]
) -> list[DeviceTask]:
    """Return the tasks that restore power. What was off while the node ran stays off: it may be a copy of the guest.

    `reboots` has the steps whose agent has rebooted the running node, and whether the device was on afterwards.
    """
    unused = [evidence for evidence in distrusted if evidence.kind is EvidenceKind.REPORTS_OFF]
    return [
        replace(task, has_rebooted=True, starts_by_reboot=not reboots[task.step])
        if task.step in reboots
        else task
        for task in tasks.restores
        if find_distrust(unused, task.device) is None
    ]


def _may_be_suspended(task: DeviceTask, output: str, distrusted: Collection[DeviceEvidence]) -> bool:
    """Return True if the agent found the victim off, and cannot tell that from a suspended guest."""
    is_victim = find_distrust(distrusted, task.device) is None
    return is_victim and get_fence_effect(task.device).may_resume and ALREADY_OFF in output


def _find_outdated_distrust(
    tasks: MethodTasks, distrusted: Collection[DeviceEvidence]
) -> Generator[DeviceCommand, DeviceResponse, list[DeviceEvidence]]:
    """Query the devices that were off at their last check, and return the evidence against those that are on again."""
    outdated = []
    for task in tasks.cuts:
        evidence = find_distrust(distrusted, task.device)
        if task.confirm and evidence is not None and evidence.kind is EvidenceKind.REPORTS_OFF:
            answer = yield DeviceCommand(task=task, action=STATUS)
            if answer.exit_code == IS_ON:
                outdated.append(evidence)
    return outdated


def describe_plug_mismatch(task: DeviceTask, plugs: tuple[str, ...], name: str, victim: str) -> str:
    """Return the error message for a plug that the device and cluster.conf assign to different nodes."""
    return (
        f'device "{task.device.device}" labels plug {",".join(plugs)} "{name}", not "{victim}", so it was '
        "not switched; correct the plugs in cluster.conf, or their labels on the device"
    )


def _test_reboot(
    task: DeviceTask,
    tell: Callable[[DeviceTask, DeviceResponse], None],
    reboots: dict[int, bool],
    *,
    is_last: bool,
) -> Generator[DeviceCommand, DeviceResponse, DeviceResponse | None]:
    """Reboot a running node if the task says so, and note in `reboots` whether the device is on afterwards.

    Only that proof of a power device is passed to `tell`, because a resumed power-on relies on the recorded run.
    Return the result of the whole task, or None if `off` must follow. It does not follow if the method's last device
    is confirmed off already, because it could cancel a power cycle in progress.
    """
    if not task.tests_reboot:
        return None
    before = yield DeviceCommand(task=task, action=STATUS)
    if before.exit_code != IS_ON:
        # A second timeout would only delay the next method.
        return before if before.exit_code is None and before.reason else None
    answer = yield DeviceCommand(task=task, action=REBOOT)
    if answer.reason:
        return None
    after = yield DeviceCommand(task=task, action=STATUS)
    reboots[task.step] = after.exit_code == IS_ON
    if reboots[task.step]:
        tell(replace(task, action=REBOOT), answer)
    return answer if is_last and after.exit_code == IS_OFF else None


def _fence_with_device(task: DeviceTask) -> Generator[DeviceCommand, DeviceResponse, DeviceResponse]:
    answer = yield DeviceCommand(task=task, action=task.action)
    if not answer.reason and task.confirm:
        still = yield from _verify_off(task)
        if still:
            answer = DeviceResponse(reason=still, result=Result.AGENT, ms=answer.ms)
    return answer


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
    name = find_other_owner(answer.output, plugs, victim, others)
    if answer.reason or not name:
        return ""
    return describe_plug_mismatch(task, plugs, name, victim)
