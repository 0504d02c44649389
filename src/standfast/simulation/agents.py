"""The resource agents of simulated machines: starts and stops that take time, fail, hang, and outlive their daemon.

Guests migrate, also in the moment in which the machine that they leave loses its power, or its daemon is replaced.
"""

from collections import Counter
from collections.abc import Callable
from random import Random

from standfast.cluster.participant_events import CheckFailed, Event, StockTaken, WorkEnded
from standfast.ids import Incarnation, NodeId, ServiceName
from standfast.resources.delta import compare_trees
from standfast.resources.resource import ResourceNode, resources_below, startable
from standfast.services.first_look import Look, first_look, surely_stopped
from standfast.services.record import is_guest
from standfast.services.work import Phase
from standfast.simulation.chronicle import Assembled, Became, Began, Changed, Ended, Odd, Step, Truth
from standfast.simulation.fault import Agents, Moment
from standfast.simulation.machine import Daemon, Machine, Run
from standfast.simulation.timeline import Timeline, dice
from standfast.simulation.trees import PART, named_parts, tree_of

CHECK_MS = 3_000  # interval of the status checks
AGENT_MS = (5, 400)  # how long a start or a stop takes
SLOW_MS = 8_000  # the most that a slow one takes longer
HANG_MS = 15_000  # the time limit of agents that hang
TOLD_MS = (1, 20)  # until an agent that is told of its service's end has noticed it
GRIP_MS = 40  # until agents that are ended are gone
MIGRATE_MS = (50, 4_000)  # how long a guest takes to another machine
LOOK_MS = (1, 60)  # how long it takes to see whether a guest is there

Feed = Callable[[Machine, Incarnation, Event], None]
See = Callable[[Moment, NodeId, NodeId], None]
Reach = Callable[[NodeId, NodeId], bool]


