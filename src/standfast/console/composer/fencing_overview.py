"""The data for the editor's fencing page: the fence devices and each node's fence methods.

Pure.
"""

from collections.abc import Iterator

from msgspec import Struct

from standfast.conf.edit.element_edits import MoveDirection, list_move_directions
from standfast.conf.edit.element_paths import (
    LocatedElement,
    get_display_name,
    iter_descendants,
    iter_located_children,
)
from standfast.conf.edit.references import map_fence_device_users
from standfast.conf.redact import redact_arguments
from standfast.conf.syntax.document import Document


class FenceDeviceRow(Struct, frozen=True, kw_only=True):
    """A shared fence device, and who uses it."""

    place: str
    name: str
    agent: str
    attributes: tuple[str, ...]
    users: tuple[str, ...]


class DeviceInstance(Struct, frozen=True, kw_only=True):
    """A device instance in a fence method or an unfence section."""

    place: str
    name: str
    attributes: tuple[str, ...]
    ways: frozenset[MoveDirection]


class FenceMethodRow(Struct, frozen=True, kw_only=True):
    """One way to fence a node; all of its steps must succeed."""

    place: str
    name: str
    ways: frozenset[MoveDirection]
    steps: tuple[DeviceInstance, ...]


class NodeFenceConfig(Struct, frozen=True, kw_only=True):
    """A node and its fence methods, in order."""

    place: str
    name: str
    methods: tuple[FenceMethodRow, ...]
    unfence: tuple[DeviceInstance, ...]


def list_fence_devices(document: Document) -> tuple[FenceDeviceRow, ...]:
    """Return the shared devices."""
    users = map_fence_device_users(document)
    return tuple(
        FenceDeviceRow(
            place=found.place,
            name=get_display_name(found.element),
            agent=found.element.get("agent") or "",
            attributes=_format_attributes(found, frozenset({"name", "agent"})),
            users=users.get(get_display_name(found.element), ()),
        )
        for found in iter_descendants(document.root)
        if found.element.name == "fencedevice"
    )


def list_node_fence_configs(document: Document) -> tuple[NodeFenceConfig, ...]:
    """Return all nodes with their fence methods."""
    return tuple(
        NodeFenceConfig(
            place=node.place,
            name=get_display_name(node.element),
            methods=tuple(
                FenceMethodRow(
                    place=method.place,
                    name=get_display_name(method.element),
                    ways=_list_vertical_moves(method),
                    steps=tuple(_list_device_instances(method)),
                )
                for fence in _find_children(node, "fence")
                for method in _find_children(fence, "method")
            ),
            unfence=tuple(
                step
                for unfence in _find_children(node, "unfence")
                for step in _list_device_instances(unfence)
            ),
        )
        for node in iter_descendants(document.root)
        if node.element.name == "clusternode"
    )


def _list_device_instances(parent: LocatedElement) -> Iterator[DeviceInstance]:
    for found in _find_children(parent, "device"):
        yield DeviceInstance(
            place=found.place,
            name=get_display_name(found.element),
            attributes=_format_attributes(found, frozenset({"name"})),
            ways=_list_vertical_moves(found),
        )


def _find_children(parent: LocatedElement, kind: str) -> Iterator[LocatedElement]:
    return (
        found for found in iter_located_children(parent.element, parent.place) if found.element.name == kind
    )


def _list_vertical_moves(found: LocatedElement) -> frozenset[MoveDirection]:
    return list_move_directions(found, found.parent_path) & {MoveDirection.UP, MoveDirection.DOWN}


def _format_attributes(found: LocatedElement, hidden: frozenset[str]) -> tuple[str, ...]:
    shown = redact_arguments(found.element.attributes, found.element.name)
    return tuple(f"{name} {value}" for name, value in shown if name not in hidden)
