"""The manual's load balancer on two freshly booted directors. The tests share them, and run in order.

The client is `core`, and the real servers are network namespaces on its bridge.
"""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.manual.pages import read_example

from standfast.devtools.demos.demo_output import wait_until
from standfast.devtools.emulated.boot_site import TOKEN_MS
from standfast.devtools.emulated.storage_lab import Machine, StorageLab, build_cluster_conf

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

VIP = "10.1.4.150"
REAL_SERVERS = """for n in 11 12 13; do
  ip netns add real$n; ip link add to$n up master eth0 type veth peer name eth0 netns real$n
  ip -n real$n address add 10.1.4.$n/24 dev eth0; ip -n real$n link set eth0 up; ip -n real$n link set lo up
  ip netns exec real$n setsid -f python3 /run/peers.py serve real$n </dev/null >/dev/null 2>&1
done"""


def run_on_core(lab: StorageLab, script: str, text: str = "") -> str:
    done = lab.core.run(("sh", "-ec", script), text=text, timeout_s=120)
    assert done.returncode == 0, done.stderr
    return done.stdout


def start_real_servers(lab: StorageLab) -> None:
    run_on_core(lab, "cat >/run/peers.py", Path(__file__).with_name("balancer_peers.py").read_text())
    run_on_core(lab, REAL_SERVERS)


@pytest.fixture(scope="module")
def lab() -> Iterator[StorageLab]:
    with boot_storage_lab(2, ()) as lab:
        lab.start_cluster(build_cluster_conf(2).replace(f'token="{TOKEN_MS}"', f'token="{2 * TOKEN_MS}"'))
        yield lab


def eventually(what: str, check: Callable[[], bool]) -> None:
    wait_until(what, check, timeout_s=240, pause_s=1)


def fetch_names(lab: StorageLab, port: int = 80) -> set[str]:
    """Return who answers 12 simultaneous connections, with "nobody" for a failure."""
    request = f"{{ printf 'GET / HTTP/1.0\\r\\n'; sleep 2; printf '\\r\\n'; }} | timeout 15 socat -t 9 - TCP:{VIP}:{port}"
    script = f"for n in $(seq 12); do {{ {request} | grep real || echo nobody; }} & sleep 0.1; done; wait"
    return set(run_on_core(lab, script).split())


def await_names(lab: StorageLab, *names: str) -> None:
    eventually(f"only {names} answer", lambda: fetch_names(lab) == set(names))


def assert_connection_continues(lab: StorageLab, name: str = "real11") -> None:
    def count_replies() -> int:
        text = run_on_core(lab, f"cat /run/{name}.log")
        assert set(text.split()) <= {name}, text[-500:]
        return text.count(name)

    before = count_replies()
    eventually("the open connection gets replies", lambda: count_replies() > before + 2)


def find_roles(lab: StorageLab) -> tuple[Machine, Machine]:
    """Return the director and the other node."""
    first, second = lab.machines
    return (first, second) if VIP in first.shell("ip -4 address") else (second, first)


def list_resource_problems(machine: Machine) -> list[tuple[int, str]]:
    problems = json.loads(machine.run("standfast status --json").stdout)["problems"]
    return [(one["severity"], one["state"]) for one in problems if one["kind"] == "resource-degraded"]


def test_server_that_is_dead_at_the_start_gets_no_client_until_it_recovers(lab: StorageLab) -> None:
    start_real_servers(lab)
    for n in (11, 12, 13):
        run_on_core(lab, f"ip netns exec real{n} sh -e", read_example("balancer-real-server"))
    run_on_core(lab, "touch /run/real12.sick")
    lab.machines[0].shell(read_example("balancer-create"))
    assert fetch_names(lab) == {"real11"}
    warning = [(1, "real server 10.1.4.12:80 is down")]
    eventually("the other node warns", lambda: list_resource_problems(find_roles(lab)[1]) == warning)
    run_on_core(lab, "rm /run/real12.sick")
    await_names(lab, "real11", "real12")


