"""The agents in the stories of this room: what each node does with each service, and where guests really run."""

from typing import assert_never

from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.services.work.tasks import (
    AbortWork,
    ChangeService,
    MigrateService,
    ProbeService,
    ReleaseService,
    RepairService,
    ServiceTask,
    StartService,
    StopService,
)


class StoryAgents:
    """They do what they are asked at once and well, unless the story says otherwise."""

    def __init__(self) -> None:
        self.works: dict[tuple[NodeId, ServiceName], ServiceWork] = {}
        self.start_fails: dict[str, set[NodeId]] = {}
        self.stop_fails: dict[str, set[NodeId]] = {}
        self.guests: dict[ServiceName, NodeId] = {}  # where they really run
        self.aims: dict[ServiceName, NodeId] = {}  # where their migrations go
        self.stays: set[ServiceName] = set()
        self.by_hand = False

    def work(self, nodeid: NodeId, name: ServiceName) -> ServiceWork:
        return self.works.get((nodeid, name), ServiceWork(name=name))

    def end(self, nodeid: NodeId, name: ServiceName, ok: bool, text: str) -> None:
        work = self.work(nodeid, name)
        if work.phase is Phase.REPAIRING:
            reduced = "" if ok else work.reduced
            ended = replace(work, phase=Phase.RUNNING, text=text, repaired=ok, reduced=reduced)
            self.works[nodeid, name] = ended
            return
        if work.phase in (Phase.MIGRATING, Phase.SEEKING):
            if work.phase is Phase.MIGRATING and ok:
                self.guests[name] = self.aims[name]
            phase = Phase.RUNNING if self.guests.get(name) == nodeid else Phase.STOPPED
            self.works[nodeid, name] = replace(work, phase=phase, text=text, failure=None, given_up=False)
            return
        phases = {
            (Phase.STARTING, True): Phase.RUNNING,
            (Phase.STARTING, False): Phase.UNCLEAN,
            (Phase.CHANGING, True): Phase.RUNNING,
            (Phase.CHANGING, False): Phase.UNCLEAN,
            (Phase.STOPPING, True): Phase.STOPPED,
            (Phase.STOPPING, False): Phase.BROKEN,
        }
        assert (work.phase, ok) in phases, f"node {nodeid} is not at work on {name}"
        phase = phases[work.phase, ok]
        self.works[nodeid, name] = replace(work, phase=phase, text=text, failure=None, given_up=False)
        if phase is Phase.RUNNING:
            self.guests[name] = nodeid
        elif phase is Phase.STOPPED and self.guests.get(name) == nodeid:
            del self.guests[name]

    def check_fails(self, name: ServiceName, text: str) -> None:
        running = {key: w for key, w in self.works.items() if key[1] == name and w.phase is Phase.RUNNING}
        assert running, f"{name} runs nowhere"
        self.works.update({key: replace(work, failure=text) for key, work in running.items()})

    def part_changes(self, name: ServiceName, text: str) -> None:
        running = {key: w for key, w in self.works.items() if key[1] == name and w.phase is Phase.RUNNING}
        assert running, f"{name} runs nowhere"
        self.works.update(
            {key: replace(work, reduced=text, whole_again=not text) for key, work in running.items()}
        )

    def begin(self, nodeid: NodeId, task: ServiceTask) -> list[str]:
        work = self.work(nodeid, task.service)
        name = task.service
        match task:
            case StartService():
                changed = replace(work, phase=Phase.STARTING, generation=task.generation, failure=None)
                changed = replace(changed, definition=task.definition, reduced="")
                line = f"node {nodeid} starts {name}"
                fails = self.start_fails
            case ChangeService():
                changed = replace(work, phase=Phase.CHANGING, definition=task.definition)
                line = f"node {nodeid} changes {name}"
                fails = self.start_fails
            case StopService():
                changed = replace(work, phase=Phase.STOPPING, generation=task.generation, failure=None)
                changed = replace(changed, retried_for=task.retry_for or work.retried_for)
                line = f"node {nodeid} stops {name}"
                fails = self.stop_fails
            case RepairService():
                changed = replace(work, phase=Phase.REPAIRING, generation=task.generation)
                line = f"node {nodeid} repairs {name}"
                fails = self.start_fails
            case MigrateService():
                changed = replace(work, phase=Phase.MIGRATING, generation=task.generation)
                line = f"node {nodeid} migrates {name} to node {task.target}"
                fails = {name: {nodeid}} if name in self.stays else {}
                self.aims[name] = task.target
            case ProbeService():
                changed = replace(work, phase=Phase.SEEKING, generation=task.generation)
                line = f"node {nodeid} looks for {name}"
                fails = {}
            case ReleaseService():
                del self.works[nodeid, name]
                return [f"node {nodeid} lets {name} run on"]
            case AbortWork():
                self.works[nodeid, name] = replace(work, given_up=True)
                return [f"node {nodeid} ends the agents of {name}"]
            case _:
                assert_never(task)
        self.works[nodeid, name] = changed
        if self.by_hand:
            return [line]
        ok = nodeid not in fails.get(name, set())
        self.end(nodeid, name, ok, "" if ok else "exit 1")
        return [line if ok else f"{line}: it fails"]

    def lose(self, nodeid: NodeId) -> None:
        """Nothing is done on this node any more."""
        self.works = {key: work for key, work in self.works.items() if key[0] != nodeid}
