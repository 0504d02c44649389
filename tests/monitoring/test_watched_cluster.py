"""Real daemons, watched by the real Prometheus and snmpd, and by their own alerts."""

import json
import os
import signal
import subprocess
import time
from contextlib import ExitStack
from email import message_from_bytes, policy
from functools import partial
from pathlib import Path

import pytest
from tests.monitoring.watchers import (
    FILES,
    STANDFAST,
    Chat,
    get,
    logged,
    metrics_of,
    prometheus,
    running,
    serving,
    snmpd,
)
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.console.tests.test_mail import MailServer
from standfast.ids import ServiceName
from standfast.monitoring.node_notifications import OVERLAP_MS, list_senders
from standfast.wire.control.fencing import CheckFencing
from standfast.wire.control.monitoring import GetMonitoring
from standfast.wire.control.protocol import GetStatus, OperateService
from standfast.wire.operations import Operation
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.lab

PATIENT_MS = 120_000  # a daemon that a test stops is not missed by the cluster


def start(cluster: Rig) -> None:
    """Two services, of which one waits for an operator; a node that is fenced stays off."""
    conf = cluster.conf(cluster.service("web") + cluster.service("spare", attributes='autostart="0"'))
    cluster.start(conf.replace('<device name="power"', '<device name="power" action="off"'))


def board_queries() -> list[str]:
    board = json.loads((FILES / "standfast.grafana.json").read_text())
    found = [target["expr"] for panel in board["panels"] for target in panel["targets"]]
    return [text.replace("$cluster", "rig").replace("$window", "24h") for text in found]


def test_prometheus_sees_a_takeover_and_every_panel_of_the_board_has_figures() -> None:
    with rig() as cluster, ExitStack() as stack:
        start(cluster)
        ports = [stack.enter_context(metrics_of(node)) for node in cluster.nodes]
        query = stack.enter_context(prometheus(cluster.folder, *ports))
        first = cluster.owner("web")
        first.ask(CheckFencing())
        eventually(lambda: query("count(standfast_fence_device_ok) == 4"), what="the devices' checks")
        first.ask(OperateService(operation=Operation.RESTART, service=ServiceName("service:web")))

        first.power_off()

        def raised() -> set[str]:
            return {alert["metric"]["alertname"] for alert in query("ALERTS")}

        wanted = {"StandfastMetricsGone", "StandfastNodeAbsent", "StandfastNodeWasFenced"}
        eventually(lambda: raised() >= wanted, what="the alerts")
        moved = f'standfast_service_owner{{service="service:web",node="{cluster.other(first).name}"}}'
        eventually(lambda: query(moved), what="the new owner")
        eventually(lambda: query('standfast_service_interruptions{service="service:web",window="1h"} >= 2'))
        for text in board_queries():
            if any(f"standfast_{family}_" in text for family in ("link", "storage", "locks")):
                query(text)  # this cluster has no corosync links, shared storage or locks
            else:
                eventually(partial(query, text), what=text)


@pytest.mark.long
def test_metrics_and_snmp_say_when_the_daemon_hangs_or_is_dead() -> None:
    with rig("vapp1", token_ms=PATIENT_MS) as cluster, ExitStack() as stack:
        start(cluster)
        node = cluster.owner("web")
        port, snmp = stack.enter_context(metrics_of(node)), stack.enter_context(snmpd(node))

        def await_state(state: str) -> None:
            line = f'\nstandfast_daemon_state{{state="{state}"}} 1\n'
            eventually(lambda: line in get(port, "/metrics"), what=state)

        await_state("running")
        eventually(lambda: snmp("snmpwalk", "RedHatCluster").startswith(WALK), what="the whole tree")
        node.daemon.send_signal(signal.SIGSTOP)
        await_state("silent")
        node.kill()
        await_state("down")
        stopped = 'rhcClusterStatusCode.0 = 32\nrhcClusterName.0 = ""\n'
        eventually(lambda: snmp("snmpget", "rhcClusterStatusCode.0", "rhcClusterName.0") == stopped)


