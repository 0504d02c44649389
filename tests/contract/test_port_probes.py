"""The node steps that test ports, between two network namespaces, and the firewall commands that they print."""

import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from msgspec import json
from msgspec.structs import replace
from tests.contract.agents.network import Cable, Namespace, cable

from standfast.conf.edit.node_edits import render_initial_conf
from standfast.operations.cluster.preflight import list_link_problems
from standfast.wire.steps.node_steps import ProbeLinks, ProbePort, StepResult, decode_result

NODES = ("10.1.4.201", "10.1.4.202")
CONF = render_initial_conf("shop", NODES)
LINKS, PORT = ProbeLinks("", CONF, NODES, 5), ProbePort("", CONF, NODES, 5405, 5)
STEP = (Path(sys.executable).with_name("standfast"), "node", "step")


@pytest.fixture(name="link")
def _link() -> Iterator[Cable]:
    with cable() as made:
        yield made


def run_on_both(link: Cable, step: ProbeLinks | ProbePort) -> list[StepResult]:
    def run(namespace: Namespace, node: str) -> StepResult:
        request = json.encode(replace(step, node=node))
        return decode_result(
            subprocess.run((*namespace.enter, *STEP), input=request, capture_output=True, check=False).stdout
        )

    with ThreadPoolExecutor() as pool:
        return list(pool.map(run, (link.node, link.peer), NODES))


def add_rule(namespace: Namespace, rule: str) -> None:
    table = f"table inet filter {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}"
    namespace.run("nft", table).check_returncode()


@pytest.mark.parametrize("verdict", ["drop", "reject with tcp reset"])
def test_tcp_port_is_reported_only_in_the_blocked_direction(link, verdict):
    add_rule(link.node, "accept")
    add_rule(link.peer, f"tcp dport 5405 {verdict}")
    first, second = (result.port for result in run_on_both(link, PORT))
    assert (first.unreachable, second.unreachable) == (NODES[1:], ())
    assert first.remedy == "open 5405/udp and 5405/tcp in every firewall between the nodes"
    assert "input 'ip saddr { 10.1.4.201, 10.1.4.202 }' tcp dport 5405 accept" in second.remedy


def test_printed_rules_admit_only_nodes_and_a_new_node_is_told_how_to_get_in(link, tmp_path):
    conf = tmp_path / "cluster.conf"
    conf.write_text(render_initial_conf("shop", ("10.1.4.203", NODES[1])))  # the first node is a stranger
    rules = f"{STEP[0]} cluster ports --nftables {conf} | nft -f -"
    link.peer.run("sh", "-ec", rules).check_returncode()
    assert run_on_both(link, PORT)[0].port.unreachable == NODES[1:]
    (problem,) = list_link_problems(dict(zip(NODES, run_on_both(link, LINKS), strict=True)))
    link.peer.run("sh", "-ec", problem.partition("run there: ")[2]).check_returncode()
    assert [result.port.unreachable for result in run_on_both(link, PORT)] == [(), ()]


NFT = "nft 'table inet filter {{ chain {0} {{ type filter hook {0} priority 0; {1}; }}; }}'"
DROP = "meta l4proto { tcp, udp } th dport 5405 drop"


@pytest.mark.parametrize(
    "firewall",
    [
        NFT.format("input", DROP),
        NFT.format("output", DROP),
        "iptables -A INPUT -p udp --dport 5405 -j DROP && iptables -A INPUT -p tcp -j REJECT --dport 5405",
        "iptables -A OUTPUT -p udp --dport 5405 -j DROP",
        f"iptables -A INPUT -p udp --dport 5405 -j DROP && {NFT.format('input', DROP)}",
    ],
    ids=["nft-input", "nft-output", "iptables-input", "iptables-output", "both"],
)
def test_command_for_a_blocked_link_opens_every_port_of_the_cluster(link, firewall):
    add_rule(link.node, "tcp dport 23 drop")
    link.peer.run("sh", "-ec", firewall).check_returncode()
    (problem,) = list_link_problems(dict(zip(NODES, run_on_both(link, LINKS), strict=True)))
    link.peer.run("sh", "-ec", problem.partition("run there: ")[2]).check_returncode()
    assert run_on_both(link, LINKS) == [StepResult(), StepResult()]
    assert [result.port.unreachable for result in run_on_both(link, PORT)] == [(), ()]


@pytest.mark.parametrize(("port", "advised"), [(5405, "5405/udp and 5405/tcp"), (5432, "5432/tcp")])
def test_closed_tcp_port_of_the_cluster_is_opened_together_with_its_udp_port(link, port, advised):
    add_rule(link.peer, "policy drop; ct state established,related accept")
    assert run_on_both(link, replace(PORT, port=port))[1].port.remedy.startswith(f"allow {advised} in ")
