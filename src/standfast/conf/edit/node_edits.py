"""Creates a cluster's first configuration, and adds and removes nodes. An invalid edit raises ConfError."""

from collections.abc import Sequence

from standfast.conf.document import Document, Element
from standfast.conf.edit import ccs_tool_edits, splice
from standfast.conf.edit.amend import set_config_version
from standfast.conf.edit.ccs_tool_edits import AddNodeOptions, Draft, find_named_child, make_edit_error
from standfast.conf.nodes import read_node_votes
from standfast.conf.parse import parse
from standfast.conf.values import read_integer

_FILE = "cluster.conf"


def render_initial_conf(name: str, nodes: Sequence[str]) -> str:
    """Return version 1 of a cluster.conf with these nodes."""
    text = ccs_tool_edits.render_new_cluster(name)
    for node in nodes:
        text = append_node(_parse_draft(text).document, node)
    return set_config_version(_parse_draft(text), 1)


def find_node(document: Document, name: str) -> Element | None:
    """Return the <clusternode> with this name, ignoring case."""
    return find_named_child(document.root.get_section("clusternodes"), "clusternode", name)


def append_node(document: Document, name: str, *, links: Sequence[str] = ()) -> str:
    """Return the next version with a new node, whose ID is one above the highest. `links` are its other addresses."""
    ids = [read_integer(one.get("nodeid") or "") or 0 for one in _list_nodes(document)]
    options = AddNodeOptions(name=name, nodeid=max(ids, default=0) + 1)
    text = ccs_tool_edits.add_node(Draft(_FILE, document), options)
    for link in links:
        draft, altname = _parse_draft(text), Element(name="altname", attributes=(("name", link),))
        text = draft.apply(splice.append_child(draft.document, _list_nodes(draft.document)[-1], altname))
    return text


def delete_node(document: Document, name: str, *, allows_two_node: bool = True) -> str:
    """Return the next version without a node and its failover domain entries. Two remaining nodes get two_node."""
    draft = _parse_draft(ccs_tool_edits.remove_node(Draft(_FILE, document), name))
    splices = []
    for domain in draft.root.find_all("rm", "failoverdomains", "failoverdomain"):
        if (member := find_named_child(domain, "failoverdomainnode", name)) is None:
            continue
        if len(domain.elements("failoverdomainnode")) == 1:
            raise make_edit_error(
                f'{name} is the only node of the failover domain "{domain.get("name")}"; change or remove the domain first'
            )
        splices.append(splice.remove_child(draft.document, domain, member))
    if len(nodes := _list_nodes(draft.document)) == 2 and allows_two_node:
        splices += ccs_tool_edits.adjust_two_node_mode(draft, nodes[:1], read_node_votes(nodes[1]) or 0)
    return draft.apply(*splices)


def _list_nodes(document: Document) -> tuple[Element, ...]:
    return document.root.find_all("clusternodes", "clusternode")


def _parse_draft(text: str) -> Draft:
    return Draft(_FILE, parse(_FILE, text.encode()))
