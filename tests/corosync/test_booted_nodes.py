"""Nodes that systemd itself boots, runs, restarts and shuts down: its units do what docs/operate/clusters.md says."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

SITE = """
<service autostart="1" name="site">
  <ip address="10.77.0.50/24" monitor_link="0"/>
  <bind-mount name="pages" source="/srv/pages" mountpoint="/srv/site">
    <systemd name="base" unit="base"><script name="front" file="/etc/init.d/front"/></systemd>
  </bind-mount>
</service>
"""
"""A front on a base that is a unit: at a shutdown, systemd would end the base at once."""

BASE = """
[Unit]
Description=What the front needs
[Service]
ExecStart=/bin/sleep infinity
"""

WITH_WORKER = "/bin/sh -c 'sleep 4321 & exec sleep infinity'"

FRONT = """#!/bin/sh
# A process that can only be stopped in order while its base runs, on the file system that both need.
case "$1" in
start) setsid sleep 4321 </dev/null >/dev/null 2>&1 & echo $! >/run/front.pid ;;
stop)
    [ -f /run/front.pid ] || exit 0
    sleep 1
    [ -e /srv/site/index.html ] && systemctl is-active --quiet base || exit 1
    kill -9 "$(cat /run/front.pid)"; rm -f /run/front.pid ;;
status) grep -q "^State:.[^Z]" "/proc/$(cat /run/front.pid)/status" 2>/dev/null ;;
esac
"""

DEVICE = '<cman/><quorumd model="net" host="10.77.0.9" algorithm="ffsplit" tls="off"/>'
QUICK = "[Service]\nWatchdogSec=10\n"


def install(machine: BootedMachine, conf: str = CONF) -> None:
    if machine.has_disk:
        return
    machine.install(SITE, conf)
    machine.put("/etc/systemd/system/base.service", BASE)
    machine.put("/etc/systemd/system/standfastd.service.d/quick.conf", QUICK)  # 30 s are long for a test
    machine.put("/etc/init.d/front", FRONT, 0o755)
    machine.put("/srv/pages/index.html", "hello\n")


def has_site(machine: BootedMachine) -> bool:
    return re.search(rf"service:site +{machine.name} +started", machine.run("clustat").stdout) is not None


def front(machine: BootedMachine) -> str:
    return machine.run("cat", "/run/front.pid").stdout.strip()


@pytest.fixture(scope="module", name="machines")
def _machines() -> Iterator[tuple[BootedMachine, BootedMachine]]:
    with two_machines() as machines:
        yield machines


@pytest.fixture(name="node")
def _node(machines: tuple[BootedMachine, BootedMachine]) -> Iterator[BootedMachine]:
    """The first machine, up, with the service; the other one is off."""
    node, _ = machines
    if not node.is_on:
        install(node)
        node.power_on()
    eventually(lambda: has_site(node), what="the service runs")
    yield node
    if node.is_on:
        print(node.journal())  # shown where the test failed


@pytest.fixture(name="pair")
def _pair(
    machines: tuple[BootedMachine, BootedMachine], node: BootedMachine
) -> tuple[BootedMachine, BootedMachine]:
    """Both machines up, with the service on the first one."""
    _, other = machines
    if not other.is_on:
        install(other)
        other.power_on()
    eventually(lambda: "Online, rgmanager" in node.run("clustat").stdout, what="the other one is there")
    return node, other


@contextmanager
def qnetd(network: int) -> Iterator[None]:
    """The quorum device's server, in the network of this process."""
    own = "for folder in /run /etc/corosync; do mount -t tmpfs none $folder; done; mkdir /run/corosync-qnetd"
    address = "ip address add 10.77.0.9/24 dev net0"
    words = ("nsenter", "--target", str(network), "--net", "unshare", "--mount", "sh", "-ec")
    with subprocess.Popen((*words, f"{own}; {address}; exec corosync-qnetd -f -s off")) as server:
        try:
            yield
        finally:
            server.terminate()


def adoptions(node: BootedMachine) -> int:
    return node.journal().count("service.adopted")


def test_killed_daemon_comes_back_and_takes_its_services_over(node: BootedMachine) -> None:
    process, before = front(node), adoptions(node)
    node.must("kill", "-9", node.unit("standfastd", "MainPID"))
    eventually(lambda: adoptions(node) > before, what="another daemon has the service")
    assert front(node) == process


@pytest.mark.long
def test_daemon_that_hangs_is_replaced(node: BootedMachine) -> None:
    process, before = front(node), adoptions(node)
    node.must("kill", "-STOP", node.unit("standfastd", "MainPID"))
    eventually(lambda: adoptions(node) > before, what="another daemon has the service")
    assert "Watchdog timeout" in node.journal()
    assert front(node) == process


