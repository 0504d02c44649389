"""On real daemons: resources are asked whether a node can be spared, and a rollout's drain yields to a failure."""

import io
import json
import subprocess
from collections.abc import Iterator

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.processes.daemon.test_daemon_rollout import STANDFAST
from tests.support.waiting import eventually

from standfast.cli.membership import reboot
from standfast.wire.control.protocol import DrainNode, LockServices, OperatePermanently, OperateService
from standfast.wire.control.rollout import GetRollout
from standfast.wire.management.rolling_reboot import build_drain_plan_command
from standfast.wire.operations import Operation

pytestmark = pytest.mark.lab

AGENT = """#!/bin/sh
cd "$STANDFAST_PREFIX"
case $1 in
meta-data) echo '<resource-agent name="replica"><parameters><parameter name="name" primary="1"/></parameters><actions>
  <action name="start"/><action name="stop"/><action name="can-spare"/></actions></resource-agent>' ;;
can-spare) [ ! -e needed ] || { echo "the only copy"; exit 1; } ;;
esac
"""
NEEDED = "service:db needs vapp2: the only copy"


@pytest.fixture(name="cluster")
def _cluster() -> Iterator[Rig]:
    """Two nodes, with the service on vapp1."""
    with rig("vapp1", "vapp2") as cluster:
        agent = cluster.folder / "agents/replica.sh"
        agent.parent.mkdir()
        agent.write_text(AGENT)
        agent.chmod(0o755)
        service = cluster.service("db", attributes='autostart="0"')
        service = service.replace("</service>", '<replica name="data"/></service>')
        cluster.start(cluster.conf(service), "--agents", str(agent.parent))
        cluster.nodes[0].ask(OperateService(operation=Operation.ENABLE, service="service:db", target="vapp1"))
        assert cluster.owner("db").name == "vapp1"
        yield cluster


def run(node: Node, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        (*STANDFAST, *words), capture_output=True, check=False, env=node.environment, text=True, timeout=200
    )


def test_standby_is_refused_and_rollouts_wait_while_a_node_is_needed(cluster: Rig) -> None:
    vapp1, vapp2 = cluster.nodes
    needed, updated = vapp2.root / "needed", cluster.folder / "updated"
    needed.touch()
    plan = run(vapp1, *build_drain_plan_command("vapp2")[1:])
    assert (plan.returncode, plan.stderr.splitlines()[-1]) == (1, f"warning: {NEEDED}")
    refused = run(vapp1, "node", "standby", "vapp2", "--yes")
    assert (refused.returncode, f"{NEEDED}; nothing was changed" in refused.stderr) == (1, True)
    assert run(vapp1, "node", "standby", "vapp2", "--dry-run", "--force").returncode == 0
    assert [one["service"] for one in json.loads(plan.stdout)["objections"]] == ["service:db"]
    assert json.loads(run(vapp2, "node", "standby", "vapp1", "-n", "--json").stdout)["objections"] == []
    assert NEEDED in run(vapp1, "cluster", "rollout", "--plan", "--", "true").stdout
    allowed = run(vapp1, "cluster", "rollout", "--plan", "--may-stop", "db", "--", "true")
    assert (allowed.returncode, NEEDED in allowed.stdout) == (0, False)

    run(
        vapp1,
        "cluster",
        "rollout",
        "--no-wait",
        "--settle",
        "0",
        "--without",
        "vapp1",
        "--",
        "touch",
        str(updated),
    )
    eventually(lambda: vapp1.ask(GetRollout()).rollout.awaits == NEEDED, what="the rollout to wait")
    assert (updated.exists(), vapp1.sees("vapp2").drained) == (False, False)
    needed.unlink()
    assert (run(vapp1, "cluster", "rollout").returncode, updated.exists()) == (0, True)

    needed.touch()
    night = run(vapp2, "cluster", "rollout", "--before", "update.service", "--settle", "0", "--limit", "3")
    assert (night.returncode, "it has not started" in night.stderr) == (1, True)

    warning = "warning: service:db needs this node: the only copy\n"
    reboot.warn_if_node_required(vapp2.environment, said := io.StringIO())
    assert said.getvalue() == warning
    down = run(vapp2, "node", "stop", "--no-check")
    assert (down.returncode, warning in down.stdout) == (0, True)


@pytest.mark.long
def test_drain_of_a_stopped_rollout_is_lifted_when_the_other_node_dies(cluster: Rig) -> None:
    vapp1, vapp2 = cluster.nodes
    assert run(vapp1, "cluster", "rollout", "--", "false").returncode == 1
    assert vapp1.sees("vapp2").drained
    vapp1.power_off()
    eventually(lambda: vapp2.runs("db"), what="the failover")
    assert not vapp2.sees("vapp2").drained

    server = vapp2.pid_of("db")
    run(vapp2, "cluster", "rollout", "--continue", "--no-wait")
    eventually(
        lambda: "vapp1 is not in" in vapp2.ask(GetRollout()).rollout.awaits, what="the rollout to wait"
    )
    assert (vapp2.runs("db"), vapp2.pid_of("db")) == (True, server)

    run(vapp2, "cluster", "rollout", "--cancel")
    vapp2.ask(DrainNode(nodename="vapp2", drained=True))  # an operator's drain holds
    eventually(lambda: (db := vapp2.service("db")).state == "stopped" and not db.under_way)
    assert vapp2.service("db").because.endswith(
        "in standby (vapp2); end that with: standfast node unstandby NODE"
    )


@pytest.mark.long
def test_last_node_to_stop_lists_the_decisions_that_will_be_forgotten() -> None:
    with rig("vapp1", "vapp2") as cluster:
        cluster.start(
            cluster.conf(cluster.service("old") + cluster.service("kept") + cluster.service("idle"))
        )
        vapp1, vapp2 = cluster.nodes
        vapp1.ask(OperateService(operation=Operation.DISABLE, service="service:old"))
        vapp1.ask(OperatePermanently(operation=Operation.DISABLE, service="service:kept"))
        vapp1.ask(OperateService(operation=Operation.STOP, service="service:idle"))
        vapp1.ask(OperateService(operation=Operation.FREEZE, service="service:idle"))
        vapp1.ask(LockServices(locked=True))
        first, last = run(vapp1, "node", "stop", "--no-check"), run(vapp2, "node", "stop", "--no-check")
    assert (first.returncode, last.returncode) == (0, 0)
    assert "forgotten" not in first.stdout
    for line in ("forgotten", "service:old is disabled", "service:idle is frozen", "services are locked"):
        assert line in last.stdout
    assert "kept" not in last.stdout
