"""What is said before a configuration is proposed: who is interrupted, what stands in its way, what a person has to do."""

from functools import reduce

from msgspec.structs import replace

from standfast.cluster.forecast.config_plan import build_config_plan
from standfast.cluster.forecast.request_forecast import RequestForecast, forecast_request
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_configs import updated
from standfast.conf.model import Cluster, ResourceElement, ResourceManager, Service
from standfast.ids import NodeId, ServiceName
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode
from standfast.resources.tree import build_trees
from standfast.services.state.record import ServiceState
from standfast.wire.control.config_plan import Plan, ServicePlan

ONE = NodeId(1)


def known_after(*commands: str) -> ClusterState:
    """What node 1 knows after a story of three nodes."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", *commands):
        story.narrator(command)
    daemon = story.world.machines[ONE].daemon
    assert daemon is not None
    assert daemon.session.state is not None
    return daemon.session.state


def trees(cluster: Cluster) -> dict[ServiceName, ResourceNode]:
    forest = build_trees(cluster.rm, BUILTIN_AGENTS)
    return {tree.service: tree.root for tree in forest.trees if tree.root is not None}


def forecast_of(state: ClusterState, new: Cluster) -> RequestForecast:
    request = ConfigRequest(id="plan", asked_by=ONE, document="", cluster=new)
    return forecast_request(state, request, trees(state.config), trees(new))


def planned(state: ClusterState, options: str) -> Plan:
    """The plan of an update, in the words of a story."""
    new = updated(state.config, dict(pair.split("=") for pair in f"version=2 {options}".split()))
    return build_config_plan(state, forecast_of(state, new), version=2)


def short(plan: Plan) -> list[tuple[str, str, str, str]]:
    return [(s.service, s.what, s.before, s.after) for s in plan.services]


def test_services_that_go_and_come_are_named_and_the_others_are_not_interrupted() -> None:
    state = known_after("service web", "service old", "begin")
    plan = planned(state, "add=new drop=old")
    assert short(plan) == [("old", "stop", "node1", ""), ("new", "start", "", "node1")]
    assert (plan.untouched, plan.refusals) == (("web",), ())
    assert (plan.services[0].renamed_to, plan.needs) == ("new", ())  # both have the same resources


def test_guest_migrates_or_runs_on_where_a_service_would_be_stopped() -> None:
    state = known_after("service vm:guest1", "service vm:guest2", "begin")
    assert short(planned(state, "drop=vm:guest1")) == [("vm:guest1", "release", "node1", "")]
    plan = planned(state, "without=2 add=vm:new")
    assert short(plan) == [("vm:guest2", "migrate", "node2", "node3"), ("vm:new", "start", "", "node1")]
    assert (plan.services[0].outage_ms, plan.needs) == (0, ())


def test_guest_that_is_added_while_a_node_is_offline_needs_a_force() -> None:
    state = known_after("service vm:guest1", "begin", "leave 3")
    assert [loss.text for loss in planned(state, "add=vm:new").losses] == [
        "vm:new may run twice, because libvirt can start it when node3 boots with the old configuration"
    ]
    assert planned(state, "add=web").losses == ()
    assert planned(known_after("begin"), "add=vm:new").losses == ()


def test_unit_that_is_added_while_a_node_is_offline_needs_a_force() -> None:
    def list_losses(state: ClusterState, old: str, new: str) -> list[str]:
        before, after = (
            _with_web(state.config, version, nfslock="0", recovery=recovery, files=(file,))
            for version, recovery, file in ((1, "restart", old), (2, "relocate", new))
        )
        state = replace(state, config=before)
        return [loss.text for loss in build_config_plan(state, forecast_of(state, after), version=2).losses]

    story, unit = ("service service:web", "begin"), "/etc/init.d/apache2"
    reduced = known_after(*story, "leave 3")
    assert list_losses(reduced, "/a", unit) == [
        "service:web may run twice, because systemd can start it when node3 boots with the old configuration"
    ]
    assert list_losses(reduced, unit, unit) == []
    assert list_losses(reduced, "/a", "/b") == []
    assert list_losses(known_after(*story), "/a", unit) == []


def test_service_that_cannot_start_without_another_one_is_reported_to_stay_stopped() -> None:
    story = ("service db", "service web depend=db depend_mode=soft", "begin", "ask -d db by=1")
    plan = planned(known_after(*story), "without=2")
    assert short(plan) == [("web", "stop", "node2", "")]
    assert plan.services[0].because == "db is not started"


def test_many_new_services_are_reported_in_one_sentence() -> None:
    state = known_after("service web", "begin")
    new = reduce(lambda conf, name: updated(conf, {"version": "2", "add": name}), "abcdefg", state.config)
    (need,) = build_config_plan(state, forecast_of(state, new), version=2).needs
    assert need.startswith("make sure that nobody uses a, b, c, d, e and 2 more yet")


def test_node_that_is_new_has_to_be_prepared_by_a_person() -> None:
    plan = planned(known_after("service web", "begin"), "with=4")
    assert plan.needs == (
        "copy the new cluster.conf and the key to node4, then start it there: standfast node start",
    )


def test_service_that_is_on_its_way_makes_a_plan_uncertain() -> None:
    state = known_after("service web", "agents by hand", "begin")
    plan = planned(state, "add=new")
    assert (
        plan.needs[0]
        == "web is already being started, stopped or changed; the plan assumes that this succeeds"
    )


def test_deleting_a_service_in_transition_is_an_interruption() -> None:
    state = known_after("service web", "agents by hand", "begin")
    assert short(planned(state, "drop=web")) == [("web", "stop", "node1", "")]


def test_daemon_that_is_away_keeps_a_configuration_from_being_taken() -> None:
    plan = planned(known_after("service web", "begin", "daemon 3 dies"), "add=new")
    assert (plan.services, plan.refusals) == ((), ("a member is not responding; see: standfast status",))


def test_configuration_of_another_cluster_would_not_be_taken() -> None:
    plan = planned(known_after("begin"), "name=other")
    assert plan.refusals == ('cluster name "other" differs from running cluster "story"',)


def test_plan_is_another_when_a_service_has_moved() -> None:
    before = known_after("service web", "begin")
    after = known_after("service web", "begin", "ask -r web by=1 on=3")
    assert forecast_of(before, replace(before.config, config_version=2)).id != (
        forecast_of(after, replace(after.config, config_version=2)).id
    )


def _with_web(
    cluster: Cluster, version: int, *, nfslock: str, recovery: str, files: tuple[str, ...]
) -> Cluster:
    attributes = (("name", "web"), ("nfslock", nfslock), ("recovery", recovery))
    scripts = tuple(
        ResourceElement(type="script", attributes=(("name", f"s{k}"), ("file", file)))
        for k, file in enumerate(files)
    )
    element = ResourceElement(type="service", attributes=attributes, children=scripts)
    service = Service(name=ServiceName("service:web"), element=element)
    return replace(cluster, config_version=version, rm=ResourceManager(services=(service,)))


def _web_plan(*, nfslock: str = "0", recovery: str = "restart", files: tuple[str, ...], **took: int) -> Plan:
    """The plan for a service web with one script /a that runs on node 2."""
    state = known_after("service service:web", "begin")
    config = _with_web(state.config, 1, nfslock="0", recovery="restart", files=("/a",))
    records = tuple(
        replace(r, state=ServiceState.STARTED, owner=NodeId(2), may_run_on=(NodeId(2),), **took)
        for r in state.services
    )
    state = replace(state, config=config, services=records)
    new = _with_web(config, 2, nfslock=nfslock, recovery=recovery, files=files)
    return build_config_plan(state, forecast_of(state, new), version=2)


def test_change_of_one_resource_interrupts_for_less_than_a_restart() -> None:
    (web,) = _web_plan(files=("/b", "/c"), start_ms=200, stop_ms=100).services
    assert web == ServicePlan(
        service="service:web",
        what="change",
        before="node2",
        after="node2",
        because="its resource definitions have changed",
        stops=("script:s0",),
        starts=("script:s0", "script:s1"),
        outage_ms=300,
        is_bound=True,
    )


def test_change_of_the_service_itself_restarts_it_for_an_unknown_time() -> None:
    (web,) = _web_plan(files=("/a",), nfslock="1").services
    assert (web.what, web.stops, web.outage_ms, web.is_bound) == ("restart", (), None, False)


def test_added_resource_and_another_policy_interrupt_nothing() -> None:
    (added,) = _web_plan(files=("/a", "/b")).services
    assert (added.what, added.starts, added.outage_ms) == ("change", ("script:s1",), 0)
    plan = _web_plan(files=("/a",), recovery="relocate")
    assert (plan.services, plan.untouched) == ((), ("service:web",))
