"""One operation on a whole service, agent by agent: start, stop, or a round of status checks.

Pure: `step(walk, event)` gives the next walk and what to do; the agents' processes are outside.
An action that an agent does not declare is not run and counts as a success.
"""

from collections.abc import Collection
from enum import StrEnum

from msgspec import Struct, structs

from standfast.resources.agent_call import (
    NOT_INSTALLED,
    NOT_RUNNING,
    STILL_HERE,
    AgentOperation,
    describe_exit,
    find_action,
    has_succeeded,
    time_limit_s,
)
from standfast.resources.builtin_yielding import YIELDING_TYPES
from standfast.resources.checks import Schedule, all_checks, begin_round, only, tolerate
from standfast.resources.failure_reach import Subtree, independent_subtrees
from standfast.resources.order import start_order, stop_order
from standfast.resources.resource import ResourceKey, ResourceNode, resources_below
from standfast.wire.agent_calls import SERVED_AGENTS


class RunAgent(Struct, frozen=True, tag=True, kw_only=True):
    """Effect: run the agent of the type `agent` for the resource at `key`, and kill it after `timeout_s`."""

    key: ResourceKey
    agent: str
    name: str
    operation: AgentOperation
    depth: int = 0
    timeout_s: int


class Sequel(StrEnum):
    """What follows a failed check, in words for an operator."""

    FAILED = ""  # it is a failure of the whole service
    ASKED_AGAIN = "it is asked once more"
    LET_PASS = "that is let pass (__max_failures)"
    RECOVERED = "its agent is told to recover it"
    CONTAINED = "only a part of the service is concerned"
    ABSENT = "but it does not run, so it is stopped"


class Failure(Struct, frozen=True, kw_only=True):
    """One call that did not return 0; `text` is the log's sentence on it. `exit_code` of None: a signal ended the agent."""

    key: ResourceKey
    operation: AgentOperation
    exit_code: int | None
    text: str
    sequel: Sequel = Sequel.FAILED


class Finished(Struct, frozen=True, tag=True, kw_only=True):
    """Effect: the walk is over. `failures` are there also where they do not matter, such as a tolerated check.

    `started` are the resources that were started here and not stopped, and those whose start or stop failed half-way.
    """

    ok: bool
    failures: tuple[Failure, ...] = ()
    started: tuple[ResourceKey, ...] = ()


class AgentExited(Struct, frozen=True, tag=True, kw_only=True):
    """Event: the agent that was asked for ended. `exit_code` of None: a signal ended it; `timed_out`: it was ours.

    An agent that cannot be executed exits with CANNOT_EXECUTE. `at_ms` is in the time of the schedule.
    """

    key: ResourceKey
    exit_code: int | None
    timed_out: bool = False
    at_ms: int = 0


Effect = RunAgent | Finished


class Purpose(StrEnum):
    """What a walk is for, and so what a failure in it means."""

    START = "start"  # the first failure ends it
    STOP = "stop"  # it goes on after failures
    STATUS = "status"  # a failure that is neither tolerated nor recovered ends it


class Step(Struct, frozen=True, kw_only=True):
    """One resource that the walk comes to; an action that is not `declared` succeeds without being run."""

    call: RunAgent
    declared: bool
    proof: RunAgent | None = (
        None  # of a stop: the check that tells, where it has failed, whether anything runs
    )


class Walk(Struct, frozen=True, kw_only=True):
    """A walk under way: `running` is the call whose end is awaited, None where the walk is over.

    `recoveries` are the calls that can mend a failed check. `schedule` is there in a round of checks only; the next
    round goes on from it.
    """

    purpose: Purpose
    running: RunAgent | None = None
    todo: tuple[Step, ...] = ()
    failures: tuple[Failure, ...] = ()
    started: tuple[ResourceKey, ...] = ()
    recoveries: tuple[RunAgent, ...] = ()
    schedule: Schedule | None = None
    ok: bool = True
    subtrees: tuple[Subtree, ...] = ()  # what contains failures, the innermost first
    ailing: tuple[ResourceKey, ...] = ()  # roots of those in which a check failed
    slow: tuple[ResourceKey, ...] = ()  # whose check has timed out once in this round
    proof: RunAgent | None = None  # that of the stop under way

    @property
    def maybe_started(self) -> tuple[ResourceKey, ...]:
        """What may be started here if the walk is given up now: a start under way counts."""
        if self.running is None or self.running.operation is not AgentOperation.START:
            return self.started
        return _with_key(self.started, self.running.key)


Stepped = tuple[Walk, tuple[Effect, ...]]


