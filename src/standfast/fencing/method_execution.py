"""Executes one fence method on one victim, and then returns its power to what it was.

1. Query every power device. If one does not answer, the method fails before it has switched anything.
2. Record each outlet that is on in the journal (fencing/switched_outlets.py), switch it off, and verify that.
3. Verify the earlier devices again, because all supplies must be off at the same time. The victim is now fenced.
4. Switch on what this node has switched off, in this attempt or in a recent one.

The procedure yields device commands, and the daemon or the simulator sends back the responses.
"""

from collections.abc import Callable, Collection, Generator, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.fencing.fence_effects import get_fence_effect
from standfast.fencing.device_trust import (
    DeviceEvidence,
    EvidenceKind,
    compute_target_digest,
    explain_distrusted_method,
    find_distrust,
    is_power_device,
)
from standfast.fencing.method import DeviceTask, MethodTasks
from standfast.fencing.plug_identity import find_other_owner, get_configured_plugs
from standfast.fencing.switched_outlets import LATE_OFF_S, OutletJournal, SwitchedOutlet
from standfast.wire.control.fencing import Result

STATUS, LIST, REBOOT = "status", "list", "reboot"
IS_ON, IS_OFF = 0, 2  # what an agent's `status` returns
ALREADY_OFF = "Success: Already OFF"  # what the fence-agents library prints if `off` had nothing to switch
# Ends the text of a fencing. This is a stored format, from which the status derives a warning.
MAY_BE_SUSPENDED = "; it was not started, because it was already off and may be suspended"
STAYS_OFF = "; it was already off, and stays off"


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
    journal: OutletJournal,
    list_distrusted: Callable[[], Collection[DeviceEvidence]] = tuple,
) -> MethodExecution:
    """Fence a victim with one method, then restore its power. `tell` is called with the result of each task.

    `victim` and `others` are node names; a plug that the device labels with another node's name is not switched.
    `off` is called when the victim is off and power has yet to be restored, so that failover can begin immediately.
    `list_distrusted` returns the current evidence against the victim's devices.
    """
    procedure = _MethodProcedure(tasks, victim, tell, journal, list_distrusted)
    if reason := (yield from procedure.query_devices()) or (yield from procedure.switch_off(others)):
        return MethodOutcome(reason=reason)
    return MethodOutcome(extra=(yield from procedure.restore_power(off)))


