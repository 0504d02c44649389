"""Adds, changes and removes fence devices together with the fence methods of their nodes."""

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit import named_edits as named
from standfast.conf.edit.element_edits import move_element_to, remove_element
from standfast.conf.edit.element_paths import (
    LocatedElement,
    get_display_name,
    iter_descendants,
    locate_element,
)
from standfast.conf.edit.named_edits import Settings
from standfast.conf.edit.nested_settings import Step, find_nested, remove_nested
from standfast.conf.edit.refusals import check_name, make_edit_error
from standfast.conf.edit.splice import append_at_path, edit_document
from standfast.conf.fencing.fence_agent_quirks import agent_name
from standfast.conf.fencing.fence_effects import DeviceKind, get_fence_effect
from standfast.conf.fencing.fence_option_names import ACTION_KEYS, SECRET_ENDS, normalize_option_name
from standfast.conf.model import Arguments, FenceStep
from standfast.conf.syntax.document import Document, Element

_PATH = ("fencedevices", "fencedevice")
_UNFENCE = "unfence."
_NO_SETTINGS: Settings = {}
# Without these, the keys survive neither a change of the node list nor a restart of the storage.
_SCSI_DEFAULTS: Settings = {"key_value": "hash", "aptpl": "1"}
_PASSWORD_KEYS = tuple(f"{name}{end}" for name in ("passwd", "password") for end in ("", *SECRET_ENDS))


class FenceDeviceSpec(Struct, frozen=True, kw_only=True):
    """The settings of a device, and those for each of its nodes."""

    name: str
    settings: Settings
    nodes: Mapping[str, Settings]
    method: str = (
        ""  # for nodes that do not use the device yet; by default, that of its outlets or the device's name
    )
    needs_unfencing: bool = False  # by the agent's metadata; applies to nodes that are newly attached
    unfence: bool | None = None  # overrides `needs_unfencing`, also for attached nodes
    level: int = 0  # the position of the device's method among a node's methods, from 1; 0 leaves it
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
    return [
        element
        for element in below
        if element.element.name == "device" and element.element.get("name") == name
    ]


def define_fence_device(document: Document, name: str, attributes: Arguments = ()) -> Document:
    """Append a <fencedevice> that no node uses yet."""
    device = Element(name="fencedevice", attributes=(("name", name), *attributes))
    return edit_document(document, append_at_path(document, document.root, _PATH[:1], device))


def add_fence_device(document: Document, spec: FenceDeviceSpec) -> Document:
    """Create a device and attach it to its nodes, by default to all."""
    check_name(spec.name, "fence device")
    nodes = spec.nodes or {get_display_name(node.element): {} for node in named.list_nodes(document)}
    existing = named.find_named(list_fence_devices(document), spec.name)
    if existing is None and agent_name(spec.settings.get("agent") or "") == "fence_scsi":
        missing = {key: value for key, value in _SCSI_DEFAULTS.items() if not _is_set(spec, key)}
        spec = replace(spec, settings={**spec.settings, **missing})
    edited = set_fence_device(
        document if existing else define_fence_device(document, spec.name), replace(spec, nodes=nodes)
    )
    return (
        named.require_no_difference(document, edited, existing.element, "fence device set")
        if existing
        else edited
    )


def _is_set(spec: FenceDeviceSpec, name: str) -> bool:
    """Return True if the device or one of its nodes has this setting."""
    return any(
        name in map(normalize_option_name, settings) for settings in (spec.settings, *spec.nodes.values())
    )


def set_fence_device(document: Document, spec: FenceDeviceSpec) -> Document:
    """Change a device, and attach it to the given nodes or change their settings."""
    device = require_fence_device(document, spec.name)
    for node, settings in spec.nodes.items():
        own = {key: value for key, value in settings.items() if not key.startswith(_UNFENCE)}
        document = _attach_node(document, named.require_node(document, node), spec, own)
    users = [
        get_display_name(node.element)
        for node in named.list_nodes(document)
        if list_node_steps(node, spec.name)
    ]
    for node, settings in (spec.nodes or dict.fromkeys(users, _NO_SETTINGS)).items():
        place = named.require_node(document, node).place
        document = _set_unfencing(document, place, spec, settings)
        document = _set_level(document, place, spec) if spec.level else document
    return named.update_element(document, device.place, _match_spelling(device.element, spec.settings, spec))


