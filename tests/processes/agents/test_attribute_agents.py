"""Services that follow health checks and the real ping and ethmonitor agents; Pacemaker commands on a clone."""

import re

import pytest
from tests.manual.pages import read_example
from tests.processes.agents.ocf_cluster import MARKS, open_ocf_cluster
from tests.support.daemon_calls import status_at

pytestmark = MARKS

COMMANDS = "/run/standfast/pacemaker"
HAPROXY = """global
  maxconn 50
frontend web
  mode http
  timeout client 60s
  bind :80
  monitor-uri /health
  http-request return content-type text/plain lf-string %H
"""
MONITOR = '<action name="status" depth="*" interval="1"/>'
LINK_MONITORS = f"""
<healthchecks>
  <healthcheck attribute="reached" ping="core" interval="1" damping="1"/>
  <healthcheck attribute="carrier" link="eth0" interval="1" damping="1"/>
</healthchecks>
<clone copies="all"><service name="ping">
  <ocf.pacemaker.ping name="pingd" host_list="core" dampen="1s" attempts="1" timeout="2">{MONITOR}</ocf.pacemaker.ping>
</service></clone>
<clone copies="all"><service name="ethmonitor">
  <ocf.heartbeat.ethmonitor name="link" interface="eth0" link_status_only="true" repeat_count="1">
    {MONITOR}
  </ocf.heartbeat.ethmonitor>
</service></clone>
"""
ATTRIBUTES = ("reached", "carrier", "pingd", "link")


def find_owner(cluster, name):
    started = (one for one in cluster.list_services() if one.state == "started")
    return next((one.owner for one in started if one.name == f"service:{name}"), None)


def wait_for_values(cluster, names, **expected):
    """Wait until placement uses exactly these values, by node, for each of the named attributes."""
    wanted = {(node, name, value, None) for node, value in expected.items() for name in names}

    def has_values():
        status = status_at(cluster.lab.place.control_socket(min(expected)))
        return status and wanted == {(a.node, a.name, a.value, a.damped_value) for a in status.attributes}

    cluster.wait_for(has_values, f"{names} to be {expected}")


def test_documented_virtual_ip_follows_a_healthy_haproxy():
    services = re.search(r"<rm>(.*?)</rm>", read_example("haproxy-services"), re.DOTALL)[1]
    with open_ocf_cluster(services, 2) as cluster:

        def wait_for_answer(node):
            fetch = "curl --noproxy '*' -sm 5 http://10.1.4.150/"
            cluster.wait_for(lambda: cluster.try_run("core", fetch) == node, f"HAProxy on {node}")

        (cluster.directory / "haproxy.cfg").write_text(HAPROXY)
        start = f"haproxy -D -f {cluster.directory}/haproxy.cfg -p /run/haproxy.pid"
        cluster.run("node2", start)
        cluster.start()
        wait_for_answer("node2")
        cluster.run("node1", start)
        cluster.run("node2", "kill -STOP $(cat /run/haproxy.pid)")
        wait_for_answer("node1")
        warning = "standfast status | grep 'node2: health check haproxy: the script timed out'"
        cluster.wait_for(lambda: cluster.try_run("node1", warning), "the warning")
        remove = "sed '/haproxy/d; s/config_version=.1./config_version=\"2\"/' /etc/cluster/cluster.conf >/run/new.conf"
        cluster.run("node1", remove, "ccs_tool update /run/new.conf")
        wait_for_values(cluster, (), node1=None)


@pytest.mark.long
def test_services_follow_the_link_through_node_loss_and_cold_start():
    services = "".join(
        f'<service name="{name}"><require attribute="{name}" min="1"/>'
        f'<process name="{name}" command="/bin/sleep {9000 + number}"/></service>'
        for number, name in enumerate(ATTRIBUTES)
    )
    with open_ocf_cluster(LINK_MONITORS + services, 2) as cluster:

        def wait_for_services(node):
            cluster.wait_for(lambda: {find_owner(cluster, a) for a in ATTRIBUTES} == {node}, f"all on {node}")

        cluster.run("node2", "ip link set eth0 down")
        cluster.start()
        wait_for_values(cluster, ATTRIBUTES, node1="1", node2="0")
        wait_for_services("node1")
        cluster.run("node2", "ip link set eth0 up")
        cluster.run("node1", "ip link set eth0 down")
        wait_for_services("node2")
        cluster.run("node1", "ip link set eth0 up")
        cluster.crash("node2")
        wait_for_values(cluster, ATTRIBUTES, node1="1")
        wait_for_services("node1")
        cluster.power_cycle()
        cluster.run("node1", "ip link set eth0 down")
        cluster.start()
        wait_for_values(cluster, ATTRIBUTES, node1="0", node2="1")
        wait_for_services("node2")


@pytest.mark.long
def test_commands_show_roles_and_ban_a_copy():
    clone = '<clone copies="all" primaries="1"><service name="db"><ocf.pacemaker.Stateful name="r"/></service></clone>'
    with open_ocf_cluster(clone, 2) as cluster:
        cluster.start()
        primary = cluster.wait_for_primary("db")
        cluster.wait_for(lambda: len(cluster.find_copies("db")) == 2, "both copies")
        locate = f"{COMMANDS}/crm_resource -r r --locate"
        cluster.wait_for(
            lambda: f"running on: {primary} Promoted" in cluster.run(primary, locate), "the role"
        )
        xml = cluster.run(
            primary,
            f"set +e; export HA_SBIN_DIR={COMMANDS} OCF_ROOT=/usr/lib/ocf SHELL=/bin/bash",
            ". $OCF_ROOT/lib/heartbeat/ocf-shellfuncs",
            "crm_mon_no_validation -1 --output-as=xml",
        )
        assert (
            len(
                re.findall(
                    '<resource id="r" .* role="Promoted" active="true" orphaned="false" failed="false"', xml
                )
            )
            == 1
        )
        assert re.search('<node name="node2" .* online="true"', xml)
        cluster.run(primary, f"{COMMANDS}/crm_resource -B -r r -N {primary} -Q")
        other = cluster.wait_for_primary("db", other_than=primary)
        cluster.wait_for(lambda: cluster.find_copies("db") == {other}, "the ban")
        cluster.run(other, f"standfast service clear db {primary}")
        cluster.wait_for(lambda: len(cluster.find_copies("db")) == 2, "the end of the ban")
