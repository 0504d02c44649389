"""The interface through which the service runners of a node reach their shared context."""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Protocol

from standfast.cluster.participant_events import Event
from standfast.conf.resource_identity import Identifier
from standfast.ids import ServiceName
from standfast.node.event_loop_yielding import TimeSlice
from standfast.node.services.trees import CopyRole, ServiceDefinitions, TreePhase, TreeStore
from standfast.node.services.unitwatch import SystemdUnitMonitor
from standfast.node.services.walker import ResourceTreeWalker
from standfast.resources.resource import ResourceKey, ResourceNode


class RecordEventCallback(Protocol):
    """A callback that adds an event to the node's history."""

    def __call__(
        self, event: str, subject: str, text: str, unsure_ms: int = 0, /, *, detail: str = ""
    ) -> None:
        """Record an event that happened now, or up to `unsure_ms` ago. `detail` is as in `LedgerLine`."""


class RunnerContext(Protocol):
    """The components and node-wide state that all service runners share."""

    tasks: asyncio.TaskGroup
    walker: ResourceTreeWalker
    store: TreeStore
    definitions: ServiceDefinitions
    units: SystemdUnitMonitor
    dispatch: Callable[[Event], None]
    record_event: RecordEventCallback
    prefix: str
    time_slice: TimeSlice
    in_use: Counter[Identifier]  # by how many services each resource is started on this node

    @property
    def round_ms(self) -> int:
        """The interval at which the daemon tests whether status checks are due."""

    def may_check(self, service: ServiceName) -> bool:
        """Whether a round of checks may begin now."""

    def iter_running_trees(self) -> Iterable[tuple[ResourceNode, Collection[ResourceKey]]]:
        """Yield the tree and the started resources of each service that may be running on this node."""

    def save_tree(
        self, service: ServiceName, root: ResourceNode, phase: TreePhase, role: CopyRole | None
    ) -> None:
        """Store the tree of a service that may be running on this node from now on. Raises OSError."""

    def remove_tree(self, service: ServiceName) -> None:
        """Record that no resource of the service is running on this node. Raises OSError."""

    def mark_initialized(self, services: Collection[ServiceName]) -> None:
        """Record that these services are initialized: from now on they run on this node only under cluster control."""
