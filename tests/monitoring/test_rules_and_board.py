"""The alert rules, by Prometheus's own tool: each is raised by its fault, in its time, and by nothing else."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from standfast.monitoring.metrics import METRICS
from standfast.wire.health import ADVISORY, Check

ROOT = Path(__file__).resolve().parents[2]
RULES = ROOT / "monitoring/standfast.rules.yml"
BOARD = ROOT / "monitoring/standfast.grafana.json"
ALERTS = re.findall(r"- alert: Standfast(\w+)", RULES.read_text())

WEB, NODE = 'service="service:web"', 'node="vapp1"'
LINK = 'node="vapp1",peer="vapp2",link='
COPY = 'service="copy:web@vapp1"'
PROGRAMS = {f'standfast_health_warnings{{{NODE},check="programs"}}': "1"}
WELL = {
    "up{}": "1",
    "standfast_daemon_up{}": "1",
    'standfast_daemon_state{state="down"}': "0",
    'standfast_daemon_state{state="silent"}': "0",
    "standfast_cluster_quorate{}": "1",
    "standfast_cluster_locked{}": "0",
    "standfast_quorum_device_votes{}": "1",
    f'standfast_health_warnings{{{NODE},check="key"}}': "0",
    f"standfast_node_member{{{NODE}}}": "1",
    f"standfast_node_victim{{{NODE}}}": "0",
    f'standfast_node_fencings{{{NODE},window="1h"}}': "0",
    f'standfast_node_fencings{{{NODE},window="24h"}}': "1",
    f'standfast_fence_device_ok{{{NODE},device="pdu"}}': "1",
    f"standfast_service_started{{{WEB}}}": "1",
    f"standfast_clone_copies{{{WEB}}}": "2",
    f"standfast_clone_copies_wanted{{{WEB}}}": "2",
    f'standfast_service_state{{{COPY},state="started"}}': "1",
    f"standfast_service_partial{{{WEB}}}": "0",
    f"standfast_service_frozen{{{WEB}}}": "0",
    f'standfast_service_interruptions{{{WEB},window="1h"}}': "2",
    f'standfast_service_interruptions{{{WEB},window="24h"}}': "9",
    f'standfast_link_connected{{{LINK}"0"}}': "1",
    f'standfast_link_connected{{{LINK}"1"}}': "1",
    f'standfast_link_downs_total{{{LINK}"1"}}': "7",
}
"""What both nodes say until minute 10."""

GONE = "stale"
OFF = {f"standfast_service_started{{{WEB}}}": "0"}


def state(word: str) -> dict[str, str]:
    return {**OFF, f'standfast_service_state{{{WEB},state="{word}"}}': "1"}


def storage(kind: str, condition: str) -> dict[str, str]:
    item = f'{NODE},kind="{kind}",name="a"'
    return {
        f"standfast_storage_ok{{{item}}}": "0",
        f'standfast_storage_condition{{{item},condition="{condition}"}}': "1",
        f'standfast_health_warnings{{{NODE},check="storage"}}': "1",
    }


FAULTS = {
    "all is well": ({}, 1, 280, []),
    "one node's metrics are gone": ({**dict.fromkeys(WELL, GONE), "up{}": "0"}, 1, 2, ["MetricsGone"]),
    "all daemons are dead": (
        {name: GONE for name in WELL if "_daemon_" not in name and name != "up{}"}, 2, 1, ["ClusterGone"],
    ),
    "a daemon is dead": ({'standfast_daemon_state{state="down"}': "1"}, 1, 2, ["DaemonDown"]),
    "a daemon hangs": ({'standfast_daemon_state{state="silent"}': "1"}, 1, 1, ["DaemonHangs"]),
    "no node has quorum": (
        {"standfast_cluster_quorate{}": "0", f"standfast_node_member{{{NODE}}}": "0"}, 2, 1, ["NoQuorum"],
    ),
    "one node is cut off, and believes the other absent": (
        {"standfast_cluster_quorate{}": "0", f"standfast_node_member{{{NODE}}}": "0"}, 1, 9, [],
    ),
    "a node is absent": ({f"standfast_node_member{{{NODE}}}": "0"}, 2, 5, ["NodeAbsent"]),
    "a victim waits": ({f"standfast_node_victim{{{NODE}}}": "1"}, 2, 1, ["FencingStuck"]),
    "a node was fenced": ({f'standfast_node_fencings{{{NODE},window="1h"}}': "1"}, 2, 0, ["NodeWasFenced"]),
    "a device fails": ({f'standfast_fence_device_ok{{{NODE},device="pdu"}}': "0"}, 1, 5, ["FenceDeviceFails"]),
    "a service has failed": (state("failed"), 2, 0, ["ServiceFailed"]),
    "a service is stopped": (state("stopped"), 2, 2, ["ServiceDown"]),
    "a frozen service is stopped": ({**state("stopped"), f"standfast_service_frozen{{{WEB}}}": "1"}, 2, 2, []),
    "a service is disabled": (state("disabled"), 2, 2, ["ServiceDisabled"]),
    "a service is disabled for long": (state("disabled"), 2, 70, []),
    "a copy is missing": ({f"standfast_clone_copies{{{WEB}}}": "1"}, 2, 5, ["CloneDegraded"]),
    "no copy runs": ({**state("stopped"), f"standfast_clone_copies{{{WEB}}}": "0"}, 2, 2, ["ServiceDown"]),
    "a copy is disabled": ({f'standfast_service_state{{{COPY},state="disabled"}}': "1"}, 2, 2, ["ServiceDisabled"]),
    "no standby is in sync": (
        {f'standfast_replica_failover{{{WEB},risk="unavailable"}}': "1",
         f'standfast_replica_state{{{WEB},{NODE},state="primary"}}': "1"}, 2, 2, ["ReplicaCannotFailOver"],
    ),
    "a resource is down": ({'standfast_problem{kind="resource-degraded",severity="down"}': "1"}, 2, 1, ["ResourceDown"]),
    "a resource is degraded": (
        {'standfast_problem{kind="resource-degraded",severity="danger"}': "1"}, 2, 2, ["ResourceDegraded"],
    ),
    "an endpoint is down": ({'standfast_problem{kind="endpoint-failed",severity="down"}': "1"}, 2, 1, ["EndpointDown"]),
    "an endpoint cannot be checked": (
        {'standfast_problem{kind="endpoint-uncertain",severity="danger",planned="false"}': "1"}, 2, 2, ["EndpointAtRisk"],
    ),
    "a guest migrates": (state("migrating"), 2, 9, []),
    "a part has failed": ({f"standfast_service_partial{{{WEB}}}": "1"}, 2, 5, ["ServicePartial"]),
    "a service flaps": ({f'standfast_service_interruptions{{{WEB},window="1h"}}': "3"}, 2, 0, ["ServiceFlaps"]),
    "a service is frozen": ({f"standfast_service_frozen{{{WEB}}}": "1"}, 2, 240, ["ServiceLeftFrozen"]),
    "services are locked": ({"standfast_cluster_locked{}": "1"}, 2, 60, ["ServicesLeftLocked"]),
    "maintenance mode is on": ({"standfast_cluster_maintenance{}": "1"}, 2, 60, ["LeftInMaintenance"]),
    "a link is down": ({f'standfast_link_connected{{{LINK}"1"}}': "0"}, 2, 2, ["LinkDown"]),
    "both links are down": ({f'standfast_link_connected{{{LINK}"{n}"}}': "0" for n in "01"}, 2, 9, []),
    "the quorum device is down": ({"standfast_quorum_device_votes{}": "0"}, 1, 2, ["QuorumDeviceDown"]),
    "the key was replaced": ({f'standfast_health_warnings{{{NODE},check="key"}}': "1"}, 2, 2, ["NodeDegraded"]),
    "a warning is advisory": ({f'standfast_health_warnings{{{NODE},check="pacemaker-commands"}}': "1"}, 2, 9, []),
    "a node is not ready": (
        {**PROGRAMS, 'standfast_problem{kind="service-not-ready",severity="danger",planned="false"}': "1"},
        2, 2, ["ServiceNotReady"],
    ),
    "a node in standby is not ready": (
        {**PROGRAMS, 'standfast_problem{kind="service-not-ready",severity="hint",planned="false"}': "1"}, 2, 2, [],
    ),
    "an earlier release lacks a program": (PROGRAMS, 2, 2, ["NodeDegraded"]),
    "a restart is due": ({f'standfast_health_warnings{{{NODE},check="restart"}}': "1"}, 2, 240, ["MaintenanceDue"]),
    "a mount is blocked": (storage("gfs2", "blocked"), 2, 1, ["StorageUnavailable"]),
    "a fence disk has failed": (storage("fence-disk", "failed"), 2, 2, ["StorageDegraded"]),
    "a link flaps": ({f'standfast_link_downs_total{{{LINK}"1"}}': "12"}, 1, 0, ["LinkFlaps"]),
}  # fmt: skip
"""What is otherwise from minute 10 on, on how many nodes; after how many minutes which alerts are raised."""


def promtool(*words: str | Path) -> str:
    if shutil.which("promtool") is None:
        pytest.skip("promtool is not there (package prometheus)")
    done = subprocess.run(["promtool", *words], capture_output=True, check=False, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def series(changed: dict[str, str], nodes: int) -> list[dict[str, str]]:
    found = []
    for number in (1, 2):
        for name, value in ({**WELL, **changed} if number <= nodes else WELL).items():
            cluster = "" if name.startswith(("up", "standfast_daemon_")) else 'cluster="votus",'
            before = f"{WELL[name]}x9" if name in WELL else "_ " * 10
            found.append(
                {
                    "series": name.replace("{", f'{{job="any",instance="vapp{number}",{cluster}'),
                    "values": f"{before} {value}{'' if value == GONE else 'x300'}",
                }
            )
    return [*found, {"series": 'up{job="printers",instance="one"}', "values": "0x300"}]


def raised(minute: int, alerts: list[str]) -> dict[str, object]:
    return {
        "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{minute}m",
        "exp_samples": [{"labels": f'{{alertname="Standfast{name}"}}', "value": 1} for name in alerts],
    }


def test_rules_are_sound() -> None:
    assert f"SUCCESS: {len(ALERTS)} rules found" in promtool("check", "rules", "--lint-fatal", RULES)


@pytest.mark.parametrize("fault", FAULTS)
def test_fault_raises_its_alert_once_and_not_before_its_time(fault: str, tmp_path: Path) -> None:
    changed, nodes, minutes, alerts = FAULTS[fault]
    looks = [raised(9 + minutes, []), raised(10 + minutes, alerts), raised(17 + minutes, alerts)]
    case = {"interval": "1m", "input_series": series(changed, nodes), "promql_expr_test": looks}
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [case]}))
    promtool("test", "rules", file)


def test_every_rule_has_a_fault_here() -> None:
    assert {name for *_, alerts in FAULTS.values() for name in alerts} == set(ALERTS)


def test_node_is_degraded_by_every_check_that_alerts_and_has_no_rule_of_its_own() -> None:
    (excluded,) = re.findall(r'standfast_health_warnings\{check!~"(.*?)"', RULES.read_text())
    assert set(excluded.split("|")) == ADVISORY | {Check.LINK, Check.STORAGE, Check.QUORUM_DEVICE}


def test_every_rule_says_what_to_run() -> None:
    texts = re.findall(r'description: "(.*)"', RULES.read_text())
    assert len(
        [text for text in texts if re.search(r": (standfast|clusvcadm|journalctl|corosync-cfgtool) ", text)]
    ) == len(ALERTS)


def test_rules_and_board_ask_only_for_metrics_that_there_are() -> None:
    assert set(re.findall(r"standfast_\w+", RULES.read_text() + BOARD.read_text())) - METRICS.keys() == set()
