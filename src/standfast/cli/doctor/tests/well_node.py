"""The facts of a node that is well, for tests that spoil one of them."""

from msgspec.structs import replace

from standfast.cli.doctor.node_checks import CorosyncKeyInfo, NodeFacts, PortListener
from standfast.cli.tests.daemon_double import STATUS
from standfast.conf.load import load
from standfast.wire.control.daemon import DaemonReport

CONF = """<?xml version="1.0"?>
<cluster name="VMCluster" config_version="5"><clusternodes>
<clusternode name="vapp2" nodeid="1"><fence><method name="1"><device name="d" port="a"/></method></fence></clusternode>
<clusternode name="vapp1" nodeid="2"><fence><method name="1"><device name="d" port="b"/></method></fence></clusternode>
</clusternodes><cman two_node="1" expected_votes="1"/>
<fencedevices><fencedevice name="d" agent="fence_vmware_vi" ipaddr="10.1.4.1" login="l" passwd="p"/></fencedevices></cluster>
"""
MANUAL = CONF.replace("fence_vmware_vi", "fence_manual")
UNFENCED = CONF.replace('<fence><method name="1"><device name="d" port="b"/></method></fence>', "")
REPORT = DaemonReport(
    pid=7,
    engine="corosync",
    standing="synced, 1 service here",
    memory_refusal="",
    oom_score_adj=-1000,
    watchdog="/dev/watchdog",
    watchdog_ms=30_000,
    is_petted=True,
    shutdown_wait_s=900.0,
)
WELL = NodeFacts(
    conf_path="/etc/cluster/cluster.conf",
    conf=load("cluster.conf", CONF.encode()),
    hostname="vapp1.example.com",
    status=STATUS,
    report=REPORT,
    watchdog_devices=("/dev/watchdog",),
    listeners=(PortListener(5405, "udp", "corosync"),),
    has_group=True,
    agent_directory="/usr/share/cluster",
    agent_files=3,
    fence_agents=(("fence_vmware_vi", "/usr/sbin/fence_vmware_vi"),),
    unit_state="enabled",
    clock_synced=True,
    corosync_version="3.1.7",
    key=CorosyncKeyInfo(path="/etc/cluster/authkey", length=256),
)
AWAY = replace(WELL, status=None, report=None, daemon_refusal=("the daemon is not running", ""))
