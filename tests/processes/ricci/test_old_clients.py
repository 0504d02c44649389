"""What programs of old find at a node's ports, over TLS, with real daemons behind them."""

import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from msgspec import Struct
from tests.monitoring.watchers import snmpd
from tests.processes.daemon.rig import Node, rig
from tests.processes.ricci.old_agent import OldAgent, old_agent
from tests.processes.ricci.old_client import DECLARATION, OldClient, request, variable
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

NAMES = 'clusteralias="rig" clustername="rig" hostname="vapp1"'
STRANGER = f'authenticated="false" {NAMES}'
NOTHING = "<batch/>"
VIRT_GUEST = request("cluster", "virt_guest")


def answer(success: int) -> str:
    """Return what a stranger is answered."""
    return f'{DECLARATION}<ricci {STRANGER} success="{success}" version="1.0"/>\n'


def told(text: str) -> str:
    """Return what a client that is known was told, without what depends on the machine."""
    return re.sub(r'(os|xen_host)="[^"]+"', r"\1", text.removeprefix(DECLARATION))


def test_greeting_and_refusals_are_those_of_rhcs_to_the_byte() -> None:
    with rig("vapp1") as cluster, old_agent(node := cluster.nodes[0]) as agent:
        node.conf.write_text(cluster.conf())
        with socket.create_connection(("127.0.0.1", agent.port)) as plain:
            plain.sendall(b"GET / HTTP/1.0\r\n\r\n")
            assert plain.recv(1024) == b'<?xml version="1.0"?>\n<SSL_required/>\n'
        with OldClient(None, agent.port) as client:
            assert client.hear() == f"{DECLARATION}<Clients_SSL_certificate_required/>\n"
        with agent.client() as client:
            assert client.hear() == f'{DECLARATION}<ricci {STRANGER} version="1.0"/>\n'
            client.say("<html/>\n")
            assert (
                client.hear() + client.hear() == f"{DECLARATION}<not_ricci_message/>\n{DECLARATION}<bye/>\n"
            )
            assert client.hear() == ""
        with agent.client() as client:
            client.hear()
            client.say("<ricci></html>")
            assert client.hear() == f"{DECLARATION}<Timeout_reached_without_valid_XML_request/>\n"
            assert client.hear() == ""


@pytest.mark.long
def test_each_success_code_is_that_of_rhcs_to_the_byte() -> None:
    with rig("vapp1") as cluster, old_agent(node := cluster.nodes[0]) as agent:
        node.conf.write_text(cluster.conf())
        with agent.client() as client:
            client.hear()
            client.say('<ricci function="authenticate"/>')
            assert client.hear() == answer(1)
            assert client.ask_text("") == answer(3)
            assert client.ask_text("dance") == answer(4)
            for function in ("list_modules", "process_batch", "batch_report", "self_fence", "force_reboot"):
                assert client.ask_text(function) == answer(5)
            assert client.ask_text("authenticate", password="no") == answer(10)
            assert client.ask_text("unauthenticate") == answer(0)
        with agent.paired() as client:
            known = f'<ricci authenticated="true" {NAMES} os success="{{}}" version="1.0" xen_host/>\n'
            assert told(client.ask_text("process_batch")) == known.format(11)
            assert told(client.ask_text("batch_report", batch_id="7")) == known.format(12)
            assert [tag.get("name") for tag in client.ask("list_modules")] == [
                "cluster",
                "log",
                "reboot",
                "rpm",
                "service",
            ]
            batches = node.state_dir / "ricci/batches"
            shutil.rmtree(batches)
            batches.write_text("a file, where no folder can be")
            assert told(client.ask_text("process_batch", NOTHING)) == known.format(6)


