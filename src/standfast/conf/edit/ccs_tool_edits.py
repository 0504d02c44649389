"""The arguments, defaults and messages of the ccs_tool edits. An invalid edit raises ConfError."""

from collections.abc import Sequence

from msgspec import Struct

from standfast.conf.edit import splice
from standfast.conf.edit.element_paths import find_named_child
from standfast.conf.edit.fence_edits import define_fence_device
from standfast.conf.edit.node_edits import (
    append_node,
    check_new_cluster_name,
    check_node_is_new,
    collect_node_ids,
    render_skeleton,
    require_section,
)
from standfast.conf.edit.refusals import XML_NAME, check_name, check_xml_characters, make_edit_error
from standfast.conf.edit.splice import edit_document
from standfast.conf.edit.versions import check_editable
from standfast.conf.model import Arguments
from standfast.conf.nodes import (
    NODEID_MAX,
    NODES_MAX,
    is_multicast,
)
from standfast.conf.syntax.document import BLANKS, Comment, Document, Element


class AddNodeOptions(Struct, frozen=True, kw_only=True):
    """The options of `addnode`; `arguments` are the KEY=VALUE arguments for the fence device."""

    name: str
    nodeid: int | None  # None: not given, which is refused
    votes: int = 1
    altname: str | None = None
    fence: str | None = None  # None: no fence method
    arguments: Sequence[str] = ()


def render_new_cluster(name: str, *, two_node: bool = False, nodes: int = 0, agent: str | None = None) -> str:
    """Return the text of version 1 of a new cluster; with `nodes`, that many to be filled in."""
    check_new_cluster_name(name)
    check_xml_characters(agent or "", "agent")
    if not 0 <= nodes <= NODES_MAX:
        raise make_edit_error(f"{nodes} nodes is out of range (0..{NODES_MAX})")
    device = "NEEDNAME"
    entries = [
        Element(
            name="clusternode",
            attributes=(("name", f"NEEDNAME-{nodeid:02}"), ("votes", "1"), ("nodeid", str(nodeid))),
            children=(_build_fence_section(device),) if agent else (),
        )
        for nodeid in range(1, nodes + 1)
    ]
    devices = (
        Comment(" add shared options to the fence device, and per-node options to each <device> "),
        Element(name="fencedevice", attributes=(("name", device), ("agent", agent or ""))),
    )
    return render_skeleton(name, entries, devices if agent else (), two_node=two_node or nodes == 2)


def apply_addfence(document: Document, name: str, agent: str, words: Sequence[str]) -> Document:
    """Define a fence device; `words` are its arguments, KEY=VALUE."""
    check_editable(document)
    section = document.root.find_child("fencedevices")
    if section is None:
        raise make_edit_error(f'Can\'t find "fencedevices" {document.file}')
    if find_named_child(section, "fencedevice", name) is not None:
        raise make_edit_error(f"fence type {name} already exists")
    arguments = parse_key_value_arguments(words, ("name", "agent"))
    check_name(name, "fence device")
    check_name(agent, "agent")
    return define_fence_device(document, name, (("agent", agent), *arguments))


def apply_delfence(document: Document, name: str) -> Document:
    """Remove a <fencedevice>, even if nodes still use it."""
    section = require_section(document, "fencedevices")
    device = find_named_child(section, "fencedevice", name)
    if device is None:
        raise make_edit_error(f"fence type {name} does not exist")
    return edit_document(document, splice.remove_child(document, section, device))


def add_node(document: Document, node: AddNodeOptions) -> Document:
    """Add a node with a given ID, and optionally with one fence method."""
    check_node_is_new(document, node.name)
    if not node.nodeid:
        raise make_edit_error("nodeid not specified")
    if node.nodeid in collect_node_ids(document):
        raise make_edit_error(f"nodeid {node.nodeid} already in use")
    devices = document.root.get_section("fencedevices")
    if node.fence is not None and find_named_child(devices, "fencedevice", node.fence) is None:
        raise make_edit_error(f"fence type '{node.fence}' not known")
    arguments = parse_key_value_arguments(node.arguments, ("name",))
    return append_node(
        document,
        node.name,
        links=() if node.altname is None else (node.altname,),
        nodeid=node.nodeid,
        votes=node.votes,
        fence=None if node.fence is None else _build_fence_section(node.fence, arguments),
    )


def add_nodeids(
    document: Document, *, start: int = 1, multicast: str | None = None
) -> tuple[Document, tuple[tuple[str, int], ...]]:
    """Return the document in which every node has an id, and the (name, id) that were given.

    A node without id gets the lowest free one from `start`, in document order. `multicast` is the address to set.
    """
    if multicast is not None and not is_multicast(multicast):
        raise make_edit_error(f"{multicast} is not a valid multicast address")
    section = require_section(document, "clusternodes")
    used = collect_node_ids(document)
    given: list[tuple[str, int]] = []
    splices: list[splice.Splice] = []
    nodeid = max(1, start)
    for node in section.elements("clusternode"):
        if (node.get("nodeid") or "").strip(BLANKS):
            continue
        while nodeid in used:
            nodeid += 1
        if nodeid > NODEID_MAX:
            raise make_edit_error(f"no free node id from {start} to {NODEID_MAX}")
        used.add(nodeid)
        given.append((node.get("name") or "", nodeid))
        splices.append(splice.set_attribute(document, node, "nodeid", str(nodeid)))
    if multicast is not None:
        splices.append(_set_multicast(document, multicast))
    return edit_document(document, *splices), tuple(given)


def get_multicast_address(root: Element) -> str | None:
    """Return the multicast address that the file sets, None where it leaves it to the default."""
    return root.get_section("cman").get_section("multicast").get("addr")


def parse_key_value_arguments(words: Sequence[str], reserved: Sequence[str]) -> Arguments:
    """Parse KEY=VALUE arguments into attributes, rejecting `reserved` names. Raises ConfError."""
    pairs: dict[str, str] = {}
    for word in words:
        key, equals, value = word.partition("=")
        if not equals or not key:
            raise make_edit_error(f"option '{word}' is not opt=value pair")
        if key in reserved:
            raise make_edit_error(f'Can\'t use "{key}" as a fence argument name')
        if not XML_NAME.fullmatch(key):
            raise make_edit_error(f'"{key}" cannot be a fence argument name')
        if key in pairs:
            raise make_edit_error(f'fence argument "{key}" is given twice')
        check_xml_characters(value, f'value of "{key}"')
        if "\n" in value or "\r" in value:
            raise make_edit_error(f'the value of "{key}" has a line break')
        pairs[key] = value
    return tuple(pairs.items())


def _build_fence_section(device: str, arguments: Arguments = ()) -> Element:
    step = Element(name="device", attributes=(("name", device), *arguments))
    method = Element(name="method", attributes=(("name", "single"),), children=(step,))
    return Element(name="fence", children=(method,))


def _set_multicast(document: Document, address: str) -> splice.Splice:
    group = Element(name="multicast", attributes=(("addr", address),))
    cman = document.root.find_child("cman")
    if cman is None:
        return splice.append_child(document, document.root, Element(name="cman", children=(group,)))
    present = cman.find_child("multicast")
    if present is None:
        return splice.append_child(document, cman, group)
    return splice.set_attribute(document, present, "addr", address)
