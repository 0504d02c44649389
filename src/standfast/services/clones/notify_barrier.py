"""The notification barrier of a clone: notify all copies, run one kind of action, notify all copies again.

The barrier follows the records of the clone's instances and decides no placement. It is part of `apply`.
"""

from collections.abc import Collection, Iterable
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import is_primary
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.clone_plan import CloneAction, ClonePlan
from standfast.services.state.on_fail import is_left_untouched
from standfast.services.state.record import Goal, ServiceRecord, ServiceState

Step = tuple[ServiceName, int]
"""An instance, and the generation of its record that calls for an action."""

_PHASES = tuple(CloneAction)
_RESTART_GOALS = (Goal.RECOVER, Goal.RESTART)


class BarrierStage(StrEnum):
    """What a barrier is waiting for."""

    IDLE = "idle"
    PRE = "pre"
    ACTION = "action"
    POST = "post"


class NotifyBarrier(Struct, frozen=True, kw_only=True):
    """The replicated notification state of one clone.

    A node stays in `active` and `promoted` until the other copies are notified of its stop or demotion.
    A node in `late` has a copy whose start has outlasted its phase, so that a primary could be replaced. It enters
    `active` with a `post` notification of its own, and leaves `late` when it is told which copies are promoted.
    A node that has missed a promotion because it could not run agents is in `late` too.
    """

    name: ServiceName
    active: tuple[str, ...] = ()
    promoted: tuple[str, ...] = ()
    ready: tuple[Step, ...] = ()  # actions that only this barrier holds back
    stage: BarrierStage = BarrierStage.IDLE
    action: CloneAction = CloneAction.DEMOTE
    plan: ClonePlan | None = None  # kept between the phases of one change
    steps: tuple[Step, ...] = ()  # the unfinished actions of this phase
    waiting: tuple[str, ...] = ()  # nodes that have yet to finish the notification `key`
    key: str = ""
    late: tuple[str, ...] = ()


class CloneSnapshot(Struct, frozen=True, kw_only=True):
    """The records of one clone. `members` excludes lost nodes, and `key` is unique to this position in the log."""

    copies: list[ServiceRecord]
    primaries: list[ServiceRecord]
    names: dict[NodeId, str]
    members: Collection[str]
    key: str
    bypassed: Collection[str] = ()  # members that cannot run agents

    def name_nodes(self, nodes: Iterable[NodeId | None]) -> set[str]:
        """Return the names of those nodes that are configured."""
        return {self.names[n] for n in nodes if n is not None and n in self.names}

    def find_started(self, records: list[ServiceRecord]) -> set[str]:
        """Return the nodes on which one of the records is started."""
        return self.name_nodes(r.owner for r in records if r.state is ServiceState.STARTED)

    def find_remaining(self, records: list[ServiceRecord]) -> set[str]:
        """Return the nodes that still have a stop or demotion ahead of them, if they ever ran one of the records."""
        held = (r for r in records if r.state is not ServiceState.STARTING)
        return self.name_nodes(n for r in held for n in r.may_run_on if n == (r.owner or r.last_owner))


def get_due_action(record: ServiceRecord) -> CloneAction | None:
    """Return the action that the owner of a copy or primary has to run, or None."""
    if record.state is ServiceState.STARTING:
        return CloneAction.PROMOTE if is_primary(record.name) else CloneAction.START
    if record.state in (ServiceState.STOPPING, ServiceState.RECOVERABLE):
        return CloneAction.DEMOTE if is_primary(record.name) else CloneAction.STOP
    return None


def add_blocked_copies(barrier: NotifyBarrier, clone: CloneSnapshot) -> NotifyBarrier:
    """Count the failed copies that `on_fail` leaves in place as active.

    Their records survive a restart of all daemons, but the barrier that saw them start does not.
    """
    nodes = clone.name_nodes(
        n for copy in clone.copies for n in copy.may_run_on if is_left_untouched(copy, n)
    )
    return replace(barrier, active=_sort(nodes.union(barrier.active)))


def advance_barrier(barrier: NotifyBarrier, clone: CloneSnapshot) -> NotifyBarrier:
    """Return the barrier after every stage that has nothing left to wait for."""
    due = {
        (r.name, r.generation): r
        for r in (*clone.copies, *clone.primaries)
        if r.owner is not None and get_due_action(r) and clone.names.get(r.owner) in clone.members
    }
    started = clone.find_started(clone.copies)
    # A start that is reported as ready again had not begun, and gets a new phase.
    starting = (r for step, r in due.items() if _is_joining_start(r) and step not in barrier.ready)
    late = started.union(clone.name_nodes(r.owner for r in starting)).intersection(barrier.late)
    barrier = replace(
        barrier,
        late=_sort(late),
        active=_sort((started - late).union(barrier.active)),
        promoted=_sort(clone.find_started(clone.primaries).union(barrier.promoted)),
        ready=tuple(step for step in barrier.ready if step in due),
        steps=tuple(
            step for step in barrier.steps if step in due and not _is_bypassed_stop(due[step], clone)
        ),
        waiting=tuple(node for node in barrier.waiting if node in clone.members),
    )
    while not (barrier := _skip_bypassed_nodes(barrier, clone, due)).waiting:
        if barrier.steps:
            if not (
                all(_is_joining_start(due[s]) for s in barrier.steps) and _is_urgent(barrier, clone, due)
            ):
                return replace(barrier, stage=BarrierStage.ACTION)
            barrier = _detach_starts(barrier, clone.name_nodes(due[step].owner for step in barrier.steps))
        if barrier.stage in (BarrierStage.PRE, BarrierStage.ACTION):
            barrier = _finish_phase(barrier, clone)
        elif (following := _begin_next_phase(barrier, clone, due)) is not None:
            barrier = following
        else:
            continues = any(_predict_nodes(barrier, later, clone) for later in _list_open_phases(barrier))
            return replace(barrier, stage=BarrierStage.IDLE, plan=barrier.plan if continues else None)
    return barrier