def test_connections_survive_a_drain_and_a_move(lab: StorageLab) -> None:
    director, other = find_roles(lab)
    for name in ("real11", "real12"):
        run_on_core(
            lab, f"setsid -f python3 /run/peers.py hold {VIP} {name} </dev/null >/run/{name}.log 2>&1"
        )
        assert_connection_continues(lab, name)
    director.shell(read_example("balancer-drain"))
    assert fetch_names(lab) == {"real11"}
    director.shell(read_example("balancer-move"))
    assert find_roles(lab)[0].name == other.name
    assert fetch_names(lab) == {"real11"}
    assert_connection_continues(lab, "real11")
    assert_connection_continues(lab, "real12")
    rows = json.loads(director.shell("standfast balancer status --json"))
    assert [row["state"] for row in rows] == ["up", "draining"]


def test_servers_change_in_place(lab: StorageLab) -> None:
    director, _ = find_roles(lab)
    director.shell(read_example("balancer-undrain") + read_example("balancer-add"))
    assert fetch_names(lab) == {"real11", "real12", "real13"}
    assert "10.1.4.13:80 -g -w 3" in director.shell("ipvsadm -S -n")
    director.shell(read_example("balancer-remove"))
    assert fetch_names(lab) == {"real11", "real12"}
    assert_connection_continues(lab)


def test_fallback_serves_while_all_servers_are_down(lab: StorageLab) -> None:
    director, other = find_roles(lab)
    director.shell(read_example("balancer-fallback"))
    run_on_core(lab, "touch /run/real11.sick /run/real12.sick")
    await_names(lab, "real13")
    assert list_resource_problems(other) == [(0, "no real server is up, so clients get the fallback server")]
    run_on_core(lab, "rm /run/*.sick")
    await_names(lab, "real11", "real12")


def test_director_that_loses_all_servers_hands_over(lab: StorageLab) -> None:
    director, other = find_roles(lab)
    misdirect = "ip neighbour replace 10.1.4.$n lladdr 02:00:00:00:00:$n dev eth0"
    director.shell(f"for n in 11 12; do {misdirect}; done")
    other.wait_until(f"ip -4 address | grep {VIP}", timeout_s=240)
    director.shell("for n in 11 12; do ip neighbour delete 10.1.4.$n dev eth0; done")
    await_names(lab, "real11", "real12")
    assert_connection_continues(lab)


def test_connection_survives_a_power_loss(lab: StorageLab) -> None:
    director, other = find_roles(lab)
    # Only synchronization can tell the other node of a connection that it has never carried.
    run_on_core(
        lab,
        f"rm /run/real12.log; setsid -f python3 /run/peers.py hold {VIP} real12 </dev/null >/run/real12.log 2>&1",
    )
    assert_connection_continues(lab, "real12")
    ports = run_on_core(lab, f"ss -Htn state established dst {VIP} | awk '{{print $3}}'").split()
    other.wait_until("; ".join(f"ipvsadm -Lnc | grep {one}" for one in ports), timeout_s=60)
    lab.switch_off(director.name)
    other.wait_until(f"ip -4 address | grep {VIP}")
    assert_connection_continues(lab, "real11")
    assert_connection_continues(lab, "real12")
    await_names(lab, "real11", "real12")


def test_firewall_mark_sends_two_ports_to_one_server(lab: StorageLab) -> None:
    assert fetch_names(lab, 443) == {"nobody"}
    (director,) = (one for one in lab.machines if lab.is_on(one.name))
    director.shell(read_example("balancer-mark-rules") + read_example("balancer-mark"))
    (name,) = fetch_names(lab) | fetch_names(lab, 443)
    run_on_core(lab, f"touch /run/{name}.sick")
    (remaining,) = {"real11", "real12"} - {name}
    await_names(lab, remaining)
