"""A walk is a state machine that starts, stops or checks a service, one agent call at a time.

`advance_walk` returns the next state and its effects; the caller runs the agent processes. An action that an agent does not
declare is skipped and counts as a success.
"""

from collections.abc import Collection
from enum import StrEnum

from msgspec import Struct, structs

from standfast.conf.policy_model import Role
from standfast.resources.agent_call import (
    NOT_INSTALLED,
    NOT_RUNNING,
    STILL_HERE,
    AgentOperation,
    describe_exit,
    find_action,
    get_action_timeout_s,
    has_succeeded,
    is_wrong_role,
)
from standfast.resources.builtin import NON_OVERRIDABLE_AGENTS
from standfast.resources.checks import (
    StatusCheckSchedule,
    apply_failure_tolerance,
    begin_check_round,
    build_probe_schedule,
    restrict_schedule,
)
from standfast.resources.failure_scope import Subtree, find_independent_subtrees
from standfast.resources.order import start_order, stop_order
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree


class RunAgent(Struct, frozen=True, tag=True, kw_only=True):
    """Effect: run the agent of the type `agent` for the resource at `key`, and kill it after `timeout_s`."""

    key: ResourceKey
    agent: str
    name: str
    operation: AgentOperation
    depth: int = 0
    timeout_s: int
    role: Role = Role.ANY  # the role that a status check must report


class FailureHandling(StrEnum):
    """How a failed agent call is handled. The values are shown to the operator."""

    FAILED = ""  # the whole service has failed
    RETRIED = "retrying once"
    TOLERATED = "the failure is tolerated (__max_failures)"
    RECOVERED = "running its recover action"
    CONTAINED = "only part of the service is affected"
    ABSENT = "it is not running, so it counts as stopped"


class Failure(Struct, frozen=True, kw_only=True):
    """An agent call that did not return 0. `text` is the log message; `exit_code` is None after a signal."""

    key: ResourceKey
    operation: AgentOperation
    exit_code: int | None
    text: str
    handling: FailureHandling = FailureHandling.FAILED


class Finished(Struct, frozen=True, tag=True, kw_only=True):
    """Effect: the walk has finished. `failures` includes harmless ones, such as tolerated check failures.

    `started` lists the resources started and not yet stopped on this node, and those whose start or stop failed
    partway.
    """

    ok: bool
    failures: tuple[Failure, ...] = ()
    started: tuple[ResourceKey, ...] = ()


class AgentExited(Struct, frozen=True, tag=True, kw_only=True):
    """Event: the running agent has exited.

    `exit_code` is None if a signal terminated the agent, and CANNOT_EXECUTE if it could not be executed.
    `timed_out` means that the daemon killed it. `at_ms` uses the clock of the check schedule.
    """

    key: ResourceKey
    exit_code: int | None
    timed_out: bool = False
    at_ms: int = 0
    never_started: bool = False  # after a failed stop: the rule of resources/never_started.py applies


Effect = RunAgent | Finished


class WalkKind(StrEnum):
    """The kind of a walk, which determines how failures are handled."""

    START = "start"  # the first failure aborts the walk
    STOP = "stop"  # the walk continues after failures
    STATUS = "status"  # a failure that is neither tolerated nor recovered aborts the walk


class Step(Struct, frozen=True, kw_only=True):
    """A planned agent call in a walk. An action that is not `declared` succeeds without being run."""

    call: RunAgent
    declared: bool
    # For a stop, the status check that determines after a failure whether the resource still runs.
    stop_verification: RunAgent | None = None


