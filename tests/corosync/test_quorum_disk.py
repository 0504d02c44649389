"""mkqdisk and qdiskd on loop devices, with real corosync and daemons."""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
from tests.corosync.machines import Machine, add_service, machines, owner_of, short_folder, start_all
from tests.support.daemon_calls import status_at
from tests.support.shared_disks import needs_shared_disks
from tests.support.waiting import WaitTimeoutError

from standfast.lab.shared_disk import DiskState
from standfast.wire.control.protocol import Status
from standfast.wire.storage import StorageItem

pytestmark = [pytest.mark.lab, needs_shared_disks]

TIMEOUT_S = 120
QUORUMD = """<quorumd enabled="1" label="qd" status_file="/run/qd.status">
<heuristic program="chrt -p $$ >/run/heuristic.policy; test ! -e /run/unfit" interval="1"/></quorumd>"""
TWO_NODE = '<cman two_node="1" expected_votes="1"/>'


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if time.monotonic() >= deadline:
            raise WaitTimeoutError
        time.sleep(0.1)


def read_status(machine: Machine) -> Status | None:
    return status_at(machine.lab.place.control_socket(machine.name))


def read_votes(machine: Machine) -> tuple[int, int, int] | None:
    """Return the total votes, the disk's share of them, and the quorum."""
    status = read_status(machine)
    votes = status and status.election
    return (votes.total_votes, votes.device_votes, votes.quorum) if votes else None


def read_report(machine: Machine) -> StorageItem:
    status = read_status(machine)
    items = (
        i for node in (status.storage if status else ()) if node.node == machine.name for i in node.items
    )
    return next(items, StorageItem(kind="", name="", condition=""))


def set_quorum_section(machine: Machine, section: str, version: int = 1) -> None:
    text = re.sub(r"(?s)<cman [^>]*/>|<quorumd.*</quorumd>", "", machine.conf.read_text())
    text = re.sub(r'config_version="\d+"', f'config_version="{version}"', text)
    machine.conf.write_text(text.replace("<fencedevices>", f"{section}<fencedevices>"))


@contextmanager
def start_cluster(section: str, nodes: int = 2) -> Iterator[tuple[Machine, ...]]:
    """Yield the nodes of a cluster with a running service, its owner first."""
    with short_folder() as folder, machines(folder, nodes, disks=1) as cluster:
        cluster[0].must("sh", "-c", "echo y | mkqdisk -c /dev/shared1 -l qd")
        add_service(cluster)
        for machine in cluster:
            set_quorum_section(machine, section)
        start_all(cluster)
        wait_until(lambda: owner_of(cluster[0]))
        owner = owner_of(cluster[0])
        yield tuple(sorted(cluster, key=lambda machine: machine.name != owner))


@pytest.mark.long
def test_disk_is_enabled_lost_and_disabled_without_disturbing_the_service() -> None:
    with start_cluster(TWO_NODE) as (owner, other):
        pid = owner.must("cat", "/run/web.pid")
        set_quorum_section(owner, QUORUMD, 2)
        owner.must("ccs_tool", "update", "/etc/cluster/cluster.conf")
        wait_until(lambda: all(read_report(m).votes and read_votes(m) == (3, 1, 2) for m in (owner, other)))
        wait_until(lambda: re.search(r"/dev/\w+ +0 Online, Quorum Disk\n", owner.must("clustat")))
        assert re.search(r"Name\n   0   M      0   .{19}  /dev/\w+\n", owner.must("cman_tool", "nodes"))
        wait_until(lambda: "Quorate Set: { 1 2 }" in owner.run("cat", "/run/qd.status").stdout)
        assert "already running" in owner.must("qdiskd")
        threads = owner.must("ps", "-L", "-C", "corosync,qdiskd", "-o", "policy=,rtprio=")
        assert len(set(threads.splitlines())) == 1  # or a spinning corosync starves qdiskd on a single CPU
        wait_until(lambda: "SCHED_OTHER" in owner.must("cat", "/run/heuristic.policy"))

        owner.must("touch", "/run/unfit")
        wait_until(lambda: "heuristic 1 fails" in read_report(owner).detail and not read_report(owner).votes)
        assert read_votes(owner) == (3, 1, 2)  # through the other node
        wait_until(
            lambda: (
                f"{other.name} keeps the quorum disk"
                in " ".join(other.run("standfast", "forecast").stdout.split())
            )
        )
        other.lab.set_disk_state(other.name, DiskState.HUNG)
        wait_until(lambda: "does not respond" in read_report(other).detail and read_votes(owner) == (2, 0, 2))
        wait_until(lambda: "0 Offline, Quorum Disk" in owner.must("clustat"))
        other.lab.set_disk_state(other.name, DiskState.HEALTHY)
        wait_until(lambda: read_votes(owner) == (3, 1, 2))

        set_quorum_section(owner, TWO_NODE, 3)
        owner.must("ccs_tool", "update", "/etc/cluster/cluster.conf")
        for machine in (owner, other):
            wait_until(lambda m=machine: re.search(r"Quorum: +1 ", m.run("corosync-quorumtool").stdout))
            wait_until(lambda m=machine: not any("quorum_disk" in line for line in m.runs()))
        assert owner.must("cat", "/run/web.pid") == pid


