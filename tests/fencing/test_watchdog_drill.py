"""Drills and failovers in a lab whose simulated watchdogs may be defective."""

import json
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.fencing.test_self_fencing_cluster import Cluster
from tests.fencing.test_watchdog_command import CONFIG, ENABLE, NODES, await_members, cluster  # noqa: F401 - a fixture
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions

pytestmark = [pytest.mark.lab, pytest.mark.timing, pytest.mark.long, pytest.mark.timeout(600)]
DRILL = "standfast fence drill vapp3 --yes"


def check_devices(rig: Cluster) -> dict[str, str]:
    report = json.loads(rig.lab.node("vapp2").run(["standfast", "fence", "check", "--json"]).stdout)
    return {row["victim"]: row["path"]["proof"] for row in report["paths"]}


def test_only_a_reset_by_the_device_proves_a_watchdog(cluster: Cluster) -> None:  # noqa: F811
    enabled = cluster.lab.node("vapp2").run(ENABLE.split())
    assert "the watchdog is unproven on vapp1, vapp2, vapp3" in enabled.stdout + enabled.stderr
    assert check_devices(cluster) == dict.fromkeys(NODES, "unproven")
    cluster.wait_for(
        lambda status: "watchdog unproven" in {problem.state for problem in status.problems or ()}
    )

    defect = cluster.paths.get_watchdog_defect_marker("vapp3")
    defect.touch()
    failed = cluster.lab.node("vapp2").run(DRILL.split())
    assert (failed.returncode, "did not reset it in a drill" in failed.stderr) == (1, True), failed
    assert eventually(cluster.list_resets, within_s=30) == ["vapp3 is reset: it has fenced itself"]
    await_members(cluster)
    assert check_devices(cluster)["vapp3"] == "failed"

    defect.unlink()
    cluster.run(DRILL)
    assert cluster.list_resets()[1:] == ["vapp3 is reset: its watchdog has expired"]
    await_members(cluster)
    assert check_devices(cluster) == {"vapp1": "unproven", "vapp2": "unproven", "vapp3": "proven"}


def test_daemon_crash_during_a_drill_proves_nothing(cluster: Cluster) -> None:  # noqa: F811
    cluster.run(ENABLE)
    cluster.paths.get_watchdog_defect_marker("vapp3").touch()
    with ThreadPoolExecutor() as pool:
        drill = pool.submit(cluster.lab.node("vapp2").run, DRILL.split())
        eventually(lambda: "fence.by-hand" in cluster.run("standfast report --events"), within_s=30)
        cluster.lab.operate_daemon("vapp3", DaemonAction.KILL)
        result = drill.result()
    assert (result.returncode, "is still unproven" in result.stdout) == (1, True), result
    assert cluster.list_resets() == ["vapp3 is reset: it has fenced itself"]
    assert check_devices(cluster)["vapp3"] == "unproven"


def test_node_with_a_defective_watchdog_is_reset_before_the_failover(cluster: Cluster) -> None:  # noqa: F811
    cluster.run(ENABLE)
    cluster.paths.get_watchdog_defect_marker("vapp1").touch()
    cluster.lab.operate_daemon("vapp1", DaemonAction.KILL)
    cluster.wait_for(lambda status: any(service.owner in NODES[1:] for service in status.services or ()))
    assert cluster.list_resets() == ["vapp1 is reset: it has fenced itself"]


def test_watchdog_without_a_lease_fences_no_member_and_is_backed_by_the_watcher(tmp_path: Path) -> None:
    method = '><fence><method name="1"><device name="watchdog"/></method></fence></clusternode>'
    device = '<fencedevices><fencedevice name="watchdog" agent="fence_watchdog"/></fencedevices>'
    config = tmp_path / "cluster.conf"
    config.write_text(CONFIG.replace('nodeid="1"/>', f'nodeid="1"{method}').replace("<rm>", f"{device}<rm>"))
    with (
        tempfile.TemporaryDirectory() as short,
        Lab.up(LabOptions(directory=Path(short, "lab"), config=config, watchdogs=True)) as lab,
        report_lab_logs(Path(short, "lab")),
    ):
        rig = Cluster(lab)
        await_members(rig)
        rig.run("clusvcadm -e web -m vapp1")
        refused = lab.node("vapp2").run(["standfast", "fence", "node", "vapp1", "--yes"])
        assert (refused.returncode, "while it is a member" in refused.stderr) == (1, True), refused
        rig.paths.get_watchdog_defect_marker("vapp1").touch()
        rig.lab.operate_daemon("vapp1", DaemonAction.KILL)
        assert eventually(rig.list_resets, within_s=60) == ["vapp1 is reset: it has fenced itself"]