class Walk(Struct, frozen=True, kw_only=True):
    """The state of a walk. `running` is the agent call in progress, or None once the walk has finished.

    `recoveries` are the `recover` calls available after a failed check. `schedule` is set only in a status walk,
    and is the starting point for the next round.
    """

    purpose: WalkKind
    running: RunAgent | None = None
    todo: tuple[Step, ...] = ()
    failures: tuple[Failure, ...] = ()
    started: tuple[ResourceKey, ...] = ()
    recoveries: tuple[RunAgent, ...] = ()
    schedule: StatusCheckSchedule | None = None
    ok: bool = True
    subtrees: tuple[Subtree, ...] = ()  # subtrees that confine failures, innermost first
    failed_subtrees: tuple[ResourceKey, ...] = ()  # roots of the subtrees in which a check failed
    timed_out_once: tuple[ResourceKey, ...] = ()  # resources whose check has timed out once in this round
    stop_verification: RunAgent | None = None  # the check to run if the current stop fails

    @property
    def maybe_started(self) -> tuple[ResourceKey, ...]:
        """The resources that may be running if the walk is aborted now, including one that is being started."""
        if self.running is None or self.running.operation is not AgentOperation.START:
            return self.started
        return _add_key(self.started, self.running.key)


WalkTransition = tuple[Walk, tuple[Effect, ...]]


def begin_start_walk(
    root: ResourceNode, started: tuple[ResourceKey, ...] = (), *, among: Collection[ResourceKey] | None = None
) -> WalkTransition:
    """Begin starting all resources, or those in `among`, in start order. The first failure aborts the walk."""
    nodes = (node for node in start_order(root) if among is None or node.key in among)
    return begin_walk(WalkKind.START, tuple(make_step(node, AgentOperation.START) for node in nodes), started)


def begin_stop_walk(
    root: ResourceNode, started: tuple[ResourceKey, ...] = (), *, among: Collection[ResourceKey] | None = None
) -> WalkTransition:
    """Begin stopping all resources, or those in `among`, in stop order, whether or not they are started.

    `started` comes from the previous walk.
    """
    nodes = (node for node in stop_order(root) if among is None or node.key in among)
    return begin_walk(WalkKind.STOP, tuple(make_step(node, AgentOperation.STOP) for node in nodes), started)


def begin_status_walk(
    root: ResourceNode,
    schedule: StatusCheckSchedule,
    now_ms: int,
    started: tuple[ResourceKey, ...] = (),
    *,
    stopped: Collection[ResourceKey] = (),
) -> WalkTransition:
    """Begin a round of due checks, skipping the resources in `stopped`. It finishes immediately if none is due."""
    schedule, due = begin_check_round(schedule, now_ms)
    checks = tuple(check for check in due if check.key not in stopped)
    nodes = {node.key: node for node in iter_subtree(root)}
    steps = tuple(make_step(nodes[check.key], AgentOperation.STATUS, check.depth) for check in checks)
    recoveries = tuple(make_step(nodes[check.key], AgentOperation.RECOVER) for check in checks)
    walk = Walk(
        purpose=WalkKind.STATUS,
        todo=steps,
        started=started,
        recoveries=tuple(recovery.call for recovery in recoveries if recovery.declared),
        schedule=schedule,
        subtrees=find_independent_subtrees(root),
    )
    return _begin_next_action(walk)


def begin_probe_walk(
    root: ResourceNode, now_ms: int, among: Collection[ResourceKey] | None = None
) -> WalkTransition:
    """Begin checking all resources, or those in `among`, without side effects: `recover` is never called."""
    checks = build_probe_schedule(root)
    if among is not None:
        checks = restrict_schedule(checks, set(among))
    walk, effects = begin_status_walk(root, checks, now_ms)
    return structs.replace(walk, recoveries=()), effects


def begin_walk(
    purpose: WalkKind, steps: tuple[Step, ...], started: tuple[ResourceKey, ...]
) -> WalkTransition:
    """Begin a walk over the steps in their order."""
    return _begin_next_action(Walk(purpose=purpose, todo=steps, started=started))


def make_step(node: ResourceNode, operation: AgentOperation, depth: int = 0) -> Step:
    """Return the step that runs an operation on the resource."""
    is_declared = find_action(node, operation, depth) is not None
    proof = _make_stop_verification(node) if operation is AgentOperation.STOP and is_declared else None
    return Step(call=_make_call(node, operation, depth), declared=is_declared, stop_verification=proof)


