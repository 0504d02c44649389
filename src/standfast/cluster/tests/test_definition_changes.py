"""The scheduler, the plan and the node agree on what a change of each <clone> and service attribute does."""

import pytest
from msgspec.structs import replace

from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.conf.syntax.grammar import SHAPES
from standfast.resources.agent import Action
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.delta import compare_trees, interrupts_service
from standfast.resources.tree import build_trees
from standfast.services.state.definition_changes import compare_definitions
from standfast.services.state.restart_needed import POLICY_ATTRIBUTES
from standfast.services.work.tasks import ChangeService, StartService, StopService

COPY = "copy:db@node1"
COPIES = [f"copy:db@node{n}" for n in (1, 2, 3)]
SCRIPT = BUILTIN_AGENTS["script"]
AGENTS = BUILTIN_AGENTS | {
    "ocf.test.server": replace(
        SCRIPT,
        type="ocf.test.server",
        actions=(*SCRIPT.actions, *(Action(name=one) for one in ("promote", "demote", "replicate"))),
    )
}
OTHERS = '<failoverdomains><failoverdomain name="d"/></failoverdomains><service name="base"/>'
REPLICATED = 'primaries="1" replication="degrade"'
# For each attribute: the settings that it needs, and a value other than the default.
CLONE_VALUES = {
    "copies": ("", "2"),
    "primaries": ("", "1"),
    "notify": ("", "1"),
    "ordered": ("", "1"),
    "replication": ('primaries="1"', "strict"),
    "sync_standbys": (REPLICATED, "2"),
    "max_lag": (REPLICATED, "1M"),
    "nosync": (REPLICATED, "node3"),
    "noread": (REPLICATED, "node3"),
    "upstream": (f'{REPLICATED} upstream_identity="7"', "far"),
    "upstream_port": (f'{REPLICATED} upstream_identity="7"', "5433"),
    "upstream_identity": (f'{REPLICATED} upstream_port="5433"', "7"),
}
SERVICE_VALUES = {
    "domain": "d",
    "autostart": "0",
    "recovery": "relocate",
    "on_fail": "block",
    "depend": "base",
    "depend_mode": "soft",
}


def write_clone(clone="", service=""):
    resource = '<ocf.test.server name="r" file="/r"/>'
    if "upstream" in clone:
        resource = '<postgresql-replica name="r" directory="/r" password="a-password-for-this-test"/>'
    return f'{OTHERS}<clone {clone}><service name="db" {service}>{resource}</service></clone>'


def load_clone(clone="", service="", version=1):
    loaded = load_config(write_clone(clone, service), EMPTY_NODES, version)
    assert loaded.cluster is not None, loaded.lines
    return loaded.cluster


def build_root(config):
    return build_trees(config.rm, AGENTS).trees[-1].root


@pytest.mark.parametrize("is_added", [True, False])
@pytest.mark.parametrize("name", SHAPES["rm/clone"].attributes)
def test_clone_setting_reaches_every_copy_and_only_the_first_primary_restarts_them(name, is_added):
    base, value = CLONE_VALUES[name]
    old, new = (load_clone(base), load_clone(f'{base} {name}="{value}"'))[:: 1 if is_added else -1]
    changes = compare_definitions(old, new)
    restarts = (name, is_added) == ("primaries", True)
    assert changes.redefined.issuperset(COPIES)
    assert changes.may_interrupt(COPY) == restarts
    assert bool(compare_trees(build_root(old), build_root(new)).stop) == restarts


@pytest.mark.parametrize("is_added", [True, False])
@pytest.mark.parametrize("attribute", SERVICE_ATTRIBUTES, ids=lambda one: one.name)
def test_service_attribute_restarts_a_copy_only_as_declared(attribute, is_added):
    setting = f'{attribute.name}="{SERVICE_VALUES.get(attribute.name, "1")}"'
    old, new = (load_clone(), load_clone(service=setting))[:: 1 if is_added else -1]
    changes = compare_definitions(old, new)
    assert (COPY in changes.redefined) == (attribute.name not in {*POLICY_ATTRIBUTES, "description"})
    assert changes.may_interrupt(COPY) == (not attribute.reconfig)
    assert bool(compare_trees(build_root(old), build_root(new)).stop) == (not attribute.reconfig)


