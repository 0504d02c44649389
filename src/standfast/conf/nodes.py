"""The cluster's name and version, its nodes, and their votes: the rules about <cluster>, <clusternodes> and <cman>."""

import ipaddress
import re
from collections.abc import Iterator

from standfast.conf.checks.findings import Finding, SourcePosition, error, fatal, warning
from standfast.conf.checks.grammar_checks import report_empty_attribute, report_invalid_integer
from standfast.conf.messaging_build import find_voting_device, list_node_elements
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.values import read_flag, read_integer

NAME_BYTES_MAX = 15  # of a cluster; the wire field of RHCS holds 16 with its end
NODE_NAME_BYTES_MAX = 255
NODES_MAX = 128
NODEID_MAX = 65535  # knet's limit
NODEID_USUAL_MAX = 4096  # cman_tool's limit
VOTES_MAX = 255
ALTNAMES_MAX = 7
CONFIG_VERSION_MAX = 2_147_483_647

_DIGITS = re.compile(r"[0-9]{1,10}")


def read_config_version(text: str) -> int | None:
    """Return the version, None unless the text is decimal digits for a number that fits."""
    digits = text.strip(BLANKS)
    if not _DIGITS.fullmatch(digits):
        return None
    return int(digits) if int(digits) <= CONFIG_VERSION_MAX else None


def check_cluster_name_and_version(root: Element) -> Iterator[Finding]:
    """Yield what is wrong with the name and the version."""
    yield from check_cluster_name(root.get("name"), root.locate_attribute("name"))
    text = root.get("config_version")
    if text is None or not text.strip(BLANKS):
        yield fatal(root.spot, "I09", "cluster has no config_version")
        return
    version = read_config_version(text)
    if version is None:
        yield fatal(
            root.locate_attribute("config_version"),
            "I10",
            f'config_version "{text}" is not a positive integer',
        )
    elif version == 0:
        yield error(
            root.locate_attribute("config_version"),
            "I11",
            f'config_version "{text}" is not a positive integer',
        )


def check_cluster_name(name: str | None, spot: SourcePosition) -> Iterator[Finding]:
    """Yield what is wrong with a cluster's name."""
    if name is None:
        yield fatal(spot, "I06", "cluster has no name")
    elif not name:
        yield fatal(spot, "I07", "cluster name is empty")
    elif len(name.encode()) > NAME_BYTES_MAX:
        yield fatal(spot, "I08", f'cluster name "{name}" is longer than {NAME_BYTES_MAX} bytes')
    elif re.search(r"[\s/]", name):
        yield fatal(spot, "I08", f'cluster name "{name}" contains whitespace or "/"')


def check_nodes(root: Element) -> Iterator[Finding]:
    """Yield what is wrong with the nodes, one by one and together."""
    section = root.find_child("clusternodes")
    if section is None:
        yield error(root.spot, "I13", "no clusternodes")
        return
    nodes = section.elements("clusternode")
    if not nodes:
        yield error(section.spot, "I14", "no clusternode defined")
    if len(nodes) > NODES_MAX:
        yield warning(section.spot, "I14", f"{len(nodes)} nodes exceed the limit of {NODES_MAX}")
    for node in nodes:
        yield from _check_node(node)
    yield from _check_duplicate_nodes(nodes)
    counts = {len(node.elements("altname")) for node in nodes}
    if len(counts) > 1 or max(counts, default=0) > ALTNAMES_MAX:
        yield error(section.spot, "I44", f"every node needs the same number of altnames (0..{ALTNAMES_MAX})")


def check_cman(root: Element) -> Iterator[Finding]:
    """Yield what is wrong with <cman>, and with the votes as a whole."""
    cman = root.find_child("cman")
    if cman is None:
        return
    if read_flag(cman.get("two_node") or "0"):
        yield from _check_two_node(root, cman)
    else:
        yield from _check_expected_votes(root, cman)
    yield from _check_integer_range(cman, "cluster_id", 1, "I29")
    yield from _check_integer_range(cman, "port", 2, "I34")
    for group in cman.elements("multicast", "altmulticast"):
        yield from _check_multicast_address(group)
        yield from _check_integer_range(group, "port", 2, "I34")


def read_node_votes(node: Element) -> int | None:
    """Return a clusternode's votes, 1 where it gives none, None where they are unreadable."""
    text = node.get("votes") or ""
    return read_integer(text) if text.strip(BLANKS) else 1


def _check_node(node: Element) -> Iterator[Finding]:
    name = node.get("name") or ""
    if not name:
        yield error(node.spot, "I16", "clusternode without name")
    elif len(name.encode()) > NODE_NAME_BYTES_MAX:
        yield error(
            node.spot, "I16", f'clusternode name "{name[:20]}..." is longer than {NODE_NAME_BYTES_MAX} bytes'
        )
    yield from _check_nodeid(node, name or "without name")
    votes = read_node_votes(node)
    text = node.get("votes")
    if text is not None and not text.strip(BLANKS):
        yield report_empty_attribute(node, "votes")
    elif votes is None or not 0 <= votes <= VOTES_MAX:
        yield error(
            node.locate_attribute("votes"), "I22", f'node {name}: votes "{text}" must be 0..{VOTES_MAX}'
        )
    for altname in node.elements("altname"):
        if not altname.get("name"):
            yield error(altname.spot, "I43", f"node {name}: altname without name")


