"""Checks whether a node or its link is a single point of failure.

Source: votequorum(5); exec/votequorum.c of corosync 3.1 (the quorum does not fall when a node is lost).
"""

from collections.abc import Iterator, Sequence

from standfast.conf.checks.findings import Finding, warning
from standfast.conf.messaging_build import (
    find_voting_device,
    is_flag_set,
    list_node_elements,
    read_number_attribute,
)
from standfast.conf.nodes import read_node_votes
from standfast.conf.syntax.document import Element
from standfast.conf.syntax.values import read_flag


def check_quorum_after_node_failure(root: Element) -> Iterator[Finding]:
    """Warn if the failure of a single node costs the cluster its quorum."""
    nodes = list_node_elements(root)
    needed = _find_quorum_critical_nodes(root)
    if not needed:
        return
    cman = root.find_child("cman")
    if len(nodes) > 2:
        remedy = "give every node one vote, and omit expected_votes"
    elif cman is not None and is_flag_set(cman, "auto_tie_breaker"):
        remedy = 'replace auto_tie_breaker with two_node="1" expected_votes="1" in <cman>'
    else:
        remedy = 'write <cman two_node="1" expected_votes="1"/>'
    if len(nodes) == len(needed) == 2:
        what = "two nodes without two_node: when one fails, the other has no quorum"
    else:
        names = " or ".join(node.get("name") or "" for node in needed)
        what = f"when {names} fails, the other nodes have no quorum"
    where = cman if cman is not None else root.find_child("clusternodes")
    assert where is not None, "there are nodes"
    yield warning(where.spot, "I120", f"{what}, and every service stops; {remedy}")


def check_link_monitoring(root: Element, of_rm: Sequence[Element]) -> Iterator[Finding]:
    """Warn if a node without a link may win a two-node fence race because no virtual IP monitors that link."""
    addresses = [element for element in of_rm if element.name == "ip"]
    cman = root.find_child("cman")
    if cman is None or not read_flag(cman.get("two_node") or "") or not addresses:
        return
    if all(
        read_flag(address.get("monitor_link") or "1") is False
        for address in addresses
        if not address.get("ref")
    ):
        yield warning(
            addresses[0].locate_attribute("monitor_link"),
            "I135",
            'every ip has monitor_link="0": in a network partition, the node whose link is down may fence '
            "the other; omit monitor_link on addresses that clients use",
        )


def _find_quorum_critical_nodes(root: Element) -> tuple[Element, ...]:
    """Return the nodes without which the others, all together, are not quorate."""
    nodes = list_node_elements(root)
    cman = root.get_section("cman")
    votes = [read_node_votes(node) or 0 for node in nodes]
    expected = (
        0 if root.find_child("quorumd") is not None else read_number_attribute(cman, "expected_votes") or 0
    )
    quorum = max(expected, sum(votes)) // 2 + 1
    decided_otherwise = read_flag(cman.get("two_node") or "") or find_voting_device(root) is not None
    if len(nodes) < 2 or decided_otherwise or sum(votes) < quorum:
        return ()
    lowest = min(read_number_attribute(node, "nodeid") or 0 for node in nodes)

    def go_on_without(node: Element, own: int) -> bool:
        rest = sum(votes) - own
        half = (
            2 * rest == sum(votes)
            and is_flag_set(cman, "auto_tie_breaker")
            and read_number_attribute(node, "nodeid") != lowest
        )
        return rest >= quorum or half

    return tuple(node for node, own in zip(nodes, votes, strict=True) if not go_on_without(node, own))
