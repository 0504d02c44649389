"""An invalid parameter never makes the stop of a built-in agent fail."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.apart import main_process, server_apart, shell
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.standing import Bench
from tests.processes.daemon.marked_processes import is_alive

from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.value_rules import ParameterRole
from standfast.this_machine.parameter_rules import RULES

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

NONSENSE = "-' /../"
IDENTITY = {
    "interface": "none0",
    "name": "absent",
    "address": "10.1.4.150",
    "port": "80",
    "destination": "10.7.0.0/24",
    "gateway": "10.1.4.1",
    "mountpoint": "/mnt/point",
    "source": "/mnt/source",
    "file": "/bin/true",
    "host": "localhost",
    "export": "/data",
    "target": "*",
    "path": "/mnt",
    "directory": "/mnt/absent",
    "unit": "absent",
    "resource": "absent",
    "vg_name": "absent",
    "portal": "10.1.4.150",
    "device": "/dev/absent",
}


@pytest.fixture(name="isolated", scope="module")
def _isolated() -> Iterator[ForkServer]:
    network = "ip link add eth0 up type veth peer name peer; ip link set peer up; ip address add 10.1.4.2/24 dev eth0"
    with server_apart(network) as server:
        yield server


@pytest.fixture(name="bench")
def _bench(tmp_path: Path, isolated: ForkServer) -> Bench:
    return Bench(tmp_path, isolated)


@pytest.mark.parametrize("kind", RULES)
def test_invalid_value_does_not_change_the_result_of_a_stop(bench: Bench, kind: str) -> None:
    bench.given_s = 1  # where a program's daemon is absent, the agent retries until its timeout
    rules = RULES[kind]
    valid = {name: IDENTITY[name] for name, rule in rules.items() if rule.is_required or name == "gateway"}
    if kind.startswith("iscsi-"):
        valid["target"] = "iqn.2026-01.org.example:absent"
    identifying = {name for name, rule in rules.items() if rule.role is ParameterRole.IDENTITY}
    others = {one.name: NONSENSE for one in BUILTIN_AGENTS[kind].parameters if one.name not in identifying}
    others.pop("hypervisor_uri", "")  # the stop needs it, and only libvirt can judge it
    status, text = bench.agent(kind, "stop", **valid, **others)
    assert status == 0 or status == bench.agent(kind, "stop", **valid)[0], text
    assert "unexpectedly" not in text
    for name in identifying:
        assert bench.agent(kind, "stop", **valid | {name: NONSENSE})[0] == 0, name


@pytest.mark.parametrize("sleeptime", ["2s", "3600"])
def test_virtual_ip_starts_and_stops_whatever_its_sleeptime(bench: Bench, sleeptime: str) -> None:
    given = {"address": "10.1.4.150", "sleeptime": sleeptime}
    status, text = bench.agent("ip", "start", **given)
    assert (status, "warning: ip:one ignores an invalid value" in text) == (0, sleeptime == "2s")
    bench.given_s = 1
    assert bench.agent("ip", "stop", **given, family="inet6")[0] == 0
    assert "10.1.4.150" not in shell(bench, "ip address")


def test_process_is_stopped_with_the_default_signal_and_timeout(bench: Bench) -> None:
    given = {"command": "/bin/sleep 987", "stop_signal": "STOPP", "shutdown_wait": "1m"}
    assert bench.agent("process", "validate-all", **given)[0] == 2
    assert bench.agent("process", "start", **given)[0] == 0
    pid = main_process(bench, "process")
    assert bench.agent("process", "stop", **given)[0] == 0
    assert not is_alive(pid)


@pytest.mark.parametrize(
    "more", [{"device": "eth9"}, {"table": "77"}, {"table": "typo"}, {"source": "fd00::1"}]
)
def test_route_that_cannot_exist_counts_as_stopped(bench: Bench, more: dict[str, str]) -> None:
    assert bench.agent("route", "stop", destination="10.7.0.0/24", gateway="10.1.4.1", **more) == (0, "")
