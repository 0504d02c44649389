"""Executes a walk over a service's resource tree, one agent call at a time. Every call passes the `AgentCallGate`."""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Protocol

from msgspec import Struct, json, structs

from standfast.cluster.explanation.local_ledger_lines import extract_agent_message
from standfast.cluster.services.floating_addresses import ConflictResponse
from standfast.cluster.store.fencing_limit import SELF_FENCE
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Arguments
from standfast.conf.policy_model import Role
from standfast.conf.redact import redact_agent_output
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentCommand, AgentExecutorProtocol, AgentOutcome
from standfast.node.agents.installed_agents import AgentProgram
from standfast.node.agents.output import extract_last_line, save_failure_output
from standfast.node.files.log import FailureStreak
from standfast.node.files.node_paths import append_own_bin_directory, build_node_paths
from standfast.node.services.address_batch import AddressBatch
from standfast.node.services.clone_environment import build_clone_environment
from standfast.node.services.failed_calls import build_failed_outcome
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.outcome import Outcome, join_outcomes
from standfast.node.services.resource_tracker import StartedResourceTracker
from standfast.node.services.resource_warnings import ResourceWarnings
from standfast.node.services.shared_locks import SharedResourceLocks
from standfast.node.services.storage_watch import WATCHED_AGENTS, stop_unless_storage_hangs
from standfast.resources import agent_call, ocf_agents
from standfast.resources.agent import Action
from standfast.resources.builtin import BUILTIN_AGENTS, DECLARATIONS
from standfast.resources.default_parameters import add_default_parameters
from standfast.resources.never_started import StartHistory, has_never_started
from standfast.resources.resource import ResourceKey, ResourceNode, find_resource, iter_subtree
from standfast.resources.roles import list_promotable
from standfast.resources.walk import (
    AgentExited,
    Failure,
    FailureHandling,
    Finished,
    RunAgent,
    Walk,
    WalkKind,
    WalkTransition,
    advance_walk,
    make_shallowest_check,
    make_step,
)
from standfast.services.clones.clone_plan import ClonePlan
from standfast.services.work.tasks import NotifyCopy
from standfast.this_machine.site_environment import locate_site_environment
from standfast.wire.agent_calls import (
    ADDRESS_IN_USE,
    ADDRESSES_VARIABLE,
    CONFLICT_VARIABLE,
    DEADLINE_VARIABLE,
    JOB_VARIABLE,
    MAY_HANG_VARIABLE,
    MAY_REPAIR_VARIABLE,
    MEMBERS_VARIABLE,
    NODE_VARIABLE,
    PRECAUTION_VARIABLE,
    RELEASED_VARIABLE,
    SHORTAGES,
    SILENT_VARIABLE,
    SPARED_VARIABLE,
)
from standfast.wire.control.jobs import make_job_key
from standfast.wire.guest_disks import DISKS_VARIABLE, GuestDisks
from standfast.wire.health import AgentFailure
from standfast.wire.ledger import PART_DOWN
from standfast.wire.paths import PREFIX_VARIABLE, paths_under, quote_file_name
from standfast.wire.replica_agent import ORDER_VARIABLE, ReplicaOrder

TRIES_MAX = 2  # attempts for an agent that is lost when the fork server dies, and for a check that is killed
# how long a start or a change is retried while the machine lacks memory, processes or descriptors
SHORTAGE_S_MAX = 120.0
SHORTAGE_PAUSE_S = 1.0  # delay between these retries
SHORTAGE = "not enough memory, processes or file descriptors to run agents; retrying"
CONFLICT_PAUSE_S = 0.9  # between the probes for an address that another machine has
# Added for each position in the node list. Two nodes that probe at the same moment take each other for the holder.
CONFLICT_OFFSET_S = 0.05
SLOW_S = 30.0  # an agent that runs longer is logged, to show what the service is waiting for

OCF_TMP_VARIABLE = "HA_RSCTMP"  # state directory of OCF agents under /run; their default may not exist

_UNIDENTIFIED = "an unidentified process"
_STARTING = frozenset({agent_call.AgentOperation.START, agent_call.AgentOperation.RECOVER})
_STOPPING = frozenset({agent_call.AgentOperation.STOP, agent_call.AgentOperation.DEMOTE})

_DECISIVE = frozenset({FailureHandling.FAILED, FailureHandling.RECOVERED})
"""The kinds of failure that explain why a whole service has failed."""

