"""A node that looks names up otherwise than those that run is told which, and what to do."""

import pytest

from standfast.conf.corosync.corosync_conf import render_corosync_conf
from standfast.conf.corosync.corosync_nodes import parse_node_addresses, replace_node_addresses
from standfast.conf.model import Cluster, ClusterNode
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.node.corosync.node_list_sharing import NodeListReplies, PeerCorosyncConf
from standfast.node.corosync.start_agreement import choose_startup_conf

NODES = tuple(ClusterNode(name=f"vapp{n}", nodeid=NodeId(n)) for n in (1, 2, 3))
THREE = Cluster(name="c", config_version=4, nodes=NODES)


def conf(*last: int) -> str:
    """A corosync.conf in which the nodes have these addresses in 10.0.0.0/24."""
    addresses = {node.nodeid: (f"10.0.0.{number}",) for node, number in zip(NODES, last, strict=True)}
    return render_corosync_conf(THREE, addresses, keyfile="/k")


def told(text: str, *ring: int) -> NodeListReplies:
    return NodeListReplies(peer_confs=(PeerCorosyncConf(sender="vapp1", version=4, text=text, ring=ring),))


def test_with_the_same_addresses_a_node_starts_with_its_own_file() -> None:
    assert choose_startup_conf(THREE, NODES[2], conf(1, 2, 3), told(conf(1, 2, 3), 1, 2)) == (
        conf(1, 2, 3),
        "the local list is current",
    )


def test_a_node_with_another_address_is_told_how_it_comes_back() -> None:
    with pytest.raises(
        RefusedError, match=r"vapp3 has the address 10.0.0.13.* still use 10.0.0.3: .* node remove vapp3"
    ):
        choose_startup_conf(THREE, NODES[2], conf(1, 2, 13), told(conf(1, 2, 3), 1, 2))


def test_exchanged_addresses_are_named_with_the_file_to_repair() -> None:
    with pytest.raises(RefusedError) as refusal:
        choose_startup_conf(THREE, NODES[1], conf(3, 2, 1), told(conf(1, 2, 3), 1, 3))
    assert "vapp1 is 10.0.0.3 here and 10.0.0.1 there; vapp3 is 10.0.0.1 here and 10.0.0.3 there" in str(
        refusal.value
    )
    assert "fix /etc/hosts on this node" in str(refusal.value)


def test_changed_address_of_a_stopped_node_does_not_prevent_a_start() -> None:
    own = conf(1, 2, 13)
    assert choose_startup_conf(THREE, NODES[1], own, told(conf(1, 2, 3), 1))[0] == own


def test_answer_has_the_addresses_that_corosync_uses() -> None:
    """The file is written anew when a name has another address; a corosync that runs does not take it."""
    said = replace_node_addresses(conf(1, 2, 13), {3: {0: "10.0.0.3"}, 9: {0: "10.0.0.9"}})
    assert parse_node_addresses(said) == parse_node_addresses(conf(1, 2, 3))
