"""Simulated machines that run the real core of any release, and change releases when their daemon restarts.

Agents, fence devices and disks are the checkout's on all machines.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from random import Random

from msgspec import Struct
from msgspec.structs import replace
from tests.simulation.released_core import ReleasedCore
from tests.support.releases import CURRENT

from standfast.cluster import participant
from standfast.cluster.participant_effects import Effect
from standfast.cluster.participant_events import EntryDelivered, Event, LinksAndMountsChecked
from standfast.cluster.tests import story_machine
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.run import ScenarioFamily, draw_family_scenario
from standfast.devtools.simulation.scenario import SETTLED_MS, Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.ids import NodeId

JOIN_MS = 100  # about as long as a daemon takes to be admitted

Cores = Mapping[int, ReleasedCore]
"""The cores of earlier releases, by protocol version."""


class StoryMachine(story_machine.Machine):
    """A machine for scripted scenarios. Its next daemon runs the `installed` core; None is the checkout's."""

    installed: ReleasedCore | None = None
    skipped = 0  # entries that an earlier release could not read
    _running: ReleasedCore | None = None

    def begin(self) -> None:
        super().begin()
        self._running = self.installed
        if self._running is not None:
            session = self.daemon.session
            self.daemon = self._running.create(session.me, session.config, session.document)

    def step(self, event: Event, world_ms: int) -> tuple[Effect, ...]:
        if self._running is None:
            return super().step(event, world_ms)
        if isinstance(event, EntryDelivered) and not self._running.can_read(event):
            greeted = {hello.nodeid for hello in self.daemon.real.session.hellos}
            assert self.daemon.session.state is None, event
            assert event.sender not in greeted, event  # its sender did not know of this node yet
            self.skipped += 1
        local_ms, wall_s = self.clock.local_ms(world_ms), 1_000_000 + world_ms // 1000
        self.daemon, effects = self._running.step(self.daemon, event, local_ms, wall_s)
        return effects

    def wakes_at_ms(self, world_ms: int) -> int | None:
        if self._running is None or self.daemon is None:
            return super().wakes_at_ms(world_ms)
        local_ms = self._running.next_wake_ms(self.daemon, self.clock.local_ms(world_ms))
        return None if local_ms is None else max(world_ms + 1, self.clock.world_ms(local_ms))


class Install(Struct, frozen=True):
    """A machine gets a release, which its next daemon runs."""

    at_ms: int
    nodeid: NodeId
    release: int


class MixedWorld(World):
    """The seeded simulator, with releases installed at given times."""

    def __init__(
        self, scenario: Scenario, installs: Sequence[Install], cores: Cores, *, keep_log: bool = False
    ) -> None:
        super().__init__(scenario, keep_log=keep_log)
        self._dice = Random(f"{scenario.seed} news")
        self._cores = cores
        self._installed: dict[NodeId, int] = {}
        for install in installs:
            self.time.call_at(
                install.at_ms, partial(self._installed.__setitem__, install.nodeid, install.release)
            )

    def start_daemon(self, machine: Machine) -> None:
        if machine.daemon is None:
            release = self._installed.get(machine.nodeid, CURRENT)
            machine.core = self._cores.get(release, participant)
            machine.protocol = release if release in self._cores else CURRENT
            self.time.log_line(f"{machine.name} runs the release of protocol {release}")
        super().start_daemon(machine)
        # While an older node joins, the others send entries that it may be unable to read.
        for other in self.machines.values() if machine.core is not participant else ():
            self.time.call_in(self._dice.randint(0, JOIN_MS), partial(self._survey, other))

    def _survey(self, machine: Machine) -> None:
        if machine.daemon is not None:
            self.deliver_event(
                machine, machine.daemon.incarnation, LinksAndMountsChecked(seen=f"at {self.time.now_ms}")
            )


def draw_mixed(
    seed: int, kind: ScenarioFamily, earlier: Sequence[int]
) -> tuple[Scenario, tuple[Install, ...]]:
    """Return a seed's scenario in which some nodes start with `earlier` releases, and are upgraded or downgraded."""
    scenario = draw_family_scenario(seed, kind)
    rng = Random(f"{seed} releases")
    nodes = [NodeId(number) for number in range(1, scenario.nodes + 1)]
    old = rng.sample(nodes, rng.choice((min(len(earlier), len(nodes)), rng.randint(1, len(nodes)))))
    releases = dict.fromkeys(nodes, CURRENT) | {
        nodeid: earlier[at % len(earlier)] for at, nodeid in enumerate(old)
    }
    installs = [Install(0, nodeid, release) for nodeid, release in releases.items()]
    # Corrupting a state would change only the mirror of an earlier release's.
    schedule = [one for one in scenario.schedule if not isinstance(one.fault, faults.Corrupt)]
    times = sorted(rng.randint(SETTLED_MS, scenario.faults_end_ms - 1_000) for _ in range(rng.randint(1, 6)))
    for at_ms in times:
        old = [nodeid for nodeid in nodes if releases[nodeid] != CURRENT]
        nodeid = rng.choice(old if old and rng.random() < 0.8 else nodes)
        releases[nodeid] = rng.choice([one for one in (*earlier, CURRENT) if one != releases[nodeid]])
        installs.append(Install(at_ms, nodeid, releases[nodeid]))
        schedule.append(Scheduled(at_ms, faults.KillDaemon(nodeid, rng.choice((50, 500)))))
    return replace(scenario, schedule=tuple(sorted(schedule, key=lambda one: one.at_ms))), tuple(installs)
