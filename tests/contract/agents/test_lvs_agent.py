"""The lvs agent with real checks on the loopback interface, and a stand-in for the kernel's table."""

import re
import shlex
import socket
import subprocess
from pathlib import Path

import pytest
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.standing import Bench
from tests.manual.pages import DOCS, read_example, read_page
from tests.support.waiting import eventually

from standfast.wire.resource_state import ResourceState, find_resource_state

LVS = {"address": "10.1.4.150", "port": "80", "check_retries": "0"}
A, B, C = "127.0.0.1:80", "127.0.0.2:80", "127.0.0.3:80"


@pytest.fixture(name="bench")
def _bench(tmp_path: Path, server: ForkServer) -> Bench:
    return Bench(tmp_path, server, "ipvsadm")


@pytest.fixture(name="pool")
def _pool(tmp_path: Path) -> dict[str, str]:
    """Two servers, each of which fails while a file has its name."""
    return {"servers": f"{A}*3 {B}", "check_command": f"/usr/bin/test ! -e {tmp_path}/{{server}}"}


def call(bench: Bench, operation: str, **given: str) -> tuple[dict[str, int], ResourceState]:
    """Run an operation that must succeed, and return the weights in the table and the reported state."""
    status, text = bench.agent("lvs", operation, **(LVS | given))
    state = find_resource_state(text)
    assert status == 0, text
    assert state, text
    table = bench.state["-u10.1.4.150:80" if given.get("protocol") == "udp" else "-t10.1.4.150:80"]
    return {name: int(value.split()[1]) for name, value in table.items() if name != "scheduler"}, state


def test_dead_server_gets_no_clients_from_the_start(
    bench: Bench, pool: dict[str, str], tmp_path: Path
) -> None:
    (tmp_path / B).touch()
    assert bench.agent("lvs", "status", **LVS, **pool)[0] == 7
    assert call(bench, "start", **pool)[0] == {A: 3, B: 0}
    _, state = call(bench, "status", **pool)
    assert (state.problem, state.is_outage) == (f"real server {B} is down", False)
    (tmp_path / B).unlink()
    weights, state = call(bench, "status", **pool)
    assert (weights, state.problem) == ({A: 3, B: 1}, "")
    assert (bench.agent("lvs", "stop", **LVS, **pool), bench.state) == ((0, ""), {})


def test_servers_change_in_place(bench: Bench, pool: dict[str, str], tmp_path: Path) -> None:
    call(bench, "start", **pool)
    (tmp_path / A).touch()
    weights, state = call(bench, "reconfig", **pool | {"servers": f"{A}*3 {C}*2", "drained": A})
    assert (weights, state.problem, state.summary) == ({A: 0, C: 2}, "", "1 of 2 real servers up, 1 drained")


@pytest.mark.parametrize("drained", ["", B])
def test_dead_udp_server_loses_its_flows(
    bench: Bench, pool: dict[str, str], tmp_path: Path, drained: str
) -> None:
    pool |= {"protocol": "udp", "drained": drained}
    assert B in call(bench, "start", **pool)[0]
    (tmp_path / B).touch()
    assert call(bench, "status", **pool)[0] == {A: 3}


def test_udp_servers_without_a_check_are_unknown_and_get_clients(bench: Bench) -> None:
    weights, state = call(bench, "start", protocol="udp", servers=f"{A}*3 {B}")
    assert (weights, [part.state for part in state.parts]) == ({A: 3, B: 1}, ["unknown", "unknown"])
    assert (state.summary, state.problem) == ("2 of 2 real servers in use, not checked", "")


