"""The default times in which a hung server is noticed, and the settings that override them."""

import pytest

from standfast.conf.load import load
from standfast.resources import checks
from standfast.resources.agent_call import AgentOperation, get_action_timeout_s
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode
from standfast.resources.tree import build_trees


def build_resource(element: str) -> ResourceNode:
    nodes = '<clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
    text = f'<cluster name="c" config_version="1">{nodes}<rm><service name="s">{element}</service></rm></cluster>'
    (tree,) = build_trees(load("cluster.conf", text.encode()).cluster.rm, BUILTIN_AGENTS).trees
    assert tree.root is not None
    return tree.root.children[0]


@pytest.mark.parametrize(
    ("element", "interval_s", "timeout_s"),
    [
        *((f'<{kind} name="a"/>', 10, 20) for kind in ("nginx", "apache", "mariadb", "redis", "samba")),
        ('<podman name="a" image="i"/>', 10, 20),
        ('<nginx name="a"><action name="status" depth="10" interval="5m"/></nginx>', 300, 20),
        ('<nginx name="a"><action name="status" timeout="5m"/></nginx>', 10, 300),
        ('<nginx name="a"><action name="status" interval="0" timeout="0"/></nginx>', 0, 120),
        ('<fs name="a" device="/dev/a" mountpoint="/a"/>', 30, 120),
    ],
)
def test_interval_and_timeout_of_the_deep_monitor(element: str, interval_s: int, timeout_s: int) -> None:
    node = build_resource(element)
    (action,) = (action for action in node.actions if action.depth == 10)
    assert (action.interval_s, get_action_timeout_s(node, AgentOperation.STATUS, 10)) == (
        interval_s,
        timeout_s,
    )


def test_outage_is_dated_from_the_last_deep_monitor_although_the_shallow_one_never_runs() -> None:
    node = build_resource('<nginx name="a"/>')
    schedule, _ = checks.begin_check_round(checks.create_check_schedule(node, 0, round_ms=10_000), 600_000)
    assert checks.compute_ms_since_last_check(schedule, {node.key}, 610_000, 650_000) == 50_000
