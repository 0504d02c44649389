"""How status, alerts, metrics, forecasts and the console present clones, in a cluster of real state machines."""

import pytest
from lxml import html
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.cli.config.completion_names import extract_names
from standfast.cli.config.plan import render_plan
from standfast.cli.services.status import render_clones_and_attributes, render_warnings_and_notes
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.failure_forecast import forecast_node_failure
from standfast.cluster.forecast.placement_forecast import forecast_placement
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.test_clones import Scene, make_clone, make_config, make_service
from standfast.conf.tests.conf_texts import EXAMPLES, loaded
from standfast.console.pages.tests.example_clusters import NOW_MS, WELL
from standfast.console.pages.tests.visitor import Visitor
from standfast.monitoring.daemon_poll import PollResult
from standfast.monitoring.metrics import render_node_metrics
from standfast.monitoring.snmp_objects import build_mib_objects
from standfast.node.control.config_plan import plan_config_update
from standfast.node.control.tests.test_config_plan import forest_of
from standfast.wire.attributes import NodeAttribute
from standfast.wire.health import Severity
from standfast.wire.management.ricci import Daemon

CLONE = make_clone(2, 'primaries="1" notify="0"')
FOLLOWERS = make_service(name="app", script="app", rules='<after service="vip"/>') + make_service(
    name="vip",
    script="vip",
    rules='<colocate service="web" role="primary"/><after service="web" role="primary"/>',
)
SAMPLE = EXAMPLES / "policy/shop.xml"
SNMP_STATUS_CODE = (1, 3, 6, 1, 4, 1, 2312, 8, 2, 2, 0)


def get_status(scene):
    return build_cluster_status(scene.world.machines[1].daemon, scene.state.wall_s, addresses={}, clients=0)


def list_problems(scene):
    found = assess_status(get_status(scene)).problems
    return {one.text.split()[0]: one.severity for one in found if one.place.page == "services"}


def test_a_spare_is_not_a_problem():
    scene = Scene(CLONE)
    status = get_status(scene)
    assert [(row.role, row.idle) for row in status.services if row.is_copy] == [
        ("primary", False),
        ("secondary", False),
        ("copy", True),
    ]
    text = render_clones_and_attributes(status)
    assert "service:web  2 of 2 copies running (node1, node2); primary on node1" in text
    assert "node3  master-web=1" in text
    assert "copy:" not in render_warnings_and_notes(status)
    assert list_problems(scene) == {}
    poll = PollResult(daemon=Daemon.RUNNING, status=status)
    assert build_mib_objects(poll)[SNMP_STATUS_CODE] == 1
    metrics = render_node_metrics(poll, None, 0).replace('cluster="story",', "").splitlines()
    assert {
        line for line in metrics if line.startswith(("standfast_service_started", "standfast_clone_c"))
    } == {
        'standfast_service_started{service="service:web"} 1',
        'standfast_service_started{service="primary:web"} 1',
        'standfast_clone_copies{service="service:web"} 2',
        'standfast_clone_copies_wanted{service="service:web"} 2',
    }


@pytest.mark.parametrize(
    ("rule", "name", "severity"),
    [
        ('<require attribute="x" defined="1"/>', "service:web", Severity.DOWN),
        ('<require attribute="x" defined="1" for="primary"/>', "primary:web", Severity.DOWN),
        ('<colocate service="one"/>', "service:web", Severity.DANGER),
    ],
)
def test_only_a_clone_without_copy_or_primary_is_critical(rule, name, severity):
    clone = make_clone(2, 'primaries="1" notify="0"', rules=rule)
    problems = list_problems(Scene(clone + make_service(name="one", script="one")))
    assert problems.pop(name) is severity
    assert Severity.DOWN not in problems.values()


def test_forecast_names_the_spare_and_follows_the_start_order():
    (failure,) = forecast_node_failure(Scene(CLONE + FOLLOWERS).state, 1, missed_ms=1000).failures
    copy, primary, vip, app = failure.fates
    assert (copy.is_redundant, copy.because) == (True, "other copies run on node2, node3 (new)")
    assert [one.service for one in (primary, vip, app)] == ["primary:web", "service:vip", "service:app"]
    assert primary.target == vip.target is not None


