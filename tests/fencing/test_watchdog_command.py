"""standfast fence watchdog in a lab whose nodes have simulated watchdogs, but no settings that name them."""

import json
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import combinations
from pathlib import Path

import pytest
from tests.fencing.test_self_fencing_cluster import Cluster
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.filesystem import DETECT_VIRT
from standfast.lab.layout import LabPaths, node_daemon_command
from standfast.linux.watchdog import TIMEOUT_S

pytestmark = [pytest.mark.lab, pytest.mark.timing]
NODES = ("vapp1", "vapp2", "vapp3")
CONFIG = """<cluster name="lab" config_version="1"><totem token="3000"/>
    <fence_daemon post_join_delay="600"/><clusternodes>
    <clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
    </clusternodes><rm><service name="web" autostart="0"><process name="p" command="/bin/sleep 9002"/></service></rm>
    </cluster>"""
ENABLE, DISABLE = (f"standfast fence watchdog {verb} --yes" for verb in ("enable", "disable"))
FIND_SERVICE = "pgrep -f ^/bin/sleep.9002"
# Ends as soon as the watcher's process exists, long before it can answer.
AWAIT_WATCHER = (
    "until pid=$(pgrep -f '^[^ ]*python[^ ]* -m standfast.node.fencing.watcher'); do sleep 0.01; done"
)


def list_armed(cluster: Cluster, nodes: tuple[str, ...] = NODES) -> list[str]:
    return [node for node in nodes if cluster.find_watcher(node)]


def await_members(cluster: Cluster) -> None:
    for node in NODES:
        cluster.wait_for(lambda status: all(member.manager for member in status.nodes), node)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "cluster.conf").write_text(CONFIG)
    with tempfile.TemporaryDirectory() as short:
        paths = LabPaths(directory=Path(short, "lab"))
        daemon = ("env", "-u", "STANDFAST_WATCHDOG", *node_daemon_command(paths))
        options = LabOptions(
            directory=paths.directory, config=tmp_path / "cluster.conf", daemon=daemon, watchdogs=True
        )
        with Lab.up(options) as lab, report_lab_logs(paths.directory):
            made = Cluster(lab)
            await_members(made)
            made.run("clusvcadm -e web -m vapp1")
            yield made


def test_watchdogs_are_armed_on_all_nodes_or_none(cluster: Cluster) -> None:
    pid, device = (
        cluster.run(FIND_SERVICE, "vapp1"),
        Path(cluster.run("printenv STANDFAST_WATCHDOG", "vapp3").strip()),
    )
    hidden = device.rename(device.with_name("hidden"))
    refusal = cluster.lab.node("vapp2").run(ENABLE.split())
    assert (refusal.returncode, f"vapp3: {device}" in refusal.stderr) == (1, True), refusal
    eventually(lambda: not list_armed(cluster))
    hidden.rename(device)

    assert "vapp3 (simulated)" in cluster.run(ENABLE)
    assert list_armed(cluster) == list(NODES)
    assert not json.loads(cluster.run(f"{ENABLE} --json"))["changed"]
    cluster.run("standfast node restart-daemon", "vapp1")
    assert json.loads(cluster.run(f"{DISABLE} --json"))["changed"]
    eventually(lambda: not list_armed(cluster))
    assert (cluster.run(FIND_SERVICE, "vapp1"), cluster.list_resets()) == (pid, [])


@pytest.mark.long
def test_hung_node_is_reset_before_the_failover_and_arms_its_watchdog_again(cluster: Cluster) -> None:
    cluster.run(ENABLE)
    cluster.lab.freeze("vapp1")
    cluster.wait_for(lambda status: any(one.owner in NODES[1:] for one in status.services or ()))
    assert cluster.list_resets() == ["vapp1 is reset: its watchdog has expired"]
    await_members(cluster)
    assert list_armed(cluster) == list(NODES)

    cluster.run("standfast fence node vapp1 --yes")  # ends the lease of a node that can still record it
    await_members(cluster)
    assert "its lease has expired, so its watchdog resets it" in cluster.paths.log("vapp1").read_text()
    assert "watchdog" in cluster.run("standfast why vapp1")

    cluster.lab.operate_daemon("vapp1", DaemonAction.STOP)
    cluster.run(DISABLE)
    eventually(lambda: not list_armed(cluster))
    assert len(cluster.list_resets()) == 2