def test_fallback_replaces_dead_servers(bench: Bench, pool: dict[str, str], tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fallback = f"127.0.0.1:{listener.getsockname()[1]}"
        pool |= {"fallback": fallback, "persistent": "60", "recover": "1"}
        assert call(bench, "start", **pool)[0] == {A: 3, B: 1}
        (tmp_path / A).touch()
        (tmp_path / B).touch()
        weights, state = call(bench, "status", **pool)
    assert (weights, state.is_outage) == ({fallback: 1}, True)


def test_single_failure_is_retried(bench: Bench, tmp_path: Path) -> None:
    given = {"servers": A, "check_retries": "1", "check_command": f"/bin/sh -c '! rm {tmp_path}/{{server}}'"}
    call(bench, "start", **given)
    (tmp_path / A).touch()
    assert (call(bench, "status", **given)[0], (tmp_path / A).exists()) == ({A: 1}, False)


def test_start_waits_for_one_server_that_can_take_clients(bench: Bench) -> None:
    # Each check takes one second less than the server's port number.
    drained, slow, silent = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:9"
    check = {"check_command": "/bin/sh -c 'sleep $(({port} - 1))' {host}", "check_timeout": "15"}
    weights, state = call(bench, "start", servers=f"{drained}*0 {slow} {silent}", **check)
    assert (weights, state.problem) == ({drained: 0, slow: 1, silent: 0}, "")


def test_server_that_starts_after_the_balancer_raises_no_alert(bench: Bench) -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        given = {"servers": f"127.0.0.1:{server.getsockname()[1]}", "check_retries": "0"}
        weights, state = call(bench, "start", **given)
        assert (weights, state.problem, state.is_pending) == ({given["servers"]: 1}, "", True)
        state = call(bench, "status", **given)[1]
        assert (state.is_outage, state.is_pending) == (True, False)


def test_check_that_cannot_run_withdraws_nobody(bench: Bench) -> None:
    weights, state = call(bench, "start", servers=A, check_command="/missing {host}")
    assert (weights, "cannot be checked" in state.problem) == ({A: 1}, True)


def test_only_silence_fails_the_monitor_and_only_once(bench: Bench) -> None:
    # The first check fills the backlog, after which the kernel ignores connection requests.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listener:
        given = {"servers": f"127.0.0.1:{listener.getsockname()[1]}", "recover": "1", "check_timeout": "1"}
        call(bench, "start", **given)
        assert bench.agent("lvs", "status", **LVS, **given)[0] == 1
        call(bench, "start", **given)
        assert call(bench, "status", **given)[1].is_outage
        listener.accept()[0].close()
        assert not call(bench, "status", **given)[1].is_outage
    assert call(bench, "status", **given)[1].parts[0].detail == "connection refused"


@pytest.mark.parametrize("servers", ["there", "10.1.4.11:0", "10.1.4.11*many", "[fd00::1]:80000"])
def test_invalid_real_server_is_refused(bench: Bench, servers: str) -> None:
    assert bench.agent("lvs", "start", servers=servers, **LVS)[0] == 2


@pytest.mark.long
@pytest.mark.parametrize(("zone", "is_up"), [("example.com", True), ("example.org", False)])
def test_documented_checks_of_a_name_server_fail_if_it_refuses_queries(
    bench: Bench, zone: str, is_up: bool
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    options = f"-k -C /dev/null --pid-file= -R -h -z -a 127.0.0.1 -p {port} --local=/{zone}/ --host-record={zone},192.0.2.1"
    (setting,) = shlex.split(read_example("name-server-check"))
    (script,) = re.findall(r"script='(dig [^']*)'", read_page(DOCS / "workloads/virtual-ip.md"))
    with subprocess.Popen(["/usr/sbin/dnsmasq", *options.split()]) as dnsmasq:
        try:
            query = ["dig", "+time=1", "+tries=1", "@127.0.0.1", "-p", str(port), "example.com"]
            eventually(lambda: subprocess.run(query, capture_output=True, check=False).returncode == 0)
            given = {"servers": f"127.0.0.1:{port}", "check_command": setting.partition("=")[2]}
            call(bench, "start", **given)
            weights, _ = call(bench, "status", **given)
            checked = subprocess.run(["sh", "-c", script.replace("dig", f"dig -p {port}")], check=False)
        finally:
            dnsmasq.terminate()
    assert (weights, checked.returncode == 0) == ({given["servers"]: int(is_up)}, is_up)
