"""Logs, descriptions and the path of a change on a terminal, with real daemons."""

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import run

pytestmark = pytest.mark.timeout(600)


def test_logs_description_and_reason_reach_another_node():
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", 'echo "$1 with password=hunter2"'), join_s=120))
        node = cluster.owner("web")
        other, pid = cluster.other(node), node.pid_of("web")
        shown = run(other, "service logs web")
        assert f"==> script:web on {node.name}: " in shown
        assert "start with password=****" in shown
        assert run(node, "service set web description=Shop --json")["plan"]["services"] == []
        run(other, f"node standby {other.name} --reason fan")
        assert other.status().descriptions == {"service:web": "Shop"}
        assert (node.sees(other.name).standby_reason, node.pid_of("web")) == ("fan", pid)