def _make_call(node: ResourceNode, operation: AgentOperation, depth: int) -> RunAgent:
    return RunAgent(
        key=node.key,
        agent=node.type,
        name=node.name,
        operation=operation,
        depth=depth,
        timeout_s=get_action_timeout_s(node, operation, depth),
        role=node.role if operation is AgentOperation.STATUS else Role.ANY,
    )


def _make_stop_verification(node: ResourceNode) -> RunAgent | None:
    """Return the status check that can show that a resource is stopped after its stop failed, or None.

    Among the built-in agents only `script` needs one, because it passes on the script's exit status. The others
    fail to stop only if something remains, and their status checks are less thorough than their stops. An
    overridable type may use a custom agent, so it also gets a check; its built-in agent returns STILL_HERE when a
    stop fails.
    """
    if node.type.lower() in NON_OVERRIDABLE_AGENTS and node.type.lower() != "script":
        return None
    return make_shallowest_check(node)


def make_shallowest_check(node: ResourceNode) -> RunAgent | None:
    """Return the resource's status check of the lowest depth, or None if it has none."""
    depths = [action.depth for action in node.actions if action.name == AgentOperation.STATUS]
    return _make_call(node, AgentOperation.STATUS, min(depths)) if depths else None


def advance_walk(walk: Walk, event: AgentExited) -> WalkTransition:
    """Process the exit of the running agent, and return the next state of the walk and its effects."""
    call = walk.running
    assert call is not None, "the walk is over"
    assert call.key == event.key, f"awaited {call.key}, not {event.key}"
    exit_code = None if event.timed_out else event.exit_code
    if walk.purpose is WalkKind.STOP and call.operation is AgentOperation.STATUS:
        return _handle_stop_verification(walk, call, exit_code)
    if is_wrong_role(call.role, exit_code):  # never tolerated: it may mean two primaries, or none
        text = f'{call.agent} "{call.name}" should be {call.role}, but reports the other role (exit code {exit_code})'
        failure = Failure(key=call.key, operation=call.operation, exit_code=exit_code, text=text)
        return _finish(structs.replace(walk, failures=(*walk.failures, failure), ok=False))
    ok = has_succeeded(call.operation, exit_code, started=call.key in walk.started, kind=call.agent)
    if ok and walk.purpose is WalkKind.STATUS:
        return _begin_next_action(walk)
    if exit_code != 0:
        failure = _build_failure(call, event, is_second=event.timed_out and call.key in walk.timed_out_once)
        walk = structs.replace(walk, failures=(*walk.failures, failure))
    if walk.purpose is WalkKind.STATUS:
        return _handle_failed_check(walk, call, event.at_ms, timed_out=event.timed_out)
    if not ok and event.never_started:
        return _handle_stop_verification(walk, call, NOT_RUNNING)
    if not ok and exit_code != STILL_HERE and (proof := walk.stop_verification) is not None:
        return structs.replace(walk, running=proof, stop_verification=None), (proof,)
    started = _update_started_keys(walk.started, call, exit_code, ok=ok)
    walk = structs.replace(walk, started=started, ok=walk.ok and ok)
    return _begin_next_action(walk) if ok or walk.purpose is WalkKind.STOP else _finish(walk)


def _handle_stop_verification(walk: Walk, check: RunAgent, exit_code: int | None) -> WalkTransition:
    """Process the check that follows a failed stop. A resource that is certainly not running counts as stopped.

    Differs from rgmanager: many scripts fail if there is nothing to stop, which would block their service on all
    nodes.
    """
    is_gone = exit_code == NOT_RUNNING
    stop = structs.replace(check, operation=AgentOperation.STOP)
    started = _update_started_keys(walk.started, stop, exit_code, ok=is_gone)
    walk = _set_failure_handling(walk, FailureHandling.ABSENT) if is_gone else walk
    return _begin_next_action(structs.replace(walk, started=started, ok=walk.ok and is_gone))


