"""Operates fence devices from this node, running their agents sequentially as each fence method requires."""

import asyncio
import logging
import re
import time
from collections.abc import Awaitable, Callable, Collection, Generator

from msgspec import Struct

from standfast.conf.fencing.fence_option_names import CUTS
from standfast.conf.host_names import list_fence_hosts
from standfast.conf.model import Arguments, ClusterNode, FenceMethod, FenceStep
from standfast.conf.redact import redact_agent_output
from standfast.errors import RefusedError
from standfast.fencing.arguments import (
    add_guest_search,
    compute_agent_timeout_ms,
    get_configured_action,
    translate_arguments,
)
from standfast.fencing.device_trust import (
    DeviceEvidence,
    explain_distrusted_method,
    find_distrust,
    is_power_device,
    order_methods,
)
from standfast.fencing.metadata import AgentMetadata
from standfast.fencing.method import DeviceTask, MethodTasks, plan_method_tasks
from standfast.fencing.method_execution import (
    IS_OFF,
    IS_ON,
    LIST,
    REBOOT,
    STATUS,
    DeviceCommand,
    DeviceResponse,
    MethodOutcome,
    execute_fence_method,
    restore_device,
    restore_if_off,
    select_restores,
)
from standfast.fencing.record import shorten_agent_output
from standfast.fencing.sbd import find_sbd_target
from standfast.fencing.switched_outlets import OutletJournal
from standfast.fencing.watchdog_wait import find_objection, shorten_watchdog_wait
from standfast.ids import NodeId
from standfast.node.agents.executor import AgentCommand, AgentExecutor, AgentOutcome
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog
from standfast.node.agents.output import extract_last_line
from standfast.node.agents.password_sources import resolve_passwords
from standfast.node.fencing.ipmi_password import move_password_to_environment
from standfast.node.fencing.sbd_disks import SbdDisks
from standfast.node.fencing.scsi_reservations import find_unreserved_disk
from standfast.node.services.gate import AgentCallGate
from standfast.wire.control.fencing import AgentRun, Result

METHODS_MAX = 8  # methods of one node that are tried
LIST_MS_MAX = 10_000  # longest wait for a device's list of plugs before a victim is fenced
STATUS_S_MAX = 3.0  # age up to which the answer to another query serves as a method's first status
_LOG_PREFIX = re.compile(r"^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d+ [A-Z]+: |[A-Z]+:root:)")  # agents' log prefix

LoggedDeviceResults = dict[tuple[str, str], str]
"""The last logged result for each device and action of a victim: the failure reason, or "" for success."""

WaitForPeer = Callable[
    [tuple[DeviceTask, ...], str, asyncio.Future[None]], Awaitable[tuple[DeviceTask, DeviceResponse] | None]
]

logger = logging.getLogger(__name__)


class FenceOperationResult(Struct, frozen=True, kw_only=True):
    """The result of fencing, unfencing or powering on a node: a message, and the agent run of each device."""

    ok: bool
    text: str
    runs: tuple[AgentRun, ...] = ()
    evidence: tuple[DeviceEvidence, ...] = ()  # from comparing a fencing with the membership
    deferral: str = ""  # as in `Victim`