def remove_fence_device(document: Document, name: str, nodes: Sequence[str]) -> Document:
    """Detach a device from `nodes`, or remove it entirely if none are given. Methods that become empty are removed."""
    device = require_fence_device(document, name)
    for node in [named.require_node(document, node) for node in nodes] or named.list_nodes(document):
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
        method_name = spec.method or _find_outlet_method(document, node, spec) or spec.name
        document, method = named.ensure_element(document, node.place, ("fence", "method"), method_name)
        document, _ = named.append_element(document, method, ("device",), {"name": spec.name, **settings})
        if spec.needs_unfencing or is_used_for_unfencing(document, spec.name):
            return add_unfencing(document, node.place, spec.name)
        return document
    if spec.method and all(step.parent.get("name") != spec.method for step in steps):
        raise make_edit_error(
            f"{name} uses {spec.name} in another method; detach it first with: "
            f"standfast fence device remove {spec.name} --node {name}"
        )
    fencing = [step for step in steps if step.parent.name != "unfence"]
    for step in steps:
        values = _match_spelling(step.element, settings, spec)
        if step.parent.name == "unfence":
            values = _omit_action(values)
        if differing := [key for key in values if len({element.element.get(key) for element in fencing}) > 1]:
            raise make_edit_error(
                f"{name} uses {spec.name} with several values of {differing[0]}; change it with: standfast config edit"
            )
        document = named.update_element(document, step.place, values)
    return document


def _find_outlet_method(document: Document, node: LocatedElement, spec: FenceDeviceSpec) -> str:
    """Return the method that switches a node's other outlets, if the device is a further outlet; otherwise "".

    Two outlets usually feed two power supplies. In separate methods, each would report a running node as off.
    """
    agents = {
        device.element.get("name"): device.element.get("agent") for device in list_fence_devices(document)
    }

    def is_outlet(agent: str | None) -> bool:
        return (
            get_fence_effect(FenceStep(device="", agent=agent or "", arguments=())).kind is DeviceKind.OUTLET
        )

    if not is_outlet(spec.settings.get("agent") or agents.get(spec.name)):
        return ""
    for method in node.element.find_all("fence", "method"):
        if any(is_outlet(agents.get(step.get("name"))) for step in method.elements("device")):
            return method.get("name") or ""
    return ""


def add_unfencing(document: Document, node: str, name: str) -> Document:
    """Give the node at the place `node` an unfencing step for a device, with the settings of its fencing step."""
    steps = list_node_steps(locate_element(document, node), name)
    if not steps or any(step.parent.name == "unfence" for step in steps):
        return document
    values = {**_omit_action(dict(steps[0].element.attributes)), "action": "on"}
    return named.append_element(document, node, ("unfence", "device"), values)[0]


def _omit_action(settings: Settings) -> dict[str, str]:
    return {key: value for key, value in settings.items() if normalize_option_name(key) not in ACTION_KEYS}


def _set_unfencing(document: Document, node: str, spec: FenceDeviceSpec, settings: Settings) -> Document:
    """Apply `spec.unfence` and a node's `unfence.KEY` settings."""
    steps = (Step("unfence"), Step("device", {"name": spec.name}))
    values = {
        key.removeprefix(_UNFENCE): value for key, value in settings.items() if key.startswith(_UNFENCE)
    }
    if values and (spec.unfence is False or not {"name", "agent"}.isdisjoint(values)):
        raise make_edit_error("unfence.KEY cannot be combined with --unfence off, or set the name or agent")
    while spec.unfence is False and find_nested(document, node, steps):
        document = remove_nested(document, node, steps)
    if spec.unfence or any(values.values()):
        document = add_unfencing(document, node, spec.name)
    found = find_nested(document, node, steps) if values else None
    return (
        named.update_element(document, found.place, _match_spelling(found.element, values, spec))
        if found
        else document
    )


def _set_level(document: Document, node: str, spec: FenceDeviceSpec) -> Document:
    """Move the method that uses the device to its position, or to the end if the node has fewer methods."""
    methods = named.list_located(document, node, "fence", "method")
    own = next((method for method in methods if list_node_steps(method, spec.name)), None)
    if own is None:
        return document
    earlier = [method.place for method in methods if method is not own][: spec.level - 1]
    return move_element_to(document, own.place, own.parent_path, earlier[-1] if earlier else "")


def is_used_for_unfencing(document: Document, name: str) -> bool:
    """Return True if any node is unfenced with this device."""
    steps = document.root.find_all("clusternodes", "clusternode", "unfence", "device")
    return any(step.get("name") == name for step in steps)


def _match_spelling(element: Element, settings: Settings, spec: FenceDeviceSpec) -> dict[str, str]:
    """Use the element's own parameter names, so that no old value remains under a synonym or as a password file."""
    written = {spec.synonyms.get(key, key): key for key, _ in element.attributes}
    replaced = _PASSWORD_KEYS if any(map(settings.get, _PASSWORD_KEYS)) else ()
    values = {written.get(key, key): value for key, value in settings.items()}
    return values | {key: "" for key in replaced if key not in values}