def _handle_failed_check(walk: Walk, call: RunAgent, now_ms: int, *, timed_out: bool) -> WalkTransition:
    schedule = walk.schedule
    assert schedule is not None, "a round of checks has a schedule"
    if timed_out and call.operation is AgentOperation.STATUS and call.key not in walk.timed_out_once:
        # Differs from rgmanager: a check that times out is retried once, since a healthy resource may be slow under
        # load.
        walk = _set_failure_handling(walk, FailureHandling.RETRIED)
        return structs.replace(walk, running=call, timed_out_once=(*walk.timed_out_once, call.key)), (call,)
    if call.operation is AgentOperation.STATUS:
        schedule, passes = apply_failure_tolerance(schedule, call.key, now_ms)
        walk = structs.replace(walk, schedule=schedule)
        if passes:
            return _begin_next_action(_set_failure_handling(walk, FailureHandling.TOLERATED))
        recovery = next((recovery for recovery in walk.recoveries if recovery.key == call.key), None)
        if recovery is not None:
            return structs.replace(
                _set_failure_handling(walk, FailureHandling.RECOVERED), running=recovery
            ), (recovery,)
    subtree = next((subtree for subtree in walk.subtrees if call.key in subtree.keys), None)
    if subtree is not None:
        walk = _set_failure_handling(walk, FailureHandling.CONTAINED)
        todo = tuple(step for step in walk.todo if step.call.key not in subtree.keys)
        return _begin_next_action(
            structs.replace(walk, failed_subtrees=(*walk.failed_subtrees, subtree.root), todo=todo)
        )
    return _finish(structs.replace(walk, ok=False))


def _set_failure_handling(walk: Walk, handling: FailureHandling) -> Walk:
    """Return the walk with its latest failure annotated with how it is handled."""
    *earlier, last = walk.failures
    return structs.replace(walk, failures=(*earlier, structs.replace(last, handling=handling)))


def _begin_next_action(walk: Walk) -> WalkTransition:
    """Advance to the next declared action, treating the undeclared ones before it as successful."""
    started = walk.started
    for place, planned in enumerate(walk.todo):
        if planned.declared:
            todo = walk.todo[place + 1 :]
            begun = structs.replace(
                walk,
                running=planned.call,
                todo=todo,
                started=started,
                stop_verification=planned.stop_verification,
            )
            return begun, (planned.call,)
        started = _update_started_keys(started, planned.call, 0, ok=True)
    return _finish(structs.replace(walk, started=started))


def _finish(walk: Walk) -> WalkTransition:
    walk = structs.replace(walk, running=None, todo=(), recoveries=())
    return walk, (Finished(ok=walk.ok, failures=walk.failures, started=walk.started),)


def _update_started_keys(
    started: tuple[ResourceKey, ...], call: RunAgent, exit_code: int | None, *, ok: bool
) -> tuple[ResourceKey, ...]:
    match call.operation:
        case AgentOperation.START:
            return started if exit_code == NOT_INSTALLED else _add_key(started, call.key)
        case AgentOperation.STOP if ok:
            return tuple(key for key in started if key != call.key)
        case AgentOperation.STOP:
            return _add_key(started, call.key)
        case _:
            return started


def _add_key(keys: tuple[ResourceKey, ...], key: ResourceKey) -> tuple[ResourceKey, ...]:
    return keys if key in keys else (*keys, key)


def _build_failure(call: RunAgent, event: AgentExited, *, is_second: bool) -> Failure:
    text = describe_exit(
        call.operation,
        call.agent,
        call.name,
        event.exit_code,
        timed_out_after_s=call.timeout_s if event.timed_out else None,
    )
    if is_second:
        text += ", and again on retry"
    return Failure(key=call.key, operation=call.operation, exit_code=event.exit_code, text=text)