@pytest.mark.long
def test_fourth_wrong_code_closes_and_the_right_one_is_remembered_until_it_is_taken_back() -> None:
    with rig("vapp1") as cluster, old_agent(cluster.nodes[0], "--hide-cluster") as agent:
        cluster.nodes[0].conf.write_text(cluster.conf())
        code = agent.code()
        with agent.client(address="127.0.0.2") as client:
            assert 'clustername=""' in client.hear()
            said = [client.ask("authenticate", password="0000-0000").get("success") for _ in range(4)]
            assert said == ["10"] * 4
            assert client.hear() == f"{DECLARATION}<bye/>\n"
        with agent.client() as client:
            client.hear()
            assert client.ask("authenticate", password=code.lower()).get("authenticated") == "true"
            assert client.ask("authenticate", password=code).get("success") == "0"
        with agent.client() as client:
            greeting = ET.fromstring(client.hear())
            assert (greeting.get("authenticated"), greeting.get("clustername")) == ("true", "rig")
            assert client.ask("unauthenticate").get("authenticated") == "false"
            assert client.ask("list_modules").get("success") == "5"
        with agent.client() as client:
            assert 'authenticated="false"' in client.hear()


def ended(client: OldClient, number: str) -> ET.Element:
    """Wait until a batch is over, and return its report."""

    def look() -> list[ET.Element]:
        found = client.ask("batch_report", batch_id=number).findall("batch")
        return [batch for batch in found if batch.get("status") not in {"1", "2"}]

    return eventually(look, what=f"the end of batch {number}")[0]


@pytest.mark.long
def test_batch_whose_second_module_fails() -> None:
    with rig("vapp1") as cluster, old_agent(cluster.nodes[0]) as agent, agent.paired() as client:
        agent.has_program("systemd-detect-virt", "echo kvm")
        modules = (
            VIRT_GUEST
            + request("cluster", "start_service", variable("servicename", "string", "web"))
            + VIRT_GUEST
        )
        begun = client.ask("process_batch", f"<batch>{modules}</batch>", **{"async": "true"}).find("batch")
        assert begun is not None
        number = str(begun.get("batch_id"))
        batch = ended(client, number)
        assert [batch.get("status"), *(module.get("status") for module in batch)] == ["4", "0", "4", "5"]
        assert client.ask("batch_report", batch_id=number).get("success") == "12"


def standings(agent: OldAgent, number: str) -> list[str | None]:
    """Return how the modules of a batch stand."""
    with agent.client() as client:
        client.hear()
        return [module.get("status") for module in client.ask("batch_report", batch_id=number).iter("module")]


def begin(agent: OldAgent, *modules: str) -> str:
    """Begin a batch, and return its number."""
    with agent.paired() as client:
        batch = client.ask("process_batch", f"<batch>{''.join(modules)}</batch>", **{"async": "true"}).find(
            "batch"
        )
        assert batch is not None
        return str(batch.get("batch_id"))


CMAN = variable("services", "list_xml", "", '<service name="cman"/>')


@pytest.mark.long
def test_batch_continues_after_the_agent_was_killed() -> None:
    with rig("vapp1") as cluster, old_agent(cluster.nodes[0]) as agent:
        gate = cluster.nodes[0].root / "gate"
        agent.has_program("systemctl", "")
        agent.has_program("systemd-detect-virt", "while ! [ -e gate ]; do sleep 0.05; done; echo kvm")
        number = begin(
            agent, request("service", "disable", CMAN), VIRT_GUEST, request("service", "enable", CMAN)
        )
        eventually(lambda: standings(agent, number) == ["0", "2", "1"])
        agent.kill()
        gate.touch()
        agent.start()
        eventually(lambda: standings(agent, number) == ["0", "0", "0"])
        changes = [call for call in agent.calls() if call.startswith("systemctl")]
        assert changes == ["systemctl disable standfastd.service", "systemctl enable standfastd.service"]


@pytest.mark.long
def test_batch_continues_after_the_reboot_that_it_asked_for() -> None:
    with rig("vapp1") as cluster, old_agent(cluster.nodes[0]) as agent:
        agent.has_program("systemctl", f'[ "$1" != reboot ] || kill -9 {agent.pid}')
        begun = begin(agent, request("reboot", "reboot_now"), request("service", "enable", CMAN))
        agent.ended()
        agent.start()
        eventually(lambda: standings(agent, begun) == ["0", "0"])
        assert agent.calls() == ["systemctl reboot", "systemctl enable standfastd.service"]