logger = logging.getLogger(__name__)

ListRunningTrees = Callable[[], Iterable[tuple[ResourceNode, Collection[ResourceKey]]]]
"""Returns the resource trees on this node, each with its started resources."""


class RecordWalkEvent(Protocol):
    """A callback that adds an event of a walk to the node's history."""

    def __call__(self, event: str, subject: str, text: str, /, *, detail: str = "") -> None:
        """Record an event. `detail` is as in `LedgerLine`."""


class WalkContext(Struct, frozen=True, kw_only=True):
    """The context of one walk: the service, its tree, and callbacks.

    Once `cancel` is done, the running agent is terminated and no further agent starts. `target` is the destination
    node of a migration. `is_search` marks a probe, whose failures are not logged. `record_event` adds an event name, the
    service and a text to the node's history.
    """

    service: ServiceName
    root: ResourceNode
    running: ListRunningTrees
    cancel: asyncio.Future[None]
    target: str | None = None
    is_search: bool = False
    record_event: RecordWalkEvent | None = None
    get_returncode: Callable[[ResourceKey], int | None] | None = None  # of a process that has ended
    tracker: StartedResourceTracker | None = None
    change: ClonePlan | NotifyCopy | None = None  # what the agents of a clone are told
    primary: ServiceName | None = None  # the instance whose start permission a promotion needs
    order: ReplicaOrder | None = None  # for `replicate`; other actions get the order that is current
    batch: AddressBatch | None = None  # only in the context of one call of the built-in ip agent
    has_program_left: bool = False  # an earlier stop of this walk has failed with STILL_HERE


class WalkResult(Struct, frozen=True, kw_only=True):
    """The result of a walk over a resource tree.

    `text` is the failure message. `warnings` are shown to the operator even after a success. `subtree_failures` holds the
    reason for each failed check that affects only a subtree.
    """

    walk: Walk
    ok: bool
    cancelled: bool = False
    is_withdrawn: bool = False  # it was cancelled by `ConflictResponse.WITHDRAW`
    is_blocked: bool = False  # a stop has failed because storage hangs or a process cannot be killed
    failures: tuple[Failure, ...] = ()
    text: str = ""
    call: AgentFailure | None = None  # the first that `text` describes
    warnings: tuple[str, ...] = ()
    subtree_failures: dict[ResourceKey, Outcome] = {}
    failed_calls: dict[Failure, Outcome] = {}  # for each of `failures`

    @property
    def outcome(self) -> Outcome:
        """The outcome of an operation that consists of this walk."""
        return Outcome(ok=self.ok, text=self.text, call=self.call, is_blocked=self.is_blocked)


