"""A service with several addresses on a real link, run by the daemon's own service code and the fork server.

Each scenario runs in a process inside the node's network namespace, and takes the cluster's role.
"""

import asyncio
import socket
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from tests.contract.agents.network import Cable
from tests.support.waiting import eventually

from standfast.agents.network.address_claims import ANNOUNCER_NAME
from standfast.agents.network.departure import RESETTER_NAME
from standfast.cluster.services.floating_addresses import ConflictResponse
from standfast.node.tests.test_runner_safety import A, Host, open_host

STALE = "02:00:00:00:00:99"
MANY = [f"10.1.4.{host}" for host in range(1, 181)] + [f"fd00:4::a:{host}" for host in range(1, 21)]
FIVE = MANY[:5]
# Connects to each address. After a line of input, it prints what has become of each connection and of a new one.
CLIENT = """
import socket, sys
def attempt(call):
    try:
        call()
    except OSError as error:
        return type(error).__name__
    return "ok"
connect = lambda address: socket.create_connection((address, 8080), timeout=0.95)
connections = [(address, connect(address)) for address in sys.argv[1:]]
print(flush=True)
sys.stdin.readline()
for address, connection in connections:
    print(attempt(lambda: connect(address)), attempt(lambda: connection.recv(1)))
"""


class Bench:
    """The service code of a node, and the machine at the other end of its cable."""

    def __init__(self, host: Host, directory: Path, peer_pid: str) -> None:
        self.host, self.directory = host, directory
        self.on_peer = ("nsenter", "-t", peer_pid, "-n")
        self.runner = host.services.get_runner(A)

    def peer(self, script: str) -> str:
        return run(*self.on_peer, "sh", "-ec", script)

    async def start(self, resources: str) -> None:
        self.host.configure(resources)
        ended = await self.host.run_task(A, "start")
        assert ended.ok, ended.text

    async def wait_until(self, condition: Callable[[], object]) -> None:
        await asyncio.to_thread(eventually, condition)


Scenario = Callable[[Bench], Awaitable[None]]
SCENARIOS: dict[str, Scenario] = {}


def scenario(function: Scenario) -> Scenario:
    SCENARIOS[function.__name__] = function
    return function


def run(*words: str) -> str:
    return subprocess.run(words, stdout=subprocess.PIPE, text=True, check=True).stdout


def render(addresses: list[str], attributes: str = "") -> str:
    return "".join(f'<ip address="{address}" {attributes}/>' for address in addresses)


def list_present(addresses: list[str]) -> list[str]:
    listing = run("ip", "-o", "address")
    return [address for address in addresses if f" {address}/" in listing]


def count_helpers(name: str) -> int:
    return int(run("sh", "-c", f"pgrep -c --ns $$ --nslist net -r R,S,D -x {name} || true"))


@scenario
async def two_hundred_addresses_share_one_announcer_and_one_resetter(bench: Bench) -> None:
    stale = "".join(f"neighbour add {address} lladdr {STALE} nud stale dev eth0\n" for address in MANY)
    bench.peer(f"echo '{stale}' | ip -batch -")
    await bench.start(render(MANY))
    assert count_helpers(ANNOUNCER_NAME) <= 2  # the second is that of the first address's monitor
    assert list_present(MANY) == MANY
    await bench.wait_until(lambda: STALE not in bench.peer("ip neighbour"))
    assert (await bench.host.run_task(A, "stop")).ok
    assert count_helpers(RESETTER_NAME) <= 1
    assert list_present(MANY) == []
    await bench.wait_until(lambda: not count_helpers(ANNOUNCER_NAME))


@scenario
async def stop_resets_the_clients_of_every_address_and_no_others(bench: Bench) -> None:
    addresses = [*MANY[:2], *MANY[-2:]]
    await bench.start(render(addresses))
    words = (*bench.on_peer, sys.executable, "-c", CLIENT, *addresses, "10.1.4.201")
    with (
        socket.create_server(("", 8080), family=socket.AF_INET6, dualstack_ipv6=True),
        subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client,
    ):
        assert client.stdout.readline()
        assert (await bench.host.run_task(A, "stop")).ok
        seen = client.communicate("\n")[0].splitlines()
    assert seen == ["ConnectionRefusedError ConnectionResetError"] * 4 + ["ok TimeoutError"]


@scenario
async def start_fails_at_a_taken_address_and_is_rolled_back(bench: Bench) -> None:
    addresses = [*MANY[:2], *MANY[-3:]]
    bench.peer(f"ip address add {addresses[3]}/64 dev eth0 nodad")
    bench.host.configure(render(addresses))
    ended = await bench.host.run_task(A, "start")
    assert (ended.ok, ended.agent_failure.resource) == (False, addresses[3])
    assert f"another machine answers for {addresses[3]} " in ended.text
    assert list_present(addresses) == addresses[:3]
    assert len(bench.runner.tree.started) == 5  # the service, and the addresses up to the taken one
    ended = await bench.host.run_task(A, "stop")
    assert (ended.ok, ended.text, list_present(addresses)) == (True, "", [])


