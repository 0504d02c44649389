"""The docker agent with Debian's Docker and its systemd units, on one emulated machine."""

from collections.abc import Iterator

import pytest
from msgspec.structs import replace
from tests.contract.agents.conformance.entry import ADDRESS, Entry, Node
from tests.contract.agents.conformance.test_conformance import check_start, check_stop
from tests.machines.extra_packages import boot_with_packages
from tests.machines.test_kernel_conformance import EmulatedNode
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

PACKAGES = (
    *("docker.io", "containerd", "runc", "tini", "apparmor"),
    *("iptables", "libip6tc2", "libnetfilter-conntrack3", "libnfnetlink0"),
)
IMAGE = "localhost/web:1"
PREPARE = f"""ip address add $ADDRESS/24 dev eth0; groupadd -f --system docker
mkdir -p /run/sbin /etc/docker /srv/image/bin /srv/web; echo served >/srv/web/index.html
mkdir -p /etc/apparmor /etc/apparmor.d; touch /etc/apparmor/parser.conf
ln -s /usr/sbin/iptables-nft /run/sbin/iptables; echo PATH=/run/sbin:/usr/sbin:/usr/bin >/etc/default/docker
echo '{{"live-restore": true}}' >/etc/docker/daemon.json; systemctl start docker
cp /bin/busybox /srv/image/bin
tar -C /srv/image -c . | docker import - {IMAGE}"""
STOP_DAEMON = "systemctl stop docker.socket docker.service"

WEB = Entry(
    type="docker",
    parameters={
        "image": IMAGE,
        "run_opts": f"--publish {ADDRESS}:80:80 --volume /srv/web:/web --stop-signal USR1 --restart=always --rm",
        "shutdown_wait": "10",
        "run_cmd": "busybox sh -c 'trap \"echo >/web/stopped; exit\" USR1; busybox httpd -f -h /web & wait'",
    },
    serves="curl -fsS -m 5 http://$ADDRESS/ | grep served",
)


def change_parameters(**parameters: str) -> Entry:
    return replace(WEB, parameters={**WEB.parameters, **parameters})


MONITORED = change_parameters(monitor_cmd="busybox wget -qO- http://127.0.0.1/")


@pytest.fixture(name="node", scope="module")
def _node() -> Iterator[Node]:
    with boot_with_packages(PACKAGES, "/var/lib/docker") as lab:
        node = EmulatedNode(lab.machines[0])
        node.run_script(PREPARE)
        yield node


def test_container_serves_on_the_virtual_ip_and_is_stopped_with_its_own_signal(node: Node) -> None:
    node.require(WEB, "stop")
    idle = node.list_processes_and_mounts()
    check_start(node, MONITORED)
    assert node.run_agent(change_parameters(monitor_cmd="busybox false"), "status", 10)[0] == 1
    check_stop(node, WEB, idle)
    assert node.run_script("rm /srv/web/stopped; docker ps --all --quiet") == ""


def test_killed_container_is_neither_restarted_nor_removed_by_docker(node: Node) -> None:
    node.require(WEB, "start")
    node.run_script("kill -9 $(docker inspect -f {{.State.Pid}} one); docker wait one")
    ended = "docker:one: container one is not running; it exited with status 137\n"
    assert node.run_agent(WEB, "status") == (7, ended)


def test_paused_container_fails_its_monitor_and_is_stopped_cleanly(node: Node) -> None:
    node.require(MONITORED, "start")
    node.run_script("docker pause one")
    found = node.run_agent(WEB, "status")
    node.require(WEB, "stop")
    node.run_script("rm /srv/web/stopped")
    assert found == (1, "docker:one: container one is paused\n")


def test_missing_image_is_named(node: Node) -> None:
    status, output = node.run_agent(change_parameters(name="other", image="localhost/other:1"), "start")
    assert (status, output.endswith("run on every node: docker pull localhost/other:1\n")) == (1, True), (
        output
    )


def test_container_that_outlives_the_daemon_is_monitored_and_stopped_with_its_own_signal(node: Node) -> None:
    node.require(MONITORED, "start")
    node.run_script(STOP_DAEMON)
    assert "the main process of one is still running" in node.require(WEB, "status")
    node.require(WEB, "stop")
    node.run_script("rm /srv/web/stopped; ! pgrep busybox")
    assert node.run_agent(WEB, "status")[0] == 7
    node.require(WEB, "stop")

    node.run_script("systemctl start docker")
    node.require(WEB, "start")
    eventually(lambda: node.succeeds(WEB.serves))
    node.require(WEB, "stop")
