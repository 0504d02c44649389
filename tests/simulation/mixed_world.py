"""The seeded simulator with two releases: each machine has the real core of release 0.1.0 or this one, and changes over.

Agents, fence devices and disks are the simulator's own on all machines.
"""

from functools import partial
from random import Random
from types import ModuleType
from typing import Any

from msgspec import DecodeError, Struct
from msgspec.structs import replace
from tests.simulation.first_release import converted, our_effect

from standfast.cluster import participant
from standfast.cluster.entry import encode
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect
from standfast.cluster.participant_events import Delivered, Event, Surveyed
from standfast.cluster.replica import Identity
from standfast.cluster.state import ClusterState, digest
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.membership.view import View
from standfast.services.work import ServiceWork
from standfast.simulation import fault as faults
from standfast.simulation.machine import Core, Machine
from standfast.simulation.run import Kind, scenario_of
from standfast.simulation.scenario import SETTLED_MS, Scenario, Scheduled
from standfast.simulation.world import World

NEWS_MS = 100  # about as long as a daemon takes to be let in


class FirstParticipant(Participant, frozen=True, kw_only=True):
    """A participant of the first release, with what the world looks at in today's records."""

    real: Any


class FirstCore:
    """The core of the first release, spoken to in today's records."""

    def __init__(self, modules: dict[str, ModuleType]) -> None:
        self._modules = modules
        self._core = modules["participant"]

    def create(self, me: Identity, config: Cluster, document: str) -> Participant:
        ours = participant.create(me, config, document)
        real = self._core.create(
            converted(me, self._modules["session"].Identity), converted(config, self._core.Cluster), document
        )
        return FirstParticipant(session=ours.session, own_work=NodeWork(), told=ours.told, real=real)

    def step(
        self, node: Participant, event: Event, local_ms: int, wall_s: int
    ) -> tuple[Participant, tuple[Effect, ...]]:
        assert isinstance(node, FirstParticipant)
        kind = getattr(self._modules["event"], type(event).__name__, None)
        if kind is None:
            return node, ()
        if isinstance(event, Delivered):
            try:
                told = kind(sender=event.sender, entry=self._modules["entry"].decode(encode(event.entry)))
            except DecodeError:
                return node, ()  # its daemon logs that, and tells its core nothing
        else:
            told = converted(event, kind)
        real, effects = self._core.step(node.real, told, local_ms, wall_s)
        return self._shown(node, real), tuple(our_effect(effect, self._modules) for effect in effects)

    def next_wake_ms(self, node: Participant, local_ms: int) -> int | None:
        assert isinstance(node, FirstParticipant)
        return self._core.next_wake_ms(node.real, local_ms)

    def _shown(self, node: FirstParticipant, real: Any) -> FirstParticipant:
        """What has not changed stays the very same, by which the world notices changes."""
        session, before, now = node.session, node.real.session, real.session
        if now.state is not before.state:
            state = converted(now.state, ClusterState | None)
            if state is not None:
                assert digest(state) == self._modules["state"].digest(now.state)
                if before.state is not None and before.state.config is now.state.config:
                    state = replace(state, config=session.state.config)
            session = replace(session, state=state)
        if now.config is not before.config:
            session = replace(session, config=converted(now.config, Cluster))
        view = converted(now.view, View | None)
        session = replace(session, view=view, quorate=now.quorate, opened=now.opened, evicted=now.evicted)
        services = converted(real.labour.services, tuple[ServiceWork, ...])
        return replace(node, session=session, own_work=NodeWork(services=services), real=real)


class Install(Struct, frozen=True):
    """A machine gets a release, which its next daemon runs."""

    at_ms: int
    nodeid: NodeId
    is_first: bool


class MixedWorld(World):
    """A world whose machines get releases at their times."""

    def __init__(
        self, scenario: Scenario, installs: tuple[Install, ...], first: Core, *, keep_log: bool = False
    ) -> None:
        super().__init__(scenario, keep_log=keep_log)
        self._dice = Random(f"{scenario.seed} news")
        self._installed: dict[NodeId, Core] = {}
        for install in installs:
            core = first if install.is_first else participant
            self.time.call_at(install.at_ms, partial(self._installed.__setitem__, install.nodeid, core))

    def start_daemon(self, machine: Machine) -> None:
        if machine.daemon is None:
            machine.core = self._installed.get(machine.nodeid, participant)
            self.time.say(
                f"{machine.name} has {'this' if machine.core is participant else 'the first'} release"
            )
        super().start_daemon(machine)
        # Just when one of the first release comes, the others have news that it cannot read.
        for other in self.machines.values() if machine.core is not participant else ():
            self.time.call_in(self._dice.randint(0, NEWS_MS), partial(self._survey, other))

    def _survey(self, machine: Machine) -> None:
        if machine.daemon is not None and machine.core is participant:
            self.feed(machine, machine.daemon.incarnation, Surveyed(seen=f"at {self.time.now_ms}"))


def draw_mixed(seed: int, kind: Kind = Kind.ANY) -> tuple[Scenario, tuple[Install, ...]]:
    """Return a seed's run with both releases from the start; amid its faults some nodes change over, forth or back."""
    scenario = scenario_of(seed, kind)
    rng = Random(f"{seed} releases")
    nodes = [NodeId(number) for number in range(1, scenario.nodes + 1)]
    old = set(rng.sample(nodes, rng.choice((1, rng.randint(1, len(nodes))))))
    installs = [Install(0, nodeid, nodeid in old) for nodeid in nodes]
    # What is changed behind a daemon's back would be the world's copy of its state only.
    schedule = [one for one in scenario.schedule if not isinstance(one.fault, faults.Corrupt)]
    times = sorted(rng.randint(SETTLED_MS, scenario.faults_end_ms - 1_000) for _ in range(rng.randint(1, 6)))
    for at_ms in times:
        nodeid = rng.choice(sorted(old) if old and rng.random() < 0.8 else nodes)
        old ^= {nodeid}
        installs.append(Install(at_ms, nodeid, nodeid in old))
        schedule.append(Scheduled(at_ms, faults.KillDaemon(nodeid, rng.choice((50, 500)))))
    return replace(scenario, schedule=tuple(sorted(schedule, key=lambda one: one.at_ms))), tuple(installs)
