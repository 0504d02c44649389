"""Story agents that act on single resources, monitor them, and wait while their machine cannot fork.

They stand in for node/services, which needs an event loop and therefore cannot be copied.
"""

from tests.simulation.explorer.clusters import PRIMARY, WEB, list_resources
from tests.simulation.explorer.machine import ExploredMachine, Fault

from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.participant_effects import ResumeServices, SurveyServices, SuspendServices
from standfast.cluster.participant_events import CheckFailed, InventoryCompleted, NotifyEnded, WorkEnded
from standfast.cluster.roles.role_state import is_check_suspended
from standfast.cluster.services.start_permission import may_start_resources
from standfast.cluster.tests.story_agents import StoryAgents
from standfast.cluster.tests.story_machine import HALF, RUNNING
from standfast.conf.instances import is_copy, is_primary
from standfast.conf.resource_identity import ADDRESS
from standfast.node.control.status_line import is_service_frozen
from standfast.services.instance_index import list_local_instances
from standfast.services.work.tasks import (
    AbortWork,
    ChangeService,
    NotifyCopy,
    StartService,
    StopService,
    TrackDebugStart,
)


class ResourceAgents(StoryAgents):
    def __init__(self, world) -> None:
        super().__init__(world.machines, world.network, world._say)
        self._world = world

    def begin(self, machine: ExploredMachine, task) -> None:
        if isinstance(task, AbortWork):
            self._fail_blocked(machine, lambda blocked: blocked.service == task.service)
        elif isinstance(task, TrackDebugStart):
            machine.truth[task.service] = RUNNING
            self._start_resources(machine, task.service)
        elif self._must_wait(machine, task):
            if isinstance(task, StopService):  # an operation cancels the notification in progress
                self._fail_blocked(machine, lambda blocked: blocked.service == task.service)
            self._tell(f"node {machine.nodeid} cannot run {type(task).__name__} of {task.service}")
            machine.blocked.append(task)
        else:
            super().begin(machine, task)

    def manage(self, machine: ExploredMachine, task) -> None:
        match task:
            case SuspendServices():
                machine.is_initialized = False
            case SurveyServices() if machine.fault is Fault.CANNOT_FORK:
                machine.blocked.append(task)
            case SurveyServices():
                machine.waiting.append(_survey_services(machine, task))
            case ResumeServices():
                if machine.copy in task.services and machine.copy not in task.promoted:
                    _forget_instance(machine, PRIMARY)
                for name in (*task.services, *task.primaries):
                    machine.truth[name], machine.trees[name] = RUNNING, _get_tree(machine, name)
                    machine.failed_checks.discard(name)

    def take_stock(self, machine: ExploredMachine) -> None:
        """Adopt what an earlier daemon has started. Outside maintenance mode, stop what is in an unknown state."""
        if not machine.daemon.own_work.is_suspended:
            for name in list_local_instances(machine.daemon.session.config, machine.nodeid):
                is_unknown = name in machine.truth or not machine.is_initialized
                if is_unknown and machine.truth.get(name) != RUNNING and self._stop_resources(machine, name):
                    _forget_instance(machine, name)
            machine.is_initialized = True
        names = sorted(machine.truth)
        inventory = InventoryCompleted(
            running=tuple(name for name in names if machine.truth[name] == RUNNING),
            broken=tuple(name for name in names if machine.truth[name] != RUNNING),
            found={
                name: tuple(((*ADDRESS, address),) for address in sorted(_get_tree(machine, name)))
                for name in names
                if not is_copy(name) and not is_primary(name)
            },
        )
        machine.waiting.append(inventory)

    def monitor(self, machine: ExploredMachine) -> None:
        """Report once each managed instance that has lost a resource."""
        daemon = machine.daemon
        for name, tree in sorted(machine.trees.items()):
            if tree <= machine.active or machine.truth.get(name) != RUNNING or name in machine.failed_checks:
                continue
            is_unmanaged = daemon.own_work.is_suspended or is_service_frozen(daemon, name)
            if not is_unmanaged and not is_check_suspended(machine.state, name):
                machine.failed_checks.add(name)
                machine.waiting.append(CheckFailed(name, "it is not running"))

    def expire_blocked(self, machine: ExploredMachine) -> None:
        """Let the retries of blocked calls time out. Stops become overdue, and like probes they keep waiting."""
        stops = [
            task
            for task in machine.blocked
            if isinstance(task, StopService) or (isinstance(task, NotifyCopy) and task.precedes_own_stop)
        ]
        machine.overdue = {task.service for task in stops}
        self._fail_blocked(
            machine,
            lambda task: isinstance(task, StartService | ChangeService | NotifyCopy) and task not in stops,
        )

    def resume_blocked(self, machine: ExploredMachine) -> None:
        """Begin the tasks that no longer have to wait, and fail a start whose claim of the directory was refused."""
        if self._world.copies and self._world.copies.of[machine.name].order.refusal:
            self._fail_blocked(machine, lambda task: isinstance(task, StartService) and task.service == WEB)
        for task in [task for task in machine.blocked if not self._must_wait(machine, task)]:
            machine.blocked.remove(task)
            (self.manage if isinstance(task, SurveyServices) else self.begin)(machine, task)

    def _must_wait(self, machine: ExploredMachine, task) -> bool:
        if _must_wait(machine, task):
            return True
        copies = self._world.copies
        return bool(
            copies and isinstance(task, StartService) and task.service == WEB and not copies.claim(machine)
        )

    def _fail_blocked(self, machine: ExploredMachine, is_selected) -> None:
        for task in [t for t in machine.blocked if not isinstance(t, SurveyServices) and is_selected(t)]:
            machine.blocked.remove(task)
            if isinstance(task, NotifyCopy):
                machine.waiting.append(NotifyEnded(task.service, task.key))
            else:
                machine.truth[task.service] = HALF
                machine.waiting.append(WorkEnded(service=task.service, ok=False, text="it could not run"))

    def _begin(self, machine: ExploredMachine, task: StartService | ChangeService | StopService) -> None:
        name, ok = task.service, True
        self._tell(f"node {machine.nodeid} runs {type(task).__name__} of {name}")
        machine.at_work[name] = not isinstance(task, StopService)
        machine.truth[name] = HALF
        machine.failed_checks.discard(name)
        if isinstance(task, StopService):
            if ok := task.is_confirmed or self._stop_resources(machine, name):
                machine.trees.pop(name, None)
        elif isinstance(task, ChangeService):
            old, new = _get_tree(machine, name), list_resources(machine.daemon.session.config, name)
            machine.active -= old - new
            machine.trees[name] = old & new if task.stop_only else new
            machine.active |= machine.trees[name] - old
        elif ok := name != PRIMARY or machine.copy in machine.active:
            self._start_resources(machine, name)
        self.end(machine, name, ok=ok, text="" if ok else "exit 1")

    def _initialize(self, machine: ExploredMachine, name: str) -> None:
        machine.waiting.append(WorkEnded(service=name, ok=self._stop_resources(machine, name)))

    def _start_resources(self, machine: ExploredMachine, name: str) -> None:
        machine.trees[name] = list_resources(machine.daemon.session.config, name)
        machine.active |= machine.trees[name]
        self._world.handle_start(machine, name)

    def _stop_resources(self, machine: ExploredMachine, name: str) -> bool:
        """Stop the resources of an instance that no other one uses. Return False if some remain active."""
        resources = _list_own_resources(machine, name)
        if resources & machine.active and machine.fault is Fault.STOPS_FAIL:
            return False
        if resources <= machine.active:
            self._world.handle_stop(machine, name)
        machine.active -= resources | ({PRIMARY} if is_copy(name) else set())
        return True


