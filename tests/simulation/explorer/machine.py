"""A machine of the story world that also has single resources, replicated data and local faults."""

from enum import StrEnum

from tests.simulation.explorer.clusters import (
    DB,
    PRIMARY,
    build_document,
    list_quorum_services,
    list_resources,
)

from standfast.cluster.fencing.fence_race_history import FenceRaceHistories, resume_history
from standfast.cluster.state import ClusterState
from standfast.cluster.tests.story_machine import Machine
from standfast.cluster.tests.story_world import state_of
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.wire.replica_agent import Branch, ReplicaOrder


class Fault(StrEnum):
    """The faults of a running machine. Each lasts until a repair or a power loss."""

    CANNOT_FORK = "cannot-fork"
    DISK_FAILS = "disk-fails"
    STOPS_FAIL = "stops-fail"


class ExploredMachine(Machine):
    """`active` is what really runs. `truth` and `trees` are what its daemons have started or adopted."""

    def __init__(self, nodeid: NodeId, disk: Cluster) -> None:
        super().__init__(nodeid, disk)
        self.copy = f"copy:db@{self.name}"
        self.known_disk = disk  # its configuration when it was last in a cluster with another node
        self.race = FenceRaceHistories()
        self.data_id = f"data{nodeid}"
        self.log: tuple[int, ...] = (0,) if nodeid == 1 else ()  # the numbers of its database's writes
        self.branches = (Branch("first", 0),) if nodeid == 1 else ()
        self.lose_power()

    @property
    def state(self) -> ClusterState | None:
        return state_of(self)

    @property
    def is_quorate(self) -> bool:
        return self.state is not None and self.daemon.session.quorate is True

    def list_protected_resources(self) -> set[str]:
        """Return the active resources, except those that this machine runs under requires="quorum"."""
        config = self.daemon.session.config if self.daemon else self.disk
        trees = {
            service.name: list_resources(config, service.name) for service in config.rm.services
        } | self.trees
        trees[DB] |= {PRIMARY}
        return self.active.difference(*(trees[name] for name in list_quorum_services(config)))

    def set_fault(self, fault: Fault | None) -> None:
        self.fault, self.overdue = fault, set()
        self.store_error = "Read-only file system" if fault is Fault.DISK_FAILS else ""

    def begin(self) -> None:
        self.documents = {self.disk: build_document(self.disk)}
        super().begin()
        self.documents = {}  # hashing a configuration would slow down each copy of the world
        self.is_powered = True
        self.race = resume_history(self.race.now, can_store=True)

    def end(self) -> None:
        super().end()
        self.blocked: list = []  # the tasks that wait for a fork, or for the permission to start
        self.overdue: set[str] = set()  # the instances whose stop has been blocked for too long
        self.failed_checks: set[str] = set()
        self.has_device_vote: bool | None = None  # as last reported to the daemon

    def lose_power(self) -> None:
        super().lose_power()
        self.is_powered = False
        self.is_armed = False  # its watchdog resets it unless it has a lease
        self.active: set[str] = set()
        self.trees: dict[str, frozenset[str]] = {}
        self.is_initialized = False  # a new daemon then stops nothing that it has no tree for
        self.order = ReplicaOrder(node=self.name)
        self.stalled_source = ""  # its receiver stays connected to this node, whatever the order says
        self.set_fault(None)