class FenceDeviceController:
    """Fences, unfences and queries nodes by running fence agents on this node."""

    def __init__(
        self,
        executor: AgentExecutor,
        gate: AgentCallGate,
        catalog: FenceAgentCatalog,
        list_distrusted: Callable[[NodeId], Collection[DeviceEvidence]] = lambda _: (),
        journal: OutletJournal | None = None,
    ) -> None:
        """`list_distrusted` returns the cluster's evidence against a node's devices. The default journal is not stored."""
        self.journal = journal or OutletJournal(lambda: int(time.time()))
        self._list_distrusted = list_distrusted
        self.catalog = catalog
        self._executor = executor
        self._gate = gate
        self._loop = asyncio.get_running_loop()
        self._longest: dict[tuple[str, str], int] = {}  # longest successful run, by device and action
        self._shortest: dict[tuple[str, str], int] = {}  # and the shortest
        self._statuses: dict[FenceStep, tuple[float, DeviceResponse]] = {}  # with the time of each answer

    async def fence(
        self,
        victim: ClusterNode,
        others: Collection[str],
        cancel: asyncio.Future[None],
        on_run: Callable[[AgentRun], None] = lambda _: None,
        *,
        off: Callable[[FenceOperationResult], None] = lambda _: None,
        listen: WaitForPeer | None = None,
        logged: LoggedDeviceResults | None = None,
        retested: Collection[DeviceEvidence] = (),
        count_waited_s: Callable[[], int] = lambda: 0,
    ) -> FenceOperationResult:
        """Try the victim's fence methods in order until one succeeds completely. `others` names the other nodes.

        `off` is called when the victim is off and has yet to be powered on. `listen` is awaited before a method
        switches anything, and may return an unresponsive device. Results in `logged` are not logged again; the caller
        keeps it between attempts. The evidence in `retested` is disregarded, so the caller must verify the result.

        The wait for a watchdog runs while earlier methods are tried. `count_waited_s` returns how much of that wait is
        known to be over, which can be more than the duration of this call.
        """
        begun_at = self._loop.time()
        logged = {} if logged is None else logged
        reasons: list[str] = []
        runs: list[AgentRun] = []

        def note(run: AgentRun) -> None:
            runs.append(run)
            on_run(run)

        def list_distrusted() -> list[DeviceEvidence]:
            return [evidence for evidence in self._list_distrusted(victim.nodeid) if evidence not in retested]

        for number, method in order_methods(victim.methods[:METHODS_MAX], retested, is_drill=False):
            if cancel.done():
                return FenceOperationResult(ok=False, text="cancelled", runs=tuple(runs))
            agents = ", ".join(dict.fromkeys(step.agent for step in method.steps))
            how = (
                f"method {method.name}, agent {agents}"  # a stored format: cman_tool reads the agent from it
            )

            def is_off(how: str = how) -> None:
                off(FenceOperationResult(ok=True, text=how, runs=tuple(runs)))

            work = _MethodExecution(
                self, victim, others, number, note, on_power_off=is_off, wait_for_rejoin=listen, logged=logged
            )
            waited_s = max(int(self._loop.time() - begun_at), count_waited_s())
            outcome = await work.execute(shorten_watchdog_wait(method, waited_s), list_distrusted, cancel)
            if cancel.done():
                return FenceOperationResult(ok=False, text="cancelled", runs=tuple(runs))
            if not outcome.reason:
                return FenceOperationResult(ok=True, text=f"{how}{outcome.extra}", runs=tuple(runs))
            reasons.append(f'method "{method.name}": {outcome.reason}')
        return FenceOperationResult(ok=False, text="; ".join(reasons), runs=tuple(runs))

    async def plan_method(self, method: FenceMethod, cancel: asyncio.Future[None]) -> MethodTasks:
        """Return what each device of a method has to do, according to its agent's metadata."""
        if not method.steps:
            return MethodTasks(objection="it has no device; add one in cluster.conf")
        if objection := find_objection(method):
            return MethodTasks(objection=objection)
        known = {}
        for agent, step in {step.agent: step for step in method.steps}.items():
            metadata = await self.catalog.get_metadata(self.catalog.resolve_agent(step), cancel)
            if metadata is not None:
                known[agent] = metadata
        return plan_method_tasks(method, known)

    async def restore_power(
        self, node: ClusterNode, cuts: tuple[AgentRun, ...], cancel: asyncio.Future[None]
    ) -> FenceOperationResult:
        """Switch a node on through the method that switched it off; `cuts` are the agent runs of that fencing."""
        tasks = MethodTasks()
        if cuts and cuts[-1].method < len(node.methods):
            tasks = await self.plan_method(node.methods[cuts[-1].method], cancel)
        if not tasks.restores or tasks.cuts[-1].device.device != cuts[-1].device:
            return FenceOperationResult(
                ok=False, text="its fence method has changed, or its agent is unavailable"
            )
        reboots = {run.step: True for run in cuts if (run.method, run.action) == (cuts[-1].method, REBOOT)}
        unswitched = {run.step for run in cuts if (run.method, run.action) == (cuts[-1].method, STATUS)}
        # The previous release records "off" also for an outlet that was off while its node ran.
        distrusted = self._list_distrusted(node.nodeid)
        found_off = [t for t in tasks.cuts if t.step in unswitched or find_distrust(distrusted, t.device)]
        runs = []
        for task in select_restores(tasks, found_off, reboots):
            procedure = restore_if_off(task) if task.starts_by_reboot else restore_device(task)
            answer = await self.run_procedure(procedure, node.name, cancel)
            runs.append(_build_agent_run(cuts[-1].method, task, answer or DeviceResponse()))
        reasons = [run.said for run in runs if run.result is not Result.SUCCESS]
        return FenceOperationResult(ok=not reasons, text="; ".join(reasons), runs=tuple(runs))

    async def run_procedure[T](
        self,
        procedure: Generator[DeviceCommand, DeviceResponse, T],
        nodename: str,
        cancel: asyncio.Future[None],
    ) -> T | None:
        """Run the device commands of a procedure, and return its result, or None if it was cancelled.

        The first status of a device is taken from a query that has just been answered, such as that of the power probe.
        That saves a login, and no node counts as off without a further query.
        """
        now = self._loop.time()
        known = {step: answer for step, (at, answer) in self._statuses.items() if now - at <= STATUS_S_MAX}
        self._statuses.clear()
        try:
            command = next(procedure)
            while True:
                answer = known.pop(command.task.device, None)
                if answer is None or command.action != STATUS:
                    limit_ms = LIST_MS_MAX if command.action == LIST else 0
                    answer = await self.run_action(command.task, command.action, nodename, cancel, limit_ms)
                if cancel.done():
                    return None
                command = procedure.send(answer)
        except StopIteration as end:
            result: T = end.value
            return result

    def find_sbd_disks(
        self, step: FenceStep, metadata: AgentMetadata | None, nodename: str
    ) -> SbdDisks | None:
        """Return the disks of a fence_sbd device, or None for any other agent."""
        target = find_sbd_target(step, metadata, nodename)
        return None if target is None else SbdDisks(target, self._executor, self.catalog)

    async def is_powered_off(self, node: ClusterNode, cancel: asyncio.Future[None]) -> bool:
        """Return True if every device of the node's first trusted method reports it as off. Nothing is switched."""
        distrusted = self._list_distrusted(node.nodeid)
        steps = next(
            (
                method.steps
                for method in node.methods
                if not explain_distrusted_method(distrusted, method.steps)
            ),
            (),
        )
        for step in steps:
            metadata = await self.catalog.get_metadata(self.catalog.resolve_agent(step), cancel)
            if metadata is None or STATUS not in metadata.actions:
                return False  # such an agent might fence regardless of the requested action
            task = DeviceTask(step=0, device=step, action="")
            if (await self.run_action(task, STATUS, node.name, cancel)).exit_code != IS_OFF:
                return False
        return bool(steps)

    async def list_power_cuts(self, method: FenceMethod, cancel: asyncio.Future[None]) -> list[DeviceTask]:
        """Return the tasks of a method that are known to cut the node's power."""
        return [
            task
            for task in (await self.plan_method(method, cancel)).cuts
            if (metadata := await self.catalog.get_metadata(self.catalog.resolve_agent(task.device), cancel))
            and is_power_device(task.device, metadata)
        ]

    def get_longest_run_s(self, device: str, action: str) -> float:
        """Return the duration of the device's slowest successful run of this action, or 0 if there was none."""
        return self._longest.get((device, action), 0) / 1000

    def get_shortest_run_s(self, device: str, action: str) -> float:
        """Return the duration of the device's fastest successful run of this action, or 0 if there was none."""
        return self._shortest.get((device, action), 0) / 1000

    async def unfence(
        self,
        node: ClusterNode,
        cancel: asyncio.Future[None],
        on_run: Callable[[AgentRun], None] = lambda _: None,
    ) -> FenceOperationResult:
        """Restore the node's access through its unfence devices. Every device is tried, and all must succeed."""
        runs: list[AgentRun] = []
        reasons: list[str] = []
        for number, device in enumerate(node.unfence):
            metadata = await self.catalog.get_metadata(self.catalog.resolve_agent(device), cancel)
            action = get_configured_action(device.arguments, metadata)
            task = DeviceTask(step=number, device=device, action=action if action == "enable" else "on")
            answer = await self.run_action(task, task.action, node.name, cancel)
            run = _build_agent_run(0, task, answer)
            runs.append(run)
            on_run(run)
            if answer.reason:
                reasons.append(answer.reason)
        return FenceOperationResult(ok=not reasons, text="; ".join(reasons), runs=tuple(runs))

    async def find_on_target_unfence_agent(self, node: ClusterNode, cancel: asyncio.Future[None]) -> str:
        """Return an unfence agent of the node that must run on that node itself, or "" if there is none.

        On another machine, fence_scsi would register the node's key for that machine, and fencing the node would then
        cut off the wrong one.
        """
        for device in node.unfence:
            metadata = await self.catalog.get_metadata(self.catalog.resolve_agent(device), cancel)
            if metadata is not None and "on" in metadata.on_target:
                return device.agent
        return ""

    async def run_action(
        self, task: DeviceTask, action: str, nodename: str, cancel: asyncio.Future[None], limit_ms: int = 0
    ) -> DeviceResponse:
        """Run one action of the device's agent, and return the result with secrets redacted.

        An empty `action` selects the agent's default. If `limit_ms` is 0, the timeout is derived from the agent's
        settings and earlier runs.
        """
        device = task.device
        program = self.catalog.find_program(self.catalog.resolve_agent(device))
        if program is None:
            return DeviceResponse(
                reason=self.catalog.explain_missing_agent(device.agent), result=Result.CONFIG_AGENT
            )
        metadata = await self.catalog.get_metadata(self.catalog.resolve_agent(device), cancel)
        try:
            arguments = await resolve_passwords(
                device.arguments,
                self._executor,
                path=self.catalog.path,
                record=f"fence.{nodename}.password",
                cancel=cancel,
            )
        except RefusedError as refusal:
            reason = f'{device.agent} for device "{device.device}": {refusal}'
            return DeviceResponse(reason=reason, result=Result.CONFIG_DEVICE)
        limit_ms = limit_ms or compute_agent_timeout_ms(
            arguments, metadata, self._longest.get((device.device, action), 0)
        )
        secrets = arguments
        variables: Arguments = ()
        if metadata is not None:
            arguments = add_guest_search(
                translate_arguments(arguments, metadata).arguments, metadata, nodename
            )
            arguments, variables = move_password_to_environment(arguments, metadata)
            if action:
                arguments = (*arguments, ("action", action))
        order = AgentCommand(
            program=program,
            environment=(*self.catalog.environment, *variables),
            environment_file=self.catalog.environment_file,
            stdin="".join(f"{name}={value}\n" for name, value in arguments).encode(),
            timeout_ms=limit_ms,
            record=f"fence.{nodename}",
        )
        order = await self.catalog.wrap_with_hosts_fallback(order, list_fence_hosts(device))
        if cancel.done() or not await self._gate.wait_until_permitted(cancel):
            return DeviceResponse(reason="cancelled", result=Result.FORK)
        begun_at = self._loop.time()
        if action != LIST:
            self._statuses.pop(device, None)
        disks = self.find_sbd_disks(device, metadata, nodename) if not action or action in CUTS else None
        if disks is None:
            outcome, doubt = await self._executor.run(order, cancel), ""
        else:
            outcome, doubt = await disks.run_and_verify(order, cancel)
        if outcome.exit_code == 0 and not doubt and (not action or action in CUTS):
            doubt = await find_unreserved_disk(device, self._executor, self.catalog, cancel)
        ms = int((self._loop.time() - begun_at) * 1000)
        if outcome.exit_code == 0 and doubt:
            reason = shorten_agent_output(
                f'{device.agent} for device "{device.device}" reported success, but {doubt}'
            )
            return DeviceResponse(reason=reason, result=Result.AGENT, ms=ms)
        if outcome.exit_code == 0:
            key = (device.device, action)
            self._longest[key] = max(ms, self._longest.get(key, 0))
            self._shortest[key] = min(ms, self._shortest.get(key, ms))
        answer = _interpret_outcome(task, outcome, secrets, limit_ms, ms)
        if action == STATUS and answer.exit_code in {IS_ON, IS_OFF}:
            self._statuses[device] = self._loop.time(), answer
        return answer