@pytest.mark.timing
def test_survivor_keeps_its_service_when_the_master_dies_and_its_daemon_restarts() -> None:
    with start_cluster(QUORUMD) as (owner, other):
        pid = owner.must("cat", "/run/web.pid")
        owner.must("touch", "/run/unfit")
        wait_until(lambda: read_report(other).is_master and read_report(owner).condition == "failed")
        owner.must("rm", "/run/unfit")
        wait_until(lambda: read_report(owner).votes)

        other.lab.kill(other.name)
        wait_until(lambda: read_votes(owner) == (2, 1, 2) and read_report(owner).is_master)
        wait_until(lambda: "Last fenced" in owner.must("cman_tool", "nodes", "-f"))
        qdiskd = owner.must("cat", "/run/standfast/qdiskd.lock")
        owner.must("standfast", "node", "restart-daemon")
        wait_until(lambda: owner_of(owner) == owner.name)
        assert owner.must("cat", "/run/standfast/qdiskd.lock") == qdiskd
        assert owner.must("cat", "/run/web.pid") == pid

        set_quorum_section(owner, TWO_NODE, 2)
        refusal = owner.run("ccs_tool", "update", "/etc/cluster/cluster.conf")
        assert f"start {other.name} first" in refusal.stdout + refusal.stderr


def test_mkqdisk_changes_only_a_suitable_disk() -> None:
    with short_folder() as folder, machines(folder, 2, disks=2) as (one, other):

        def create(answer: str, disk: str, label: str) -> tuple[int, str]:
            done = one.run("sh", "-c", 'echo $0 | mkqdisk -c "$1" -l "$2" 2>&1', answer, disk, label)
            return done.returncode, done.stdout.splitlines()[-1]

        def assert_refused(disk: str, label: str, text: str) -> None:
            status, line = create("y", disk, label)
            assert status == 1
            assert text in line

        assert create("n", "/dev/shared1", "qd")[1].endswith("Good thinking.")
        assert other.run("mkqdisk", "-L").returncode == 255
        assert create("y", "/dev/shared1", "qd") == (0, "Initializing status block for node 16...")
        assert "\tLabel:                qd\n" in other.must("mkqdisk", "-f", "qd")
        assert_refused("/dev/shared2", "qd", "already has the label")
        assert_refused("/dev/shared2", "x" * 119, "invalid label")
        assert_refused("/etc/cluster/cluster.conf", "new", "not a block device")
        one.must("sh", "-c", "echo data | dd of=/dev/shared2 conv=fsync")
        assert_refused("/dev/shared2", "new", "is not empty")
        assert other.must("head", "-c4", "/dev/shared2") == "data"
        assert one.run("qdiskd").returncode == 3

        command = ("standfast", "storage", "quorum-disk")
        relabel = (*command, "init", "/dev/shared1", "--label", "new")
        assert "is not empty" in one.run(*command, "init", "/dev/shared2", "--label", "new", "--yes").stderr
        assert "would become" in one.must(*relabel, "--dry-run")
        assert "nothing was changed" in one.run(*relabel, "--json").stderr
        assert 'label "qd"' in other.must(*command, "list")
        one.must(*relabel, "--yes")
        assert '"label":"new"' in other.must(*command, "list", "--json")


@pytest.mark.long
def test_listing_commands_name_a_hung_disk_and_exit() -> None:
    with short_folder() as folder, machines(folder, 1, disks=1) as (one,):
        device = one.must("realpath", "/dev/shared1").strip()
        one.lab.set_disk_state(one.name, DiskState.HUNG)
        output = one.must("sh", "-c", "exec 2>&1; mkqdisk -L & standfast fence disk list /dev/shared1; wait")
        assert f"no matching quorum disk (cannot read {device})" in output
        assert "/dev/shared1: it did not respond" in output
