"""Bans, on the complete state machine of each node."""

import pytest

from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.story_world import state_of
from standfast.cluster.tests.test_roles import Database
from standfast.conf.syntax.attribute_syntax import describe_invalid_attribute
from standfast.wire.bans import Ban, build_ban_write, list_bans
from standfast.wire.control.protocol import PlanAttributes


def change_ban(world, service, node, *, is_cleared=False):
    """Set or clear a ban, check that its plan comes true, and return the owner of each running instance."""

    def find_owners():
        return {one.name: f"node{one.owner}" for one in state_of(world.machines[1]).services if one.owner}

    write = build_ban_write(Ban(service, node), is_cleared=is_cleared)
    plan = forecast_moves(state_of(world.machines[1]), PlanAttributes((write,)))
    expected = find_owners() | {move.service: move.target for move in plan.moves}
    world.feed(world.machines[1], AttributeSubmitted(write))
    world.settle()
    assert find_owners() == {name: owner for name, owner in expected.items() if owner}
    return find_owners()


@pytest.mark.parametrize("follower", ["", '<service name="ip"><colocate service="web"/></service>'])
def test_service_leaves_banned_nodes_and_starts_when_one_is_cleared(follower):
    cluster = ConstrainedCluster('<service name="web"/>', follower)
    assert set(change_ban(cluster.world, "service:web", "node1").values()) == {"node2"}
    assert cluster.explain_nodes("service:web")[0] == "service:web is banned from the node"
    change_ban(cluster.world, "service:web", "node3")
    assert change_ban(cluster.world, "service:web", "node2") == {}
    assert "banned from the node (node1, node2, node3)" in cluster.explain("service:web")
    assert set(change_ban(cluster.world, "service:web", "node3", is_cleared=True).values()) == {"node3"}


def test_ban_of_role_keeps_the_copy_and_ban_of_clone_stops_it():
    world = Database(30, 20, 10).world
    owners = change_ban(world, "primary:db", "node1")
    assert (owners["primary:db"], owners["service:vip"], owners["copy:db@node1"]) == (
        "node2",
        "node2",
        "node1",
    )
    owners = change_ban(world, "service:db", "node2")
    assert (owners["primary:db"], owners.get("copy:db@node2")) == ("node3", None)
    assert "copy:db@node2" in change_ban(world, "service:db", "node2", is_cleared=True)


@pytest.mark.parametrize("name", ["service:my web", "vm:a+00020b", "service:größe'<&>"])
def test_any_service_name_can_be_banned(name):
    write = build_ban_write(Ban(name, "node1", 5))
    assert not describe_invalid_attribute(write.name, write.value)
    assert list_bans([write]) == [Ban(name, "node1", 5)]