def _must_wait(machine: ExploredMachine, task) -> bool:
    if machine.fault is Fault.CANNOT_FORK:
        return not (isinstance(task, StopService) and task.is_confirmed)
    return isinstance(task, StartService) and not may_start_resources(machine.daemon, task.service)


def _get_tree(machine: ExploredMachine, name: str) -> frozenset[str]:
    return machine.trees.get(name) or list_resources(machine.daemon.session.config, name)


def _list_own_resources(machine: ExploredMachine, name: str) -> frozenset[str]:
    return _get_tree(machine, name).difference(
        *(tree for other, tree in machine.trees.items() if other != name)
    )


def _forget_instance(machine: ExploredMachine, name: str) -> None:
    machine.truth.pop(name, None)
    machine.trees.pop(name, None)


def _survey_services(machine: ExploredMachine, task: SurveyServices) -> Survey:
    running, partial = [], []
    for name in sorted(list_local_instances(machine.daemon.session.config, machine.nodeid)):
        resources = _list_own_resources(machine, name)
        if name != PRIMARY and (not task.scope or name in task.scope) and resources & machine.active:
            is_whole = resources <= machine.active and machine.truth.get(name, RUNNING) == RUNNING
            (running if is_whole else partial).append(name)
            machine.is_initialized &= name in machine.truth
    return Survey(
        key=task.key,
        scope=task.scope,
        running=tuple(running),
        partial=tuple(partial),
        promoted=tuple(name for name in running + partial if is_copy(name) and PRIMARY in machine.active),
        failures=tuple((name, "a resource is not running") for name in partial),
    )