class _MethodProcedure:
    """The steps of one execution of a method. A step that can fail returns the reason, or ""."""

    def __init__(
        self,
        tasks: MethodTasks,
        victim: str,
        tell: Callable[[DeviceTask, DeviceResponse], None],
        journal: OutletJournal,
        list_distrusted: Callable[[], Collection[DeviceEvidence]],
    ) -> None:
        self._tasks = tasks
        self._victim = victim
        self._tell = tell
        self._journal = journal
        self._list_distrusted = list_distrusted
        self._first_status: dict[DeviceTask, DeviceResponse] = {}
        self._outdated: list[DeviceEvidence] = []  # against devices that were off, and are on again
        self._found_off: list[DeviceTask] = []  # off for another reason than a recent attempt of this node
        self._reboots: dict[int, bool] = {}

    def query_devices(self) -> Generator[DeviceCommand, DeviceResponse, str]:
        """Ask each power device for its status, and check that the method can be trusted."""
        for task in (task for task in self._tasks.cuts if task.reports_power):
            evidence = find_distrust(self._list_distrusted(), task.device)
            answer = self._first_status[task] = yield DeviceCommand(task=task, action=STATUS)
            if answer.exit_code not in {IS_ON, IS_OFF}:
                self._tell(task, answer)
                return answer.reason
            if answer.exit_code == IS_ON and evidence and evidence.kind is EvidenceKind.REPORTS_OFF:
                self._outdated.append(evidence)
        return self._check_trust()

    def switch_off(self, others: Collection[str]) -> Generator[DeviceCommand, DeviceResponse, str]:
        """Switch all devices off, and verify that they are off at the same time."""
        for task in self._tasks.cuts:
            if reason := (yield from _check_plug_owner(task, self._victim, others)):
                answer = DeviceResponse(reason=reason, result=Result.CONFIG_DEVICE)
            else:
                answer = yield from self._switch_device_off(task)
            # A resumed power-on learns from the recorded action that this outlet stays off.
            is_unswitched = task in self._found_off and not answer.reason
            query_ms = self._first_status.get(task, DeviceResponse()).ms
            self._tell(
                replace(task, action=STATUS) if is_unswitched else task,
                replace(answer, ms=answer.ms + query_ms),
            )
            if answer.reason:
                return answer.reason
        # A device that was switched off earlier may have come back on, automatically or manually.
        for task in self._tasks.cuts[:-1]:
            if task.confirm and (reason := (yield from _verify_off(task))):
                self._tell(task, DeviceResponse(reason=reason, result=Result.AGENT))
                return reason
        return self._check_trust()  # a check may have reported in the meantime

    def restore_power(self, off: Callable[[], None]) -> Generator[DeviceCommand, DeviceResponse, str]:
        """Switch on what this node has switched off. Return the end of the fencing's text, which names any exception."""
        for task in self._tasks.cuts:
            outlet = self._journal.find(self._victim, task.device)
            if outlet is not None and outlet.stays_off:
                self._journal.remove(outlet)
        if any(map(self._may_be_suspended, self._found_off)):
            return MAY_BE_SUSPENDED
        if self._found_off and len(self._found_off) == len(self._first_status):
            return STAYS_OFF
        restores = select_restores(self._tasks, self._found_off, self._reboots)
        if restores:
            off()
        failures: list[str] = []
        for task in restores:
            answer = yield from restore_device(task)
            self._tell(task, answer)
            if answer.reason:
                failures.append(f"; but it could not be powered on again: {answer.reason}")
            else:
                self._journal.remove(self._journal.find(self._victim, task.device))
        return "".join(failures)

    def _switch_device_off(
        self, task: DeviceTask
    ) -> Generator[DeviceCommand, DeviceResponse, DeviceResponse]:
        if not task.reports_power:
            return (yield from _fence_with_device(task))
        is_owed = self._is_owed(task)
        status = self._first_status[task]
        # The "off" of an unknown agent may do more than its status shows, such as ending a suspended guest.
        needs_off = task.confirm and not get_fence_effect(task.device).is_known
        if status.exit_code == IS_OFF and not needs_off:
            status = yield DeviceCommand(task=task, action=STATUS)  # a BMC can give one wrong answer
        if status.exit_code not in {IS_ON, IS_OFF}:
            return status
        if status.exit_code == IS_OFF:
            if not is_owed:
                self._found_off.append(task)
            if needs_off:
                return (yield from _fence_with_device(task))
            return DeviceResponse(exit_code=0, output=status.output, ms=status.ms)
        self._record_outlet(task)
        answer = yield from self._test_reboot(task)
        answer = answer or (yield from _fence_with_device(task))
        if ALREADY_OFF in answer.output and not is_owed and task.step not in self._reboots:
            self._found_off.append(task)  # it went off, or was suspended, after the query
            self._journal.remove(self._journal.find(self._victim, task.device))
        return answer

    def _test_reboot(
        self, task: DeviceTask
    ) -> Generator[DeviceCommand, DeviceResponse, DeviceResponse | None]:
        """Reboot the running node if the task says so, and note whether the device is on afterwards.

        Only that proof of a power device is passed to `tell`, because a resumed power-on relies on the recorded run.
        Return the result of the whole task, or None if `off` must follow. It does not follow if the method's last device
        is confirmed off already, because it could cancel a power cycle in progress.
        """
        if not task.tests_reboot:
            return None
        answer = yield DeviceCommand(task=task, action=REBOOT)
        if answer.reason:
            return None
        after = yield DeviceCommand(task=task, action=STATUS)
        self._reboots[task.step] = after.exit_code == IS_ON
        self._record_outlet(task)
        if after.exit_code == IS_ON:
            self._tell(replace(task, action=REBOOT), answer)
        return answer if task is self._tasks.cuts[-1] and after.exit_code == IS_OFF else None

    def _record_outlet(self, task: DeviceTask) -> None:
        """Record an outlet in the journal, if it would be safe and necessary to switch it on after this attempt."""
        effect = get_fence_effect(task.device)
        if effect.may_resume and not effect.stops_late:
            return  # a hypervisor refuses "off" while it suspends the guest, and then reports the guest as off
        restores = select_restores(self._tasks, (), self._reboots)
        restore = next((other for other in restores if _is_same_device(other, task)), None)
        supplies = sum(
            status.exit_code == IS_ON or self._is_owed(other) for other, status in self._first_status.items()
        )
        if restore is not None or (effect.is_known and supplies > 1):
            self._journal.add(self._victim, task.device, restore, is_redundant=supplies > 1)

    def _is_owed(self, task: DeviceTask) -> bool:
        """Return True if a recent attempt of this node has told the device to switch off, and has not restored it."""
        outlet = self._journal.find(self._victim, task.device)
        return outlet is not None and self._journal.is_recent(outlet)

    def _may_be_suspended(self, task: DeviceTask) -> bool:
        """Return True if the device reports the victim, and cannot tell a guest that is off from a suspended one."""
        is_victim = find_distrust(self._list_evidence(), task.device) is None
        return is_victim and get_fence_effect(task.device).may_resume

    def _list_evidence(self) -> list[DeviceEvidence]:
        return [evidence for evidence in self._list_distrusted() if evidence not in self._outdated]

    def _check_trust(self) -> str:
        cuts = self._tasks.cuts
        reason = explain_distrusted_method(self._list_evidence(), (task.device for task in cuts))
        if reason:
            task = next(task for task in cuts if is_power_device(task.device))
            self._tell(task, DeviceResponse(reason=reason, result=Result.CONFIG_DEVICE))
        return reason


