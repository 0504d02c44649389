"""What a plan says of resources that the agents cannot take."""

import pytest
from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.node.control.config_plan import plan_config_update
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ServiceTrees
from standfast.resources.tree import build_trees

TWINS = """<cluster name="c" config_version="2"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes><rm>
<service name="web"><script name="x" file="/etc/init.d/x"/></service>
<service name="mail"><script name="y" file="/etc/init.d/x"/></service></rm></cluster>
"""


def forest_of(cluster: Cluster) -> ServiceTrees:
    return build_trees(cluster.rm, BUILTIN_AGENTS)


def needs(state: ClusterState, new: Cluster) -> tuple[str, ...]:
    plan = plan_config_update(state, TWINS, new, forest_of, nodeid=NodeId(1), on_corosync=False)
    return tuple(need for need in plan.needs if need.startswith("fix line"))


def test_duplicate_resource_is_reported_once() -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    daemon = story.world.machines[NodeId(1)].daemon
    assert daemon is not None
    state = daemon.session.state
    twins = load("f", TWINS.encode()).cluster
    assert state is not None
    assert twins is not None
    new = replace(state.config, config_version=2, rm=twins.rm)
    (told,) = needs(state, new)
    assert told.startswith(
        'fix line 3: "script" with file="/etc/init.d/x" is already in line 2; change one of them'
    )
    assert needs(replace(state, config=new), replace(new, config_version=3)) == ()


def plan_handover(*commands, extra="", second=""):
    """Return the plan for moving the address of service `one` into service `two`."""
    story = ClusterStory()
    for command in (
        "nodes 1 2",
        "service service:one has=10.0.0.1",
        f"service service:two{second}",
        "begin",
        *commands,
    ):
        story.narrator(command)
    state = story.world.machines[NodeId(1)].daemon.session.state
    services = f'<service name="one">{extra}</service><service name="two"><ip address="10.0.0.1"/></service>'
    document = f"{TWINS.splitlines()[0]}{services}</rm></cluster>"
    new = replace(state.config, config_version=2, rm=load("f", document.encode()).cluster.rm)
    return plan_config_update(state, document, new, forest_of, nodeid=NodeId(1), on_corosync=False)


def test_plan_names_the_stops_that_a_start_waits_for():
    steps = [(step.service, step.waits_for) for step in plan_handover().services]
    assert steps == [("service:one", ()), ("service:two", ("service:one",))]


def test_plan_promises_no_handover_from_a_service_that_cannot_change():
    for plan in (
        plan_handover("ask -Z service:one by=1"),
        plan_handover(extra='<ocf.site.absent name="x"/>'),
    ):
        assert plan.services == ()
        assert any(need.startswith("service:two cannot start, change or fail over") for need in plan.needs)


def test_plan_lists_both_stops_when_services_exchange_resources():
    plan = plan_handover(extra='<ip address="10.0.0.2"/>', second=" has=10.0.0.2")
    assert {step.service: (step.stops[:1], step.starts[-1:]) for step in plan.services} == {
        "service:one": (("ip:10.0.0.1",), ("ip:10.0.0.2",)),
        "service:two": (("ip:10.0.0.2",), ("ip:10.0.0.1",)),
    }


def plan_change(before, after):
    """Return the steps from one content of <rm> to another, while the services `one` and `two` run."""
    story = ClusterStory()
    for command in ("nodes 1 2", "service service:one", "service service:two", "begin"):
        story.narrator(command)
    state = story.world.machines[NodeId(1)].daemon.session.state
    old, new = (
        replace(
            state.config,
            rm=load(
                "f", f'{TWINS.splitlines()[0]}{rm}<service name="two"/></rm></cluster>'.encode()
            ).cluster.rm,
        )
        for rm in (before, after)
    )
    new = replace(new, config_version=2)
    return plan_config_update(
        replace(state, config=old), "", new, forest_of, nodeid=NodeId(1), on_corosync=False
    ).services


@pytest.mark.parametrize(
    ("inside", "policy"),
    [
        (" {}>", 'max_restarts="3" restart_expire_time="600"'),
        (" {}>", 'depend="service:two" depend_mode="soft"'),
        (" {}>", 'depend="service:two"'),
        ('><ip address="10.0.0.1" {}/>', 'monitor_link="0" sleeptime="1"'),
        ('><fs name="f" device="/d" mountpoint="/m" {}/>', 'force_unmount="1" self_fence="1" force_fsck="1"'),
        ('><process name="p" command="/a" {}/>', 'stop_signal="INT" startup_wait="3"'),
    ],
)
def test_policy_change_interrupts_nothing(inside, policy):
    before, after = (f'<service name="one"{inside.format(text)}</service>' for text in ("", policy))
    assert [(step.what, step.outage_ms) for step in plan_change(before, after)] == [("tell", 0)]


def test_plan_names_no_node_for_a_service_that_cannot_start_or_its_dependents():
    one = '<service name="one"/>'
    added = (
        '<service name="db"><ocf.site.absent name="x"/></service><service name="web" depend="service:db"/>'
    )
    (step,) = plan_change(one, one + added)
    assert (step.service, step.what, step.after) == ("service:db", "start", "")
    assert 'no agent for "ocf.site.absent"' in step.because


def test_removal_of_a_scheduled_job_is_no_outage():
    before = '<service name="one"><cron name="j" schedule="@daily" command="/j" path="/p"/></service>'
    (step,) = plan_change(before, '<service name="one"/>')
    assert (step.stops, step.outage_ms) == (("cron:j",), 0)


@pytest.mark.parametrize(("host", "losses"), [("10.0.0.1", 1), ("10.0.0.2", 0), ("", 0), ("192.0.2.1", 0)])
def test_endpoint_that_keeps_the_old_address_is_a_predicted_loss(host, losses):
    story = ClusterStory()
    for command in ("nodes 1 2", "service service:one has=10.0.0.1", "begin"):
        story.narrator(command)
    state = story.world.machines[NodeId(1)].daemon.session.state
    service = f'<service name="one"><ip address="10.0.0.2"/><endpoint name="page" tcp="{host}:80"/></service>'
    document = f"{TWINS.splitlines()[0]}{service}</rm></cluster>"
    new = replace(state.config, config_version=2, rm=load("f", document.encode()).cluster.rm)
    plan = plan_config_update(state, document, new, forest_of, nodeid=NodeId(1), on_corosync=False)
    expected = "one would count as down, because its endpoint page still checks 10.0.0.1"
    assert [loss.text for loss in plan.losses] == [expected] * losses