def _check_nodeid(node: Element, name: str) -> Iterator[Finding]:
    text = node.get("nodeid")
    if text is None or not text.strip(BLANKS):
        yield error(node.spot, "I17", f"no node id for {name}; add a nodeid attribute")
        return
    nodeid = read_integer(text)
    if nodeid is None or nodeid < 1:
        yield error(
            node.locate_attribute("nodeid"), "I18", f'node {name}: nodeid "{text}" is not a positive integer'
        )
    elif nodeid > NODEID_MAX:
        yield error(node.locate_attribute("nodeid"), "I19", f"node {name}: nodeid {nodeid} is out of range")
    elif nodeid > NODEID_USUAL_MAX:
        yield warning(
            node.locate_attribute("nodeid"),
            "I19",
            f"node {name}: nodeid {nodeid} is out of range (1..{NODEID_USUAL_MAX}) for cman",
        )


def _check_duplicate_nodes(nodes: tuple[Element, ...]) -> Iterator[Finding]:
    names: set[str] = set()
    ids: dict[int, str] = {}
    for node in nodes:
        name = node.get("name") or ""
        nodeid = read_integer(node.get("nodeid") or "")
        if name and name.lower() in names:
            yield error(node.locate_attribute("name"), "I21", f"node {name} defined twice")
        elif nodeid is not None and nodeid > 0 and nodeid in ids:
            yield error(
                node.locate_attribute("nodeid"), "I20", f"nodeid {nodeid} used by {ids[nodeid]} and {name}"
            )
        names.add(name.lower())
        if nodeid is not None:
            ids.setdefault(nodeid, name)


def _check_two_node(root: Element, cman: Element) -> Iterator[Finding]:
    nodes = list_node_elements(root)
    if len(nodes) != 2:
        yield error(
            cman.locate_attribute("two_node"),
            "I23",
            f"two_node needs exactly 2 nodes, found {len(nodes)}; stop the cluster and remove two_node",
        )
    if any(read_node_votes(node) != 1 for node in nodes):
        yield error(cman.locate_attribute("two_node"), "I24", "two_node needs 1 vote per node")
    if find_voting_device(root) is not None:
        yield error(cman.locate_attribute("two_node"), "I26", "two_node and quorumd are mutually exclusive")
    elif root.find_child("quorumd") is not None:
        yield warning(
            cman.locate_attribute("two_node"),
            "I26",
            "two_node applies and the quorum disk is ignored: in a network partition, the node that fences "
            "first continues",
        )
    expected = cman.get("expected_votes")
    if expected is not None and expected.strip(BLANKS) and read_integer(expected) != 1:
        yield warning(
            cman.locate_attribute("expected_votes"),
            "I25",
            f"two_node: expected_votes {expected} ignored, 1 used",
        )


def _check_expected_votes(root: Element, cman: Element) -> Iterator[Finding]:
    text = cman.get("expected_votes")
    if text is None:
        return
    if not text.strip(BLANKS):
        yield report_empty_attribute(cman, "expected_votes")
        return
    expected = read_integer(text)
    if expected is None or expected < 0:
        yield error(
            cman.locate_attribute("expected_votes"),
            "I27",
            f'expected_votes "{text}" is not a positive integer',
        )
        return
    if root.find_child("quorumd") is not None:
        return  # it is not used; conf/corosync/votequorum.py and conf/quorumdisk.py say what is
    nodes = list_node_elements(root)
    configured = sum(read_node_votes(node) or 0 for node in nodes)
    if 0 < expected < configured // 2 + 1:
        yield warning(
            cman.locate_attribute("expected_votes"),
            "I28",
            f"expected_votes {expected} allows two quorate halves ({configured} votes configured)",
        )
    elif nodes and expected // 2 + 1 > configured:
        # The message omits the nodes' votes, so that adding a node does not look like a new error.
        yield error(
            cman.locate_attribute("expected_votes"),
            "I28",
            f"expected_votes {expected} is never quorate: quorum requires {expected // 2 + 1} votes, more "
            "than all nodes have",
        )


def _check_integer_range(element: Element, name: str, least: int, code: str) -> Iterator[Finding]:
    value = element.get(name)
    if value is None:
        return
    if not value.strip(BLANKS):
        yield report_empty_attribute(element, name)
        return
    number = read_integer(value)
    if number is None:
        yield report_invalid_integer(element, name, value)
    elif not least <= number <= 65535:
        owner = "" if element.name == "cman" else f"{element.name} "
        yield error(element.locate_attribute(name), code, f"{owner}{name} {number} out of range")


def _check_multicast_address(group: Element) -> Iterator[Finding]:
    address = (group.get("addr") or "").strip(BLANKS)
    if not address:
        yield error(group.spot, "I30", f"{group.name} without addr")
    elif not is_multicast(address):
        yield error(group.locate_attribute("addr"), "I31", f"{address} is not a multicast address")


def is_multicast(address: str) -> bool:
    """Whether the text is an IPv4 or IPv6 multicast address."""
    try:
        return ipaddress.ip_address(address).is_multicast
    except ValueError:
        return False