class View(Struct, frozen=True):
    """What both ways of looking tell of a cluster; of each service whether it runs, has failed, and where it is."""

    quorate: bool
    nodes: dict[str, bool]
    services: dict[str, tuple[bool, bool, str]]


def by_clustat(node: Node) -> View:
    """Look with `clustat -x`."""
    program = [str(Path(sys.executable).with_name("clustat")), "-x"]
    done = subprocess.run(program, env=node.environment, capture_output=True, check=False, timeout=60)
    root = ET.fromstring(done.stdout)
    services = {}
    for group in root.iter("group"):
        runs = group.get("state_str") == "started"
        name = group.attrib["name"].partition(":")[2]
        services[name] = (runs, group.get("state_str") == "failed", group.attrib["owner"] if runs else "")
    nodes = {tag.attrib["name"]: tag.get("state") == "1" for tag in root.iter("node")}
    return View(root.find("quorum[@quorate='1']") is not None, nodes, services)


def by_monitor(agent: OldAgent) -> View:
    """Look at port 16851."""
    with agent.client(port=agent.status_port) as client:
        client.say("GET")
        root = ET.fromstring(client.hear())
    services = {
        tag.attrib["name"]: (
            tag.get("running") == "true",
            tag.get("failed") == "true",
            tag.attrib["nodename"],
        )
        for tag in root.iter("service")
    }
    nodes = {tag.attrib["name"]: tag.get("online") == "true" for tag in root.iter("node")}
    return View(root.get("quorate") == "true", nodes, services)


def by_snmp(ask: Callable[..., str]) -> View:
    """Look with snmpwalk."""
    walk = ask("snmpwalk", "RedHatCluster")

    def column(name: str) -> dict[str, str]:
        return dict(re.findall(rf'^{name}\."(.+)" = "?(\w*)"?$', walk, re.MULTILINE))

    owners, codes = column("rhcServiceRunningOnNode"), column("rhcServiceStatusCode")
    services = {name: (code == "0", code == "2", owners[name]) for name, code in codes.items()}
    nodes = {name: code != "2" for name, code in column("rhcNodeStatusCode").items()}
    return View("rhcClusterQuorate.0 = 1" in walk, nodes, services)


@pytest.mark.long
def test_status_agrees_with_clustat_whatever_happens() -> None:
    with (
        rig("vapp1", "vapp2", "vapp3") as cluster,
        old_agent(node := cluster.nodes[0]) as agent,
        snmpd(node) as snmp,
    ):
        with agent.client(port=agent.status_port) as stranger:
            stranger.say("GET")
            assert stranger.hear() == ""
        with agent.paired() as client:
            bad = cluster.service("bad", '[ "$1" != stop ] || [ ! -e "$place.pid" ] || exit 1')
            cluster.start(cluster.conf(cluster.service("web") + bad))

            def agree(what: str, is_so: Callable[[View], bool]) -> None:
                """Wait until it is so, and all three say the same."""
                eventually(
                    lambda: is_so(seen := by_clustat(node)) and by_monitor(agent) == seen == by_snmp(snmp),
                    what=what,
                )

            agree("both to run", lambda seen: all(runs for runs, _, _ in seen.services.values()))
            client.call("cluster", "stop_service", variable("servicename", "string", "bad"))
            agree("a failure", lambda seen: seen.services["bad"] == (False, True, ""))
            cluster.nodes[2].power_off()
            agree("a node to go", lambda seen: not seen.nodes["vapp3"] and seen.services["web"][0])
            cluster.nodes[1].power_off()
            eventually(lambda: not by_clustat(node).quorate, what="the loss of quorum")
            seen = by_monitor(agent)
            assert (seen.quorate, seen.nodes) == (False, {"vapp1": True, "vapp2": False, "vapp3": False})
            eventually(lambda: by_snmp(snmp) == seen, what="the same by SNMP")