def _skip_bypassed_nodes(
    barrier: NotifyBarrier, clone: CloneSnapshot, due: dict[Step, ServiceRecord]
) -> NotifyBarrier:
    """Stop waiting for notifications that cannot run. One after a promotion is repeated when the node has recovered.

    A node that has to run the action itself is awaited, because its agent relies on the notification.
    """
    acting = clone.name_nodes(due[step].owner for step in barrier.steps)
    if not (skipped := set(barrier.waiting).intersection(clone.bypassed) - acting):
        return barrier
    if (barrier.stage, barrier.action) == (BarrierStage.POST, CloneAction.PROMOTE):
        barrier = replace(barrier, late=_sort(skipped.union(barrier.late)))
    return replace(barrier, waiting=_sort(set(barrier.waiting) - skipped))


def _is_bypassed_stop(record: ServiceRecord, clone: CloneSnapshot) -> bool:
    """Return True for the stop of a copy that its node cannot run, and that would delay a change of the primary.

    A vacant role waits for a failed copy in any case. That stop must begin, so that it can become overdue.
    """
    has_failed = record.state is ServiceState.RECOVERABLE
    return (
        get_due_action(record) is CloneAction.STOP
        and not clone.name_nodes([record.owner]).isdisjoint(clone.bypassed)
        and any(
            primary.state is not ServiceState.STARTED and not (has_failed and primary.owner is None)
            for primary in clone.primaries
        )
    )


def _is_joining_start(record: ServiceRecord) -> bool:
    return record.joins_primary and record.state is ServiceState.STARTING


def _is_urgent(barrier: NotifyBarrier, clone: CloneSnapshot, due: dict[Step, ServiceRecord]) -> bool:
    """Return True if a primary is missing or on its way out, and a step towards its replacement could run now."""
    if all(primary.state is ServiceState.STARTED for primary in clone.primaries):
        return False
    is_lost = not clone.find_remaining(clone.primaries).issuperset(barrier.promoted)
    return is_lost or any(not _is_joining_start(due[step]) for step in barrier.ready)


def _detach_starts(barrier: NotifyBarrier, nodes: set[str]) -> NotifyBarrier:
    """Let the remaining starts of this phase continue outside it."""
    ready = tuple(step for step in barrier.ready if step not in barrier.steps)
    return replace(barrier, late=_sort(nodes.union(barrier.late)), ready=ready, steps=())


def _begin_next_phase(
    barrier: NotifyBarrier, clone: CloneSnapshot, due: dict[Step, ServiceRecord]
) -> NotifyBarrier | None:
    """Begin the earliest phase that has work. What ended unannounced, as on a fenced node, gets only the `post`."""
    ended = {
        CloneAction.DEMOTE: set(barrier.promoted) - clone.find_remaining(clone.primaries),
        CloneAction.STOP: set(barrier.active) - clone.find_remaining(clone.copies),
    }
    arrived = clone.find_started(clone.copies).intersection(barrier.late).difference(barrier.active)
    is_urgent = _is_urgent(barrier, clone, due)
    for action in _PHASES:
        if nodes := ended.get(action):
            return _finish_phase(_plan_phase(barrier, clone, action, nodes), clone)
        if action is CloneAction.START and arrived:
            barrier = _plan_phase(barrier, clone, action, arrived)
            return _finish_phase(replace(barrier, active=_sort(arrived.union(barrier.active))), clone)
        # Starts and promotions run together as soon as one is ready; a node withdraws what it cannot run yet.
        steps = [
            step
            for step, record in due.items()
            if get_due_action(record) is action
            and not _is_bypassed_stop(record, clone)
            and not (
                _is_joining_start(record)
                and (is_urgent or clone.name_nodes([record.owner]) <= {*barrier.late})
            )
        ]
        if ready := [step for step in steps if step in barrier.ready]:
            steps = ready if action in ended else steps
            barrier = _plan_phase(barrier, clone, action, clone.name_nodes(due[step].owner for step in steps))
            return _notify_copies(replace(barrier, steps=tuple(steps)), clone, BarrierStage.PRE)
    return _repeat_post_promote(barrier, clone)