def restore_if_off(task: DeviceTask) -> Generator[DeviceCommand, DeviceResponse, DeviceResponse | None]:
    """Switch a device on after an interruption. Return the last response, or None if the device is on already.

    The query keeps an agent that starts its node by `reboot` from resetting a node that is running.
    """
    answer = yield DeviceCommand(task=task, action=STATUS)
    if answer.exit_code == IS_OFF:
        return (yield from restore_device(task))
    return None if answer.exit_code == IS_ON else answer


def restore_outlet(
    journal: OutletJournal, outlet: SwitchedOutlet, task: DeviceTask
) -> Generator[DeviceCommand, DeviceResponse, DeviceResponse | None]:
    """Run `restore_if_off` for an outlet of the journal, and remove its record unless it may still need that."""
    answer = yield from restore_if_off(task)
    is_done = not journal.is_recent(outlet, LATE_OFF_S) if answer is None else not answer.reason
    if is_done:
        journal.remove(outlet)
    return answer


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
    tasks: MethodTasks, found_off: Collection[DeviceTask], reboots: Mapping[int, bool]
) -> list[DeviceTask]:
    """Return the tasks that restore power, except for the devices of the tasks `found_off`.

    `reboots` has the steps whose agent has rebooted the running node, and whether the device was on afterwards.
    """
    return [
        replace(task, has_rebooted=True, starts_by_reboot=not reboots[task.step])
        if task.step in reboots
        else task
        for task in tasks.restores
        if not any(_is_same_device(task, cut) for cut in found_off)
    ]


def _is_same_device(first: DeviceTask, second: DeviceTask) -> bool:
    """Return True if two tasks switch one outlet. A method may list it twice, to switch it off and on."""
    is_same_target = compute_target_digest(first.device) == compute_target_digest(second.device)
    return is_same_target and first.device.device == second.device.device


def describe_plug_mismatch(task: DeviceTask, plugs: tuple[str, ...], name: str, victim: str) -> str:
    """Return the error message for a plug that the device and cluster.conf assign to different nodes."""
    return (
        f'device "{task.device.device}" labels plug {",".join(plugs)} "{name}", not "{victim}", so it was '
        "not switched; correct the plugs in cluster.conf, or their labels on the device"
    )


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
