"""A service that prefers a health check: it leaves a node that fails, and keeps running if all of them do."""

import pytest

from standfast.cluster.participant_events import LinksAndMountsChecked
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster

CHECKS = (
    '<healthchecks><healthcheck attribute="proxy" script="true"/>'
    '<healthcheck attribute="uplink" ping="a b"/></healthchecks>'
)
TRACKED = '<prefer attribute="proxy" min="1"/>'
BY_PRIORITY = '<prefer attribute="priority" rank="highest"/>'
PRIORITIES = [f'<attribute name="priority" value="{value}"/>' for value in (102, 101, 100)]
RECIPES = {
    "node list": ('domain="nodes"', TRACKED),
    "priority attribute": ("", TRACKED + BY_PRIORITY),
    "priority attribute first": ("", BY_PRIORITY + TRACKED),
}

for_each_recipe = pytest.mark.parametrize("recipe", RECIPES.values(), ids=RECIPES)


def start_cluster(recipe=RECIPES["node list"], options="", domain_options="", order=(1, 2, 3)):
    """Return a cluster in which all checks pass, and vip prefers the nodes in this order."""
    members = "".join(f'<failoverdomainnode name="node{n}" priority="{order.index(n) + 1}"/>' for n in order)
    domain = f'<failoverdomain name="nodes" ordered="1" {domain_options}>{members}</failoverdomain>'
    service = f'<service name="vip" {recipe[0]} {options}>{recipe[1]}</service>'
    cluster = ConstrainedCluster(
        f"<failoverdomains>{domain}</failoverdomains>", CHECKS, service, nodes=PRIORITIES
    )
    for node in (1, 2, 3):
        cluster.write(node, "proxy", "1")
        cluster.write(node, "uplink", "2")
    assert cluster.placed == {"vip": order[0]}
    return cluster


def get_generation(cluster):
    return cluster.state.service("service:vip").generation


@for_each_recipe
def test_service_leaves_a_failing_node_and_returns_when_it_passes(recipe):
    cluster = start_cluster(recipe)
    cluster.write(1, "proxy", "0")
    assert cluster.placed == {"vip": 2}
    assert cluster.explain_nodes("service:vip")[0] == "health check proxy fails there"
    cluster.write(1, "proxy", "1")
    assert cluster.placed == {"vip": 1}


@for_each_recipe
def test_failed_check_outranks_a_manual_move(recipe):
    cluster = start_cluster(recipe)
    cluster.tell("ask -r service:vip by=1 on=3")
    cluster.write(2, "proxy", "0")
    assert cluster.placed == {"vip": 3}
    cluster.write(3, "proxy", "0")
    assert cluster.placed == {"vip": 1}


@for_each_recipe
def test_failed_check_outranks_a_failback_delay(recipe):
    cluster = start_cluster(recipe, 'failback_delay="300"')
    cluster.write(1, "proxy", "0")
    assert cluster.placed == {"vip": 2}
    cluster.write(1, "proxy", "1")
    assert cluster.placed == {"vip": 2}
    cluster.write(2, "proxy", "0")
    assert cluster.placed == {"vip": 1}


def test_failed_check_outranks_nofailback():
    cluster = start_cluster(domain_options='nofailback="1"')
    cluster.write(1, "proxy", "0")
    cluster.write(1, "proxy", "1")
    assert cluster.placed == {"vip": 2}


@for_each_recipe
def test_service_is_not_interrupted_when_the_last_node_fails(recipe):
    cluster = start_cluster(recipe)
    cluster.write(3, "proxy", "0")
    cluster.write(1, "proxy", "0")
    generation = get_generation(cluster)
    cluster.write(2, "proxy", "0")
    cluster.tell("dies 3", "time 30000", "boots 3")
    assert (cluster.placed, get_generation(cluster)) == ({"vip": 2}, generation)
    assert cluster.explain_nodes("service:vip") == [
        "health check proxy fails there",
        "a health check has no result there yet",
    ]
    cluster.write(3, "proxy", "1")
    assert cluster.placed == {"vip": 3}


def test_failover_skips_a_preferred_node_that_fails():
    cluster = start_cluster()
    cluster.write(1, "proxy", "0")
    cluster.tell("dies 2", "time 30000")
    assert cluster.placed == {"vip": 3}


def test_failback_waits_for_the_first_result_of_a_returning_node():
    cluster = start_cluster(order=(2, 1, 3))
    cluster.tell("dies 2", "time 30000", "boots 2")
    assert cluster.placed == {"vip": 1}
    cluster.write(2, "proxy", "1")
    assert cluster.placed == {"vip": 2}


