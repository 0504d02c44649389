"""What a node may have to do with a service; `work` says which of these, and when.

Pure.
"""

from msgspec import Struct

from standfast.ids import NodeId, ServiceName
from standfast.resources.identity import Identifier


class StartService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: start the service; `definition` is the config_version whose tree is meant."""

    service: ServiceName
    generation: int
    definition: int


class ChangeService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: stop, start and tell those parts of the running service that are others in the active configuration.

    `definition` is the config_version whose tree is meant. With `stop_only`, these resources are stopped and nothing else is
    done: a later task completes the change.
    """

    service: ServiceName
    generation: int
    definition: int
    stop_only: tuple[Identifier, ...] = ()


class StopService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: stop everything of the service on this node."""

    service: ServiceName
    generation: int
    because: str
    retry_for: int = 0  # the definition whose arrival makes a failed stop worth another try; 0: not a retry


class InitializeService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: stop once what nobody knows of: the service is new to this node, and may run without the cluster's doing."""

    service: ServiceName


class RepairService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: start the parts of the running service that a failure has stopped."""

    service: ServiceName
    generation: int


class MigrateService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: move the running service to another node; in the end it is gone from here, or stays."""

    service: ServiceName
    generation: int
    target: NodeId


class SeekService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: look whether the service runs here, though nobody has started it here, and take it over.

    `is_expected`: it was on its way to this node, so that what cannot be told has to be stopped.
    """

    service: ServiceName
    generation: int
    is_expected: bool


class ReleaseService(Struct, frozen=True, tag=True, kw_only=True):
    """Task: let the service run on, unobserved: it is no longer in the configuration."""

    service: ServiceName


class GiveUpWork(Struct, frozen=True, tag=True, kw_only=True):
    """Task: end the agents that are at work for the service, and report the end of the work."""

    service: ServiceName


ServiceTask = (
    StartService
    | ChangeService
    | StopService
    | RepairService
    | MigrateService
    | SeekService
    | ReleaseService
    | GiveUpWork
)