def start_walk(
    root: ResourceNode, started: tuple[ResourceKey, ...] = (), *, among: Collection[ResourceKey] | None = None
) -> Stepped:
    """Begin to start all resources, or only these, in start order. The first failure ends the walk."""
    nodes = (node for node in start_order(root) if among is None or node.key in among)
    return begin_walk(Purpose.START, tuple(step_of(node, AgentOperation.START) for node in nodes), started)


def stop_walk(
    root: ResourceNode, started: tuple[ResourceKey, ...] = (), *, among: Collection[ResourceKey] | None = None
) -> Stepped:
    """Begin to stop all resources, or only these, started or not, in stop order. `started` is that of the last walk."""
    nodes = (node for node in stop_order(root) if among is None or node.key in among)
    return begin_walk(Purpose.STOP, tuple(step_of(node, AgentOperation.STOP) for node in nodes), started)


def status_walk(
    root: ResourceNode,
    schedule: Schedule,
    now_ms: int,
    started: tuple[ResourceKey, ...] = (),
    *,
    stopped: Collection[ResourceKey] = (),
) -> Stepped:
    """Begin a round of the checks that are due; it is over at once where none is. Those in `stopped` are left out."""
    schedule, due = begin_round(schedule, now_ms)
    checks = tuple(check for check in due if check.key not in stopped)
    nodes = {node.key: node for node in resources_below(root)}
    steps = tuple(step_of(nodes[check.key], AgentOperation.STATUS, check.depth) for check in checks)
    recoveries = tuple(step_of(nodes[check.key], AgentOperation.RECOVER) for check in checks)
    walk = Walk(
        purpose=Purpose.STATUS,
        todo=steps,
        started=started,
        recoveries=tuple(recovery.call for recovery in recoveries if recovery.declared),
        schedule=schedule,
        subtrees=independent_subtrees(root),
    )
    return _advance(walk)


def probe_walk(root: ResourceNode, now_ms: int, among: Collection[ResourceKey] | None = None) -> Stepped:
    """Begin to check all resources, or only these, without side effects: no agent is asked to recover."""
    checks = all_checks(root) if among is None else only(all_checks(root), set(among))
    walk, effects = status_walk(root, checks, now_ms)
    return structs.replace(walk, recoveries=()), effects


def begin_walk(purpose: Purpose, steps: tuple[Step, ...], started: tuple[ResourceKey, ...]) -> Stepped:
    """Begin a walk over the steps in their order."""
    return _advance(Walk(purpose=purpose, todo=steps, started=started))


def step_of(node: ResourceNode, operation: AgentOperation, depth: int = 0) -> Step:
    """Return the step that asks the resource's agent for the operation."""
    is_declared = find_action(node, operation, depth) is not None
    proof = _proof_of(node) if operation is AgentOperation.STOP and is_declared else None
    return Step(call=_call_of(node, operation, depth), declared=is_declared, proof=proof)


def _call_of(node: ResourceNode, operation: AgentOperation, depth: int) -> RunAgent:
    return RunAgent(
        key=node.key,
        agent=node.type,
        name=node.name,
        operation=operation,
        depth=depth,
        timeout_s=time_limit_s(node, operation, depth),
    )


def _proof_of(node: ResourceNode) -> RunAgent | None:
    """Return the check that knows whether a resource is gone.

    Of our own agents only `script` needs one, which passes on what the script says: the stops of the others fail only where
    something is left, and their checks look for less than that. An agent that gives way may be anybody's here; ours say
    STILL_HERE where their stop fails.
    """
    if node.type.lower() in SERVED_AGENTS and node.type.lower() not in {"script", *YIELDING_TYPES}:
        return None
    depths = [action.depth for action in node.actions if action.name == AgentOperation.STATUS]
    return _call_of(node, AgentOperation.STATUS, min(depths)) if depths else None


def step(walk: Walk, event: AgentExited) -> Stepped:
    """Take the end of the agent that the walk awaits, and go on."""
    call = walk.running
    assert call is not None, "the walk is over"
    assert call.key == event.key, f"awaited {call.key}, not {event.key}"
    exit_code = None if event.timed_out else event.exit_code
    if walk.purpose is Purpose.STOP and call.operation is AgentOperation.STATUS:
        return _after_proof(walk, call, exit_code)
    ok = has_succeeded(call.operation, exit_code, started=call.key in walk.started, kind=call.agent)
    if ok and walk.purpose is Purpose.STATUS:
        return _advance(walk)
    if exit_code != 0:
        failure = _failure(call, event, is_second=event.timed_out and call.key in walk.slow)
        walk = structs.replace(walk, failures=(*walk.failures, failure))
    if walk.purpose is Purpose.STATUS:
        return _after_failed_check(walk, call, event.at_ms, timed_out=event.timed_out)
    if not ok and exit_code != STILL_HERE and (proof := walk.proof) is not None:
        return structs.replace(walk, running=proof, proof=None), (proof,)
    started = _started_after(walk.started, call, exit_code, ok=ok)
    walk = structs.replace(walk, started=started, ok=walk.ok and ok)
    return _advance(walk) if ok or walk.purpose is Purpose.STOP else _finish(walk)


