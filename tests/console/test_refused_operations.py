"""The command line, the console and the REST API refuse to promote a stale copy, unless they are forced."""

import html
import json
import re
from pathlib import Path

import pytest
from tests.console.browser import running_console, signed_in
from tests.console.test_same_operations import run_remotely
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import run
from tests.processes.ricci.test_ricci_agent import agent, new_code
from tests.support.waiting import eventually

from standfast.command_line.predicted_losses import index_checked_secondaries

STATEFUL = Path("/usr/lib/ocf/resource.d/heartbeat/Stateful")
CLONE = """<clone copies="all" primaries="1"><service name="db"><ocf.heartbeat.Stateful name="db"/>
<endpoint name="check" replication="1" command="/bin/false" startup_wait="0"/></service></clone>"""


@pytest.mark.lab
@pytest.mark.timeout(300)
@pytest.mark.skipif(not STATEFUL.exists(), reason="it needs resource-agents")
def test_stale_copy_is_promoted_only_by_force(tmp_path):
    with rig() as cluster:
        cluster.start(cluster.conf(CLONE, join_s=120))
        (stale,) = eventually(lambda: index_checked_secondaries(cluster.nodes[0].status()).get("service:db"))
        (node,) = (one for one in cluster.nodes if one.name != stale)
        constraint = f"constraint add db require {stale} --yes"
        for command in ("node stop", "leave", constraint):
            assert f"standfast service move db {stale} --force" in run(node, command, 1)
        run(node, f"{constraint} --force -n")
        (draft := tmp_path / "cluster.conf").write_text(node.conf.read_text())
        run(node, f"{constraint} --file {draft}")
        assert "may lose writes" in json.dumps(run(node, f"plan --json {draft}", 1)["refusals"])
        with agent(node) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node))
            eventually(lambda: admin.get("/api/clusters/rig").json["services"])
            for command in ("service move db", "node stop"):
                assert run_remotely(cluster, admin, f"standfast {command}") == 1
            for action in (f"drain?name={node.name}", "move?name=service:db"):
                page = admin.get(f"/clusters/rig/do/{action}").text
                assert "may lose writes" in page
                page = admin.get(html.unescape(re.search('href="([^"]+)">Proceed anyway', page)[1])).text
                assert ("Proceed anyway" in page, 'name="force" value="yes"' in page) == (False, True)
            assert node.status().clones[0].primaries == (node.name,)
            admin.send("/clusters/rig/do/move", name="service:db", force="yes", oath="yes")
            eventually(lambda: node.status().clones[0].primaries == (stale,))


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.skipif(not STATEFUL.exists(), reason="it needs resource-agents")
def test_every_way_to_force_a_promotion_takes_effect(tmp_path):
    with rig() as cluster:
        cluster.start(cluster.conf(CLONE, join_s=120))
        node = cluster.nodes[0]

        def find_secondary():
            return eventually(lambda: index_checked_secondaries(node.status()).get("service:db"))[0]

        for command, undo in (
            ("node standby {old} --yes", "node unstandby {old} --yes"),
            ("service ban primary:db {old} --yes", "service clear db --yes"),
            ("service disable copy:db@{old}", "service enable db"),
            ("constraint add db require {new} --yes", "config rollback --yes"),
        ):
            new, old = find_secondary(), node.status().clones[0].primaries[0]
            run(node, f"{command} --force".format(old=old, new=new))
            eventually(lambda new=new: node.status().clones[0].primaries == (new,))
            run(node, undo.format(old=old))

        stale = find_secondary()
        (primary,) = (one for one in cluster.nodes if one.name != stale)
        run(primary, "down --services-only")
        with agent(node) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node))
            eventually(lambda: "Force promotion" in admin.get("/clusters/rig/services/service:db").text)
            assert node.status().clones[0].primaries == ()
            admin.send("/clusters/rig/do/promote", name="service:db", node=stale, oath="yes")
            eventually(lambda: node.status().clones[0].primaries == (stale,))