class _MethodExecution:
    """One execution of a fence method against a victim."""

    def __init__(
        self,
        devices: FenceDeviceController,
        victim: ClusterNode,
        others: Collection[str],
        number: int,
        record_run: Callable[[AgentRun], None],
        *,
        on_power_off: Callable[[], None],
        wait_for_rejoin: WaitForPeer | None,
        logged: LoggedDeviceResults,
    ) -> None:
        self._devices = devices
        self._victim = victim
        self._others = others
        self._number = number
        self._record_run = record_run
        self._on_power_off = on_power_off
        self._wait_for_rejoin = wait_for_rejoin
        self._logged = logged

    async def execute(
        self,
        method: FenceMethod,
        list_distrusted: Callable[[], Collection[DeviceEvidence]],
        cancel: asyncio.Future[None],
    ) -> MethodOutcome:
        """Run the queries and switching actions of the method, and return its result."""
        tasks = await self._devices.plan_method(method, cancel)
        if tasks.objection:
            result = Result.CONFIG_DEVICE if method.steps else Result.NO_DEVICE
            self._record_run(AgentRun(method=self._number, step=0, result=result, said=tasks.objection))
            return MethodOutcome(reason=tasks.objection)
        if self._wait_for_rejoin is not None:
            silent = await self._wait_for_rejoin(tasks.cuts, self._victim.name, cancel)
            if cancel.done():
                return MethodOutcome(reason="cancelled")
            if silent is not None:
                self._record_result(*silent)
                return MethodOutcome(reason=silent[1].reason)
        procedure = execute_fence_method(
            tasks,
            self._victim.name,
            self._others,
            self._record_result,
            self._on_power_off,
            journal=self._devices.journal,
            list_distrusted=list_distrusted,
        )
        outcome = await self._devices.run_procedure(procedure, self._victim.name, cancel)
        return outcome or MethodOutcome(reason="cancelled")

    def _record_result(self, task: DeviceTask, answer: DeviceResponse) -> None:
        run = _build_agent_run(self._number, task, answer)
        self._record_run(run)
        key = (f"{run.method}.{run.step}", run.action)
        if self._logged.get(key) == answer.reason:
            return
        self._logged[key] = answer.reason
        fields = {
            "victim": self._victim.name,
            "device": f"{run.method}.{run.step}",
            "agent": run.agent,
            "action": run.action,
        }
        if answer.reason:
            logger.info("fence.agent-failed", extra={**fields, "reason": answer.reason})
        else:
            logger.info("fence.agent-done", extra=fields)


