"""One simulated machine: its power, its clock, its disk, what really runs on it, and its daemon."""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Protocol

from msgspec import Struct

from standfast.cluster import participant
from standfast.cluster.fencing.fence_race_history import FenceRaceHistories
from standfast.cluster.locks.manager import LockManager
from standfast.cluster.locks.table import Claim
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect, MaintenanceTask, TakeInventory, WriteStore
from standfast.cluster.participant_events import Event
from standfast.cluster.replication.replica import Identity
from standfast.cluster.state import PROTOCOL_VERSION
from standfast.conf.model import Cluster
from standfast.devtools.sim_engine.sim import SimEngineHandle
from standfast.devtools.simulation.chronicle import ActualState, ClaimedIdentity, Notified
from standfast.devtools.simulation.config.configs import add_foreign_node, build_initial_config
from standfast.devtools.simulation.event_loop import VirtualLoop
from standfast.devtools.simulation.faults.fault import Agents, HangPrimaryDisk
from standfast.devtools.simulation.scenario import Scenario
from standfast.fencing.domain import AttemptId
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.node.agents.executor import AgentOutcome
from standfast.node.files.node_paths import NodePaths
from standfast.resources.agent_call import AgentOperation
from standfast.services.work.tasks import InitializeService, NotifyCopy, ServiceTask
from standfast.wire.replica_agent import ReplicaOrder


class DaemonStateMachine(Protocol):
    """The daemon's state machine: `cluster.participant` of this or another release."""

    def create(self, me: Identity, config: Cluster, document: str) -> Participant:
        """Return the participant of a daemon that just started."""

    def step(
        self, node: Participant, event: Event, local_ms: int, wall_s: int
    ) -> tuple[Participant, tuple[Effect, ...]]:
        """Process one event and return the new participant and its effects."""

    def next_wake_ms(self, node: Participant, local_ms: int) -> int | None:
        """Return the time of the next timer event."""


class Resource(Struct, frozen=True):
    """A resource on a machine. `passes_early`: its status check passes although its start is incomplete."""

    service: ServiceName  # that started it last
    truth: ActualState
    passes_early: bool = False


class AgentCall(Struct, frozen=True, kw_only=True, eq=False):
    """The process of a resource agent. `target` is the node to which a guest migrates."""

    service: ServiceName
    resource: str
    operation: AgentOperation
    target: str
    has_other_users: bool
    notice: Notified | None = None  # what a `notify` call is told
    order: ReplicaOrder | None = None
    exited: asyncio.Future[AgentOutcome]

    @property
    def starts(self) -> bool:
        """Whether it brings the resource up."""
        return self.operation in (AgentOperation.START, AgentOperation.RECOVER)


class ServiceCode(Protocol):
    """The part of a daemon that runs services; see daemon_services.py."""

    loop: VirtualLoop

    def perform(
        self, task: ServiceTask | InitializeService | NotifyCopy | TakeInventory | MaintenanceTask
    ) -> None:
        """Begin a task of the core."""

    def activate_config(self, cluster: Cluster) -> None:
        """Activate a configuration."""

    def handle_core_step(self) -> None:
        """React to a step of the core."""

    def check_now(self, resource: str) -> None:
        """Report a resource's failure."""

    def stop_all(self, then: Callable[[], None]) -> None:
        """Stop all services without the cluster."""

    def stop_for_exit(self, order_wait_ms: int, then: Callable[[], None]) -> None:
        """Do the same for an orderly exit."""


class Daemon:
    """One incarnation of a node's daemon. `attempts` are its pending fencing attempts."""

    def __init__(self, participant: Participant, port: SimEngineHandle, claim: ClaimedIdentity) -> None:
        self.services: ServiceCode
        self.locks: LockManager
        self.store_writes: deque[tuple[WriteStore, str]] = deque()  # with the boot copy's error
        self.events: deque[Event] = deque()  # the first is being processed
        self.is_ending = False  # it only stops its services
        self.participant = participant
        self.port = port
        self.claim = claim
        self.incarnation = participant.session.me.incarnation
        self.wake_at: int | None = None
        self.attempts: set[AttemptId] = set()


