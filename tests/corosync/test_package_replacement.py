"""A package is replaced beside a running daemon, which is restarted only when the new package is configured."""

import json
import os
import re
import stat
from pathlib import Path

import pytest
from tests.corosync.administered import build_package, build_previous_package
from tests.corosync.booted import BootedMachine
from tests.corosync.fresh_cluster import FreshCluster, await_answers, fresh_cluster, read_readme
from tests.corosync.packaged import type_in
from tests.corosync.test_packages import SERVE_PAGE, await_health, install_previous
from tests.manual.pages import read_example
from tests.support.releases import PREVIOUS
from tests.support.shared_disks import needs_shared_disks
from tests.support.waiting import eventually

from standfast.lab.shared_disk import SharedDisk
from standfast.wire.protocol_versions import CLUSTER_TOO_OLD

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]

# These follow the previous release's manual.
EVENT_SCRIPT = """#!/usr/bin/python3
from standfast.cli.events import event, service_list

with open("/var/log/events", "a") as log:
    print(event["node_name"], len(service_list()), file=log)
"""
CLIENT_PROGRAM = """from standfast.client import Client

cluster = Client()
with cluster.lock("reports", timeout=30) as lock:
    lock.check()
with cluster.events():
    print(cluster.membership().quorate)
"""
SET_UP = """standfast config set event.page.class=node event.page.node_state=down event.page.file=/etc/cluster/page.py
standfast service create job --wait --resource cron name=job 'schedule=* * * * *' timezone=Europe/Paris path=/root \
    'command=/usr/bin/touch /run/job.ran'
clusvcadm -d job; clusvcadm -e job -m vapp1"""
LIST_SLOTS = ("standfast", "fence", "disk", "list", "/dev/shared")
CRM_ATTRIBUTE = "/run/standfast/pacemaker/crm_attribute"


def add_fence_disk(cluster: FreshCluster, disk: SharedDisk) -> None:
    for node in cluster.nodes:
        connect_disk(node, disk)
    device = cluster.nodes[0].must("standfast", "fence", "disk", "init", "/dev/shared")
    (uuid,) = set(re.findall(r'uuids="(.+?)"', device))
    add = f"standfast fence device add disk fence_disk devices=/dev/shared uuids={uuid} watchdog_timeout=15 --yes"
    type_in(cluster.nodes[0], add, "/root")


def connect_disk(node: BootedMachine, disk: SharedDisk) -> None:
    os.mknod(node.seen("/dev/shared"), stat.S_IFBLK | 0o600, Path(disk.devices[node.name]).stat().st_rdev)


def count_fencings(node: BootedMachine) -> int:
    records = json.loads(node.must("sh", "-c", "sleep 2; standfast fence history --json"))
    return sum(record["how"] == "agent" for record in records)


def check_daemon_without_its_files(cluster: FreshCluster, package: str) -> None:
    """Unpack a package on the first node. Its daemon goes on serving agents and scripts, and fences the second."""
    node, victim = cluster.nodes
    fencings = count_fencings(node)
    unpacked = type_in(node, f"dpkg --unpack {package} 2>&1; rm -f /run/job.ran /var/log/events", "/root")
    assert "unable to delete" not in unpacked
    node.must(CRM_ATTRIBUTE, "-l", "reboot", "-n", "package", "-v", package)
    assert node.must(CRM_ATTRIBUTE, "-l", "reboot", "-n", "package", "-q").strip() == package
    assert node.must("/usr/bin/python3", "-I", "-c", CLIENT_PROGRAM) == "True\n"

    cluster.cut_power(victim)
    eventually(lambda: count_fencings(node) > fencings, what="the fencing", within_s=120)
    eventually(lambda: node.run("cat", "/var/log/events").stdout == "vapp2 1\n", what="the event script")
    eventually(node.seen("/run/job.ran").exists, what="the job", within_s=120)
    assert not re.findall(r".*(?:\.failed|Traceback|incomplete).*", node.journal())
    assert "has restarted" in type_in(node, "dpkg --configure standfast", "/root")
    assert cluster.resets == []


@needs_shared_disks
def test_daemon_works_between_unpacking_and_its_restart(tmp_path: Path) -> None:
    package, previous = build_package(tmp_path / "new"), build_previous_package(tmp_path / "previous")
    with (
        SharedDisk(tmp_path, ("vapp1", "vapp2"), size=4 << 20) as disk,
        fresh_cluster({"/root": package, "/root/previous": previous}, 2) as cluster,
    ):
        node, other = cluster.nodes
        install_previous(cluster)
        cluster.add_watchdogs()
        cluster.run_on_all(
            "sed -i '/^STANDFAST_SIMULATED_WATCHDOG=/{p;s/SIMULATED_//}' /etc/default/standfast"
        )
        for machine in cluster.nodes:
            machine.write("/etc/cluster/page.py", EVENT_SCRIPT)
        type_in(node, "standfast cluster setup shop vapp1 vapp2", "/root")
        add_fence_disk(cluster, disk)
        type_in(node, SET_UP, "/root")

        check_daemon_without_its_files(cluster, package.name)
        assert node.must("find", "/usr/lib/standfast/lib/python3.11", "-name", "*.pyc") == ""
        cluster.boot_after_reset(other)
        connect_disk(other, disk)
        eventually(lambda: node.must("clustat").count(", rgmanager") == 2, what="its return")
        eventually(lambda: "not announced" not in node.must(*LIST_SLOTS), what="its slot")
        check_daemon_without_its_files(cluster, f"previous/{previous.name}")


def test_older_cluster_refuses_the_package_until_it_is_stopped(tmp_path: Path) -> None:
    package, older = build_package(tmp_path / "new"), build_previous_package(tmp_path / "older", PREVIOUS - 1)
    with fresh_cluster({"/root": package, "/root/previous": older}, 2) as cluster:
        first, upgrade = cluster.nodes[0], read_example("upgrade-package").splitlines()[0]
        install_previous(cluster)
        cluster.run_on_all(SERVE_PAGE)
        type_in(first, read_readme("address"), "/root")
        client = cluster.start_client("nginx")
        holder, failed_s = cluster.find_holder(), client.failed_s

        for node in cluster.nodes:
            assert CLUSTER_TOO_OLD in type_in(node, f"exec 2>&1\n! {upgrade}", "/root")
            assert node.must("sh", "-c", "dpkg --audit; dpkg --verify standfast") == ""
        await_answers(client)
        assert (client.failed_s, cluster.find_holder()) == (failed_s, holder)
        assert not re.findall(r".*(?:member\.away|fence\.began).*", first.journal())

        type_in(first, "standfast cluster stop --yes", "/root")
        cluster.run_on_all(upgrade)
        type_in(first, "standfast cluster start", "/root")
        await_health(first)
        await_answers(client)