def _build_agent_run(method: int, task: DeviceTask, answer: DeviceResponse) -> AgentRun:
    return AgentRun(
        method=method,
        step=task.step,
        device=task.device.device,
        agent=task.device.agent,
        action=task.action,
        result=answer.result,
        said=shorten_agent_output(answer.reason or extract_last_line(answer.output)),
        ms=answer.ms,
    )


def _interpret_outcome(
    task: DeviceTask, outcome: AgentOutcome, secrets: Arguments, limit_ms: int, ms: int
) -> DeviceResponse:
    output = redact_agent_output(outcome.output, secrets, "device")
    if outcome.exit_code == 0:
        return DeviceResponse(exit_code=0, output=output, ms=ms)
    error_line = _extract_error_line(output)
    where = f'{task.device.agent} for device "{task.device.device}"'
    if outcome.timed_out:
        how = f"timed out after {limit_ms // 1000} s"
    elif outcome.exit_code is None:
        how = "was killed by a signal"
    else:
        how = f"returned {outcome.exit_code}"
    reason = shorten_agent_output(f"{where} {how}: {error_line}" if error_line else f"{where} {how}")
    return DeviceResponse(
        exit_code=outcome.exit_code, output=output, reason=reason, result=Result.AGENT, ms=ms
    )


def _extract_error_line(output: str) -> str:
    """Return an agent's last error line, without its log prefix and usage hint."""
    lines = [_LOG_PREFIX.sub("", line.strip()) for line in output.splitlines()]
    return next((line for line in reversed(lines) if line and not line.startswith("Please use '-h'")), "")