@pytest.mark.parametrize("target", [" on=2", ""])
def test_manual_move_to_a_failing_node_is_refused(target):
    cluster = start_cluster()
    cluster.write(2, "proxy", "0")
    cluster.write(3, "proxy", "0")
    generation = get_generation(cluster)
    answer = cluster.tell(f"ask -r service:vip by=1{target}")
    assert "it cannot run on node2: health check proxy fails there" in answer
    assert get_generation(cluster) == generation


def test_manual_move_is_accepted_while_all_nodes_fail():
    cluster = start_cluster()
    for node in (3, 2, 1):
        cluster.write(node, "proxy", "0")
    cluster.tell("ask -r service:vip by=1 on=2")
    assert cluster.placed == {"vip": 2}


@for_each_recipe
def test_start_that_keeps_failing_is_tried_again_only_for_the_next_failure_of_the_check(recipe):
    cluster = start_cluster(recipe)
    cluster.write(3, "proxy", "0")
    cluster.tell("start_fails service:vip 2")
    cluster.write(1, "proxy", "0")
    generation = get_generation(cluster)
    cluster.tell("time 600000")
    assert (cluster.placed, get_generation(cluster)) == ({"vip": 1}, generation)
    assert "standfast service cleanup" in cluster.explain_nodes("service:vip")[0]
    cluster.write(1, "proxy", "1")
    cluster.tell("works service:vip")
    cluster.write(1, "proxy", "0")
    assert cluster.placed == {"vip": 2}


@for_each_recipe
def test_failed_failover_is_repeated_once_for_each_link_change_of_its_target(recipe):
    def change_links(node, seen):
        cluster.world.feed(cluster.world.machines[node], LinksAndMountsChecked(seen=seen))
        cluster.world.settle()

    cluster = start_cluster(recipe)
    cluster.write(3, "proxy", "0")
    cluster.tell("start_fails service:vip 2")
    cluster.write(1, "proxy", "0")
    change_links(2, "down")
    generation = get_generation(cluster)
    cluster.tell("works service:vip", "time 600000")
    change_links(3, "up")
    assert (cluster.placed, get_generation(cluster)) == ({"vip": 1}, generation)
    change_links(2, "up")
    assert cluster.placed == {"vip": 2}


@for_each_recipe
def test_service_that_keeps_failing_on_the_only_passing_node_returns_there_once(recipe):
    cluster = start_cluster(recipe, 'recovery="relocate"')
    cluster.write(2, "proxy", "0")
    cluster.write(3, "proxy", "0")
    cluster.tell("check service:vip failed")
    assert cluster.placed == {"vip": 1}
    cluster.tell("check service:vip failed", "time 600000")
    assert cluster.placed == {"vip": 2}


@pytest.mark.parametrize("kind", ["require", "prefer"])
@pytest.mark.parametrize("order", [(1, 2, 3), (2, 3, 1)])
def test_new_check_that_passes_does_not_undo_a_manual_move(kind, order):
    cluster = ConstrainedCluster(f'<service name="vip">{BY_PRIORITY}</service>', nodes=PRIORITIES)
    cluster.tell("ask -r service:vip by=1 on=2")
    rules = BY_PRIORITY + TRACKED.replace("prefer", kind)
    cluster.update(CHECKS, f'<service name="vip">{rules}</service>', nodes=PRIORITIES)
    for node in order:
        cluster.write(node, "proxy", "1")
    assert cluster.placed == {"vip": 2}


def test_frozen_service_stays_on_a_failing_node():
    cluster = start_cluster()
    cluster.tell("ask -Z service:vip by=1")
    cluster.write(1, "proxy", "0")
    assert cluster.explain_nodes("service:vip")[0] == (
        "it passes a health check that fails on node1, but the service is frozen"
    )
    cluster.tell("ask -U service:vip by=1")
    assert cluster.placed == {"vip": 2}


def test_first_check_outweighs_the_second():
    cluster = start_cluster(('domain="nodes"', TRACKED + '<prefer attribute="uplink" min="1"/>'))
    cluster.write(3, "proxy", "0")
    cluster.write(2, "uplink", "0")
    cluster.write(1, "proxy", "0")
    assert cluster.placed == {"vip": 2}


def test_ping_check_that_is_ranked_fails_only_without_any_answer():
    cluster = start_cluster(('domain="nodes"', '<prefer attribute="uplink" rank="highest"/>'))
    cluster.write(1, "uplink", "1")
    assert cluster.placed == {"vip": 1}
    cluster.write(1, "uplink", "0")
    assert cluster.placed == {"vip": 2}