@pytest.mark.long
def test_later_changes_respect_the_watchdog(cluster: Cluster) -> None:
    cluster.run(ENABLE)
    cluster.run("standfast config set token= stall_tolerance=30s --yes", "vapp1")
    assert 'watchdog_timeout="31"' in cluster.run("standfast config show")

    cluster.run(f"mount --bind /bin/true {DETECT_VIRT}", "vapp3")  # in its own mount namespace
    add_disk = (
        "standfast service create d autostart=0 --resource bind-mount source=/srv/a mountpoint=/srv/b --yes"
    )
    refusal = cluster.lab.node("vapp1").run(add_disk.split())
    assert (refusal.returncode, "vapp3: it is a virtual machine" in refusal.stderr) == (1, True), refusal
    cluster.run(f"{ENABLE} --force")
    cluster.run(add_disk)


@pytest.mark.long
def test_rhcs_commands_derive_the_timers(cluster: Cluster) -> None:
    cluster.run(ENABLE)
    path = "/etc/cluster/cluster.conf"
    for version, seconds, command in (
        (10, 30, f"ccs_tool update {path}"),
        (11, 20, "cman_tool version -r 0"),
    ):
        edit = f's/config_version="[0-9]*"/config_version="{version}"/;'
        edit += f's|<totem [^>]*>|<totem stall_tolerance="{seconds}s"/>|'
        cluster.lab.node("vapp2").run(("sh", "-ec", f"sed -i '{edit}' {path}; {command}"), check=True)
        for node in NODES:
            text = cluster.run(f"cat {path}", node)
            assert f'config_version="{version}"' in text
            assert f'watchdog_timeout="{seconds + 1}"' in text


def test_drill_that_would_cost_the_quorum_is_refused(cluster: Cluster) -> None:
    cluster.run(ENABLE)
    cluster.lab.operate_daemon("vapp2", DaemonAction.STOP)
    cluster.wait_for(lambda status: sum(node.online for node in status.nodes) == 2, "vapp1")
    refusal = cluster.lab.node("vapp1").run(("standfast", "fence", "drill", "vapp3", "--yes"))
    assert (refusal.returncode, "standfast node start vapp2" in refusal.stderr) == (1, True), refusal


def test_status_and_maintenance_mode_say_what_a_lease_cannot_promise(cluster: Cluster) -> None:
    remedy = "standfast fence device set watchdog lease_margin=auto"
    cluster.run(ENABLE)
    assert remedy not in cluster.run("standfast status --summary")
    cluster.run("standfast fence device set watchdog lease_margin=4 --yes")
    assert remedy in cluster.lab.node("vapp2").run(("standfast", "status", "--summary")).stdout
    cluster.run(f"{remedy} --yes")
    assert remedy not in cluster.run("standfast status --summary")

    assert not json.loads(cluster.run("standfast cluster maintenance on --json")).get("warnings")
    assert "its watchdog can reset it" not in cluster.run("standfast status --json")
    cluster.lab.freeze("vapp3")
    cluster.wait_for(lambda status: any(node.victim for node in status.nodes))
    refusal = cluster.lab.node("vapp2").run(("standfast", "fence", "node", "vapp3", "--yes"))
    assert (refusal.returncode, "standfast fence confirm vapp3" in refusal.stdout + refusal.stderr) == (
        1,
        True,
    ), refusal
    assert "failed to fence" not in cluster.lab.node("vapp2").run(("standfast", "status", "--summary")).stdout