class ServiceAgents:
    """All service agents of all machines."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        counts: Counter[str],
        *,
        seed: int,
        feed: Feed,
        see: See,
        reach: Reach,
    ) -> None:
        """`feed` tells a daemon what happened; `see` tells those who aim a fault; `reach` says who can reach whom."""
        self._seed = seed
        self._time = time
        self._chronicle = chronicle
        self._counts = counts
        self._feed = feed
        self._see = see
        self._reach = reach
        self._chance: dict[NodeId, Random] = {}
        self._homes: dict[ServiceName, tuple[Machine, int]] = {}
        self._seen: set[ServiceName] = set()  # services that were started or stopped somewhere
        self.stuck: set[ServiceName] = set()  # services of which some stop ever failed
        self.broken_until: dict[ServiceName, int] = {}  # no start of these succeeds before

    def operate(self, machine: Machine, daemon: Daemon, service: ServiceName, *, start: bool) -> None:
        """Begin to start or to stop a service."""
        if self._is_busy(machine, service):
            return
        self._time.say(f"{machine.name} {'starts' if start else 'stops'} {service}")
        self._chronicle.append(Began(self._time.now_ms, machine.nodeid, service, start))
        if start:
            tree = self._assemble(machine, daemon, service)
            if tree is None:
                self._answer(machine, daemon, WorkEnded(service=service, ok=False, text="a part is missing"))
                return
            machine.trees[service] = tree
        self._begin(machine, daemon, service, start=start)

    def _assemble(self, machine: Machine, daemon: Daemon, service: ServiceName) -> ResourceNode | None:
        """Return what the core lets a service start with on this machine; None where it does not start."""
        config = daemon.participant.session.config
        root, _ = startable(tree_of(config, service, machine.agents))
        if root is not None:
            parts = tuple(resources_below(root))
            foreign = sum(part.type == PART for part in parts) if machine.agents is Agents.PACEMAKERS else 0
            named = named_parts(config, service)
            self._chronicle.append(
                Assembled(self._time.now_ms, machine.nodeid, service, named, len(parts), foreign)
            )
        return root

    def _answer(self, machine: Machine, daemon: Daemon, done: WorkEnded) -> None:
        self._time.call_in(1, lambda: self._feed(machine, daemon.incarnation, done))

    def _is_busy(self, machine: Machine, service: ServiceName) -> bool:
        if service in machine.runs:
            text = f"{machine.name} runs two operations on {service} at once"
            self._chronicle.append(Odd(self._time.now_ms, text))
        return service in machine.runs

    def _begin(self, machine: Machine, daemon: Daemon, service: ServiceName, *, start: bool) -> None:
        self._seen.add(service)
        if start:
            self._set(machine, service, Truth.PART)
        rng = self._dice(machine)
        percent = machine.start_fails if start else machine.stop_fails
        run = Run(service, start=start, ok=rng.randrange(100) >= percent, incarnation=daemon.incarnation)
        if start and self.broken_until.get(service, 0) > self._time.now_ms:
            run.ok = False
        ms = rng.randint(*AGENT_MS)
        if rng.randrange(100) < machine.hangs:
            run.ok = False
            ms = HANG_MS
        if rng.randrange(100) < machine.slow:
            ms += rng.randint(0, SLOW_MS)
        machine.runs[service] = run
        self._time.call_in(ms, lambda: self._end(machine, run))

    def change(self, machine: Machine, daemon: Daemon, service: ServiceName) -> None:
        """Begin to change the parts of a running service that the active configuration defines otherwise."""
        if self._is_busy(machine, service):
            return
        old, new = machine.trees.get(service), self._assemble(machine, daemon, service)
        if new is None:  # it runs on as it was
            self._answer(machine, daemon, WorkEnded(service=service, ok=True))
            return
        delta = compare_trees(old, new)
        machine.trees[service] = new
        self._chronicle.append(Changed(self._time.now_ms, machine.nodeid, service, delta))
        if delta.stop or delta.start:
            self._begin(machine, daemon, service, start=True)
            return
        self._answer(machine, daemon, WorkEnded(service=service, ok=True))

    def initialize(self, machine: Machine, daemon: Daemon, service: ServiceName) -> None:
        """Begin to stop a service that is new. On the first machine that does so, somebody has started it by hand."""
        if self._is_busy(machine, service):
            return
        self._time.say(f"{machine.name} initializes {service}")
        if service not in self._seen:
            self._set(machine, service, Truth.WHOLE)
        self._begin(machine, daemon, service, start=False)

    def repair(self, machine: Machine, daemon: Daemon, service: ServiceName) -> None:
        """Start the parts of a service that are stopped; here none ever are."""
        done = WorkEnded(service=service, ok=True)
        self._time.call_in(AGENT_MS[0], lambda: self._feed(machine, daemon.incarnation, done))

    def migrate(self, machine: Machine, daemon: Daemon, service: ServiceName, aim: Machine) -> None:
        """Begin to move a guest to another machine while it runs."""
        if self._is_busy(machine, service):
            return
        self._time.say(f"{machine.name} migrates {service} to {aim.name}")
        rng = self._dice(machine)
        ok = rng.randrange(100) >= machine.start_fails
        run = Run(service, start=False, ok=ok, incarnation=daemon.incarnation, aim=aim)
        machine.runs[service] = run
        self._time.call_in(rng.randint(*MIGRATE_MS), lambda: self._end(machine, run))

    def seek(self, machine: Machine, daemon: Daemon, service: ServiceName) -> None:
        """Look whether a guest is on the machine, and take it over; what is left of a broken one goes away."""

        def looked() -> None:
            if machine.daemon is not daemon or machine.is_held_up(looked):
                return
            runs = machine.services.get(service) is Truth.WHOLE
            if runs:
                machine.trees[service] = self._assemble(machine, daemon, service)
            elif service in machine.services:
                self._set(machine, service, None)
            self._feed(
                machine,
                daemon.incarnation,
                WorkEnded(service=service, ok=True, text="looked", runs=runs),
            )

        self._time.call_in(self._dice(machine).randint(*LOOK_MS), looked)

    def release(self, machine: Machine, daemon: Daemon, service: ServiceName) -> None:
        """Let a guest run on, which is nobody's business from now on."""
        self._answer(machine, daemon, WorkEnded(service=service, ok=True))

    def _carry(self, service: ServiceName, machine: Machine, aim: Machine) -> None:
        """Let a guest go on where it migrates to, if it can get there; it does so in one moment."""
        is_there = aim.powered and aim.frozen_since is None and self._reach(machine.nodeid, aim.nodeid)
        if is_there and service not in aim.services:
            self._set(machine, service, None)
            self._set(aim, service, Truth.WHOLE)
            self._counts["moves: migrated"] += 1

    def give_up(self, machine: Machine, daemon: Daemon, service: ServiceName) -> None:
        """End the agents that are at work on a service."""

        def gone() -> None:
            run = machine.runs.get(service)
            if run is not None and run.incarnation == daemon.incarnation:
                run.ok = False
                self._end(machine, run)

        self._time.call_in(GRIP_MS, gone)

    def check(self, machine: Machine, incarnation: Incarnation) -> None:
        """Make the status checks, now and from now on, as long as this daemon lives."""
        daemon = machine.daemon
        if daemon is None or daemon.incarnation != incarnation:
            return
        self._time.call_in(CHECK_MS, lambda: self.check(machine, incarnation))
        self._look(machine, daemon)

    def _look(self, machine: Machine, daemon: Daemon) -> None:
        if machine.daemon is not daemon or machine.frozen_since is not None:
            return
        node, now_ms = daemon.participant, self._time.now_ms
        unseen_ms, machine.looked_ms = now_ms - machine.looked_ms, now_ms
        for work in node.own_work.services:
            if work.phase is not Phase.RUNNING or machine.services.get(work.name) is Truth.WHOLE:
                continue
            record = None if node.session.state is None else node.session.state.service(work.name)
            if record is None or not record.frozen:
                self._counts["checks failed"] += 1
                self._feed(machine, daemon.incarnation, CheckFailed(work.name, "simulated", unseen_ms))

    def take_inventory(self, machine: Machine, daemon: Daemon) -> None:
        """Look what runs, end what an earlier daemon left, and bring what is neither to a known end."""
        rng = self._dice(machine)
        for run in list(machine.runs.values()):
            run.ok = False
            self._settle(machine, run)
        looks = {name: _look_at(machine, name) for name in sorted(machine.services)}
        parts = [
            name
            for name, look in looks.items()
            if look is Look.STOP or (look is Look.ADOPT and machine.services[name] is not Truth.WHOLE)
        ]
        machine.notes_lost = False
        broken = tuple(name for name in parts if rng.randrange(100) < machine.stop_fails)
        ms = 5 + sum(rng.randint(*AGENT_MS) for _ in parts)

        def taken() -> None:
            if machine.daemon is not daemon or machine.is_held_up(taken):
                return
            for name in parts:
                self._chronicle.append(
                    Ended(self._time.now_ms, machine.nodeid, name, start=False, ok=name not in broken)
                )
                if name in broken:
                    self.stuck.add(name)
                else:
                    self._set(machine, name, None)
            unseen = {name for name, look in looks.items() if look is Look.SEEK and not is_guest(name)}
            running = tuple(sorted(machine.services.keys() - {*broken, *unseen}))
            self._feed(machine, daemon.incarnation, StockTaken(running=running, broken=broken))

        self._time.call_in(ms, taken)

    def end_by_itself(self, machine: Machine, service: ServiceName) -> None:
        """Let what a service runs end, without anybody's doing; some agents are told so at once."""
        if machine.services.get(service) is not Truth.WHOLE:
            return
        self._set(machine, service, Truth.DEAD)
        daemon = machine.daemon
        if daemon is not None and self._dice(machine).randrange(2):
            self._time.call_in(self._dice(machine).randint(*TOLD_MS), lambda: self._look(machine, daemon))

    def power_gone(self, machine: Machine) -> None:
        """Nothing runs on a machine without power; a guest may just have left it."""
        for run in machine.runs.values():
            run.over = True
            if run.aim is not None and self._dice(machine).randrange(2):
                self._leave(machine, run, run.aim)
        machine.services.clear()
        machine.runs.clear()

    def _end(self, machine: Machine, run: Run) -> None:
        if run.over or machine.is_held_up(lambda: self._end(machine, run)):
            return
        self._settle(machine, run)
        runs = run.aim is not None and run.service in machine.services
        ended = WorkEnded(service=run.service, ok=run.ok or run.aim is not None, text="simulated", runs=runs)
        self._feed(machine, run.incarnation, ended)
        self._see(
            Moment.SERVICE_STARTED if run.start else Moment.SERVICE_STOPPED, machine.nodeid, machine.nodeid
        )

    def _settle(self, machine: Machine, run: Run) -> None:
        """Let the truth follow from an operation that ended."""
        machine.runs.pop(run.service, None)
        run.over = True
        if run.aim is not None:
            if run.ok or not self._dice(machine).randrange(3):
                self._leave(machine, run, run.aim)
            return
        self._counts[f"{'starts' if run.start else 'stops'}: {'done' if run.ok else 'failed'}"] += 1
        if not run.ok:
            if run.service in machine.services:  # what was not there is not there after a stop that failed
                self._set(machine, run.service, Truth.PART)
            if not run.start:
                self.stuck.add(run.service)
        elif run.start:
            self._set(machine, run.service, Truth.WHOLE)
            self._count_move(machine, run.service)
        else:
            self._set(machine, run.service, None)
        self._chronicle.append(
            Ended(self._time.now_ms, machine.nodeid, run.service, start=run.start, ok=run.ok)
        )

    def _leave(self, machine: Machine, run: Run, aim: Machine) -> None:
        """A migration ends: a guest that runs goes over, what is left of another is cleared away."""
        if machine.services.get(run.service) is Truth.WHOLE:
            self._carry(run.service, machine, aim)
        elif run.service in machine.services:
            self._set(machine, run.service, None)

    def _set(self, machine: Machine, service: ServiceName, truth: Truth | None) -> None:
        if truth is None:
            machine.services.pop(service, None)
        else:
            machine.services[service] = truth
        self._chronicle.append(Became(self._time.now_ms, machine.nodeid, service, truth))

    def _count_move(self, machine: Machine, service: ServiceName) -> None:
        home, boots = self._homes.get(service, (machine, machine.boots))
        if home is not machine:
            lost = not home.powered or home.boots != boots
            self._counts[f"moves: {'taken over' if lost else 'relocated'}"] += 1
        self._homes[service] = (machine, machine.boots)

    def _dice(self, machine: Machine) -> Random:
        if machine.nodeid not in self._chance:
            self._chance[machine.nodeid] = dice(self._seed, f"agents of {machine.name}")
        return self._chance[machine.nodeid]


def _look_at(machine: Machine, service: ServiceName) -> Look:
    """Return what a new daemon does with a service that runs, by the notes of those before it."""
    may_run = () if machine.notes_lost else machine.services.keys()
    return first_look(service, may_run=may_run, stopped=surely_stopped([service], machine.services))
