"""A precautionary stop leaves the machine's own configuration alone, and reports what it removes."""

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.apart import server_apart, shell
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.standing import Bench
from tests.processes.agents.disks import disk

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

GROUP = f"own-{os.getpid()}"
PREPARE = f"""
ip link add eth0 up type veth peer name peer; ip link set peer up
ip address add 10.1.4.2/24 dev eth0; ip address add 10.1.4.3/24 dev eth0
ip address add fd00:4::2/64 dev eth0; ip address add fd00:4::3/64 dev eth0
ip route add default via 10.1.4.1
mkdir /run/upper /run/work; mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc
cat >/etc/fstab <<'END'
LABEL=own /mnt/own\\040disk/ ext4 defaults
LABEL=own /mnt/manual ext4 rw,noauto
/mnt/source /mnt/bound none bind
/dev/mapper/{GROUP.replace("-", "--")}-swap none swap sw
END
mkdir '/mnt/own disk' /mnt/manual /mnt/source /mnt/bound /mnt/other
"""


@pytest.fixture(name="isolated", scope="module")
def _isolated() -> Iterator[ForkServer]:
    with server_apart(PREPARE) as server:
        yield server


@pytest.fixture(name="bench")
def _bench(tmp_path: Path, isolated: ForkServer) -> Bench:
    bench = Bench(tmp_path, isolated)
    bench.is_precautionary = True
    return bench


def assert_kept(bench: Bench, kind: str, **given: str) -> None:
    # Other mounts are inherited from the host, and disappear when a parallel test removes their directory.
    show = "ip -brief address show eth0 scope global; ip route; grep ' /mnt/' /proc/self/mounts"
    before = shell(bench, show)
    status, text = bench.agent(kind, "stop", **given)
    assert (status, "was left alone" in text) == (150, True), text
    assert shell(bench, show) == before


def assert_removed(bench: Bench, kind: str, **given: str) -> None:
    status, text = bench.agent(kind, "stop", **given)
    assert (status, text.startswith("warning: "), "as a precaution" in text) == (0, True, True), text
    assert bench.agent(kind, "status", **given)[0] == 7


@pytest.mark.parametrize("address", ["10.1.4.2", "fd00:4::2", "fd00:4::3"])
def test_primary_address_is_kept(bench: Bench, address: str) -> None:
    assert_kept(bench, "ip", address=address)


@pytest.mark.parametrize("address", ["10.1.4.150", "10.1.4.150/32", "fd00:4::150"])
def test_leftover_virtual_ip_is_removed(bench: Bench, address: str) -> None:
    assert bench.agent("ip", "start", address=address)[0] == 0
    assert_removed(bench, "ip", address=address)


def test_only_a_route_that_the_agent_added_is_removed(bench: Bench) -> None:
    assert_kept(bench, "route", destination="default", gateway="10.1.4.1")
    bench.agent("route", "start", destination="default", gateway="10.1.4.9")
    assert_removed(bench, "route", destination="default", gateway="10.1.4.9")


def test_file_system_in_fstab_is_kept_until_it_has_been_released_once(bench: Bench) -> None:
    with disk(bench.folder, "own", "ext4") as device:
        given = {"device": device, "mountpoint": "/mnt/own disk", "force_unmount": "1"}
        shell(bench, f"mount {device} '/mnt/own disk'")
        assert_kept(bench, "fs", **given)
        shell(bench, f"umount {device}")
        assert bench.agent("fs", "stop", **given) == (0, "")
        shell(bench, f"mount {device} '/mnt/own disk'")  # as the next boot would
        assert_removed(bench, "fs", **given)
        shell(bench, f"mount {device} /mnt/manual")
        assert_kept(bench, "fs", device="/dev/mistyped", mountpoint="/mnt/manual")
        assert_removed(bench, "fs", device=device, mountpoint="/mnt/manual")


def test_bind_mount_in_fstab_is_kept(bench: Bench) -> None:
    shell(bench, "mount /mnt/bound; mount --bind /mnt/source /mnt/manual")
    assert_kept(bench, "bind-mount", source="/mnt/source", mountpoint="/mnt/bound")
    assert_removed(bench, "bind-mount", source="/mnt/source", mountpoint="/mnt/manual")


def test_unrelated_mount_also_survives_the_stop_after_a_refused_start(bench: Bench) -> None:
    shell(bench, "mount -t tmpfs none /mnt/other; touch /mnt/other/file")
    given = {"source": "/mnt/source", "mountpoint": "/mnt/other"}
    assert bench.agent("bind-mount", "stop", **given)[0] == 0
    bench.is_precautionary = False
    assert [bench.agent("bind-mount", operation, **given)[0] for operation in ("start", "stop")] == [1, 0]
    assert shell(bench, "ls /mnt/other") == "file\n"


def test_volume_group_in_fstab_is_kept_unless_the_cluster_has_tagged_it(bench: Bench) -> None:
    with disk(bench.folder, "volume", "ext4") as device:
        shell(bench, f"pvcreate -qff --yes {device}; vgcreate -q {GROUP} {device}")
        assert_kept(bench, "lvm", vg_name=GROUP)
        shell(bench, f"vgchange --addtag standfast-owner-other {GROUP}")
        assert bench.agent("lvm", "stop", vg_name=GROUP)[0] == 0


def test_check_warns_of_exactly_these_resources(bench: Bench) -> None:
    file = bench.folder / "cluster.conf"
    file.write_text(f"""<cluster name="c" config_version="1"><rm><service name="s">
        <ip address="10.1.4.2/24"/>
        <route name="a" destination="default" gateway="10.1.4.1"/>
        <fs name="a" device="LABEL=own" mountpoint="/mnt/own disk"/>
        <bind-mount name="a" source="/mnt/source" mountpoint="/mnt/bound"/>
        <lvm name="a" vg_name="{GROUP}"/>
        <ip address="10.1.4.3"/><route name="b" destination="default" gateway="10.1.4.8"/>
        <fs name="b" device="LABEL=b" mountpoint="/mnt/manual"/><lvm name="b" vg_name="own"/></service></rm>
        <clusternodes><clusternode name="{os.uname().nodename}" nodeid="1"/></clusternodes></cluster>""")
    program = Path(sys.executable).with_name("standfast")
    text = shell(bench, f"STANDFAST_PREFIX={bench.folder} {program} config check {file}")
    lines = [line.partition("cluster.conf:")[2][0] for line in text.splitlines() if "[I140]" in line]
    assert lines == list("23456"), text