@pytest.mark.long
def test_threads_of_corosync_have_small_stacks(node: BootedMachine) -> None:
    """corosync locks them in memory. A stack is an anonymous mapping that follows a guard page."""
    maps = node.must("cat", f"/proc/{node.unit('corosync', 'MainPID')}/maps")
    stacks = re.findall(r"---p 0+ 00:00 0 *\n(\w+)-(\w+) rw-p 0+ 00:00 0 *\n", maps)
    sizes_mib = {(int(end, 16) - int(start, 16)) >> 20 for start, end in stacks}
    assert 2 in sizes_mib
    assert 8 not in sizes_mib


def test_node_whose_corosync_is_killed_restarts(node: BootedMachine) -> None:
    process = front(node)
    node.must("kill", "-9", node.unit("corosync", "MainPID"))
    eventually(lambda: has_site(node) and front(node) not in ("", process), what="the service runs anew")
    assert node.unit("corosync", "ActiveState") == "active"


@pytest.mark.long
def test_stop_of_corosync_lets_the_services_go_first(node: BootedMachine) -> None:
    node.must("systemctl", "stop", "corosync")
    assert (node.unit("standfastd", "ActiveState"), node.unit("standfastd", "Result")) == (
        "inactive",
        "success",
    )
    assert (front(node), node.unit("base", "ActiveState")) == ("", "inactive")
    node.must("systemctl", "start", "standfastd")


def test_up_and_down_ask_systemd(node: BootedMachine) -> None:
    assert node.must("standfast", "node", "stop").endswith("this node is down\n[  OK  ]\n")
    assert [node.unit(unit, "ActiveState") for unit in ("standfastd", "corosync")] == ["inactive"] * 2
    assert "vapp1 is up\n[  OK  ]\nNext: " in node.must("standfast", "node", "start")
    assert [node.unit(unit, "ActiveState") for unit in ("standfastd", "corosync")] == ["active"] * 2
    assert (
        node.run("systemctl", "is-system-running").stdout == "running\n"
    )  # also where no device is configured


@pytest.mark.long
def test_journal_says_what_keeps_corosync_from_starting(node: BootedMachine) -> None:
    node.must("systemctl", "stop", "corosync")
    node.must("mv", "/etc/cluster/authkey", "/root/authkey")
    assert node.run("systemctl", "start", "standfastd").returncode == 1
    assert "create the cluster key on one node with: standfast cluster keygen" in node.journal("corosync")
    node.must("mv", "/root/authkey", "/etc/cluster/authkey")
    node.must("systemctl", "start", "standfastd")


@pytest.mark.long
def test_daemon_that_is_refused_is_not_started_again(node: BootedMachine) -> None:
    node.must("systemctl", "stop", "standfastd")
    node.must("sed", "-i", 's/name="booted"/name="other"/', "/etc/cluster/cluster.conf")
    assert node.run("systemctl", "start", "standfastd").returncode == 1
    assert (node.unit("standfastd", "SubState"), node.unit("standfastd", "ExecMainStatus")) == ("failed", "3")
    node.must("sed", "-i", 's/name="other"/name="booted"/', "/etc/cluster/cluster.conf")
    node.must("sh", "-c", "echo STANDFAST_WATCHDOG=/dev/null >>/etc/default/standfast")
    refusal = node.run("standfast", "node", "start", "--engine", "corosync")
    assert "refuses to start: /dev/null: not a watchdog device" in refusal.stdout + refusal.stderr
    node.must("sed", "-i", "$d", "/etc/default/standfast")
    node.must("systemctl", "start", "standfastd")


def test_service_goes_elsewhere_in_order_before_its_machine_shuts_down(
    pair: tuple[BootedMachine, BootedMachine],
) -> None:
    """Also where logind is not asked: up to systemd 250 by root's `reboot`, and with every release by Ctrl-Alt-Del."""
    node, other = pair
    node.must("systemctl", "reboot")
    node.await_end()
    eventually(lambda: has_site(other), what="the service runs on the other node")
    assert "member.left" in other.journal()  # and was not lost: nobody fenced it
    node.power_on()
    eventually(lambda: "Online, rgmanager" in other.run("clustat").stdout, what="the node is back")
    other.must("systemctl", "--no-block", "--job-mode=replace-irreversibly", "start", "poweroff.target")
    other.await_end()
    eventually(lambda: has_site(node), what="the service is back")
    assert "member.left" in node.journal().split("member.online subject=vapp2")[-1]


@pytest.mark.long
def test_frozen_service_does_not_hold_up_a_shutdown(node: BootedMachine) -> None:
    node.must("clusvcadm", "-Z", "site")
    node.must("systemctl", "poweroff")
    node.await_end()


