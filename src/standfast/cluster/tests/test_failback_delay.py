"""`failback_delay`, on the complete state machine of each node."""

import pytest

from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, ConstrainedCluster, load_config

DOMAIN = """<failoverdomains><failoverdomain name="d" ordered="1"><failoverdomainnode name="node3" priority="1"/>
<failoverdomainnode name="node2" priority="2"/></failoverdomain></failoverdomains>"""
WEB = '<service name="web" domain="d" failback_delay="1m"/>'
FOLLOWER = '<service name="app"><colocate service="web"/></service>'
PREFERRING = '<service name="web" failback_delay="1m"><prefer attribute="site" equals="a"/></service>'
NODES = ("", "", '<attribute name="site" value="a"/>')


def reboot_preferred_node(*services):
    cluster = ConstrainedCluster(DOMAIN, *services, nodes=NODES)
    assert cluster.world.machines[3].truth
    cluster.tell("time 100000", "dies 3", "time 100000", "boots 3")
    return cluster


@pytest.mark.parametrize("services", [WEB, WEB + FOLLOWER, PREFERRING, f'<clone copies="1">{WEB}</clone>'])
def test_service_returns_when_the_delay_has_passed(services):
    cluster = reboot_preferred_node(services)
    cluster.tell("time 59000")
    assert not cluster.world.machines[3].truth
    cluster.tell("time 2000")
    assert cluster.world.machines[3].truth


def test_only_that_service_waits_and_the_reason_is_given():
    cluster = reboot_preferred_node(WEB, '<service name="db" domain="d"/>')
    assert cluster.placed == {"web": 2, "db": 3}
    assert "a member for 60 s (failback_delay)" in " ".join(cluster.explain_nodes("service:web"))


@pytest.mark.parametrize(
    ("events", "node"),
    [
        (("dies 3", "boots 3"), 2),
        (("daemon 3 dies", "daemon 3 starts"), 3),
        (("check service:web failed",), 3),
        (("ask -r service:web by=1 on=1",), 1),
    ],
)
def test_events_during_the_delay(events, node):
    cluster = reboot_preferred_node(WEB)
    cluster.tell("time 40000", *events, "time 40000")
    assert cluster.placed == {"web": node}


@pytest.mark.parametrize("event", ["dies 2", "drain 2 by=1", "ask -r service:web by=1 on=3"])
def test_delay_holds_up_no_other_move(event):
    cluster = reboot_preferred_node(WEB)
    cluster.tell(event)
    assert cluster.placed == {"web": 3}


def test_return_after_a_reboot_in_standby_waits():
    cluster = ConstrainedCluster('<service name="web" failback_delay="60"/>')
    cluster.tell("ask -r service:web by=1 on=3", "drain 3 by=1", "dies 3", "boots 3", "undrain 3 by=1")
    assert cluster.placed != {"web": 3}
    cluster.tell("time 61000")
    assert cluster.placed == {"web": 3}


def test_removing_the_delay_ends_the_wait():
    cluster = reboot_preferred_node(WEB)
    cluster.update(DOMAIN, '<service name="web" domain="d"/>', nodes=NODES)
    assert cluster.placed == {"web": 3}


def test_delay_must_be_a_duration():
    loaded = load_config('<service name="web" failback_delay="soon"/>', EMPTY_NODES)
    assert loaded.cluster is None
    assert 'failback_delay: "soon" is not a number of seconds' in "".join(loaded.lines)


@pytest.mark.parametrize("order", ["123", "321"])
def test_delay_continues_over_a_restart_of_all_daemons(order):
    cluster = reboot_preferred_node(WEB)
    cluster.tell("time 40000", "slowly", *(f"daemon {node} dies" for node in order))
    cluster.world.slowly = False
    cluster.tell(*(f"daemon {node} starts" for node in order), "time 18000")
    assert cluster.placed == {"web": 2}
    cluster.tell("time 4000")
    assert cluster.placed == {"web": 3}


@pytest.mark.parametrize("service", [WEB, PREFERRING])
def test_dependent_restarts_in_place_during_the_delay(service):
    dependent = service.replace('name="web"', 'name="web" depend="service:db"')
    cluster = reboot_preferred_node(dependent, '<service name="db"/>')
    node = cluster.placed["web"]
    assert f"node {node} starts service:web" in cluster.tell("check service:db failed")
    assert cluster.placed["web"] == node != 3
    cluster.tell("time 61000")
    assert cluster.placed["web"] == 3


def test_service_does_not_start_on_a_last_node_that_has_joined_even_later():
    cluster = reboot_preferred_node(WEB.replace("/>", ' depend="service:db"/>'), '<service name="db"/>')
    cluster.tell("ask -d service:db by=1", "time 30000", "dies 2", "boots 2", "ask -e service:db by=1")
    assert cluster.placed["web"] == 3