def _repeat_post_promote(barrier: NotifyBarrier, clone: CloneSnapshot) -> NotifyBarrier | None:
    """Notify the copies that were starting during a promotion, because agents learn from it which primary to follow."""
    uninformed = set(barrier.late).intersection(barrier.active).difference(clone.bypassed)
    if not uninformed:
        return None
    barrier = replace(barrier, late=_sort(set(barrier.late) - uninformed))
    waiting = uninformed.intersection(clone.members).difference(barrier.promoted)
    if not (barrier.promoted and waiting):
        return barrier
    return replace(
        barrier,
        stage=BarrierStage.POST,
        action=CloneAction.PROMOTE,
        plan=ClonePlan(active=barrier.active, promote=barrier.promoted),
        waiting=_sort(waiting),
        key=clone.key,
    )


def _plan_phase(
    barrier: NotifyBarrier, clone: CloneSnapshot, action: CloneAction, nodes: set[str]
) -> NotifyBarrier:
    """Set the plan for a phase: the earlier phases as they happened, and the later ones as the records predict."""
    plan = ClonePlan(active=barrier.active, promoted=barrier.promoted)
    later = _list_open_phases(barrier)
    if barrier.plan is not None and action in later:
        past = replace(barrier.plan, **{phase.value: () for phase in later})
        # Agents compute the running copies from these lists, and may wait for each of them.
        running = set(past.active).difference(past.stop).union(past.start)
        if running == set(barrier.active) and set(past.active).issuperset(past.stop):
            plan = past
    lists = {action: nodes} | {
        phase: _predict_nodes(barrier, phase, clone) for phase in _list_later_phases(action)
    }
    return replace(
        barrier, action=action, plan=replace(plan, **{a.value: _sort(n) for a, n in lists.items()})
    )


def _predict_nodes(barrier: NotifyBarrier, action: CloneAction, clone: CloneSnapshot) -> set[str]:
    """Return the nodes on which the operations in progress will lead to a stop, start or promotion."""
    nodes = []
    for record in clone.primaries if action is CloneAction.PROMOTE else clone.copies:
        intent = record.intent
        if get_due_action(record) is action:
            nodes.append(record.owner)
        elif (
            action is not CloneAction.STOP and intent is not None and record.state is not ServiceState.STARTED
        ):
            node = intent.origin if intent.goal in _RESTART_GOALS else intent.target
            nodes.append(None if node in intent.tried else node)
    return clone.name_nodes(nodes).intersection(clone.members).difference(barrier.late)


def _finish_phase(barrier: NotifyBarrier, clone: CloneSnapshot) -> NotifyBarrier:
    """Begin the `post` notification for the actions of this phase that have taken effect."""
    assert barrier.plan is not None
    nodes = set(getattr(barrier.plan, barrier.action.value))
    active, promoted = set(barrier.active), set(barrier.promoted)
    if barrier.action is CloneAction.DEMOTE:
        nodes -= clone.find_remaining(clone.primaries)
        promoted -= nodes
    elif barrier.action is CloneAction.STOP:
        nodes -= clone.find_remaining(clone.copies)
        active -= nodes
    else:
        nodes &= active if barrier.action is CloneAction.START else promoted
    plan = replace(barrier.plan, **{barrier.action.value: _sort(nodes)})
    barrier = replace(
        barrier, active=_sort(active), promoted=_sort(promoted), plan=plan, stage=BarrierStage.POST
    )
    return _notify_copies(barrier, clone, BarrierStage.POST) if nodes else barrier


def _notify_copies(barrier: NotifyBarrier, clone: CloneSnapshot, stage: BarrierStage) -> NotifyBarrier:
    running = clone.find_remaining(clone.copies).intersection(barrier.active, clone.members)
    return replace(barrier, stage=stage, waiting=_sort(running), key=clone.key)


def _list_open_phases(barrier: NotifyBarrier) -> tuple[CloneAction, ...]:
    """Return the phases that would continue the current change. One that had no effect may be repeated."""
    later = _list_later_phases(barrier.action)
    is_void = barrier.plan is not None and not getattr(barrier.plan, barrier.action.value)
    return (barrier.action, *later) if is_void and barrier.action is not CloneAction.DEMOTE else later


def _list_later_phases(action: CloneAction) -> tuple[CloneAction, ...]:
    return _PHASES[_PHASES.index(action) + 1 :]


def _sort(nodes: set[str]) -> tuple[str, ...]:
    return tuple(sorted(nodes))


def describe_barrier_wait(barrier: NotifyBarrier, record: ServiceRecord) -> str:
    """Return what the action of a copy or primary is waiting for, or "" if the barrier does not hold it back."""
    step = (record.name, record.generation)
    if barrier.waiting and (step in barrier.ready or step in barrier.steps):
        return (
            f"it waits for the {barrier.stage}-{barrier.action} notification on {', '.join(barrier.waiting)}"
        )
    if step in barrier.ready and step not in barrier.steps:
        return f"it waits for the {barrier.action} action of {', '.join(name for name, _ in barrier.steps)}"
    return ""
