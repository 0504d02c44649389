"""A service whose file names something that a node cannot load: it starts whole or not at all, and what runs goes on."""

from pathlib import Path

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_daemon_config import update
from tests.processes.daemon.test_daemon_why import told
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.wire.control.config import Updated, UpdateRejected
from standfast.wire.control.protocol import OperateService
from standfast.wire.operations import Operation

pytestmark = pytest.mark.lab

LAMP = """#!/bin/sh
[ "$1" = meta-data ] || exit 0
cat <<END
<resource-agent name="lamp"><parameters><parameter name="name" primary="1"/></parameters>
<actions><action name="start"/><action name="stop"/></actions></resource-agent>
END
"""
SAP = '<service name="sap"><SAPDatabase/></service>'
MISSING = 'there is no agent for "lamp"'


def test_service_starts_only_where_all_of_it_can_be_loaded() -> None:
    with rig("vapp1", "vapp2") as cluster:
        agents = cluster.folder / "agents"
        agents.mkdir()
        web = f'<service name="web"><script name="web" file="{cluster.script("web")}"/><lamp name="red"/></service>'
        first = cluster.nodes[0]
        cluster.start(cluster.conf(web), "--agents", str(agents))

        def is_told() -> bool:
            found = first.service("web")
            return found is not None and found.state == "stopped" and MISSING in found.remark

        eventually(is_told, what="nobody says what is missing")
        assert MISSING in told(first, "why", "web")[1]
        assert not any(node.calls("web").count("start") for node in cluster.nodes)
        (agents / "lamp").write_text(LAMP)
        (agents / "lamp").chmod(0o755)
        first.ask(OperateService(operation=Operation.ENABLE, service=ServiceName("service:web")))
        assert cluster.owner("web").runs("web")


@pytest.mark.long
def test_running_service_continues_where_a_new_file_adds_what_cannot_be_loaded() -> None:
    with rig("vapp1", "vapp2") as cluster:
        script = f'<script name="web" file="{cluster.script("web")}"/>'
        cluster.start(cluster.conf(f'<service name="web">{script}</service>'))
        owner = cluster.owner("web")
        pid = owner.pid_of("web")
        new = cluster.conf(f'<service name="web">{script}<lamp name="red"/></service>', version=2)
        assert isinstance(update(owner, new), Updated)
        event = eventually(
            lambda: next((line for line in owner.history() if line.event == "service.not-changed"), None)
        )
        assert MISSING in event.text
        found = owner.service("web")
        assert (owner.pid_of("web"), found and found.state) == (pid, "started")


def install_sap(agents: Path) -> None:
    (agents / "sapdatabase").write_text(LAMP.replace("lamp", "SAPDatabase").replace('"name"', '"SID"'))
    (agents / "sapdatabase").chmod(0o755)


@pytest.mark.long
def test_agent_that_was_installed_meanwhile_counts_for_a_new_file(tmp_path: Path) -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf(), "--agents", str(tmp_path))
        install_sap(tmp_path)
        refused = update(cluster.nodes[0], cluster.conf(SAP, version=2))
        assert isinstance(refused, UpdateRejected)
        assert "SAPDatabase without SID" in "".join(refused.findings)


@pytest.mark.long
def test_node_with_an_agent_finds_the_error_that_the_proposing_one_cannot() -> None:
    with rig("vapp1", "vapp2") as cluster:
        agents = cluster.folder / "agents"
        agents.mkdir()
        install_sap(agents)
        cluster.start(cluster.conf())
        first, second = cluster.nodes
        second.end()
        second.start("--agents", str(agents))
        cluster.wait_online(second)
        refused = update(first, cluster.conf(SAP, version=2))
        assert isinstance(refused, UpdateRejected)
        assert "vapp2: it is not valid here" in refused.findings[0]
        assert "SAPDatabase without SID" in refused.findings[0]