WALK = """\
rhcMIBVersion.0 = 1
rhcClusterName.0 = "rig"
rhcClusterStatusCode.0 = 4
rhcClusterStatusDesc.0 = "Some services not running"
rhcClusterVotesNeededForQuorum.0 = 1
rhcClusterVotes.0 = 1
rhcClusterQuorate.0 = 1
rhcClusterNodesNum.0 = 1
rhcClusterNodesNames.0 = "vapp1"
rhcClusterAvailNodesNum.0 = 1
rhcClusterAvailNodesNames.0 = "vapp1"
rhcClusterUnavailNodesNum.0 = 0
rhcClusterUnavailNodesNames.0 = ""
rhcClusterServicesNum.0 = 2
rhcClusterServicesNames.0 = "spare, web"
rhcClusterRunningServicesNum.0 = 1
rhcClusterRunningServicesNames.0 = "web"
rhcClusterStoppedServicesNum.0 = 1
rhcClusterStoppedServicesNames.0 = "spare"
rhcClusterFailedServicesNum.0 = 0
rhcClusterFailedServicesNames.0 = ""
rhcClusterConfigurationVersion.0 = 1
rhcNodeName."vapp1" = "vapp1"
rhcNodeStatusCode."vapp1" = 0
rhcNodeStatusDesc."vapp1" = "Participating in cluster"
rhcNodeRunningServicesNum."vapp1" = 1
rhcNodeRunningServicesNames."vapp1" = "web"
rhcServiceName."web" = "web"
rhcServiceName."spare" = "spare"
rhcServiceStatusCode."web" = 0
rhcServiceStatusCode."spare" = 1
rhcServiceStatusDesc."web" = "running"
rhcServiceStatusDesc."spare" = "stopped"
rhcServiceStartMode."web" = "automatic"
rhcServiceStartMode."spare" = "manual"
rhcServiceRunningOnNode."web" = "vapp1"
rhcServiceRunningOnNode."spare" = ""
"""


def alerts_of(node: Node):
    return running(node.root.with_name(f"{node.name}-alerts.log"), STANDFAST, "alerts", env=node.environment)


@pytest.mark.long
def test_only_a_requested_stop_of_the_daemon_is_marked_as_planned() -> None:
    with rig("vapp1", token_ms=PATIENT_MS) as cluster:
        start(cluster)
        node = cluster.owner("web")
        marker = Path(paths_under(str(node.root)).planned_stop)
        assert (node.end(), marker.exists()) == (0, True)
        node.start()
        cluster.owner("web")
        node.kill()
        assert not marker.exists()


@pytest.mark.long
def test_survivor_tells_of_a_takeover_though_the_chat_is_away_and_it_is_restarted() -> None:
    mails: list[bytes] = []
    with (
        rig() as cluster,
        serving(Chat) as chat,
        serving(type("Mail", (MailServer,), {"taken": mails})) as mail,
    ):
        start(cluster)
        first = cluster.owner("web")
        other = cluster.other(first)
        other.conf.with_name("alerts.toml").write_text(
            f'[mail]\nhost = "127.0.0.1"\nport = {mail.server_address[1]}\nprotection = "none"\n'
            'sender = "rig@example.com"\nrecipients = ["anna@example.com"]\n'
            f'[[hook]]\nurl = "http://127.0.0.1:{chat.server_address[1]}/secret"\n'
        )
        test = subprocess.run(
            [STANDFAST, "alerts", "--test"], env=other.environment, capture_output=True, check=True
        )
        assert (test.stdout, len(mails), len(chat.taken)) == (b"mail: sent\nhook 1: sent\n", 1, 1)
        mails.clear()
        chat.is_closed = True
        log = other.root.with_name(f"{other.name}-alerts.log")
        with alerts_of(other) as alerts:
            first.power_off()
            logged(log, f"alerts.news .*{first.name} was fenced")
            logged(log, "alerts.failing .*status 503")
            alerts.terminate()
            assert (alerts.wait(), "secret" in log.read_text()) == (0, False)
        chat.is_closed = False
        wanted = (
            f"{first.name} was fenced by {other.name}",
            " web was down for",
            f"{first.name} is down",
        )

        def times_told() -> list[int]:
            return [sum(words in news["text"] for news in chat.taken) for words in wanted]

        with alerts_of(other):
            eventually(lambda: all(times_told()) and mails, what="the news", within_s=120)
        assert times_told() == [1, 1, 1]
        assert first.name in message_from_bytes(mails[0], policy=policy.default).get_content()


