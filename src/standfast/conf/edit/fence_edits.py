"""Adds, changes and removes fence devices together with the fence methods of their nodes."""

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.document import Document, Element
from standfast.conf.edit import named_edits as named
from standfast.conf.edit.element_edits import remove_element
from standfast.conf.edit.element_paths import (
    LocatedElement,
    get_display_name,
    iter_descendants,
    locate_element,
)
from standfast.conf.edit.named_edits import Settings
from standfast.conf.edit.refusals import check_name, make_edit_error
from standfast.conf.edit.splice import append_at_path, edit_document
from standfast.conf.fencing.fence_option_names import SECRET_ENDS
from standfast.conf.model import Arguments

_PATH = ("fencedevices", "fencedevice")
_PASSWORD_KEYS = tuple(f"{name}{end}" for name in ("passwd", "password") for end in ("", *SECRET_ENDS))


class FenceDeviceSpec(Struct, frozen=True, kw_only=True):
    """The settings of a device, and those for each of its nodes."""

    name: str
    settings: Settings
    nodes: Mapping[str, Settings]
    method: str = ""  # for nodes that do not use the device yet; by default, the device's name
    needs_unfencing: bool = False
    synonyms: Mapping[str, str] = {}  # the agent's other name for a parameter, such as passwd for password


def list_fence_devices(document: Document) -> list[LocatedElement]:
    """Return the <fencedevice> elements."""
    return named.list_located(document, "", *_PATH)


def require_fence_device(document: Document, name: str) -> LocatedElement:
    """Return a fence device, or raise MissingElementError with a suggestion."""
    return named.require_named(list_fence_devices(document), "fence device", name)


def list_node_steps(node: LocatedElement, name: str) -> list[LocatedElement]:
    """Return a node's fencing and unfencing steps that use a device."""
    below = iter_descendants(node.element, node.place)
    return [one for one in below if one.element.name == "device" and one.element.get("name") == name]


def define_fence_device(document: Document, name: str, attributes: Arguments = ()) -> Document:
    """Append a <fencedevice> that no node uses yet."""
    device = Element(name="fencedevice", attributes=(("name", name), *attributes))
    return edit_document(document, append_at_path(document, document.root, _PATH[:1], device))


def add_fence_device(document: Document, spec: FenceDeviceSpec) -> Document:
    """Create a device and attach it to its nodes, by default to all."""
    check_name(spec.name, "fence device")
    nodes = spec.nodes or {get_display_name(one.element): {} for one in named.list_nodes(document)}
    existing = named.find_named(list_fence_devices(document), spec.name)
    edited = set_fence_device(
        document if existing else define_fence_device(document, spec.name), replace(spec, nodes=nodes)
    )
    return (
        named.require_no_difference(document, edited, existing.element, "fence device set")
        if existing
        else edited
    )


def set_fence_device(document: Document, spec: FenceDeviceSpec) -> Document:
    """Change a device, and attach it to the given nodes or change their settings."""
    device = require_fence_device(document, spec.name)
    for node, settings in spec.nodes.items():
        document = _attach_node(document, named.require_node(document, node), spec, settings)
    return named.update_element(document, device.place, _match_spelling(device.element, spec.settings, spec))


def remove_fence_device(document: Document, name: str, nodes: Sequence[str]) -> Document:
    """Detach a device from `nodes`, or remove it entirely if none are given. Methods that become empty are removed."""
    device = require_fence_device(document, name)
    for node in [named.require_node(document, one) for one in nodes] or named.list_nodes(document):
        while steps := list_node_steps(locate_element(document, node.place), name):
            found = steps[0]
            while len(found.parent.elements()) == 1 and found.parent_path != node.place:
                found = locate_element(document, found.parent_path)
            document = remove_element(document, found.place)
    return document if nodes else remove_element(document, device.place)


def _attach_node(
    document: Document, node: LocatedElement, spec: FenceDeviceSpec, settings: Settings
) -> Document:
    if not {"name", "agent"}.isdisjoint(settings):
        raise make_edit_error("name and agent cannot be set for a single node")
    steps, name = list_node_steps(node, spec.name), get_display_name(node.element)
    if not steps:
        document, method = named.ensure_element(
            document, node.place, ("fence", "method"), spec.method or spec.name
        )
        values = {"name": spec.name, **settings}
        document, _ = named.append_element(document, method, ("device",), values)
        if spec.needs_unfencing or _is_used_for_unfencing(document, spec.name):
            document, _ = named.append_element(
                document, node.place, ("unfence", "device"), {**values, "action": "on"}
            )
        return document
    if spec.method and all(one.parent.get("name") != spec.method for one in steps):
        raise make_edit_error(
            f"{name} uses {spec.name} in another method; detach it first with: "
            f"standfast fence device remove {spec.name} --node {name}"
        )
    for step in steps:
        values = _match_spelling(step.element, settings, spec)
        if differing := [key for key in values if len({one.element.get(key) for one in steps}) > 1]:
            raise make_edit_error(
                f"{name} uses {spec.name} with several values of {differing[0]}; edit the file and use: standfast apply"
            )
        document = named.update_element(document, step.place, values)
    return document


def _is_used_for_unfencing(document: Document, name: str) -> bool:
    steps = document.root.find_all("clusternodes", "clusternode", "unfence", "device")
    return any(step.get("name") == name for step in steps)


def _match_spelling(element: Element, settings: Settings, spec: FenceDeviceSpec) -> dict[str, str]:
    """Use the element's own parameter names, so that no old value remains under a synonym or as a password file."""
    written = {spec.synonyms.get(key, key): key for key, _ in element.attributes}
    replaced = _PASSWORD_KEYS if any(map(settings.get, _PASSWORD_KEYS)) else ()
    values = {written.get(key, key): value for key, value in settings.items()}
    return values | {key: "" for key in replaced if key not in values}
