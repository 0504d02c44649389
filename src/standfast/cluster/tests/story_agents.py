"""The agents in the stories of this room: what really runs on each machine, and how that changes."""

from collections.abc import Callable, Mapping
from typing import assert_never

from standfast.cluster.maintenance.survey import PendingChange, Survey
from standfast.cluster.participant_effects import MaintenanceTask, SurveyServices
from standfast.cluster.participant_events import InventoryCompleted, NotifyEnded, WorkEnded
from standfast.cluster.tests.story_machine import BROKEN, HALF, RUNNING, Machine
from standfast.cluster.tests.story_network import StoryNetwork
from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.ids import NodeId, ServiceName
from standfast.services.work.tasks import (
    AbortWork,
    ChangeService,
    InitializeService,
    MigrateService,
    NotifyCopy,
    ProbeService,
    ReleaseService,
    RepairService,
    ServiceTask,
    StartService,
    StopService,
    TrackDebugStart,
)


class StoryAgents:
    """They do what they are asked at once and well, unless the story says otherwise."""

    def __init__(
        self, machines: Mapping[NodeId, Machine], network: StoryNetwork, tell: Callable[[str], None]
    ) -> None:
        self._machines = machines
        self._network = network
        self._tell = tell
        self.by_hand = False
        self.migration_fails = False
        self.outdated: set[ServiceName] = set()  # what a new daemon finds running with old parameters
        self.slow_notify: set[NodeId] = set()  # nodes whose notifications do not end by themselves
        self.slow_survey: set[NodeId] = set()  # nodes whose surveys do not end by themselves
        self.surveys: dict[NodeId, Survey] = {}  # the last one of each node
        self.tasks: list[tuple[NodeId, ServiceTask | InitializeService | NotifyCopy]] = []
        self.start_fails: dict[str, set[NodeId]] = {}
        self.stop_fails: dict[str, set[NodeId]] = {}
        self.blocked: set[str] = set()  # the services whose failed stops are blocked
        self.stuck: set[tuple[NodeId, str]] = set()

    def begin(self, machine: Machine, task: ServiceTask | InitializeService | NotifyCopy) -> None:
        nodeid = machine.nodeid
        self.tasks.append((nodeid, task))
        match task:
            case NotifyCopy():
                if nodeid not in self.slow_notify:
                    machine.waiting.append(NotifyEnded(task.service, task.key))
            case StartService() | ChangeService() | StopService():
                self._begin(machine, task)
            case InitializeService(service=service):
                self._initialize(machine, service)
            case RepairService():
                self._tell(f"node {nodeid} repairs {task.service}")
                machine.waiting.append(WorkEnded(service=task.service, ok=True))
            case MigrateService():
                self._migrate(machine, task)
            case ProbeService():
                runs = machine.truth.get(task.service) == RUNNING
                self._tell(f"node {nodeid} looks for {task.service}: {'it runs' if runs else 'nothing'}")
                machine.waiting.append(WorkEnded(service=task.service, ok=True, runs=runs))
            case TrackDebugStart():
                machine.truth[task.service] = RUNNING
            case ReleaseService():
                self._tell(f"node {nodeid} lets {task.service} run on")
                machine.waiting.append(WorkEnded(service=task.service, ok=True))
            case AbortWork():
                self._tell(f"node {nodeid} ends the agents of {task.service}")
                if not self.by_hand:
                    self.end(machine, task.service, ok=False, text="given up")
            case _:
                assert_never(task)

    def manage(self, machine: Machine, task: MaintenanceTask) -> None:
        """Answer a survey. Suspending and resuming change nothing on a machine."""
        if not isinstance(task, SurveyServices):
            return
        clones = {get_configured_name(name) for name in machine.truth if is_primary(name)}
        names = [
            n for n in sorted(machine.truth) if not is_primary(n) and (not task.scope or n in task.scope)
        ]
        self.surveys[machine.nodeid] = survey = Survey(
            key=task.key,
            scope=task.scope,
            running=tuple(name for name in names if machine.truth[name] == RUNNING),
            partial=tuple(name for name in names if machine.truth[name] != RUNNING),
            promoted=tuple(name for name in names if is_copy(name) and get_configured_name(name) in clones),
            failures=tuple((name, "a part is missing") for name in names if machine.truth[name] != RUNNING),
            changes=tuple(
                PendingChange(service=n, stops=("ip:old",), starts=("ip:new",))
                for n in names
                if n in self.outdated
            ),
        )
        if machine.nodeid not in self.slow_survey:
            machine.waiting.append(survey)

    def _begin(self, machine: Machine, task: StartService | ChangeService | StopService) -> None:
        name = task.service
        assert name not in machine.at_work, f"agents of {name} are at work already"
        start = not isinstance(task, StopService)
        machine.at_work[name] = start
        verb = {StartService: "starts", ChangeService: "changes", StopService: "stops"}[type(task)]
        self._tell(f"node {machine.nodeid} {verb} {name}")
        machine.truth[name] = HALF
        if not self.by_hand:
            fails = self.start_fails if start else self.stop_fails
            ok = machine.nodeid not in fails.get(name, ()) or (
                isinstance(task, StopService) and task.is_confirmed
            )
            self.end(machine, name, ok=ok, text="" if ok else "exit 1")

    def _initialize(self, machine: Machine, name: ServiceName) -> None:
        """Stop what was started by hand, if it was; else there is nothing to tell. A virtual machine goes on."""
        if name.startswith("vm:") and machine.truth.get(name) == RUNNING:
            self._tell(f"node {machine.nodeid} runs {name}, which nobody knew of")
            machine.waiting.append(WorkEnded(service=name, ok=True, runs=True))
            return
        ok = machine.nodeid not in self.stop_fails.get(name, ())
        if name in machine.truth:
            self._tell(f"node {machine.nodeid} stops {name}, which nobody knew of")
            if ok:
                del machine.truth[name]
            else:
                machine.truth[name] = BROKEN
        machine.waiting.append(WorkEnded(service=name, ok=ok, text="" if ok else "exit 1"))

    def _migrate(self, machine: Machine, task: MigrateService) -> None:
        """The guest arrives where it is to go, if that machine is there."""
        aim = self._machines[task.target]
        goes = aim.nodeid in self._network.hosts and aim.frozen_at_ms is None and not self.migration_fails
        if goes:
            aim.truth[task.service] = machine.truth.pop(task.service)
        how = "" if goes else ": it stays"
        self._tell(f"node {machine.nodeid} migrates {task.service} to node {aim.nodeid}{how}")
        machine.waiting.append(WorkEnded(service=task.service, ok=True, runs=not goes))

    def end(self, machine: Machine, name: ServiceName, *, ok: bool, text: str) -> None:
        start = machine.at_work.pop(name)
        if start:
            machine.truth[name] = RUNNING if ok else HALF
        elif ok:
            machine.truth.pop(name)
        else:
            machine.truth[name] = BROKEN
        machine.waiting.append(
            WorkEnded(service=name, ok=ok, text=text, is_blocked=not (ok or start) and name in self.blocked)
        )

    def take_stock(self, machine: Machine) -> None:
        """Look what runs; what is half done is ended first, where that is possible."""
        for name, how in sorted(machine.truth.items()):
            if how == HALF and (machine.nodeid, name) not in self.stuck:
                self._tell(f"node {machine.nodeid} ends what is half done of {name}")
                del machine.truth[name]
        running = tuple(name for name, how in sorted(machine.truth.items()) if how == RUNNING)
        broken = tuple(name for name, how in sorted(machine.truth.items()) if how != RUNNING)
        self._tell(f"node {machine.nodeid} runs {', '.join(running) or 'nothing'}")
        outdated = tuple(name for name in running if name in self.outdated)
        machine.waiting.append(
            InventoryCompleted(
                running=running, broken=broken, found=dict.fromkeys(outdated, ()), outdated=outdated
            )
        )