@pytest.mark.long
def test_node_that_boots_before_its_network_waits_for_it(node: BootedMachine) -> None:
    node.must("sed", "-i", 's/name="vapp2"/name="nowhere"/', "/etc/cluster/cluster.conf")
    node.must("systemctl", "poweroff")
    node.await_end()
    node.power_on(with_address=False)
    eventually(lambda: 'the name "nowhere"' in node.journal("corosync"), what="it waits for the name")
    node.must("sed", "-i", 's/name="nowhere"/name="vapp2"/', "/etc/cluster/cluster.conf")
    eventually(lambda: "not on this machine" in node.journal("corosync"), what="it waits for its address")
    node.take_address()
    eventually(lambda: has_site(node), what="the service runs")


@pytest.mark.long
def test_quorum_device_has_its_vote_from_the_boot_on() -> None:
    with two_machines() as (node, _), qnetd(node.switch):
        node.install(conf=CONF.replace('<cman two_node="1" expected_votes="1"/>', DEVICE))
        node.power_on()
        eventually(
            lambda: "Member Status: Quorate" in node.run("clustat").stdout, what="one of two nodes is quorate"
        )
        assert "Qdevice" in node.must("corosync-quorumtool", "-s").split("Flags:")[1]


@pytest.mark.long
@pytest.mark.parametrize(
    "cman",
    ['<cman two_node="1" expected_votes="1" wait_for_all="1"/>', '<cman expected_votes="3"/>'],
    ids=["waits-for-all", "lacks-votes"],
)
def test_operator_vouches_for_the_nodes_that_do_not_come_back(cman: str) -> None:
    with two_machines() as (node, _):
        install(node, CONF.replace('<cman two_node="1" expected_votes="1"/>', cman))
        node.power_on()
        advice = "To continue without nodes that are permanently off: standfast cluster quorum expect 1"
        eventually(lambda: advice in node.run("standfast", "status").stdout, what="it says what to do")
        node.run("cman_tool", "expected", "-e", "2")  # the other one is expected still
        assert "Member Status: Inquorate" in node.run("clustat").stdout
        node.must("cman_tool", "expected", "-e", "1")
        eventually(lambda: has_site(node), what="the service runs")


@pytest.mark.long
def test_unit_is_started_checked_and_stopped_while_systemd_is_upgraded(node: BootedMachine) -> None:
    node.write("/run/systemd/system/crane.service", BASE)
    given = "OCF_RESKEY_unit=crane OCF_RESOURCE_INSTANCE=systemd:crane"
    agent = f"{given} {sys.executable} -m standfast.agents.servers.systemd"
    # On a busy machine, a fixed pause is too short for any request, and systemd would never respond.
    requests = "for n in 1 2 3 4 5; do systemctl show crane; done >/dev/null 2>&1"
    upgrades = f"while sleep 0.5; do systemctl daemon-reexec; {requests}; done & upgrades=$!"
    rounds = (
        f"for n in 1 2 3 4 5 6; do for step in start status stop; do {agent} $step || echo failed; done; done"
    )
    node.must("systemctl", "daemon-reload")
    assert node.must("sh", "-c", f"{upgrades}; {rounds}; kill $upgrades", timeout_s=200) == ""
    eventually(lambda: node.run("systemctl", "daemon-reload").returncode == 0, what="systemd is back")


@pytest.mark.long
def test_script_that_lets_systemd_start_a_unit_is_known_by_the_units_main_process(
    node: BootedMachine,
) -> None:
    node.write("/run/systemd/system/tower.service", BASE.replace("/bin/sleep infinity", WITH_WORKER))
    node.write("/etc/init.d/tower", '#!/bin/sh\nexec systemctl "$1" tower.service\n', 0o755)
    node.must("systemctl", "daemon-reload")
    given = "OCF_RESKEY_file=/etc/init.d/tower OCF_RESOURCE_INSTANCE=script:tower"
    agent = f"{given} {sys.executable} -m standfast.agents.servers.script"
    node.must("sh", "-c", f"{agent} start")
    (line,) = node.must("cat", "/run/standfast/processes/script%3Atower").splitlines()
    assert line.split()[0] == node.must("systemctl", "show", "--property=MainPID", "--value", "tower").strip()
    node.must("sh", "-c", f"{agent} stop")


@pytest.mark.long
def test_start_joins_a_preparation_that_systemd_has_begun(node: BootedMachine) -> None:
    node.must("standfast", "node", "stop")
    node.write(
        "/run/systemd/system/corosync.service.d/wait.conf",
        "[Service]\nExecStartPre=/bin/sh -c 'until grep -qs querying /run/start.log; do sleep 0.2; done'\n",
    )
    node.must("systemctl", "daemon-reload")
    node.must("systemctl", "start", "--no-block", "corosync")
    eventually(lambda: "start-pre" in node.must("systemctl", "show", "corosync"), what="the preparation")
    node.must("sh", "-c", "standfast node start >/run/start.log")
    assert "Checking the ports" not in node.must("cat", "/run/start.log")
    eventually(lambda: has_site(node), what="the service runs")
