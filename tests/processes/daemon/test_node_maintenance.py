"""Maintenance of one node, with real daemons."""

import os
import re
import signal

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import run
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(300)


def test_only_the_services_of_that_node_are_left_alone():
    with rig() as cluster:
        clone = f"<clone>{cluster.service('app')}</clone>"
        cluster.start(cluster.conf(cluster.service("web") + cluster.service("mail") + clone, join_s=120))
        node = cluster.owner("web")
        other = cluster.other(node)
        cluster.owner("mail")
        run(node, f"service move mail {other.name}")
        run(node, "wait")
        calls = node.calls("web")

        plan = run(other, f"node maintenance on {node.name} -n --json")
        assert plan["changes"] == [
            f"freeze copy:app@{node.name}",
            "freeze service:web",
            f"put {node.name} in standby",
        ]
        assert not node.service("web").frozen
        assert run(other, f"node maintenance on {node.name} --json") == plan
        assert not run(other, f"node maintenance on {node.name} --json")["changed"]
        run(other, f"service move mail {node.name}", 241)
        status = run(other, "status")
        assert f"standfast node maintenance off {node.name}" in status
        assert "unfreeze" not in status
        assert f"standfast node maintenance off {node.name}" in run(other, "service move web", 245)
        assert f"standfast node maintenance off {node.name}" in run(other, "service rename web www --yes", 1)
        assert f"standfast node maintenance off {node.name}" in run(other, "service unfreeze web", 1)
        run(other, "service freeze app")
        assert run(other, "service unfreeze app").count("a copy stays frozen") == 1
        assert 'did you mean "web"' in run(other, "service move wbe", 252)
        assert f"site a --node {node.name}" in run(other, f"node attribute set {node.name} site=a", 2)

        stopped = {"web": node.pid_of("web"), "mail": other.pid_of("mail")}
        for pid in stopped.values():
            os.kill(pid, signal.SIGKILL)
        eventually(lambda: other.runs("mail") and other.pid_of("mail") != stopped["mail"])
        assert set(node.calls("web")[len(calls) :]) <= {"status"}

        run(other, f"node maintenance off {node.name}")
        eventually(lambda: node.runs("web") and node.pid_of("web") != stopped["web"])
        assert not other.sees(node.name).drained

        for command in ("standby {} --yes", "maintenance on {}", "maintenance off {}"):
            run(other, f"node {command.format(node.name)}")
        assert other.sees(node.name).drained
        report = " ".join(run(node, "report").split())
        assert f" on {other.name}: begin the maintenance of {node.name}" in report


def test_end_of_maintenance_after_a_cold_start_unfreezes_only_what_it_froze():
    with rig("vapp1") as cluster:
        (node,), idle = cluster.nodes, cluster.service("idle", attributes='autostart="0"')
        cluster.start(cluster.conf(f"{cluster.service('web')}{idle}<clone>{cluster.service('app')}</clone>"))
        run(node, "wait")
        run(node, "service freeze idle")
        run(node, "node maintenance on vapp1")
        node.power_off()
        node.boot_id = "vapp1-boot-2"
        node.power_on()
        node.start()
        cluster.wait_online(node)
        assert node.service("web").frozen
        for form in ("status", "status --summary"):
            status = run(node, form)
            assert "standfast node maintenance off vapp1" in status
            assert set(re.findall(r"standfast service (?:unfreeze|enable) (\S+)", status)) == {"idle"}
        run(node, "node maintenance off vapp1 --yes")
        eventually(lambda: node.runs("web") and node.runs("app"))
        assert "standfast service unfreeze idle" in run(node, "service move idle", 245)