def version(client: OldClient) -> str | None:
    """Return the version that the cluster runs with."""
    status = client.call("cluster", "status").find(".//cluster")
    assert status is not None
    return status.get("config_version")


def test_lucis_way_of_changing_the_configuration() -> None:
    """It sends the file to every node, and its activation to every node, in batches that nobody waits for."""
    with rig() as cluster, old_agent(cluster.nodes[0]) as one, old_agent(cluster.nodes[1]) as two:
        cluster.start(cluster.conf(cluster.service("web")))
        new = cluster.conf(cluster.service("web") + cluster.service("mail"), version=2).partition("\n")[2]
        with one.paired() as first, two.paired() as second:
            begun = []
            for function, of_it in (
                ("set_cluster.conf", variable("cluster.conf", "xml", "", new)),
                ("set_cluster_version", variable("version", "int", "2")),
            ):
                for client in (first, second):
                    batch = f"<batch>{request('cluster', function, of_it)}</batch>"
                    answer = client.ask("process_batch", batch, **{"async": "true"}).find("batch")
                    assert answer is not None
                    begun.append((client, answer.attrib["batch_id"]))
            for client, number in begun:
                assert ended(client, number).get("status") == "0"
            assert (version(first), version(second)) == ("2", "2")
        cluster.owner("mail")


def test_services_and_nodes_are_operated_as_ccs_and_luci_do() -> None:
    with rig("vapp1") as cluster, old_agent(node := cluster.nodes[0]) as agent:
        agent.has_program("systemctl", "")
        cluster.start(cluster.conf(cluster.service("web")))
        cluster.owner("web")
        web = variable("servicename", "string", "web")
        with agent.paired() as client:
            assert client.call("cluster", "stop_service", web).get("status") == "0"
            assert not node.runs("web")
            assert client.call("cluster", "start_service", web).get("status") == "0"
            before = node.pid_of("web")
            assert client.call("cluster", "restart_service", web).get("status") == "0"
            assert node.runs("web")
            assert node.pid_of("web") != before
            assert client.call("cluster", "stop_node").get("status") == "0"
            assert (node.status(), node.runs("web")) == (None, False)
            assert client.call("cluster", "start_node").get("status") == "0"
            cluster.owner("web")
            assert agent.calls() == [
                "systemctl disable standfastd.service",
                "systemctl enable standfastd.service",
            ]
            refused = client.call(
                "cluster", "stop_service", variable("servicename", "string", "x&amp;&quot;$(y)")
            )
            said = refused.find(".//var[@name='error_description']")
            assert said is not None
            assert said.get("value") == 'x&"$(y): no such cluster service'


@pytest.mark.long
def test_nodes_that_are_stopped_at_once_hand_no_service_over() -> None:
    with rig() as cluster, old_agent(cluster.nodes[0]) as one, old_agent(cluster.nodes[1]) as two:
        gate = cluster.folder / "gate"
        held = f'while [ -e "$place.pid" ] && [ "$1" = stop ] && [ ! -e {gate} ]; do sleep 0.05; done'
        cluster.start(cluster.conf(cluster.service("web", held)))
        owner = cluster.owner("web")
        stop = request("cluster", "stop_node", variable("cluster_shutdown", "boolean", "true"))
        with one.paired() as first, two.paired() as second:
            for client in (first, second):
                client.say(
                    f'<ricci function="process_batch" async="false" version="1.0"><batch>{stop}</batch></ricci>'
                )
            eventually(lambda: (status := cluster.other(owner).status()) is None or status.election.leaving)
            gate.touch()
            for client in (first, second):
                assert ET.fromstring(client.hear()).find("batch[@status='0']") is not None
        assert [node.status() for node in cluster.nodes] == [None, None]
        assert "start" not in cluster.other(owner).calls("web")
