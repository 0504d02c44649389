"""Creates a cluster's first configuration, and adds and removes nodes. An invalid edit raises ConfError."""

from collections.abc import Iterator, Sequence

from standfast.conf.checks.findings import NOWHERE
from standfast.conf.edit import splice
from standfast.conf.edit.element_paths import find_named_child
from standfast.conf.edit.refusals import check_name, check_xml_characters, make_edit_error
from standfast.conf.edit.splice import edit_document
from standfast.conf.edit.versions import check_editable
from standfast.conf.model import Arguments
from standfast.conf.nodes import (
    NODE_NAME_BYTES_MAX,
    NODEID_MAX,
    VOTES_MAX,
    check_cluster_name,
    read_node_votes,
)
from standfast.conf.syntax.document import Comment, Document, Element
from standfast.conf.syntax.parse import parse
from standfast.conf.syntax.values import read_flag, read_integer
from standfast.conf.syntax.write import render_canonical_xml

PAIR: Arguments = (("expected_votes", "1"), ("two_node", "1"))
"""The <cman> attributes of two-node mode."""

_QUORUM_WORDS = {"two_node", "expected_votes", "auto_tie_breaker", "last_man_standing"}


def render_initial_conf(name: str, nodes: Sequence[str]) -> str:
    """Return version 1 of a cluster.conf with these nodes."""
    document = parse("cluster.conf", render_skeleton(name).encode())
    for node in nodes:
        document = append_node(document, node)
    return document.text


def render_skeleton(
    name: str,
    nodes: Sequence[Element] = (),
    devices: Sequence[Element | Comment] = (),
    *,
    two_node: bool = False,
) -> str:
    """Return version 1 of a cluster.conf with the usual sections, which contain these nodes and fence devices."""
    check_new_cluster_name(name)
    sections = (
        Element(name="clusternodes", children=tuple(nodes)),
        *([Element(name="cman", attributes=PAIR)] if two_node else []),
        Element(name="fencedevices", children=tuple(devices)),
        Element(name="rm", children=(Element(name="failoverdomains"), Element(name="resources"))),
    )
    root = Element(name="cluster", attributes=(("name", name), ("config_version", "1")), children=sections)
    return render_canonical_xml(Document(root=root))


def check_new_cluster_name(name: str) -> None:
    """Raise ConfError if a cluster cannot have this name."""
    for finding in check_cluster_name(name, NOWHERE):
        raise make_edit_error(finding.text)
    check_xml_characters(name, "cluster name")


def find_node(document: Document, name: str) -> Element | None:
    """Return the <clusternode> with this name, ignoring case."""
    return find_named_child(document.root.get_section("clusternodes"), "clusternode", name)


def collect_node_ids(document: Document) -> set[int]:
    """Return the node IDs that are in use."""
    ids = (read_integer(node.get("nodeid") or "") for node in _list_nodes(document))
    return {nodeid for nodeid in ids if nodeid is not None}


def find_lowest_free_id(document: Document) -> int:
    """Return the lowest node ID that is not in use."""
    used = collect_node_ids(document)
    return min(set(range(1, len(used) + 2)) - used)


def require_section(document: Document, name: str) -> Element:
    """Return a top-level section of a document that can be edited. Raises ConfError."""
    check_editable(document)
    section = document.root.find_child(name)
    if section is None:
        raise make_edit_error(f'Can\'t find "{name}" in {document.file}')
    return section


def check_node_is_new(document: Document, name: str) -> None:
    """Raise ConfError if the document cannot be edited, or already has this node."""
    if find_named_child(require_section(document, "clusternodes"), "clusternode", name) is not None:
        raise make_edit_error(f"node {name} already exists in {document.file}")


