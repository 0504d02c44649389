"""Who is heard and who is not, as a sentence with what to do."""

from standfast.node.corosync.knet_links import describe_reachability
from standfast.wire.health import WarningFields


def test_nothing_is_reported_if_all_nodes_are_reachable() -> None:
    assert describe_reachability(["vapp2", "vapp3"], []) is None


def test_isolated_node_checks_its_own_network() -> None:
    assert describe_reachability([], ["vapp2", "vapp3"]) == WarningFields(
        "it reaches no other node (vapp2, vapp3)", "start them, or fix this node's network"
    )


def test_broken_link_between_two_nodes_is_named() -> None:
    warning = describe_reachability(["vapp3"], ["vapp2"])
    assert warning.problem == "it reaches vapp3 but not vapp2"
    assert "fix the link to it" in warning.remedy