class ResourceTreeWalker:
    """Executes walks over resource trees. Walks of different services run concurrently."""

    def __init__(
        self,
        executor: AgentExecutorProtocol,
        gate: AgentCallGate,
        programs: Mapping[str, AgentProgram],
        *,
        output_directory: Path,
        prefix: str,
        nodename: str = "",
        shortage_s_max: float = SHORTAGE_S_MAX,
        slow_s: float = SLOW_S,
    ) -> None:
        """`programs` maps lower-case resource types to agents.

        `nodename` is passed to agents that need the node's name.
        """
        self._executor = executor
        self._gate = gate
        self._programs = programs
        self._output_directory = output_directory
        self._prefix = prefix
        self._paths = paths_under(prefix)
        self._nodename = nodename
        self._environment_file = locate_site_environment(prefix)
        self.nodes: Mapping[str, int] = {}  # the id of each configured node, in file order
        self.members: tuple[str, ...] = ()  # the names of the cluster's members
        self.get_replica_order: Callable[[ServiceName], ReplicaOrder] | None = None  # None outside a cluster
        self.may_self_fence: Callable[[ServiceName], bool] = lambda _: True
        self.has_safe_defaults: Callable[[], bool] = lambda: True  # False while a member runs 0.4.0
        self.get_guest_disks: Callable[[ServiceName], tuple[GuestDisks, ...]] = lambda _: ()
        self.get_conflict_response: Callable[[ServiceName], ConflictResponse] = lambda _: (
            ConflictResponse.FAIL
        )
        self.is_address_released: Callable[[ServiceName], bool] = lambda _: False
        self.may_announce: Callable[[ServiceName], bool] = lambda _: True
        self.resource_warnings = ResourceWarnings()
        self._slow_s = slow_s
        self._path = append_own_bin_directory(agent_call.AGENT_PATH)
        self._ocf_commands = str(build_node_paths(prefix).pacemaker_commands)
        self._loop = asyncio.get_running_loop()
        self._shortage = FailureStreak()
        self._shortage_s_max = shortage_s_max
        self._locks = SharedResourceLocks()

    async def terminate_orphans(self) -> None:
        """Terminate the agents that an earlier daemon left running."""
        await self._executor.terminate_orphans()

    async def execute(self, context: WalkContext, stepped: WalkTransition) -> WalkResult:
        """Execute a newly created walk until it finishes or is cancelled.

        A stop counts as failed while any agent of the service hangs in the kernel, because the blocked call may still
        succeed. For example, a mount completes when its disk returns.
        """
        if stepped[0].purpose is not WalkKind.STOP:
            walked = await self._walk(context, stepped)
            self.resource_warnings.delays.end_check(context.service)
            return walked
        while True:
            hung = await self._find_hung_agents(context)
            walked = await self._walk(context, stepped)
            if not hung or walked.cancelled:
                return walked
            still = await self._find_hung_agents(context)
            if any(not text.startswith(_UNIDENTIFIED) for text in still):
                walked = structs.replace(walked, is_blocked=True)
            if not walked.ok:
                return walked
            if still:
                text = f"{', '.join(still)} hangs in the kernel until it is unblocked or the node is rebooted"
                logger.warning("service.hangs", extra={"service": context.service, "text": text})
                walk = structs.replace(walked.walk, started=stepped[0].started)
                return structs.replace(walked, walk=walk, ok=False, text=text, call=None)
            # The hung agent has exited, but it may have acted after the stop, so stop again.

    async def query(self, context: WalkContext, call: RunAgent) -> AgentOutcome | None:
        """Run one read-only action outside any walk. Return None if it was cancelled before it began."""
        return await self._call_with_retries(context, call)

    async def find_promoted(
        self, context: WalkContext, subtree: ResourceNode
    ) -> tuple[ResourceNode, int] | None:
        """Probe the promotable resources. Return the first that is or may be promoted, with its exit code."""
        context, tracker = structs.replace(context, is_search=True), context.tracker
        for node in list_promotable(subtree):
            step = make_step(node, agent_call.AgentOperation.STATUS)
            is_foreign = tracker and not tracker.has_started(node) and tracker.is_used_by_others(node)
            outcome = await self.query(context, step.call) if step.declared and not is_foreign else None
            if outcome and outcome.exit_code and agent_call.is_wrong_role(Role.SECONDARY, outcome.exit_code):
                return node, outcome.exit_code
        return None

    async def _find_hung_agents(self, context: WalkContext) -> list[str]:
        """Describe the service's agents that hang in the kernel.

        Read errors are retried while a shortage lasts, and otherwise for up to `shortage_s_max`.
        """
        until_s = self._loop.time() + self._shortage_s_max
        while True:
            try:
                return self._executor.hung.describe_for_service(context.service)
            except OSError as failure:
                reason, is_short = f"{failure.filename}: {failure.strerror}", failure.errno in SHORTAGES
            if (self._loop.time() >= until_s and not is_short) or context.cancel.done():
                return [f"{_UNIDENTIFIED} ({reason})"]
            await self._wait_after_shortage(context, reason, is_stop=is_short)

    async def _walk(self, context: WalkContext, stepped: WalkTransition) -> WalkResult:
        walk, effects = stepped
        reasons, warnings = list[Outcome](), list[str]()
        failed_calls: dict[Failure, Outcome] = {}
        subtree_failures: dict[ResourceKey, Outcome] = {}
        batched: dict[RunAgent, AgentOutcome] = {}  # the calls that an earlier one has already done
        blocked: list[RunAgent] = []
        while True:
            (effect,) = effects
            history = StartHistory.MAY_HAVE_RUN
            if context.tracker is not None:
                if isinstance(effect, RunAgent):
                    history = context.tracker.get_start_history(effect.key)
                if effect not in batched:
                    context.tracker.record_progress(walk)
            if isinstance(effect, Finished):
                reason = join_outcomes(reasons)
                return WalkResult(
                    walk=walk,
                    ok=effect.ok,
                    is_blocked=bool(blocked) and not effect.ok,
                    failures=effect.failures,
                    text=reason.text,
                    call=reason.call,
                    failed_calls=failed_calls,
                    warnings=tuple(warnings),
                    subtree_failures=subtree_failures,
                )
            if effect in batched:
                outcome: AgentOutcome | None = batched.pop(effect)
                await asyncio.sleep(0)  # hundreds of them must not hold up the daemon
            elif await self._is_stop_needless(context, effect):
                outcome = AgentOutcome(exit_code=0)
            elif self._calls_builtin_ip(effect):
                batch = AddressBatch(walk, context.root, batched, tracker=context.tracker, locks=self._locks)
                run = self._start_address if self._starts_address(effect) else self._call_with_retries
                outcome = await run(structs.replace(context, batch=batch), effect)
                walk = batch.walk
            elif effect.operation is agent_call.AgentOperation.STOP:
                outcome = await self._run_stop(context, walk, effect)
                blocked = self._update_blocked_stops(blocked, walk, effect, outcome)
            else:
                outcome = await self._call_with_retries(context, effect)
            if context.tracker is not None:
                context.tracker.record_outcome(effect, history, _get_exit_code(outcome))
            if outcome is None or outcome.cancelled:
                is_withdrawn = bool(
                    outcome and outcome.exit_code == ADDRESS_IN_USE and not context.cancel.done()
                )
                return WalkResult(
                    walk=walk, ok=False, cancelled=True, is_withdrawn=is_withdrawn, text="cancelled"
                )
            self.resource_warnings.record_outcome(
                context.service,
                effect,
                outcome.exit_code,
                context.record_event,
                outcome.warnings,
                has_full_disk=outcome.has_full_disk,
            )
            self.resource_warnings.record_state(
                context.service, effect, outcome.exit_code, context.record_event, outcome.output
            )
            warnings.extend(outcome.warnings)
            known = walk.failures
            exited = AgentExited(
                key=effect.key,
                exit_code=outcome.exit_code,
                timed_out=outcome.timed_out,
                at_ms=int(self._loop.time() * 1000),
                never_started=await self._judge_failed_stop(context, effect, history, outcome),
            )
            walk, effects = advance_walk(walk, exited)
            returncode = context.get_returncode(effect.key) if context.get_returncode else None
            failures = {
                failure: build_failed_outcome(effect, failure, outcome, returncode, self._nodename)
                for failure in walk.failures
                if failure not in known
            }
            failed_calls.update(failures)
            reasons.extend(why for f, why in failures.items() if f.handling in _DECISIVE)
            subtree_failures.update(
                (f.key, why) for f, why in failures.items() if f.handling is FailureHandling.CONTAINED
            )
            if not context.is_search:
                _log_agent_result(context, effect, outcome, failures)
                for failure in failures:
                    if failure.handling is not FailureHandling.ABSENT:
                        text = f"{failure.text}\n{outcome.output}"
                        save_failure_output(
                            self._output_directory, get_configured_name(context.service), text
                        )

    async def _run_stop(self, context: WalkContext, walk: Walk, call: RunAgent) -> AgentOutcome | None:
        """Run a stop. That of a program ends early if a file system of the service hangs."""
        if any(failure.exit_code == agent_call.STILL_HERE for failure in walk.failures):
            context = structs.replace(context, has_program_left=True)
        file_systems = [
            node
            for node in iter_subtree(context.root)
            if self._calls_file_system(node.type) and node.key in walk.started
        ]
        if not file_systems or self._calls_file_system(call.agent):
            return await self._call_with_retries(context, call)
        return await stop_unless_storage_hangs(
            call,
            file_systems,
            context.cancel,
            run_stop=lambda stop, cancel: self._call_with_retries(
                structs.replace(context, cancel=cancel), stop
            ),
            run_probe=lambda probe, cancel: self.query(
                structs.replace(context, cancel=cancel, is_search=True), probe
            ),
        )

    def _update_blocked_stops(
        self, blocked: list[RunAgent], walk: Walk, call: RunAgent, outcome: AgentOutcome | None
    ) -> list[RunAgent]:
        """Return the stops of a walk that count as blocked after `call`.

        A program no longer counts once a file system has been unmounted after it, because the storage that blocked
        it may have returned. The next retry shows whether it is still blocked.
        """
        if outcome is None:
            return blocked
        if outcome.exit_code != 0:
            return [*blocked, call] if outcome.is_blocked else blocked
        if self._calls_file_system(call.agent) and call.key in walk.started:
            return [other for other in blocked if self._calls_file_system(other.agent)]
        return blocked

    def _calls_file_system(self, kind: str) -> bool:
        program = self._programs.get(kind.lower())
        return program is not None and program.path in WATCHED_AGENTS

    def _calls_builtin_ip(self, call: RunAgent) -> bool:
        program = self._programs.get(call.agent.lower())
        return program is not None and program.path == "ip"

    def _starts_address(self, call: RunAgent) -> bool:
        return call.operation is agent_call.AgentOperation.START and self._calls_builtin_ip(call)

    async def _start_address(self, context: WalkContext, call: RunAgent) -> AgentOutcome | None:
        """Start a virtual IP, and repeat that while it may wait for another holder. Every attempt passes the gate."""
        try:
            while (outcome := await self._call_with_retries(context, call)) and (
                _get_exit_code(outcome) == ADDRESS_IN_USE
            ):
                if self.get_conflict_response(context.service) is ConflictResponse.FAIL:
                    return structs.replace(outcome, exit_code=1)
                message = extract_last_line(outcome.output).removeprefix(f"{call.agent}:{call.name}: ")
                self.resource_warnings.record_address_conflict(context.service, message, context.record_event)
                position = sum(name < self._nodename for name in self.nodes)
                # The pause also limits the rate of withdrawals, if the scheduler chooses this node again.
                await asyncio.wait((context.cancel,), timeout=CONFLICT_PAUSE_S + position * CONFLICT_OFFSET_S)
                if self.get_conflict_response(context.service) is ConflictResponse.WITHDRAW:
                    return structs.replace(outcome, cancelled=True)
            return outcome
        finally:
            self.resource_warnings.end_address_conflict(context.service)

    async def _is_stop_needless(self, context: WalkContext, call: RunAgent) -> bool:
        """Return True if the call is a precautionary stop of an OCF resource that a probe finds cleanly stopped.

        Pacemaker stops only what a probe has found, so an agent's stop may undo what belongs to another node, such as a
        DNS record. Any result but NOT_RUNNING, a timeout included, leads to the stop.
        """
        tracker = context.tracker
        if call.operation is not agent_call.AgentOperation.STOP or tracker is None:
            return False
        node = find_resource(context.root, call.key)
        assert node is not None
        if not node.type.startswith(ocf_agents.PREFIX) or (check := make_shallowest_check(node)) is None:
            return False
        if tracker.has_started(node) or tracker.is_used_by_others(node):
            return False
        probe = await self.query(structs.replace(context, is_search=True), check)
        return _get_exit_code(probe) == agent_call.NOT_RUNNING

    async def _judge_failed_stop(
        self, context: WalkContext, call: RunAgent, history: StartHistory, outcome: AgentOutcome
    ) -> bool:
        """Return True if the call is a failed stop of a resource that never started. Note the errors of an initial stop."""
        exit_code, tracker = _get_exit_code(outcome), context.tracker
        if call.operation is not agent_call.AgentOperation.STOP or not exit_code or tracker is None:
            return False
        node = find_resource(context.root, call.key)
        assert node is not None
        if exit_code == agent_call.NOT_INSTALLED and not tracker.has_started(node):
            return True
        is_initial = history is StartHistory.UNTRACKED and bool(node.primary_actions)
        initial = tracker.initial_errors.get(call.key)
        if not (is_initial or initial or history in (StartHistory.NOT_CALLED, StartHistory.REFUSED)):
            return False
        if (check := make_shallowest_check(node)) is None:
            return history is StartHistory.NOT_CALLED and exit_code != agent_call.STILL_HERE
        status = await self.query(structs.replace(context, is_search=True), check)
        errors = (exit_code, _get_exit_code(status))
        if is_initial:
            tracker.initial_errors[call.key] = errors
        return not is_initial and has_never_started(history, errors, initial)

    async def _call_with_retries(self, context: WalkContext, call: RunAgent) -> AgentOutcome | None:
        """Run one agent, retrying if the result says nothing about the resource. Return None if cancelled beforehand.

        A check or a stop waits as long as a shortage lasts: its failure would restart or block a healthy service.
        """
        node = find_resource(context.root, call.key)
        assert node is not None, f"{call.key} is not in the tree"
        until_s = self._loop.time() + self._shortage_s_max
        is_check, is_stop = call.operation is agent_call.AgentOperation.STATUS, call.operation in _STOPPING
        is_stop |= isinstance(context.change, NotifyCopy) and context.change.precedes_own_stop
        lost = 0
        while (outcome := await self._run_when_permitted(context, node, call)) is not None:
            is_killed = outcome.exit_code is None and not (outcome.timed_out or outcome.cancelled)
            is_lost = outcome.is_lost or (is_check and is_killed)
            lost += is_lost
            if outcome.lacks_resources and (is_check or is_stop or self._loop.time() < until_s):
                await self._wait_after_shortage(context, extract_last_line(outcome.output), is_stop=is_stop)
            elif not is_lost or lost == TRIES_MAX:
                return self._tolerate_harmless_failure(node, call, outcome)
        return None

    def _tolerate_harmless_failure(
        self, node: ResourceNode, call: RunAgent, outcome: AgentOutcome
    ) -> AgentOutcome:
        """Return a success with a warning if a built-in agent that holds nothing was killed or has failed to stop."""
        exit_code, program = _get_exit_code(outcome), self._programs.get(node.type.lower())
        agent = DECLARATIONS.get(program.path) if program else None
        if exit_code == 0 or outcome.cancelled or agent is None or not agent.holds_nothing:
            return outcome
        if exit_code is not None and call.operation is not agent_call.AgentOperation.STOP:
            return outcome
        text = f'{call.operation} on {call.agent} "{call.name}" did not complete; run its command yourself if it is needed'
        is_check = call.operation is agent_call.AgentOperation.STATUS
        return AgentOutcome(exit_code=0, output=outcome.output, warnings=() if is_check else (text,))

    async def _run_when_permitted(
        self, context: WalkContext, node: ResourceNode, call: RunAgent
    ) -> AgentOutcome | None:
        """Run the agent once it has passed the gate.

        A call that waits there holds neither a slot nor a shared resource.
        """
        starts = context.service if call.operation in _STARTING else None
        if call.operation is agent_call.AgentOperation.PROMOTE:
            starts = context.primary
        while await self._gate.wait_until_permitted(context.cancel, starts):
            with ExitStack() as taken:
                is_check = call.operation is agent_call.AgentOperation.STATUS
                if not is_check and not await self._locks.acquire(node, taken, context.cancel):
                    break
                if not await self._executor.slots.acquire(call.operation, context.cancel):
                    break
                taken.callback(self._executor.slots.release, call.operation)
                if self._gate.is_permitted(starts) and not context.cancel.done():
                    return await self._run_agent(context, node, call)
        return None

    async def _run_agent(self, context: WalkContext, node: ResourceNode, call: RunAgent) -> AgentOutcome:
        order, tracker = self._build_command(context, node, call), context.tracker
        if (
            tracker is not None
            and call.operation is agent_call.AgentOperation.STOP
            and not tracker.has_started(node)
        ):
            if tracker.is_used_by_others(node):
                return AgentOutcome(exit_code=0)
            order = structs.replace(order, environment=(*order.environment, (PRECAUTION_VARIABLE, "1")))
        is_monitor = call.operation is agent_call.AgentOperation.STATUS and not context.is_search
        hangs = self.resource_warnings.hangs
        if is_monitor:
            if failure := hangs.find_failure(context.service, node):
                return AgentOutcome(exit_code=1, output=f"{node.type}:{node.name}: {failure}")
            if hangs.is_saturated(context.service, node):
                order = self._build_command(context, node, structs.replace(call, depth=0))
            pid_file = self._paths.get_resource_pid_file(node.instance or f"{node.type}:{node.name}")
            self.resource_warnings.delays.begin_check(
                context.service, node, call, self._loop.time(), pid_file
            )
        if call.operation is agent_call.AgentOperation.STOP:
            if hangs.should_hurry_stop(context.service, node):
                order = structs.replace(order, environment=(*order.environment, (MAY_HANG_VARIABLE, "1")))
            order = structs.replace(order, on_wait=partial(self._report_wait, context, node))
        slow = self._loop.call_later(self._slow_s, self._log_slow_agent, context, call)
        try:
            run = self._executor.run if context.batch is None else partial(context.batch.run, self._executor)
            outcome = await run(order, context.cancel)
        finally:
            slow.cancel()
            if order.on_wait is not None:
                self.resource_warnings.end_wait(context.service)
        if is_monitor and outcome.timed_out and call.depth:
            outcome = hangs.excuse_timeout(context.service, node) or outcome
        if is_monitor and not outcome.timed_out:
            self.resource_warnings.delays.end_check(context.service)
        if (ended := outcome.program_exit) is not None:
            line = redact_agent_output(ended.last_line, node.parameters, node.type)
            outcome = structs.replace(outcome, program_exit=structs.replace(ended, last_line=line))
        return structs.replace(
            outcome, output=redact_agent_output(outcome.output, node.parameters, node.type)
        )

    async def _wait_after_shortage(self, context: WalkContext, reason: str, *, is_stop: bool) -> None:
        """Wait before retrying after a shortage.

        All services share one rate-limited warning, since the cause is node-wide.
        """
        stopping = context.service if is_stop else None
        self.resource_warnings.delays.record_shortage(reason, self._loop.time(), stopping)
        now_ms = int(self._loop.time() * 1000)
        is_new = now_ms - self._shortage.now_ms > self._shortage_s_max * 1000
        self._shortage = (FailureStreak() if is_new else self._shortage).add_attempt(SHORTAGE, now_ms)
        if message := self._shortage.log_message:
            logger.warning("agents.put-off", extra={"text": message, "reason": reason})
        await asyncio.wait((context.cancel,), timeout=SHORTAGE_PAUSE_S)

    def _build_ocf_environment(self, context: WalkContext, node: ResourceNode, call: RunAgent) -> Arguments:
        action = agent_call.find_action(node, call.operation, call.depth) or Action(name=call.operation)
        return (
            (OCF_TMP_VARIABLE, str(self._output_directory)),
            ("HA_SBIN_DIR", self._ocf_commands),
            *ocf_agents.build_pacemaker_environment(
                node.type,
                agent_call.build_agent_arguments(node, call.operation)[0],
                timeout_s=action.timeout_s or call.timeout_s,
                interval_s=0 if context.is_search else action.interval_s,
                nodename=self._nodename,
                nodeid=self.nodes.get(self._nodename, 0),
                role=call.role,
            ),
        )

    def _report_wait(self, context: WalkContext, node: ResourceNode, line: str) -> None:
        text = f"the stop is {redact_agent_output(line, node.parameters, node.type)}"
        self.resource_warnings.record_wait(context.service, text)
        if context.record_event is not None:
            context.record_event("agent.slow", context.service, text)

    def _log_slow_agent(self, context: WalkContext, call: RunAgent) -> None:
        if context.record_event is not None:
            what = f'{call.operation} on {call.agent} "{call.name}" has been running for {self._slow_s:g} s'
            context.record_event("agent.slow", context.service, f"{what}; its timeout is {call.timeout_s} s")

    def _build_command(self, context: WalkContext, node: ResourceNode, call: RunAgent) -> AgentCommand:
        # An agent that was removed after the tree was built gets a nonexistent path, so the call reports its absence.
        program = self._programs.get(node.type.lower(), AgentProgram(f"/nonexistent/{node.type}", "/"))
        is_served = program.path in BUILTIN_AGENTS
        if node.get(SELF_FENCE) and not self.may_self_fence(context.service):
            node = structs.replace(node, parameters=tuple({**dict(node.parameters), SELF_FENCE: "0"}.items()))
        is_stop = call.operation is agent_call.AgentOperation.STOP
        if program.path == "redis" and not (is_stop or node.get("durable") or self.has_safe_defaults()):
            # After a crash of a durable server, the agent of 0.4.0 would refuse to start it. A stop may kill only
            # a server that cluster.conf declares a cache.
            node = structs.replace(node, parameters=tuple({**dict(node.parameters), "durable": "0"}.items()))
        if self.has_safe_defaults():
            node = add_default_parameters(node, context.root)
        surroundings = agent_call.build_agent_environment(
            node,
            call.operation,
            depth=call.depth,
            refcount=agent_call.count_other_instances(node, context.running()),
            agent_directory=program.directory,
            path=f"{self._ocf_commands}:{self._path}:{ocf_agents.LOCAL_PATH}"
            if node.type.startswith(ocf_agents.PREFIX)
            else self._path,
            is_builtin=is_served,
        )
        if node.type.startswith(ocf_agents.PREFIX):
            surroundings = (*surroundings, *self._build_ocf_environment(context, node, call))
        if node.clone is not None:
            change = None if call.operation is agent_call.AgentOperation.STATUS else context.change
            surroundings += build_clone_environment(node, self._nodename, tuple(self.nodes), change)
            if node.clone.replication is not None and self.get_replica_order is not None:
                order = context.order or self.get_replica_order(context.service)
                surroundings += ((ORDER_VARIABLE, json.encode(order).decode()),)
        if call.operation in _STARTING and (disks := self.get_guest_disks(context.service)):
            surroundings += ((DISKS_VARIABLE, json.encode(disks).decode()),)
        if context.has_program_left and is_served:
            surroundings += ((SPARED_VARIABLE, "1"),)
        if program.path in ("cron", "pointer", *WATCHED_AGENTS):
            surroundings += ((NODE_VARIABLE, self._nodename),)
        if program.path == "cron" and self._gate.is_in_cluster:
            surroundings += ((JOB_VARIABLE, make_job_key(node.name, self._nodename if node.clone else "")),)
        if program.path == "pointer":
            may_repair = self.members and not context.is_search and self._gate.is_permitted(context.service)
            surroundings += (
                (MEMBERS_VARIABLE, " ".join(self.members)),
                (MAY_REPAIR_VARIABLE, "1" if may_repair else ""),
            )
        if self._starts_address(call):
            surroundings += ((CONFLICT_VARIABLE, "1"),)
            if self.is_address_released(context.service):
                surroundings += ((RELEASED_VARIABLE, "1"),)
        if program.path == "ip" and not self.may_announce(context.service):
            surroundings += ((SILENT_VARIABLE, "1"),)
        addresses = " ".join(_list_service_addresses(context.root))
        if addresses:
            surroundings = (*surroundings, (ADDRESSES_VARIABLE, addresses))
        if self._prefix:
            surroundings = (*surroundings, (PREFIX_VARIABLE, self._prefix))
        killed_at_s = self._loop.time() + call.timeout_s
        surroundings = (*surroundings, (DEADLINE_VARIABLE, f"{killed_at_s:.3f}"))
        return AgentCommand(
            program=program.path,
            arguments=agent_call.build_agent_arguments(node, call.operation, context.target),
            environment=surroundings,
            environment_file=self._environment_file if node.type.startswith(ocf_agents.PREFIX) else None,
            timeout_ms=call.timeout_s * 1000,
            record=f"{quote_file_name(context.service)}.{call.operation}",
            output_file=None
            if is_served
            else self._output_directory / quote_file_name(f"{node.type}:{node.name}"),
        )