def append_node(
    document: Document,
    name: str,
    *,
    links: Sequence[str] = (),
    nodeid: int | None = None,
    votes: int = 1,
    fence: Element | None = None,
) -> Document:
    """Add a node, by default with an ID one above the highest. `links` are its other addresses."""
    check_node_is_new(document, name)
    check_name(name, "node")
    if len(name.encode()) > NODE_NAME_BYTES_MAX:
        raise make_edit_error(f"node name is longer than {NODE_NAME_BYTES_MAX} bytes")
    for link in links:
        check_name(link, "alternative")
    nodeid = nodeid or max(collect_node_ids(document), default=0) + 1
    if nodeid > NODEID_MAX:
        raise make_edit_error(f"nodeid {nodeid} is out of range (1..{NODEID_MAX})")
    if votes > VOTES_MAX:
        raise make_edit_error(f"votes {votes} is out of range (0..{VOTES_MAX})")
    altnames = tuple(Element(name="altname", attributes=(("name", link),)) for link in links)
    element = Element(
        name="clusternode",
        attributes=(("name", name), ("votes", str(votes)), ("nodeid", str(nodeid))),
        children=(*altnames, fence) if fence else altnames,
    )
    added = splice.append_child(document, document.root.get_section("clusternodes"), element)
    return edit_document(document, added, *_adjust_two_node_mode(document, _list_nodes(document), votes))


def remove_node_entry(document: Document, name: str) -> Document:
    """Remove a <clusternode>, and leave the failover domains that name it unchanged."""
    section = require_section(document, "clusternodes")
    node = find_named_child(section, "clusternode", name)
    if node is None:
        raise make_edit_error(f"node {name} does not exist in {document.file}")
    two_node = _remove_two_node_settings(document) if len(_list_nodes(document)) == 2 else ()
    return edit_document(document, splice.remove_child(document, section, node), *two_node)


def delete_node(document: Document, name: str, *, allows_two_node: bool = True) -> Document:
    """Remove a node and its failover domain entries. Two remaining nodes get two_node."""
    document = remove_node_entry(document, name)
    splices = []
    for domain in document.root.find_all("rm", "failoverdomains", "failoverdomain"):
        if (member := find_named_child(domain, "failoverdomainnode", name)) is None:
            continue
        if len(domain.elements("failoverdomainnode")) == 1:
            raise make_edit_error(
                f'{name} is the only node of the failover domain "{domain.get("name")}"; change or remove the domain first'
            )
        splices.append(splice.remove_child(document, domain, member))
    if len(nodes := _list_nodes(document)) == 2 and allows_two_node:
        splices += _adjust_two_node_mode(document, nodes[:1], read_node_votes(nodes[1]) or 0)
    return edit_document(document, *splices)


def _list_nodes(document: Document) -> tuple[Element, ...]:
    return document.root.find_all("clusternodes", "clusternode")


def _adjust_two_node_mode(
    document: Document, others: Sequence[Element], votes: int
) -> Iterator[splice.Splice]:
    """Enable two-node mode with the second node and disable it with the third; keep explicit quorum settings."""
    cman = document.root.find_child("cman")
    said = () if cman is None else cman.attributes
    has_own_rules = (
        not _QUORUM_WORDS.isdisjoint(dict(said)) or document.root.find_child("quorumd") is not None
    )
    if len(others) == 1 and votes == read_node_votes(others[0]) == 1 and not has_own_rules:
        if cman is None:
            yield splice.append_child(document, document.root, Element(name="cman", attributes=PAIR))
        else:
            yield splice.replace_attributes(cman, (*said, *PAIR))
    elif len(others) == 2:
        yield from _remove_two_node_settings(document)


def _remove_two_node_settings(document: Document) -> Iterator[splice.Splice]:
    """Remove the two-node settings from a cluster that no longer has two nodes."""
    cman = document.root.find_child("cman")
    if cman is not None and read_flag(cman.get("two_node") or ""):
        yield splice.replace_attributes(
            cman, tuple(pair for pair in cman.attributes if pair[0] not in dict(PAIR))
        )
