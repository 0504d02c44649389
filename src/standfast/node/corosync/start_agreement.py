"""Reconciles a starting node's node list and addresses with those of the running nodes. This module does no I/O.

A running corosync never accepts a new address for a known node. A node whose address has changed, or whose /etc/hosts
differs from the others', could therefore never join.
Source: exec/totemconfig.c of corosync 3.1.7 to 3.1.10, check_things_have_not_changed.
"""

from collections.abc import Iterable, Mapping

from standfast.conf.corosync.corosync_nodes import parse_node_addresses
from standfast.conf.model import Cluster, ClusterNode
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.node.corosync import node_list_sharing


def choose_startup_conf(
    cluster: Cluster, me: ClusterNode, own: str, answers: node_list_sharing.NodeListReplies
) -> tuple[str, str]:
    """Return the corosync.conf to start with and a note on its origin. `own` is generated from the local cluster.conf.

    Raises RefusedError if this node was removed from the cluster or cannot join the others.
    """
    if cluster.two_node and answers.other_key:  # each node would have quorum on its own
        raise RefusedError(
            f"{min(answers.other_key)} uses a different key, so this node cannot join it; copy its key file "
            "to this node, or if the files are already identical, activate the key there: corosync-cfgtool "
            "-R",
            code="key-unusable",
        )
    found = answers.newest
    if found is None:
        return own, "no node sent a list"
    node_list_sharing.check_node_is_listed(found, me.nodeid, me.name)
    check_addresses_match(cluster, me.nodeid, parse_node_addresses(own), answers.peer_confs)
    if found.version <= cluster.config_version:
        return own, "the local list is current"
    return node_list_sharing.adopt_peer_conf(found, own), f"using version {found.version} from {found.sender}"


def check_addresses_match(
    cluster: Cluster,
    me: NodeId,
    own: Mapping[NodeId, tuple[str, ...]],
    peer_confs: Iterable[node_list_sharing.PeerCorosyncConf],
) -> None:
    """Raise RefusedError if the running nodes use other addresses than this node has resolved (`own`, link 0 first)."""
    names = {node.nodeid: node.name for node in cluster.nodes}
    for peer_conf in peer_confs:
        theirs = parse_node_addresses(peer_conf.text)
        # Additional links may differ between configuration versions, but link 0 may not.
        links = None if peer_conf.version == cluster.config_version else 1
        differing = [
            (nodeid, mine, other)
            for nodeid, addresses in own.items()
            if nodeid == me or nodeid in peer_conf.ring
            for mine, other in zip(addresses[:links], theirs.get(nodeid, ()), strict=False)
            if mine != other
        ]
        others = [
            f"{names[nodeid]} is {mine} here and {other} there"
            for nodeid, mine, other in differing
            if nodeid != me
        ]
        if others:
            raise RefusedError(
                "the running nodes use addresses that differ from those resolved here: "
                f"{'; '.join(others)}; fix /etc/hosts on this node",
                code="addresses-differ",
            )
        for _, mine, other in differing[:1]:
            raise RefusedError(describe_address_change(names[me], mine, other), code="addresses-differ")


def describe_address_change(name: str, now: str, before: str) -> str:
    """Return the error message for a node whose address has changed."""
    return (
        f"{name} has the address {now}, but the running nodes still use {before}: corosync cannot change "
        f"the address of a known node. Restore the old address of {name}, or stop all nodes and start them "
        f"again, or remove and re-add the node: on a running node, run standfast node remove {name}, "
        f"then standfast node add {name}"
    )