def render_update(old, new):
    plan = plan_config_update(
        Scene(old).state, "", make_config(new, 3, 2), forest_of, nodeid=1, on_corosync=False
    )
    return "\n".join(render_plan("new.conf", plan))


def test_plan_shows_promotions_and_order():
    text = render_update("", CLONE + FOLLOWERS)
    assert "primary:web: promoted on node1" in text
    assert "starts after service:vip" in text
    assert render_update(make_clone(2), make_clone(2, script="b")).count("one copy at a time") == 2


def test_plan_for_a_promotable_clone_warns_that_a_failed_stop_fences():
    old = '<clone primaries="1"><service name="web"><script name="a" file="/a" kill="0"/></service></clone>'
    text = render_update(old, old.replace('"a"', '"b"'))
    assert text.count("one copy at a time") == text.count("the node is fenced") == 3, text


def test_capacity_in_use_is_shown(tmp_path):
    scene = Scene("")
    config = make_config(make_service(), 3, 2)
    service = replace(config.rm.services[0], demand=(("memory", 4 << 30),))
    nodes = tuple(replace(node, capacity=(("memory", 32 << 30),)) for node in config.nodes)
    config = replace(config, nodes=nodes, rm=replace(config.rm, services=(service,)))
    request = ConfigRequest(id="u", asked_by=1, document="version 2", cluster=config)
    scene.world.open_requests[request.id] = 1
    scene.world.feed(scene.world.machines[1], RequestSubmitted(request))
    scene.run("settle")
    status = get_status(scene)
    assert "node1  memory 4G of 32G\n node2  memory 0 of 32G" in render_clones_and_attributes(status)
    metrics = render_node_metrics(PollResult(daemon=Daemon.RUNNING, status=status), None, 0)
    assert 'capacity_used{cluster="story",node="node1",name="memory"} 4294967296' in metrics
    picture = replace(WELL, status=status, nodes=(replace(WELL.nodes[0], name="node1"),))
    assert (
        "memory 4G of 32G" in Visitor(tmp_path, (picture,), NOW_MS).get(f"/clusters/{WELL.id}/nodes/node1")[1]
    )


def test_offline_placement_uses_given_and_assumed_attributes():
    config = loaded(SAMPLE.read_text()).cluster
    down = [NodeAttribute(node, "uplink", "0") for node in ("n1", "n3")]
    found = forecast_placement(config, (1, 2, 3), {}, attributes=down)
    targets = {one.service: one.target for one in found.placements}
    assert [targets[name] for name in ("primary:db", "service:vip", "service:reports")] == [2, 2, 3]
    assert sum(targets[f"copy:web@n{n}"] is not None for n in (1, 2, 3)) == 2


def test_completion_offers_instances():
    names = extract_names(SAMPLE.read_bytes(), "services")
    assert {"db", "primary:db", "copy:web@n3"} <= set(names)
    assert "primary:web" not in names


def test_console_groups_instances_and_offers_only_secondaries_for_a_switchover(tmp_path):
    status = get_status(Scene(CLONE))
    visitor = Visitor(tmp_path, (replace(WELL, status=status, services=status.services),), NOW_MS)
    page = html.fromstring(visitor.get(f"/clusters/{WELL.id}/services")[1])
    assert page.xpath("//tr/@data-key") == ["service:web"]
    for name in ("service:web", "primary:web", "copy:web@node3"):
        page = html.fromstring(visitor.get(f"/clusters/{WELL.id}/services/{name}")[1])
        assert page.xpath("//tr/@data-key") == ["node1", "node2", "node3"]
        assert page.xpath("//tr[@class='tone-off']/th/p/text()") == ["Spare"]
        assert page.xpath("//tr[.//a = 'Make primary']/@data-key") == ["node2"]
    dialog = html.fromstring(visitor.get(f"/clusters/{WELL.id}/do/move?name=service:web")[1])
    assert dialog.xpath("//option[not(@value)]/text()") == ["node2"]
