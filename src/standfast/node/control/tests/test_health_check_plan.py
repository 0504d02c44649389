"""A plan predicts the effects of a change from the trial results of its health checks."""

import pytest

from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.ids import NodeId
from standfast.node.control.config_plan import plan_config_update
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.tree import build_trees
from standfast.wire.control.check_trial import CheckResult


def define(script, kind):
    check = script and f'<healthchecks><healthcheck attribute="up" script="{script}"/></healthchecks>'
    rule = kind and f'<{kind} attribute="up" min="1"/>'
    return f'{check}<service name="vip">{rule}</service>'


def start_cluster(script, kind, value="1"):
    cluster = ConstrainedCluster(define(script, kind))
    for node in (1, 2, 3) if script else ():
        cluster.write(node, "up", value)
    return cluster


def plan(cluster, rm, values=()):
    checks = tuple(
        CheckResult(attribute="up", node=f"node{n}", value=value) for n, value in enumerate(values, 1)
    )
    return plan_config_update(
        cluster.state,
        "",
        load_config(rm, EMPTY_NODES, 2).cluster,
        lambda config: build_trees(config.rm, BUILTIN_AGENTS),
        nodeid=NodeId(1),
        on_corosync=False,
        checks=checks,
    )


def list_steps(found):
    return [(step.what, step.after) for step in found.services]


@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.parametrize(
    ("kind", "values", "steps"),
    [
        ("require", (1, 0, 0), []),
        ("require", (None, None, None), []),
        ("require", (0, 0, 1), [("relocate", "node3")]),
        ("require", (0, 0, 0), [("stop", "")]),
        ("prefer", (0, 0, 1), [("relocate", "node3")]),
        ("prefer", (0, 0, 0), []),
    ],
)
def test_plan_follows_the_results_of_a_new_or_changed_check(is_new, kind, values, steps):
    cluster = start_cluster("", "") if is_new else start_cluster("old", kind)
    assert list_steps(plan(cluster, define("new", kind), values)) == steps


def test_changed_check_does_not_count_under_the_old_constraints():
    assert list_steps(plan(start_cluster("old", "require"), define("new", "prefer"), (0, 0, 0))) == []


def test_corrected_check_starts_its_service():
    cluster = start_cluster("old", "require", "0")
    assert list_steps(plan(cluster, define("new", "require"), (0, 1, 0))) == [("start", "node2")]


def test_removal_of_a_check_stops_a_service_that_still_requires_it():
    assert list_steps(plan(start_cluster("old", "require"), define("", "require"))) == [("stop", "")]


def test_plan_groups_the_nodes_by_result():
    found = plan(start_cluster("", ""), define("new", ""), (1, None, 1))
    assert found.describe_checks() == ["up passes on node1, node3", "up has no result on node2"]
