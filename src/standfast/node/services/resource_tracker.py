"""What a walk needs from the record of a service's started resources, which running_tree.py keeps."""

from typing import Protocol

from standfast.resources.never_started import StartHistory, StopErrors
from standfast.resources.resource import ResourceKey, ResourceNode
from standfast.resources.walk import RunAgent, Walk


class StartedResourceTracker(Protocol):
    """Keeps track of which resources of a service are started on this node."""

    initial_errors: dict[ResourceKey, StopErrors]

    def record_progress(self, walk: Walk) -> None:
        """Record the progress of a walk. Called before each agent call and at the end of the walk."""

    def get_start_history(self, key: ResourceKey) -> StartHistory:
        """Return whether a resource may have run here."""

    def record_outcome(self, call: RunAgent, before: StartHistory, exit_code: int | None) -> None:
        """Record how an agent call has ended. `before` is the resource's history before the call."""

    def has_started(self, node: ResourceNode) -> bool:
        """Return True if this service has started the resource here, or has tried to."""

    def is_used_by_others(self, node: ResourceNode) -> bool:
        """Return True if another service has started the same resource on this node."""