def _after_proof(walk: Walk, check: RunAgent, exit_code: int | None) -> Stepped:
    """A stop has failed, and the check has told whether anything runs: what certainly does not is stopped.

    Differs from rgmanager: many scripts fail where there is nothing to stop, and their service could run nowhere any more.
    """
    is_gone = exit_code == NOT_RUNNING
    stop = structs.replace(check, operation=AgentOperation.STOP)
    started = _started_after(walk.started, stop, exit_code, ok=is_gone)
    walk = _followed(walk, Sequel.ABSENT) if is_gone else walk
    return _advance(structs.replace(walk, started=started, ok=walk.ok and is_gone))


def _after_failed_check(walk: Walk, call: RunAgent, now_ms: int, *, timed_out: bool) -> Stepped:
    schedule = walk.schedule
    assert schedule is not None, "a round of checks has a schedule"
    if timed_out and call.operation is AgentOperation.STATUS and call.key not in walk.slow:
        # Differs from rgmanager: slow is not dead. Under load a check may be late while what it checks works.
        walk = _followed(walk, Sequel.ASKED_AGAIN)
        return structs.replace(walk, running=call, slow=(*walk.slow, call.key)), (call,)
    if call.operation is AgentOperation.STATUS:
        schedule, passes = tolerate(schedule, call.key, now_ms)
        walk = structs.replace(walk, schedule=schedule)
        if passes:
            return _advance(_followed(walk, Sequel.LET_PASS))
        recovery = next((recovery for recovery in walk.recoveries if recovery.key == call.key), None)
        if recovery is not None:
            return structs.replace(_followed(walk, Sequel.RECOVERED), running=recovery), (recovery,)
    subtree = next((subtree for subtree in walk.subtrees if call.key in subtree.keys), None)
    if subtree is not None:
        walk = _followed(walk, Sequel.CONTAINED)
        todo = tuple(step for step in walk.todo if step.call.key not in subtree.keys)
        return _advance(structs.replace(walk, ailing=(*walk.ailing, subtree.root), todo=todo))
    return _finish(structs.replace(walk, ok=False))


def _followed(walk: Walk, sequel: Sequel) -> Walk:
    """The walk, with what follows its last failure."""
    *earlier, last = walk.failures
    return structs.replace(walk, failures=(*earlier, structs.replace(last, sequel=sequel)))


def _advance(walk: Walk) -> Stepped:
    """Go to the next declared action; those on the way succeed."""
    started = walk.started
    for place, planned in enumerate(walk.todo):
        if planned.declared:
            todo = walk.todo[place + 1 :]
            begun = structs.replace(
                walk, running=planned.call, todo=todo, started=started, proof=planned.proof
            )
            return begun, (planned.call,)
        started = _started_after(started, planned.call, 0, ok=True)
    return _finish(structs.replace(walk, started=started))


def _finish(walk: Walk) -> Stepped:
    walk = structs.replace(walk, running=None, todo=(), recoveries=())
    return walk, (Finished(ok=walk.ok, failures=walk.failures, started=walk.started),)


def _started_after(
    started: tuple[ResourceKey, ...], call: RunAgent, exit_code: int | None, *, ok: bool
) -> tuple[ResourceKey, ...]:
    match call.operation:
        case AgentOperation.START:
            return started if exit_code == NOT_INSTALLED else _with_key(started, call.key)
        case AgentOperation.STOP if ok:
            return tuple(key for key in started if key != call.key)
        case AgentOperation.STOP:
            return _with_key(started, call.key)
        case _:
            return started


def _with_key(keys: tuple[ResourceKey, ...], key: ResourceKey) -> tuple[ResourceKey, ...]:
    return keys if key in keys else (*keys, key)


def _failure(call: RunAgent, event: AgentExited, *, is_second: bool) -> Failure:
    text = describe_exit(
        call.operation,
        call.agent,
        call.name,
        event.exit_code,
        timed_out_after_s=call.timeout_s if event.timed_out else None,
    )
    if is_second:
        text += ", and again when it was asked once more"
    return Failure(key=call.key, operation=call.operation, exit_code=event.exit_code, text=text)
