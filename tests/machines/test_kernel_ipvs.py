"""The lvs resource with the IPVS of Debian's kernel, a client and two real servers."""

import pytest
from tests.machines.debian_kernel import Machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

NETWORK = """modprobe -a veth bridge ip_vs
ip netns add client; ip link add front up type veth peer name eth0 netns client; ip address add 10.9.1.1/24 dev front
ip link add back up type bridge; ip address add 10.9.2.1/24 dev back
configure() { ip -n $1 address add $2/24 dev eth0; ip -n $1 link set eth0 up; ip -n $1 route add default via $3; }
configure client 10.9.1.2 10.9.1.1
for n in 2 3; do
  ip netns add real$n; ip link add to$n up master back type veth peer name eth0 netns real$n
  configure real$n 10.9.2.$n 10.9.2.1; mkdir /run/real$n; echo real$n >/run/real$n/index.html
done
"""
NAT = {"address": "10.9.1.1", "servers": "10.9.2.2:80 10.9.2.3:80"}


@pytest.fixture(scope="module", autouse=True)
def _network(machine: Machine) -> None:
    machine.shell(NETWORK)
    serve(machine, "real2")
    serve(machine, "real3")


def serve(machine: Machine, name: str) -> None:
    machine.shell(f"ip netns exec {name} busybox httpd -h /run/{name}")


def kill(machine: Machine, name: str) -> None:
    machine.shell(f"kill $(ip netns pids {name})")
    machine.wait_until(f'test -z "$(ip netns pids {name})"')


def fetch(machine: Machine, place: str, client: str = "client") -> str:
    return machine.run(f"ip netns exec {client} timeout 10 busybox wget -qO- http://{place}/")[1].strip()


def test_masquerading_without_ip_forwarding_is_reported(machine: Machine) -> None:
    machine.shell("sysctl net.ipv4.ip_forward=0")
    assert machine.succeed("lvs", "start", "status", port="80", **NAT).count("net.ipv4.ip_forward=1") == 2
    assert fetch(machine, "10.9.1.1") == ""
    machine.shell("sysctl net.ipv4.ip_forward=1")
    assert fetch(machine, "10.9.1.1").startswith("real")
    assert "warning" not in machine.succeed("lvs", "status", "stop", "stop", port="80", **NAT)
    assert machine.agent("lvs", "status", port="80", **NAT)[0] == 7


@pytest.mark.parametrize(
    ("port", "name", "value"),
    [
        ("81", "persistent", "300"),
        *((str(82 + n), "scheduler", one) for n, one in enumerate(("wlc", "sh", "dh", "mh", "lblc"))),
    ],
)
def test_client_of_a_dead_server_reaches_the_other_one(
    machine: Machine, port: str, name: str, value: str
) -> None:
    given = {**NAT, "port": port, name: value}
    machine.shell("sysctl net.ipv4.ip_forward=1")
    machine.succeed("lvs", "start", **given)
    table = f"ipvsadm -S -n | grep 10.9.1.1:{port}"
    before, first = machine.shell(table), fetch(machine, f"10.9.1.1:{port}")
    kill(machine, first)
    try:
        machine.succeed("lvs", "status", "status", **given)
        assert {first, fetch(machine, f"10.9.1.1:{port}")} == {"real2", "real3"}
    finally:
        serve(machine, first)
    assert "2 of 2 real servers up" in machine.succeed("lvs", "status", **given)
    assert machine.shell(table) == before


@pytest.mark.parametrize(("port", "scheduler"), [("91", "sh"), ("92", "mh"), ("93", "dh")])
def test_hashed_client_of_a_drained_server_reaches_the_other_one(
    machine: Machine, port: str, scheduler: str
) -> None:
    given = {**NAT, "port": port, "scheduler": scheduler}
    machine.shell("sysctl -e net.ipv4.vs.expire_nodest_conn=0")
    machine.succeed("lvs", "start", **given)
    assert machine.shell("sysctl -n net.ipv4.vs.expire_nodest_conn") == "1"
    first = fetch(machine, f"10.9.1.1:{port}")
    machine.succeed("lvs", "reconfig", drained=f"10.9.2.{first[-1]}:80", **given)
    assert {first, fetch(machine, f"10.9.1.1:{port}")} == {"real2", "real3"}


@pytest.mark.parametrize(
    ("given", "line"),
    [
        ({"address": "10.9.1.1", "servers": "10.9.2.2", "fwmark": "7"}, "-p 60 -M 255.255.255.0"),
        ({"address": "fd00::1", "servers": "fd00::2", "fwmark": "7"}, "-r [fd00::2]:0 -m -w 1"),
        ({"address": "fd00::1", "servers": "fd00::2*2"}, "-u [fd00::1]:53 -r [fd00::2]:53 -m -w 2"),
    ],
)
def test_table_accepts_marks_udp_and_ipv6(machine: Machine, given: dict[str, str], line: str) -> None:
    given = {**given, "port": "53", "protocol": "udp", "persistent": "60", "persistent_prefix": "24"}
    machine.succeed("lvs", "start", "status", "reconfig", **given)
    assert line in machine.shell("ipvsadm -S -n")
    assert machine.shell("cat /proc/sys/net/ipv4/vs/expire_nodest_conn") == "1"
    machine.succeed("lvs", "stop", **given)
    assert line not in machine.shell("ipvsadm -S -n")


def test_direct_routing_with_the_address_on_every_loopback_interface(machine: Machine) -> None:
    machine.shell("""sysctl net.ipv4.ip_forward=0; ip address add 10.9.2.150/32 dev lo
        ip netns add near; ip link add tonear up master back type veth peer name eth0 netns near
        ip -n near address add 10.9.2.9/24 dev eth0; ip -n near link set eth0 up; sysctl net.ipv4.conf.back.arp_ignore=1
        for name in real2 real3; do
          ip netns exec $name sysctl net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
          ip -n $name address add 10.9.2.150/32 dev lo; ip -n $name link set lo up
        done""")
    given = {**NAT, "address": "10.9.2.150", "port": "80", "forwarding": "gatewaying", "persistent": "60"}
    machine.succeed("ip", "start", address="10.9.2.150")
    assert "warning" not in machine.succeed("lvs", "start", **given)
    first = fetch(machine, "10.9.2.150", "near")
    kill(machine, first)
    machine.succeed("lvs", "status", **given)
    assert {first, fetch(machine, "10.9.2.150", "near")} == {"real2", "real3"}
    serve(machine, first)