@pytest.mark.long
def test_other_node_sends_while_the_alert_service_of_the_sender_hangs() -> None:
    with rig(token_ms=PATIENT_MS) as cluster, serving(Chat) as chat, ExitStack() as stack:
        start(cluster)
        cluster.owner("web")
        for node in cluster.nodes:
            node.conf.with_name("alerts.toml").write_text(
                f'[[hook]]\nurl = "http://127.0.0.1:{chat.server_address[1]}/"\n'
            )
        services = {node.name: stack.enter_context(alerts_of(node)) for node in cluster.nodes}
        eventually(lambda: all(one.has_alert_service for one in cluster.nodes[0].ask(GetStatus()).nodes))
        eventually(lambda: len(list_senders(cluster.nodes[0].ask(GetStatus()))) == 2)
        first, second = list_senders(cluster.nodes[0].ask(GetStatus()))

        def list_sent() -> list[tuple[str, bool]]:
            return [(one["node"], one["is_over"]) for one in chat.taken if "alert service" in one["text"]]

        services[first].send_signal(signal.SIGSTOP)
        try:
            eventually(list_sent, what="the alert", within_s=90)
        finally:
            services[first].send_signal(signal.SIGCONT)
        eventually(lambda: list_sent()[1:], what="the all-clear", within_s=90)
        assert list_sent() == [(second, False), (first, True)]
        assert any("(lasted at least " in one["text"] for one in chat.taken)


@pytest.mark.long
@pytest.mark.timeout(300)
def test_restart_of_the_senders_daemon_repeats_no_event() -> None:
    with rig(token_ms=PATIENT_MS) as cluster, serving(Chat) as chat, ExitStack() as stack:
        cluster.start(cluster.conf(cluster.service("web") + cluster.service("mail")))
        for node in cluster.nodes:
            node.conf.with_name("alerts.toml").write_text(
                f'[[hook]]\nurl = "http://127.0.0.1:{chat.server_address[1]}/"\n'
            )
        services = {node.name: stack.enter_context(alerts_of(node)) for node in cluster.nodes}
        eventually(lambda: len(list_senders(cluster.nodes[0].ask(GetStatus()))) == 2)

        def list_reporters(service: str) -> list[str]:
            return [one["node"] for one in chat.taken if f"{service} was down for" in one["text"]]

        def crash_and_await_event(service: str) -> None:
            os.kill(cluster.owner(service).pid_of(service), signal.SIGKILL)
            eventually(lambda: list_reporters(service), what=f"the event of {service}", within_s=90)

        crash_and_await_event("web")
        first = next(node for node in cluster.nodes if [node.name] == list_reporters("web"))
        reported_at = time.monotonic()
        eventually(lambda: time.monotonic() > reported_at + OVERLAP_MS / 1000, what="the end of the overlap")
        successor = services[cluster.other(first).name]
        successor.send_signal(signal.SIGSTOP)  # the restart falls between two of its polls
        try:
            subprocess.run([STANDFAST, "node", "restart-daemon"], env=first.environment, check=True)
        finally:
            successor.send_signal(signal.SIGCONT)
        crash_and_await_event("mail")
        assert (list_reporters("web"), list_reporters("mail")) == ([first.name], [cluster.other(first).name])


def test_only_node_with_an_alert_service_is_the_sender() -> None:
    with rig(token_ms=PATIENT_MS) as cluster:
        start(cluster)
        node = cluster.owner("web")
        eventually(lambda: len(list_senders(node.ask(GetStatus()))) == 2)
        _, second = list_senders(node.ask(GetStatus()))
        next(one for one in cluster.nodes if one.name == second).ask(GetMonitoring(sends_alerts=True))
        eventually(lambda: list_senders(node.ask(GetStatus())) == [second])


def test_acknowledgement_is_stored_withdrawn_and_deleted_at_its_expiry() -> None:
    with rig("vapp1", token_ms=PATIENT_MS) as cluster:
        start(cluster)
        node, key = cluster.owner("web"), "frozen:service:web"
        node.ask(OperateService(operation=Operation.FREEZE, service=ServiceName("service:web")))

        def run(*words: str) -> int:
            return subprocess.run(
                [STANDFAST, "problem", *words], env=node.environment, check=False
            ).returncode

        def list_reasons() -> list[str]:
            return [
                one.acknowledgement.reason for one in node.ask(GetStatus()).problems if one.acknowledgement
            ]

        assert run("acknowledge", "unknown", "--for=1h", "--reason=backup") == 1
        assert (run("acknowledge", key, "--for=1h", "--reason=backup"), list_reasons()) == (0, ["backup"])
        assert (run("unacknowledge", key), list_reasons()) == (0, [])
        assert run("acknowledge", key, "--for=1s", "--reason=backup") == 0
        eventually(lambda: not node.ask(GetStatus()).attributes, what="the deletion")
