"""The ccs_tool edits. Each returns the edited cluster.conf with config_version incremented.

Edits are made in place (conf/edit/splice.py), which preserves layout and comments. An invalid edit raises ConfError
with ccs_tool's message.
"""

import re
from collections.abc import Iterator, Sequence

from msgspec import Struct

from standfast.conf.document import BLANKS, Comment, Document, Element
from standfast.conf.edit import splice
from standfast.conf.findings import NOWHERE
from standfast.conf.model import Arguments
from standfast.conf.nodes import (
    CONFIG_VERSION_MAX,
    NODE_NAME_BYTES_MAX,
    NODEID_MAX,
    VOTES_MAX,
    check_cluster_name,
    is_multicast,
    read_config_version,
    read_node_votes,
)
from standfast.conf.values import read_flag, read_integer
from standfast.conf.write import render_canonical_xml
from standfast.errors import ConfError

MACHINES = frozenset({"clusternode", "failoverdomainnode"})
LISTS = ("clusternodes", "fencedevices", "rm")
"""Sections that must not be duplicated, because an edit searches only the first."""

NODES_MAX = 128  # of a skeleton

PAIR: Arguments = (("expected_votes", "1"), ("two_node", "1"))
"""The <cman> attributes of two-node mode."""

_QUORUM_WORDS = {"two_node", "expected_votes", "auto_tie_breaker", "last_man_standing"}
_ATTRIBUTE_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_FORBIDDEN = re.compile("[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # no character of XML 1.0


class Draft(Struct, frozen=True):
    """A document to edit, and the name of its file for messages."""

    file: str
    document: Document

    @property
    def root(self) -> Element:
        """The <cluster> element."""
        return self.document.root

    def apply(self, *splices: splice.Splice) -> str:
        """Return the text after the splices."""
        return splice.apply_splices(self.document.text, splices)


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
    for finding in check_cluster_name(name, NOWHERE):
        raise make_edit_error(finding.text)
    check_xml_characters(name, "cluster name")
    check_xml_characters(agent or "", "agent")
    if not 0 <= nodes <= NODES_MAX:
        raise make_edit_error(f"{nodes} nodes is out of range (0..{NODES_MAX})")
    root = Element(
        name="cluster",
        attributes=(("name", name), ("config_version", "1")),
        children=tuple(_build_skeleton(two_node=two_node, nodes=nodes, agent=agent)),
    )
    return render_canonical_xml(Document(root=root))


def add_fence_device(draft: Draft, name: str, agent: str, words: Sequence[str]) -> str:
    """Return the text with one more <fencedevice>; `words` are its arguments, KEY=VALUE."""
    raised = increment_config_version(draft)
    section = draft.root.find_child("fencedevices")
    if section is None:
        raise make_edit_error(f'Can\'t find "fencedevices" {draft.file}')
    if find_named_child(section, "fencedevice", name) is not None:
        raise make_edit_error(f"fence type {name} already exists")
    arguments = parse_key_value_arguments(words, ("name", "agent"))
    check_name(name, "fence device")
    check_name(agent, "agent")
    device = Element(name="fencedevice", attributes=(("name", name), ("agent", agent), *arguments))
    return draft.apply(raised, splice.append_child(draft.document, section, device))


def remove_fence_device(draft: Draft, name: str) -> str:
    """Return the text without a <fencedevice>, even where nodes still use it."""
    raised = increment_config_version(draft)
    section = _require_section(draft, "fencedevices")
    device = find_named_child(section, "fencedevice", name)
    if device is None:
        raise make_edit_error(f"fence type {name} does not exist")
    return draft.apply(raised, splice.remove_child(draft.document, section, device))


def add_node(draft: Draft, node: AddNodeOptions) -> str:
    """Return the text with one more <clusternode>."""
    raised = increment_config_version(draft)
    section = _require_section(draft, "clusternodes")
    if find_named_child(section, "clusternode", node.name) is not None:
        raise make_edit_error(f"node {node.name} already exists in {draft.file}")
    if not node.nodeid:
        raise make_edit_error("nodeid not specified")
    if node.nodeid in _collect_node_ids(section):
        raise make_edit_error(f"nodeid {node.nodeid} already in use")
    devices = draft.root.find_child("fencedevices")
    if node.fence is not None and (
        devices is None or find_named_child(devices, "fencedevice", node.fence) is None
    ):
        raise make_edit_error(f"fence type '{node.fence}' not known")
    arguments = parse_key_value_arguments(node.arguments, ("name",))
    _check_new_node(node)
    element = Element(
        name="clusternode",
        attributes=(("name", node.name), ("votes", str(node.votes)), ("nodeid", str(node.nodeid))),
        children=tuple(_build_node_children(node, arguments)),
    )
    grown = adjust_two_node_mode(draft, section.elements("clusternode"), node.votes)
    return draft.apply(raised, splice.append_child(draft.document, section, element), *grown)


def remove_node(draft: Draft, name: str) -> str:
    """Return the text without a <clusternode>; failover domains that name it are left."""
    raised = increment_config_version(draft)
    section = _require_section(draft, "clusternodes")
    node = find_named_child(section, "clusternode", name)
    if node is None:
        raise make_edit_error(f"node {name} does not exist in {draft.file}")
    is_pair = len(tuple(section.elements("clusternode"))) == 2
    return draft.apply(
        raised,
        splice.remove_child(draft.document, section, node),
        *(_remove_two_node_settings(draft) if is_pair else ()),
    )


def add_nodeids(
    draft: Draft, *, start: int = 1, multicast: str | None = None
) -> tuple[str, tuple[tuple[str, int], ...]]:
    """Return the text in which every node has an id, and the (name, id) that were given.

    A node without id gets the lowest free one from `start`, in document order. `multicast` is the address to set.
    """
    if multicast is not None and not is_multicast(multicast):
        raise make_edit_error(f"{multicast} is not a valid multicast address")
    raised = increment_config_version(draft)
    section = _require_section(draft, "clusternodes")
    used = _collect_node_ids(section)
    given: list[tuple[str, int]] = []
    splices: list[splice.Splice] = [raised]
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
        splices.append(splice.set_attribute(draft.document, node, "nodeid", str(nodeid)))
    if multicast is not None:
        splices.append(_set_multicast(draft, multicast))
    return splice.apply_splices(draft.document.text, splices), tuple(given)


def get_multicast_address(root: Element) -> str | None:
    """Return the multicast address that the file sets, None where it leaves it to the default."""
    return root.get_section("cman").get_section("multicast").get("addr")


def increment_config_version(draft: Draft) -> splice.Splice:
    """Return the splice that raises config_version by one; every edit has it once. Raises ConfError."""
    root = draft.root
    if root.name != "cluster":
        raise make_edit_error(f"{draft.file}:{root.line}: root element is <{root.name}>, expected <cluster>")
    text = root.get("config_version")
    if text is None or not text.strip(BLANKS):
        raise make_edit_error('Can\'t find "config_version" in config file')
    version = read_config_version(text)
    if version is None:
        raise make_edit_error(
            f'{draft.file}:{root.line}: config_version "{text}" is not a positive integer; correct it first'
        )
    for name in LISTS:
        first, *more = root.elements(name) or (root,)
        if more:
            what = f"second {name} element (first at line {first.line})"
            raise make_edit_error(f"{draft.file}:{more[0].line}: {what}; merge the two before editing")
    if version == CONFIG_VERSION_MAX:
        raise make_edit_error(f"{draft.file}:{root.line}: config_version {version} cannot be raised any more")
    return splice.set_attribute(draft.document, root, "config_version", str(version + 1))


def _require_section(draft: Draft, name: str) -> Element:
    section = draft.root.find_child(name)
    if section is None:
        raise make_edit_error(f'Can\'t find "{name}" in {draft.file}')
    return section


def find_named_child(section: Element, kind: str, name: str) -> Element | None:
    """Return the child of this kind and name. Node names are case-insensitive."""
    if kind in MACHINES:
        wanted = name.lower()
        return next(
            (one for one in section.elements(kind) if (one.get("name") or "").lower() == wanted), None
        )
    return next((one for one in section.elements(kind) if one.get("name") == name), None)


def _collect_node_ids(section: Element) -> set[int]:
    ids = (read_integer(node.get("nodeid") or "") for node in section.elements("clusternode"))
    return {nodeid for nodeid in ids if nodeid is not None}


def parse_key_value_arguments(words: Sequence[str], reserved: Sequence[str]) -> Arguments:
    """Parse KEY=VALUE arguments into attributes, rejecting `reserved` names. Raises ConfError."""
    pairs: dict[str, str] = {}
    for word in words:
        key, equals, value = word.partition("=")
        if not equals or not key:
            raise make_edit_error(f"option '{word}' is not opt=value pair")
        if key in reserved:
            raise make_edit_error(f'Can\'t use "{key}" as a fence argument name')
        if not _ATTRIBUTE_NAME.fullmatch(key):
            raise make_edit_error(f'"{key}" cannot be a fence argument name')
        if key in pairs:
            raise make_edit_error(f'fence argument "{key}" is given twice')
        check_xml_characters(value, f'value of "{key}"')
        if "\n" in value or "\r" in value:
            raise make_edit_error(f'the value of "{key}" has a line break')
        pairs[key] = value
    return tuple(pairs.items())


def _check_new_node(node: AddNodeOptions) -> None:
    check_name(node.name, "node")
    if len(node.name.encode()) > NODE_NAME_BYTES_MAX:
        raise make_edit_error(f"node name is longer than {NODE_NAME_BYTES_MAX} bytes")
    if node.altname is not None:
        check_name(node.altname, "alternative")
    if node.nodeid is not None and node.nodeid > NODEID_MAX:
        raise make_edit_error(f"nodeid {node.nodeid} is out of range (1..{NODEID_MAX})")
    if node.votes > VOTES_MAX:
        raise make_edit_error(f"votes {node.votes} is out of range (0..{VOTES_MAX})")


def check_name(name: str, what: str) -> None:
    """Raise ConfError for an empty name, or one that XML cannot hold."""
    if not name.strip(BLANKS):
        raise make_edit_error(f"{what} name is empty")
    check_xml_characters(name, f"{what} name")


def check_xml_characters(text: str, what: str) -> None:
    """Raise ConfError for a text that XML cannot hold; `what` it is, for the message."""
    if _FORBIDDEN.search(text):
        raise make_edit_error(f"{what} contains a character that is not allowed in XML")


def _build_node_children(node: AddNodeOptions, arguments: Arguments) -> Iterator[Element]:
    if node.altname is not None:
        yield Element(name="altname", attributes=(("name", node.altname),))
    if node.fence is not None:
        yield _build_fence_section(node.fence, arguments)


def adjust_two_node_mode(draft: Draft, others: Sequence[Element], votes: int) -> Iterator[splice.Splice]:
    """Enable two-node mode with the second node and disable it with the third; keep explicit quorum settings."""
    document, cman = draft.document, draft.root.find_child("cman")
    said = () if cman is None else cman.attributes
    has_own_rules = not _QUORUM_WORDS.isdisjoint(dict(said)) or draft.root.find_child("quorumd") is not None
    if len(others) == 1 and votes == read_node_votes(others[0]) == 1 and not has_own_rules:
        if cman is None:
            yield splice.append_child(document, draft.root, Element(name="cman", attributes=PAIR))
        else:
            yield splice.replace_attributes(cman, (*said, *PAIR))
    elif len(others) == 2:
        yield from _remove_two_node_settings(draft)


def _remove_two_node_settings(draft: Draft) -> Iterator[splice.Splice]:
    """Remove the two-node settings from a cluster that no longer has two nodes."""
    cman = draft.root.find_child("cman")
    if cman is not None and read_flag(cman.get("two_node") or ""):
        yield splice.replace_attributes(
            cman, tuple(pair for pair in cman.attributes if pair[0] not in dict(PAIR))
        )


def _build_fence_section(device: str, arguments: Arguments = ()) -> Element:
    step = Element(name="device", attributes=(("name", device), *arguments))
    method = Element(name="method", attributes=(("name", "single"),), children=(step,))
    return Element(name="fence", children=(method,))


def _set_multicast(draft: Draft, address: str) -> splice.Splice:
    document = draft.document
    group = Element(name="multicast", attributes=(("addr", address),))
    cman = draft.root.find_child("cman")
    if cman is None:
        return splice.append_child(document, draft.root, Element(name="cman", children=(group,)))
    present = cman.find_child("multicast")
    if present is None:
        return splice.append_child(document, cman, group)
    return splice.set_attribute(document, present, "addr", address)


def _build_skeleton(*, two_node: bool, nodes: int, agent: str | None) -> Iterator[Element]:
    device = "NEEDNAME"
    fence = (_build_fence_section(device),) if agent else ()
    yield Element(
        name="clusternodes",
        children=tuple(
            Element(
                name="clusternode",
                attributes=(("name", f"NEEDNAME-{nodeid:02}"), ("votes", "1"), ("nodeid", str(nodeid))),
                children=fence,
            )
            for nodeid in range(1, nodes + 1)
        ),
    )
    if two_node or nodes == 2:
        yield Element(name="cman", attributes=PAIR)
    yield Element(
        name="fencedevices",
        children=(
            Comment(" add shared options to the fence device, and per-node options to each <device> "),
            Element(name="fencedevice", attributes=(("name", device), ("agent", agent))),
        )
        if agent
        else (),
    )
    yield Element(name="rm", children=(Element(name="failoverdomains"), Element(name="resources")))


def make_edit_error(text: str) -> ConfError:
    """Return the error for an edit that may not be made."""
    return ConfError(text, code="edit-refused")