class Machine:
    """A computer with one node's daemon on it."""

    def __init__(self, nodeid: NodeId, cluster: Cluster, *, clock_ms: int) -> None:
        self.nodeid = nodeid
        self.name = f"node{nodeid}"
        self.belongs = True  # it is a node of the simulated cluster
        self.alias: tuple[str, str] | None = None  # wrong node and cluster names, while misconfigured
        self.powered = False
        self.boots = 0
        self.lives = 0
        self.frozen_since: int | None = None
        self.waiting: list[Callable[[], None]] = []  # callbacks deferred until it resumes
        self.disk: Cluster = cluster
        self.staged: Cluster | None = None  # beside it
        self.diskless = False  # its files are lost at power-off
        self.blank = False  # it has, and has not booted since
        self.disk_full_until = 0
        self.place: NodePaths  # its files, while the world is open
        self.memory = FenceRaceHistories()
        self.services: dict[ServiceName, ActualState] = {}
        self.resources: dict[str, Resource] = {}
        self.roles: dict[ServiceName, ActualState] = {}  # by the name of the clone's first primary
        self.score: str | None = "100"  # the promotion score that its agents report
        self.health: str | None = "2"  # the result of its health check
        self.failing_actions: set[str] = set()
        self.hung_disk: HangPrimaryDisk | None = None
        self.lock_holders: dict[str, Claim] = {}  # by claim ID
        self.calls: list[AgentCall] = []
        self.notes_lost = False  # of what may run here
        self.daemon: Daemon | None = None
        self.countdown: tuple[int, Callable[[], None]] | None = None  # steps until a fault, and the fault
        self.core: DaemonStateMachine = participant
        self.protocol = PROTOCOL_VERSION  # of the release that `core` belongs to
        self.offset_ms = clock_ms
        self.per_mille = 1_000
        self.clock_from = 0
        self.agents = Agents.OURS
        self.start_fails = 0
        self.stop_fails = 0
        self.hangs = 0
        self.slow = 0
        self.stop_ms = 0  # the extra time that each running resource needs to stop

    @property
    def has_true_identity(self) -> bool:
        """Whether a daemon is running with its true identity."""
        return self.daemon is not None and self.daemon.claim is ClaimedIdentity.TRUE

    @property
    def boot_id(self) -> BootId:
        """The present boot."""
        return BootId(f"boot-{self.nodeid}-{self.boots}")

    def next_incarnation(self) -> Incarnation:
        """The ID of the daemon's next incarnation."""
        self.lives += 1
        return Incarnation(f"life-{self.nodeid}-{self.lives}")

    def local_ms(self, now_ms: int) -> int:
        """Return the machine's monotonic time at a virtual time."""
        return self.offset_ms + (now_ms - self.clock_from) * self.per_mille // 1_000

    def virtual_ms(self, local_ms: int) -> int:
        """Return the virtual time at which the machine's clock shows `local_ms`."""
        return self.clock_from + -(-(local_ms - self.offset_ms) * 1_000 // self.per_mille)

    def change_clock(self, now_ms: int, offset_ms: int, per_mille: int) -> None:
        """Change the clock's offset and speed. It never goes backward."""
        self.offset_ms = self.local_ms(now_ms) + max(0, offset_ms)
        self.clock_from = now_ms
        self.per_mille = per_mille

    def is_daemon_responsive(self) -> bool:
        """Whether the daemon can do anything now."""
        return self.powered and self.frozen_since is None and self.daemon is not None

    def defer_if_frozen(self, act: Callable[[], None]) -> bool:
        """Return whether the machine is frozen; if so, `act` is deferred until it resumes."""
        if self.frozen_since is None:
            return False
        self.waiting.append(act)
        return True

    def count_step(self) -> None:
        """Count one step of the daemon, which a fault may be waiting for."""
        if self.countdown is not None:
            left, strike = self.countdown
            self.countdown = (left - 1, strike) if left > 1 else None
            if self.countdown is None:
                strike()

    def install_agents(self, agents: Agents) -> None:
        """Replace the machine's agents; its daemon notices at once."""
        before, self.agents = self.agents, agents
        if self.daemon is not None and before is not agents:
            self.daemon.services.activate_config(self.daemon.participant.session.config)

    def clear_agent_faults(self) -> None:
        """Clear all resource agent faults."""
        self.install_agents(Agents.OURS)
        self.failing_actions.clear()
        self.start_fails = self.stop_fails = self.hangs = self.slow = 0


def make_foreign_machine(scenario: Scenario) -> Machine:
    """Return a foreign machine, which appears only in its own configuration."""
    nodeid = NodeId(scenario.nodes + 1)
    machine = Machine(nodeid, build_initial_config(scenario, 1), clock_ms=0)
    machine.disk = add_foreign_node(machine.disk, machine.name, nodeid)
    machine.belongs = False
    return machine
