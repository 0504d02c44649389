"""The actions on services that a plan or forecast consists of."""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import assert_never

from msgspec import Struct

from standfast.ids import NodeId, ServiceName
from standfast.resources.delta import compare_trees
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree
from standfast.services.state.record import ServiceRecord
from standfast.services.work.tasks import (
    ChangeService,
    MigrateService,
    ReleaseService,
    StartService,
    StopService,
)
from standfast.wire.reasons import ReasonCode

RESOURCES_CHANGED = "its resource definitions have changed"

Trees = Mapping[ServiceName, ResourceNode]

PlannableTask = StartService | ChangeService | StopService | MigrateService | ReleaseService


class Action(StrEnum):
    """The kinds of action that a node performs on a service."""

    STOP = "stop"
    START = "start"
    CHANGE = "change"
    MIGRATE = "migrate"
    RELEASE = "release"  # the service keeps running, but the cluster no longer manages it


class PlannedAction(Struct, frozen=True, kw_only=True):
    """One planned action of a node on a service.

    For a change, `stops`, `starts` and `reconfigures` list the resources to stop, start and reconfigure, as `type:name` in
    execution order.
    """

    nodeid: NodeId
    service: ServiceName
    action: Action
    because: str = ""
    stops: tuple[str, ...] = ()
    starts: tuple[str, ...] = ()
    reconfigures: tuple[str, ...] = ()


def group_by_service(actions: Iterable[PlannedAction]) -> dict[ServiceName, list[PlannedAction]]:
    """Group planned actions by service, preserving their order."""
    found: dict[ServiceName, list[PlannedAction]] = {}
    for action in actions:
        found.setdefault(action.service, []).append(action)
    return found


def confirms_definition(action: PlannedAction, record: ServiceRecord | None) -> bool:
    """Return True for a change that only confirms that an adopted service runs as it is defined."""
    is_adopted = record is not None and not (record.running_definition or record.change_interrupts)
    return action.action is Action.CHANGE and is_adopted


def build_planned_action(
    nodeid: NodeId, task: PlannableTask, record: ServiceRecord | None, old: Trees, new: Trees
) -> PlannedAction:
    """Convert a task to a planned action. `old` and `new` are the resource trees before and after an update."""
    service = task.service
    match task:
        case StartService() | MigrateService():
            because = "" if record is None else str(record.because)
            action = Action.START if isinstance(task, StartService) else Action.MIGRATE
            return PlannedAction(nodeid=nodeid, service=service, action=action, because=because)
        case ReleaseService():
            because = "it is no longer in the configuration"
            return PlannedAction(nodeid=nodeid, service=service, action=Action.RELEASE, because=because)
        case StopService(because=because):
            if record is not None and record.because.code is ReasonCode.DEPENDENCY_DOWN:
                # The dependency is still running when the operator reads the plan.
                because = f"it depends on {record.because.arguments['service']}"
            return PlannedAction(nodeid=nodeid, service=service, action=Action.STOP, because=because)
        case ChangeService():
            return build_change_action(nodeid, service, old.get(service), new.get(service))
        case _:
            assert_never(task)


def build_change_action(
    nodeid: NodeId, service: ServiceName, old: ResourceNode | None, new: ResourceNode | None
) -> PlannedAction:
    """Return the planned action that changes a running service from the `old` resource tree to the `new` one."""
    delta = compare_trees(old, new)
    return PlannedAction(
        nodeid=nodeid,
        service=service,
        action=Action.CHANGE,
        because=RESOURCES_CHANGED,
        stops=format_resource_names(old, delta.stop),
        starts=format_resource_names(new, delta.start),
        reconfigures=format_resource_names(new, delta.reconfig),
    )


def format_resource_names(root: ResourceNode | None, keys: tuple[ResourceKey, ...]) -> tuple[str, ...]:
    """Return display names such as ip:10.1.4.150. The root resource gets the service name that clustat shows."""
    nodes = {} if root is None else {node.key: node for node in iter_subtree(root)}
    return tuple(f"{nodes[key].type}:{nodes[key].name}" for key in keys)
