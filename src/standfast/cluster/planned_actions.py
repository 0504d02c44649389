"""What nodes do with services, one thing after the other, as a plan or a forecast tells it.

Pure.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import assert_never

from msgspec import Struct

from standfast.ids import NodeId, ServiceName
from standfast.resources.delta import compare_trees
from standfast.resources.resource import ResourceKey, ResourceNode, resources_below
from standfast.services.record import ServiceRecord
from standfast.services.tasks import ChangeService, MigrateService, ReleaseService, StartService, StopService

Trees = Mapping[ServiceName, ResourceNode]

Deedful = StartService | ChangeService | StopService | MigrateService | ReleaseService


class Action(StrEnum):
    """What a node does with a service."""

    STOP = "stop"
    START = "start"
    CHANGE = "change"
    MIGRATE = "migrate"
    RELEASE = "release"  # it runs on, and the cluster has nothing to do with it any more


class Deed(Struct, frozen=True, kw_only=True):
    """One thing that a node does with a service.

    For a change, `stops`, `starts` and `tells` are the resources, as `type:name` in the order in which it is done.
    """

    nodeid: NodeId
    service: ServiceName
    action: Action
    because: str = ""
    stops: tuple[str, ...] = ()
    starts: tuple[str, ...] = ()
    tells: tuple[str, ...] = ()


def by_service(deeds: Iterable[Deed]) -> dict[ServiceName, list[Deed]]:
    """Return the deeds of each service, in the order in which they begin."""
    found: dict[ServiceName, list[Deed]] = {}
    for deed in deeds:
        found.setdefault(deed.service, []).append(deed)
    return found


def deed_of(nodeid: NodeId, task: Deedful, record: ServiceRecord | None, old: Trees, new: Trees) -> Deed:
    """Return what a task is, in words; `record` is the service's, `old` and `new` are the trees before and after."""
    service = task.service
    match task:
        case StartService() | MigrateService():
            because = "" if record is None else record.because
            action = Action.START if isinstance(task, StartService) else Action.MIGRATE
            return Deed(nodeid=nodeid, service=service, action=action, because=because)
        case ReleaseService():
            because = "it is no longer in the configuration"
            return Deed(nodeid=nodeid, service=service, action=Action.RELEASE, because=because)
        case StopService(because=because):
            return Deed(nodeid=nodeid, service=service, action=Action.STOP, because=because)
        case ChangeService():
            return changed(nodeid, service, old.get(service), new.get(service))
        case _:
            assert_never(task)


def changed(nodeid: NodeId, service: ServiceName, old: ResourceNode | None, new: ResourceNode | None) -> Deed:
    """Return what a node does with a running service whose tree is another from now on."""
    delta = compare_trees(old, new)
    return Deed(
        nodeid=nodeid,
        service=service,
        action=Action.CHANGE,
        because="its resources are defined otherwise",
        stops=_names(old, delta.stop),
        starts=_names(new, delta.start),
        tells=_names(new, delta.reconfig),
    )


def _names(root: ResourceNode | None, keys: tuple[ResourceKey, ...]) -> tuple[str, ...]:
    """The resources as a person calls them, such as ip:10.1.4.150; the service itself as clustat does."""
    nodes = {} if root is None else {node.key: node for node in resources_below(root)}
    return tuple(f"{nodes[key].type}:{nodes[key].name}" for key in keys)