@pytest.mark.long
@pytest.mark.timeout(400)
def test_maintenance_mode_disarms_the_leases_and_its_end_arms_them(cluster: Cluster) -> None:
    cluster.run(ENABLE)
    server = cluster.run(FIND_SERVICE, "vapp1")
    cluster.run("standfast cluster maintenance on")
    for pair in combinations(NODES, 2):
        cluster.lab.cut(*pair)
    cluster.wait_for(lambda status: not status.quorate, "vapp1")
    time.sleep(45)  # longer than a lease and a watchdog timeout
    cluster.lab.heal()
    await_members(cluster)
    assert (cluster.run(FIND_SERVICE, "vapp1"), cluster.list_resets()) == (server, [])

    for node in NODES:
        cluster.run("standfast node restart-daemon", node)
    with ThreadPoolExecutor(len(NODES)) as executor:
        for action in (DaemonAction.KILL, DaemonAction.START):
            list(executor.map(cluster.lab.operate_daemon, NODES, [action] * len(NODES)))
    await_members(cluster)
    assert (cluster.run(FIND_SERVICE, "vapp1"), cluster.list_resets()) == (server, [])

    cluster.run("standfast cluster maintenance off --yes")
    cluster.lab.freeze("vapp1")
    eventually(lambda: len(cluster.list_resets()) == 1)


@pytest.mark.long
def test_change_of_the_watchdog_during_a_requested_fencing_invalidates_the_wait(cluster: Cluster) -> None:
    cluster.run(ENABLE)
    with ThreadPoolExecutor() as pool:
        fencing = pool.submit(cluster.lab.node("vapp2").run, ("standfast", "fence", "node", "vapp1", "--yes"))
        eventually(lambda: "fence.by-hand" in cluster.paths.log("vapp2").read_text())
        cluster.run(DISABLE, "vapp3")
        done = fencing.result()
    assert (done.returncode, "changed during the wait" in done.stdout + done.stderr) == (1, True), done
    assert [node for node in NODES if not cluster.lab.node(node).run(FIND_SERVICE.split()).returncode] == [
        "vapp1"
    ]


def interrupt_enabling(cluster: Cluster, signal: str, *actions: DaemonAction) -> str:
    """Signal the starting watcher of vapp1, operate its daemon, and return the command's error output."""
    node = cluster.lab.node("vapp1")
    with ThreadPoolExecutor() as pool:
        command = pool.submit(cluster.lab.node("vapp2").run, ENABLE.split())
        pid = node.run(("sh", "-c", f"{AWAIT_WATCHER}; kill -STOP $pid; echo $pid")).stdout
        for action in actions[:1]:
            cluster.lab.operate_daemon("vapp1", action)
        cluster.run(f"kill -{signal} {pid}", "vapp1")
        for action in actions[1:]:
            cluster.lab.operate_daemon("vapp1", action)
        return command.result().stderr


@pytest.mark.long
@pytest.mark.timeout(600)
def test_crashes_while_the_watchdog_is_being_armed_reset_nothing(cluster: Cluster) -> None:
    pid = cluster.run(FIND_SERVICE, "vapp1")
    assert "vapp1: the process standfast-watch has exited" in interrupt_enabling(cluster, "KILL")
    for signal in ("KILL", "CONT"):
        interrupt_enabling(cluster, signal, DaemonAction.KILL, DaemonAction.START)
        await_members(cluster)
        cluster.run(ENABLE)
        cluster.run(DISABLE)
        eventually(lambda: not cluster.lab.node("vapp1").run(("pgrep", "-x", "standfast-watch")).stdout)

    interrupt_enabling(cluster, "CONT", DaemonAction.KILL)
    time.sleep(2 * TIMEOUT_S)  # the watcher's wait for the daemon, and the watchdog's timeout
    assert (cluster.run(FIND_SERVICE, "vapp1"), cluster.list_resets()) == (pid, [])
    assert "standfast fence confirm vapp1" in cluster.lab.node("vapp2").run(ENABLE.split()).stderr
    cluster.lab.operate_daemon("vapp1", DaemonAction.START)
    await_members(cluster)
    cluster.run(ENABLE)
    assert (list_armed(cluster), cluster.list_resets()) == (list(NODES), [])
