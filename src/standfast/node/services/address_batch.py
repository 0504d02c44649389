"""Lets one run of the built-in `ip` agent do the calls for consecutive addresses of a walk.

The walk still advances by one call at a time. When it reaches an address, the calls for the addresses that directly follow
are passed along as companions (wire/address_batch.py). Their outcomes are kept until the walk reaches them, so failures,
warnings and log lines belong to single resources, as ever. A companion without an outcome is simply called in its turn.

Any other resource ends a batch. With `ip A`, `ip B`, a `script` nested in B and `ip C`, the start runs the agent for A
and B, then the script, then the agent for C.

Invariant: an address that may be on this node is in the walk's `started`. Before it adds companions, the agent reports how
many, and its output is read even if it is killed. While it runs, all companions count as started. If the daemon itself
dies, the stored phase CHANGING makes the next one stop the whole service.
"""

import asyncio
from contextlib import ExitStack
from itertools import takewhile

from msgspec.structs import replace

from standfast.node.agents.executor import AgentCommand, AgentExecutorProtocol, AgentOutcome, extract_warnings
from standfast.node.services.resource_tracker import StartedResourceTracker
from standfast.node.services.shared_locks import SharedResourceLocks
from standfast.resources.agent_call import AgentOperation, build_agent_environment
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.resources.walk import RunAgent, Walk
from standfast.wire import address_batch
from standfast.wire.agent_calls import PRECAUTION_VARIABLE, SHORT

COMPANION_MS = 50  # each companion extends the timeout of the run by this

_OPERATIONS = frozenset((AgentOperation.START, AgentOperation.STOP, AgentOperation.STATUS))


class AddressBatch:
    """The companions of the call that a walk is about to run. `walk` gains those that the agent begins to start."""

    def __init__(
        self,
        walk: Walk,
        root: ResourceNode,
        outcomes: dict[RunAgent, AgentOutcome],
        *,
        tracker: StartedResourceTracker | None,
        locks: SharedResourceLocks,
    ) -> None:
        """`outcomes` has those of the calls that the walk has not reached yet, and receives more."""
        assert walk.running is not None
        self.walk = walk
        self._first = walk.running
        self._nodes = {node.key: node for node in iter_subtree(root)}
        self._outcomes = outcomes
        self._tracker = tracker
        self._locks = locks
        self._is_used = False

    async def run(
        self, executor: AgentExecutorProtocol, command: AgentCommand, cancel: asyncio.Future[None]
    ) -> AgentOutcome:
        """Run the command of the first address, which has just passed the gate, and return the outcome of that address.

        Only the first attempt has companions, so that a wait for one address does not probe for hundreds every second.
        """
        with ExitStack() as held:
            companions = [] if self._is_used else self._choose_companions(held)
            self._is_used = True
            if not companions:
                return await executor.run(command, cancel)
            self._track(self._mark_started(companions))
            batched = replace(
                command,
                environment=(*command.environment, (address_batch.COMPANIONS_VARIABLE, "1")),
                stdin=address_batch.encode_companions([self._build_variables(call) for call in companions]),
                timeout_ms=command.timeout_ms + COMPANION_MS * len(companions),
            )
            outcome = await executor.run(batched, cancel)
        reports, output = address_batch.extract_reports(outcome.output)
        for report in reports:
            if isinstance(report, address_batch.CompanionsBegun):
                self.walk = self._mark_started(companions[: report.count])
            elif report.exit_code != SHORT:
                call = companions[report.position]
                self._outcomes[call] = AgentOutcome(
                    exit_code=report.exit_code, output=report.output, warnings=extract_warnings(report.output)
                )
        self._track(self.walk)
        return replace(outcome, output=output)

    def _choose_companions(self, held: ExitStack) -> list[RunAgent]:
        """Return the calls that can join the first one, and lock their shared resources."""
        first = self._first
        calls = (
            self._list_recoveries() if first.operation is AgentOperation.RECOVER else self._list_next_calls()
        )

        def may_join(call: RunAgent) -> bool:
            node = self._nodes[call.key]
            if call.timeout_s != first.timeout_s or call in self._outcomes:
                return False
            if self._tracker and self._is_precautionary(call) and self._tracker.is_used_by_others(node):
                return False
            return call.operation is AgentOperation.STATUS or self._locks.try_acquire(node, held)

        return list(takewhile(may_join, calls[: address_batch.COMPANIONS_MAX]))

    def _list_next_calls(self) -> list[RunAgent]:
        kind = (self._first.agent, self._first.operation)
        steps = takewhile(
            lambda step: step.declared and (step.call.agent, step.call.operation) == kind, self.walk.todo
        )
        return [step.call for step in steps] if self._first.operation in _OPERATIONS else []

    def _list_recoveries(self) -> list[RunAgent]:
        """Return the recoveries that the walk is going to run, because the same batch of checks has failed for them."""
        recoveries = {call.key: call for call in self.walk.recoveries}
        checks = takewhile(lambda call: call in self._outcomes, (step.call for step in self.walk.todo))
        return [
            recoveries[check.key]
            for check in checks
            if self._outcomes[check].exit_code
            and check.key in recoveries
            and not self._nodes[check.key].place.max_failures
        ]

    def _is_precautionary(self, call: RunAgent) -> bool:
        return (
            call.operation is AgentOperation.STOP
            and self._tracker is not None
            and not self._tracker.has_started(self._nodes[call.key])
        )

    def _build_variables(self, call: RunAgent) -> dict[str, str]:
        node = self._nodes[call.key]
        variables = dict(build_agent_environment(node, call.operation, depth=call.depth, is_builtin=True))
        if self._is_precautionary(call):
            variables[PRECAUTION_VARIABLE] = "1"
        return variables

    def _mark_started(self, calls: list[RunAgent]) -> Walk:
        """Return the walk in which these companions count as started, if it is starting them."""
        if self._first.operation is not AgentOperation.START:
            return self.walk
        keys = dict.fromkeys((*self.walk.started, *(call.key for call in calls)))
        return replace(self.walk, started=tuple(keys))

    def _track(self, walk: Walk) -> None:
        if self._tracker is not None:
            self._tracker.record_progress(walk)