def start_clone(settings, *others):
    cluster = ConstrainedCluster(write_clone(settings), *others)
    for node in (1, 2, 3):
        cluster.write(node, "master-r", str(10 - node))
    cluster.world.agents.tasks.clear()
    return cluster


def list_tasks(cluster):
    kinds = {StartService: "start", StopService: "stop", ChangeService: "change"}
    return [f"{kinds[type(t)]} {t.service}" for _, t in cluster.world.agents.tasks if type(t) in kinds]


@pytest.mark.parametrize(("notify", "steps"), [("0", ["change"]), ("1", ["stop", "start"])])
def test_first_primary_is_promoted_after_a_planned_restart_of_each_copy(notify, steps):
    cluster, settings = start_clone(""), f'primaries="1" notify="{notify}"'
    old, new = cluster.state.config, load_clone(settings, version=2)
    trees = (dict.fromkeys(COPIES, build_root(one)) for one in (old, new))
    plan = forecast_request(
        cluster.state, ConfigRequest(id="p", asked_by=1, document="", cluster=new), *trees
    )
    cluster.update(write_clone(settings))
    assert list_tasks(cluster) == [*(f"{s} {copy}" for copy in COPIES for s in steps), "start primary:db"]
    assert [f"{one.action} {one.service}" for one in plan.actions] == list_tasks(cluster)
    assert all(one.stops for one in plan.actions if one.action == "change")


def test_last_primary_is_demoted_before_its_copy_changes():
    cluster = start_clone('primaries="1"')
    cluster.tell("agents by hand")
    cluster.update(write_clone())
    assert list_tasks(cluster) == ["stop primary:db"]
    cluster.tell("ended 1 primary:db ok", *(f"ended {n} copy:db@node{n} ok" for n in (1, 2, 3)))
    assert list_tasks(cluster)[1:] == [f"change {copy}" for copy in COPIES]


def test_clone_setting_does_not_resume_a_paused_change():
    cluster = start_clone("")
    cluster.tell(f"start_fails {COPY} 1")
    cluster.update(write_clone(service='nfslock="1"'))
    cluster.tell(f"ask -d {COPY} by=1")
    cluster.world.agents.tasks.clear()
    cluster.update(write_clone('ordered="1"', 'nfslock="1"'))
    assert list_tasks(cluster) == []


JOB = '<cron name="j" schedule="@daily" command="/j" path="/p">{}</cron>'
SERVER = '<mysql name="m" {}/>'


@pytest.mark.parametrize(
    ("before", "after", "interrupts"),
    [
        (JOB.format(""), JOB.format("").replace("daily", "hourly"), False),
        (JOB.format(""), "", False),
        ('<endpoint name="e" tcp="10.0.0.1:80"/>', "", False),
        ('<hook ref="shared"/>', "", False),
        (SERVER.format(""), SERVER.format('config_file="/etc/my.cnf"'), False),
        (SERVER.format('mistyped="1"'), SERVER.format(""), False),
        ('<ip address="10.0.0.1"/>', '<ip address="10.0.0.1" family="inet"/>', False),
        (SERVER.format(""), SERVER.format('config_file="/other"'), True),
        (JOB.format(SERVER.format("")), JOB.format(SERVER.format("")).replace("daily", "hourly"), True),
    ],
)
def test_dependents_restart_only_if_a_resource_that_serves_clients_stops(before, after, interrupts):
    rm = """<resources><hook name="shared"/></resources>
    <service name="web"><after service="db"/></service><service name="db">{}</service>"""
    cluster = ConstrainedCluster(rm.format(before))
    old = cluster.state.config
    cluster.update(rm.format(after))
    new = cluster.state.config
    assert ("stop service:web" in list_tasks(cluster)) == interrupts
    assert interrupts_service(build_root(old), compare_trees(build_root(old), build_root(new))) == interrupts


def test_new_targets_of_a_pointer_interrupt_nothing():
    rm = '<service name="db"><pointer name="p" targets="node1={}"/></service>'
    old, new = (ConstrainedCluster(rm.format(target)).state.config for target in (1, 2))
    assert not compare_definitions(old, new).may_interrupt("service:db")
