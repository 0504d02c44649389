"""What the services of a node share."""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Protocol

from standfast.cluster.participant_events import Event
from standfast.ids import ServiceName
from standfast.node.event_loop_yielding import Breath
from standfast.node.services.trees import Definitions, TreePhase, TreeStore
from standfast.node.services.unitwatch import UnitWatch
from standfast.node.services.walker import Walker
from standfast.resources.identity import Identifier
from standfast.resources.resource import ResourceKey, ResourceNode


class Note(Protocol):
    """The node's history."""

    def __call__(self, event: str, subject: str, text: str, unsure_ms: int = 0, /) -> None:
        """Note that something happened now, or up to `unsure_ms` ago."""


class Shared(Protocol):
    """The parts, and what is known of all services together."""

    tasks: asyncio.TaskGroup
    walker: Walker
    store: TreeStore
    definitions: Definitions
    units: UnitWatch
    tell: Callable[[Event], None]
    note: Note
    prefix: str
    breath: Breath
    in_use: Counter[Identifier]  # by how many services each resource is started on this node

    @property
    def round_ms(self) -> int:
        """How often it is looked whether checks are due."""
        ...

    def may_check(self, service: ServiceName) -> bool:
        """Whether a round of checks may begin now."""
        ...

    def running(self) -> Iterable[tuple[ResourceNode, Collection[ResourceKey]]]:
        """The trees of all services that may run here, with what is started of them."""
        ...

    def keep(self, service: ServiceName, root: ResourceNode, phase: TreePhase) -> None:
        """Note that the service may run here from now on, with this tree. Raises OSError."""
        ...

    def forget(self, service: ServiceName) -> None:
        """Note that nothing of the service runs here. Raises OSError."""
        ...

    def note_known(self, services: Collection[ServiceName]) -> None:
        """Note that from here on these services run here only by the cluster's doing."""
        ...
