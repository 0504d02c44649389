"""A cluster whose nodes, fence device and quorum server are known only to DNS keeps working without it."""

import sys
from pathlib import Path

import pytest
from tests.corosync.booted import BootedMachine, some_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300), pytest.mark.long]

CONF = """<cluster name="booted" config_version="1"><cman/><totem token="3000"/><fence_daemon clean_start="1"/>
<quorumd model="net" host="arbiter.test" algorithm="ffsplit" tls="off"/><clusternodes>
<clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="human"/></method></fence></clusternode>
<clusternode name="vapp2" nodeid="2"><fence><method name="1"><device name="bmc" action="off"/></method></fence></clusternode>
</clusternodes><fencedevices><fencedevice name="human" agent="fence_manual"/>
<fencedevice name="bmc" agent="fence_redfish" ipaddr="bmc.test" login="a" passwd="secret" ssl_secure="1" systems_uri="/s"/>
</fencedevices></cluster>"""
ZONE = "10.77.0.1 vapp1\n10.77.0.2 vapp2\n10.77.0.3 arbiter.test bmc.test\n"
SERVERS = """cd /srv
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bmc -addext subjectAltName=DNS:bmc.test \
    -keyout key -out cert
cat key cert >pem
systemd-run --unit dns dnsmasq -k -C /dev/null -R -h -H /srv/zone --local=/#/ -u root
systemd-run -p RuntimeDirectory=corosync-qnetd corosync-qnetd -f -s off
systemd-run "$@" /srv/pem /srv/power
"""


def has_votes(node: BootedMachine, count: int) -> bool:
    return f"\nQuorum device votes: 1\nTotal votes: {count}\n" in node.run("cman_tool", "status").stdout


def test_daemon_restart_quorum_device_fencing_and_start_need_no_dns() -> None:
    with some_machines(3) as (one, two, server):
        server.install_system()
        server.put("/srv/zone", ZONE)
        server.put("/srv/power", "On")
        server.put("/etc/resolv.conf", "nameserver 10.77.0.3\n")
        server.power_on()
        eventually(lambda: server.unit("basic.target", "ActiveState") == "active", what="systemd")
        server.must(
            "sh", "-ec", SERVERS, "sh", sys.executable, str(Path(__file__).with_name("redfish_board.py"))
        )
        eventually(lambda: server.run("getent", "hosts", "bmc.test").returncode == 0, what="DNS")
        for node in (one, two):
            node.install(conf=CONF)
            node.put("/etc/hosts", "127.0.0.1 localhost\n")
            node.put("/etc/resolv.conf", "nameserver 10.77.0.3\noptions timeout:30\n")
            node.put("/etc/ssl/certs/ca-certificates.crt", server.must("cat", "/srv/cert"))
            node.power_on()
        for node in (one, two):
            eventually(lambda node=node: has_votes(node, 3), what="all votes")
            eventually(node.seen("/var/lib/standfast/addresses.json").exists, what="stored addresses")

        server.must("systemctl", "kill", "--signal", "STOP", "dns")
        two.must("rm", "/var/lib/standfast/addresses.json")  # as after an upgrade from an earlier release
        for node in (two, one):
            node.must("standfast", "node", "restart-daemon")
        one.must("systemctl", "restart", "corosync-qdevice")
        eventually(
            lambda: "Connected" in one.run("corosync-qdevice-tool", "-s").stdout,
            what="the quorum server",
            within_s=25,
        )
        eventually(lambda: has_votes(one, 3), what="all votes")
        assert server.must("cat", "/srv/power") == "On"
        one.write("/run/new.conf", CONF.replace('config_version="1"', 'config_version="2"'), 0o600)
        one.must("ccs_tool", "update", "/run/new.conf")

        two.close()
        eventually(
            lambda: "agent fence_redfish" in one.must("standfast", "report", "--events"), what="the fencing"
        )
        assert server.must("cat", "/srv/power") == "Off"
        assert "fence.last-known-address" in one.journal()
        assert one.must("cat", "/etc/hosts") == "127.0.0.1 localhost\n"
        eventually(
            lambda: "DNS no longer resolves" in one.run("standfast", "status").stdout, what="the warning"
        )

        server.write("/srv/zone", ZONE.replace("vapp2", "other"))
        server.must("sh", "-c", "systemctl kill --signal CONT dns; systemctl restart dns")
        one.must("standfast", "node", "stop")
        started = one.run("standfast", "node", "start")
        assert "using its last known address 10.77.0.2" in started.stdout + started.stderr
        eventually(lambda: has_votes(one, 2), what="quorum")