def _get_exit_code(outcome: AgentOutcome | None) -> int | None:
    """Return the agent's exit code, or None if it did not end by itself."""
    return None if outcome is None or outcome.cancelled or outcome.timed_out else outcome.exit_code


def _list_service_addresses(root: ResourceNode) -> list[str]:
    """Return the virtual IP addresses on which the servers of a service should listen, in tree order."""
    found = (node.name.partition("/")[0] for node in iter_subtree(root) if node.type.lower() == "ip")
    return list(dict.fromkeys(found))


def _log_agent_result(
    context: WalkContext, call: RunAgent, outcome: AgentOutcome, failures: Mapping[Failure, Outcome]
) -> None:
    for failure, why in failures.items():
        if failure.handling and context.record_event is not None:
            event = "stop.needless" if failure.handling is FailureHandling.ABSENT else "check.failed"
            context.record_event(event, context.service, f"{why.text}; {failure.handling}")
            if (
                failure.handling is FailureHandling.RECOVERED
            ):  # the status monitor logs the end of this outage
                context.record_event(
                    PART_DOWN, context.service, why.text, detail=extract_agent_message(why.call)
                )
            continue
        fields = {"service": context.service, "text": failure.text, "output": outcome.output.strip()}
        logger.warning("agent.failed", extra=fields)
    if not failures and call.operation is not agent_call.AgentOperation.STATUS:
        fields = {
            "service": context.service,
            "agent": f"{call.agent}:{call.name}",
            "operation": str(call.operation),
        }
        logger.info("agent.done", extra=fields)
