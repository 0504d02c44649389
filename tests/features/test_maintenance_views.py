"""How metrics, alerts and the console present maintenance mode, in a cluster of real state machines."""

import pytest
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_maintenance import run_request
from standfast.console.pages.tests.example_clusters import NOW_MS, WELL
from standfast.console.pages.tests.visitor import Visitor
from standfast.monitoring.daemon_poll import PollResult
from standfast.monitoring.metrics import render_node_metrics
from standfast.wire.management.ricci import Daemon


@pytest.mark.parametrize("is_on", [True, False])
def test_mode_is_shown_until_it_ends(tmp_path, is_on):
    cluster = ConstrainedCluster('<service name="web"/>')
    state, node = run_request(cluster.state, "on"), cluster.world.machines[1].daemon
    state = state if is_on else run_request(state, "off")
    node = replace(node, session=replace(node.session, state=state))
    status = build_cluster_status(node, state.wall_s, addresses={}, clients=0)

    metrics = render_node_metrics(PollResult(daemon=Daemon.RUNNING, status=status), None, 0)
    assert f'standfast_cluster_maintenance{{cluster="story"}} {is_on:d}' in metrics.splitlines()
    problems = tuple(assess_status(status).problems)
    assert sum("standfast cluster maintenance off" in one.text for one in problems) == is_on
    picture = replace(WELL, status=status, services=status.services, problems=problems)
    visitor = Visitor(tmp_path, (picture,), NOW_MS)
    for page in ("", "/services", "/services/service:web"):
        code, text = visitor.get(f"/clusters/{WELL.id}{page}")[:2]
        assert (code, "services are not monitored or recovered" in text) == (200, is_on), page