@scenario
async def start_waits_at_a_taken_address_and_then_continues(bench: Bench) -> None:
    bench.peer(f"ip address add {FIVE[2]}/24 dev eth0")
    bench.host.services.walker.get_conflict_response = lambda _: ConflictResponse.WAIT
    bench.host.configure(render(FIVE))
    bench.runner.start()
    await bench.wait_until(lambda: "agent.slow" in bench.host.logged)
    assert list_present(FIVE) == FIVE[:2]
    bench.peer(f"ip address del {FIVE[2]}/24 dev eth0")
    assert (await bench.host.events.get()).ok
    assert list_present(FIVE) == FIVE


@scenario
async def child_of_an_address_starts_before_the_next_address(bench: Bench) -> None:
    (bench.directory / "db.start.fails").touch()
    bench.host.configure(
        f'{render(FIVE[:1])}<ip address="{FIVE[1]}"><part name="db"/></ip>{render(FIVE[2:])}'
    )
    assert (await bench.host.run_task(A, "start")).agent_failure.resource == "db"
    assert list_present(FIVE) == FIVE[:2]


@scenario
async def precautionary_stop_judges_each_address_by_itself(bench: Bench) -> None:
    addresses = [FIVE[0], "10.1.4.201", FIVE[1]]
    for address in FIVE[:2]:
        run("ip", "address", "add", f"{address}/24", "dev", "eth0")
    bench.host.configure(render(addresses))
    ended = await bench.host.run_task(A, "initialize")
    assert (ended.ok, ended.agent_failure.resource) == (False, "10.1.4.201")
    assert "is a primary address" in ended.text
    assert list_present(addresses) == ["10.1.4.201"]


@scenario
async def removed_addresses_are_restored_together(bench: Bench) -> None:
    addresses = MANY[:40]
    await bench.start(render(addresses))
    run("ip", "address", "flush", "dev", "eth0", "to", "10.1.4.16/28")
    bench.runner.check_now(lambda _: True)
    await bench.wait_until(lambda: not bench.runner.is_checking)
    assert count_helpers(ANNOUNCER_NAME) <= 3  # of the start, the monitor and the recovery
    assert list_present(addresses) == addresses
    assert (bench.host.logged.count("check.failed"), bench.host.events.empty()) == (16, True)


@scenario
async def recovery_leaves_an_address_that_another_machine_has_taken(bench: Bench) -> None:
    brief = '<action name="recover" timeout="2"/>'
    await bench.start("".join(f'<ip address="{address}">{brief}</ip>' for address in FIVE))
    run("ip", "address", "flush", "dev", "eth0", "secondary")
    bench.peer(f"ip address add {FIVE[2]}/24 dev eth0")
    bench.runner.check_now(lambda _: True)
    assert f"another machine answers for {FIVE[2]} " in (await bench.host.events.get()).text
    assert list_present(FIVE) == FIVE[:2]


@scenario
async def address_joins_and_keeps_the_subnet_of_an_earlier_one(bench: Bench) -> None:
    run("sh", "-c", "echo 0 | tee /proc/sys/net/ipv4/conf/*/promote_secondaries")
    addresses = ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
    await bench.start(render(["192.0.2.1/24"], 'prefer_interface="eth0"') + render(addresses[1:]))
    run("ip", "address", "add", "192.0.2.4/24", "dev", "eth0")
    assert (await bench.host.run_task(A, "stop")).ok
    assert list_present([*addresses, "192.0.2.4"]) == ["192.0.2.4"]


@scenario
async def route_returns_with_the_changed_address_that_it_needs(bench: Bench) -> None:
    routes = (
        '<route name="a" destination="198.51.100.0/24" gateway="192.0.2.254"/>'
        '<route name="b" destination="203.0.113.0/24" gateway="192.0.2.254" __independent_subtree="1"/>'
    )
    await bench.start(render(["192.0.2.1/24"], 'prefer_interface="eth0"') + routes)
    bench.host.configure(render(["192.0.2.2/24"], 'prefer_interface="eth0"') + routes)
    assert (await bench.host.run_task(A, "apply_definition")).ok
    assert "198.51.100.0/24 via 192.0.2.254" in run("ip", "route")
    await bench.wait_until(lambda: not bench.runner.is_checking)
    assert "203.0.113.0/24 via 192.0.2.254" in run("ip", "route")


@pytest.mark.parametrize("name", SCENARIOS)
def test_service_with_several_addresses(link: Cable, tmp_path: Path, name: str) -> None:
    checkout = Path(__file__).parents[3]
    words = ("env", "-C", str(checkout), sys.executable, "-m", "tests.contract.agents.test_address_batches")
    ended = link.node.run(*words, name, str(tmp_path), str(link.peer.pid), timeout_s=90)
    assert ended.returncode == 0, ended.stderr


async def run_scenario(name: str, directory: str, peer_pid: str) -> None:
    async with open_host(Path(directory)) as host:
        await SCENARIOS[name](Bench(host, Path(directory), peer_pid))


if __name__ == "__main__":
    asyncio.run(run_scenario(*sys.argv[1:]))
