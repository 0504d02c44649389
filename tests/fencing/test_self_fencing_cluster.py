"""fence_disk in a lab of real daemons and watchers, with loop devices and simulated watchdogs."""

import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.corosync.site_rig import site_rig
from tests.support.daemon_calls import status_at
from tests.support.shared_disks import needs_shared_disks
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction, DiskState
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.layout import LabPaths
from standfast.wire.control.protocol import Status

pytestmark = [pytest.mark.lab, needs_shared_disks, pytest.mark.timing]
NODES = ("vapp1", "vapp2")
MANUAL = '<fencedevice name="disk" agent="fence_manual"/>'


def build_config(device: str, version: int) -> str:
    nodes = "".join(
        f'<clusternode name="{name}" nodeid="{name[-1]}"><fence><method name="1"><device name="disk"/></method></fence>'
        "</clusternode>"
        for name in NODES
    )
    return f"""<cluster name="lab" config_version="{version}"><cman two_node="1" expected_votes="1"/>
        <fence_daemon post_join_delay="600"/><clusternodes>{nodes}</clusternodes><fencedevices>{device}</fencedevices>
        <rm><service name="web" autostart="0"><ip address="10.1.4.150"/></service></rm></cluster>"""


class Cluster:
    """Two nodes; vapp1 runs a service."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.paths = LabPaths(directory=Path(lab.layout().directory))

    def run(self, command: str, node: str = "vapp2") -> str:
        done = self.lab.node(node).run(command.split())
        assert done.returncode == 0, done
        return done.stdout

    def initialize(self, disks: str, watchdog_s: int) -> str:
        device = self.run(f"standfast fence disk init {disks}").splitlines()[-1]
        return device.replace("/>", f' watchdog_timeout="{watchdog_s}"/>')

    def update(self, device: str, version: int) -> subprocess.CompletedProcess[str]:
        script = "cat >/run/new.conf; ccs_tool update /run/new.conf 2>&1"
        return self.lab.node("vapp2").run(("sh", "-c", script), text=build_config(device, version))

    def wait_for(self, condition: Callable[[Status], object], node: str = "vapp2") -> None:
        socket = self.paths.control_socket(node)
        eventually(lambda: (status := status_at(socket)) and condition(status), within_s=150)

    def wait_for_conditions(self, *expected: str) -> None:
        """Wait until both nodes report these conditions for their disks and their watchdog."""
        self.wait_for(lambda s: [tuple(i.condition for i in n.items) for n in s.storage] == [expected] * 2)

    def list_resets(self) -> list[str]:
        return re.findall(r"lab: (\w+ is reset: .*)", self.paths.log("all").read_text())

    def find_watcher(self, node: str) -> str:
        return self.lab.node(node).run(("pgrep", "-x", "-r", "R,S,D", "standfast-watch")).stdout


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "cluster.conf").write_text(build_config(MANUAL, 1))
    with tempfile.TemporaryDirectory() as short:
        options = LabOptions(
            directory=Path(short, "lab"), config=tmp_path / "cluster.conf", disks=3, watchdogs=True
        )
        with Lab.up(options) as lab:
            made = Cluster(lab)
            try:
                for node in NODES:
                    made.wait_for(lambda s: [m.manager for m in s.nodes] == [True, True], node)
                made.run("clusvcadm -e web -m vapp1")
                yield made
            finally:
                print(made.paths.log("all").read_text())


def test_node_is_fenced_through_two_of_three_disks(cluster: Cluster) -> None:
    device = cluster.initialize("/dev/shared1 /dev/shared2 /dev/shared3", watchdog_s=8)
    assert cluster.update(device, 2).returncode == 0
    assert "has not passed a drill" in cluster.run("standfast fence check")
    cluster.lab.set_disk_state("vapp2", DiskState.HUNG, 1)
    cluster.lab.kill("vapp1")
    cluster.wait_for(lambda s: [(one.state, one.owner) for one in s.services or ()] == [("started", "vapp2")])
    assert "vapp1, reset from vapp2" in cluster.run("standfast fence disk list /dev/shared2")
    assert "stored 26 s ago" in cluster.run("standfast fence history --json")

    cluster.lab.set_disk_state("vapp2", DiskState.HEALTHY, 1)
    cluster.lab.power_on("vapp1")
    cluster.wait_for_conditions("ok", "ok", "ok", "ok")
    assert cluster.list_resets() == []
    cluster.lab.node("vapp2").run(("sh", "-c", "setsid --fork fence_node vapp1 >/dev/null 2>&1 </dev/null"))
    assert eventually(cluster.list_resets, within_s=150) == ["vapp1 is reset: it has fenced itself"]


@pytest.mark.long
def test_disk_loss_daemon_crash_and_reconfiguration_reset_nothing(cluster: Cluster) -> None:
    device = cluster.initialize("/dev/shared1", watchdog_s=60)
    cluster.lab.set_disk_state("vapp1", DiskState.FAILED)
    refused = cluster.update(device, 2)
    assert refused.returncode != 0
    assert "fence disk /dev/shared1 has failed: Input/output error" in refused.stdout
    cluster.lab.set_disk_state("vapp1", DiskState.HEALTHY)
    eventually(lambda: cluster.update(device, 2).returncode == 0, within_s=150)
    watcher = cluster.find_watcher("vapp1")
    cluster.wait_for_conditions("ok", "ok")
    for node in NODES:
        cluster.lab.set_disk_state(node, DiskState.HUNG)
    cluster.wait_for_conditions("failed", "ok")  # the last read has expired, so only the lease is left
    forecast = ("standfast", "forecast")
    eventually(lambda: "reset" in cluster.lab.node("vapp2").run(forecast).stdout)

    cluster.lab.operate_daemon("vapp1", DaemonAction.KILL)
    cluster.lab.operate_daemon("vapp1", DaemonAction.START)
    cluster.wait_for(lambda s: [m.manager for m in s.nodes] == [True, True], "vapp1")
    assert cluster.find_watcher("vapp1") == watcher != ""
    eventually(lambda: cluster.update(MANUAL, 3).returncode == 0, within_s=150)
    for node in NODES:
        cluster.lab.set_disk_state(node, DiskState.HEALTHY)
    eventually(lambda: cluster.run("standfast fence disk list /dev/shared1").count("not announced") == 2)
    cluster.lab.operate_daemon("vapp1", DaemonAction.STOP)
    eventually(lambda: not cluster.find_watcher("vapp1"))
    assert cluster.list_resets() == []


@pytest.mark.long
def test_daemon_resets_the_node_when_its_watcher_dies(cluster: Cluster) -> None:
    assert cluster.update(cluster.initialize("/dev/shared1", watchdog_s=60), 2).returncode == 0
    cluster.wait_for_conditions("ok", "ok")
    cluster.run(f"kill -KILL {cluster.find_watcher('vapp1')}", "vapp1")
    assert eventually(cluster.list_resets, within_s=150) == ["vapp1 is reset: it has fenced itself"]


@pytest.mark.long
@pytest.mark.timeout(400)
def test_slow_stop_in_maintenance_mode_outlasts_the_quorum() -> None:
    with site_rig(3, fencing=(), disks=1) as rig:
        device = rig.shell("vapp1", "standfast fence disk init /dev/shared1").splitlines()[-1]
        settings = " ".join(re.findall(r'(?:devices|uuids)="[^"]*"', device))
        rig.shell("vapp1", f"standfast fence device add disk fence_disk {settings} --yes")
        owner = rig.owner()
        rig.set_stop_time(60)
        rig.shell("vapp1", "standfast cluster maintenance on --yes")
        assert rig.shut_down(*rig.names) == []
        assert rig.list_stops()[-1] == f"stopped {owner}"
