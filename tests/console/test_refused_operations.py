"""The command line, the console and the REST API refuse a plan that predicts a loss, unless they are forced."""

import html
import json
import re
from pathlib import Path

import pytest
from tests.console.browser import running_console, signed_in
from tests.console.test_console_with_agents import CONFIGURATION, edit_text, submit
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
        for command in ("node stop", constraint):
            assert "to proceed anyway, add --force" in run(node, command, 1)
        run(node, f"{constraint} --force -n")
        (draft := tmp_path / "cluster.conf").write_text(node.conf.read_text())
        run(node, f"{constraint} --file {draft}")
        assert "may lose writes" in json.dumps(run(node, f"config plan --json {draft}", 1)["losses"])
        assert "may lose writes" in run(node, f"config apply --yes {draft}", 1)
        with agent(node) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node))
            eventually(lambda: admin.get("/api/clusters/rig").json["services"])
            for command in ("service move db", "node stop"):
                assert run_remotely(cluster, admin, f"standfast {command}") == 1
            for action in (
                f"do/drain?name={node.name}",
                f"do/shutdown?name={node.name}",
                "do/move?name=service:db",
                f"do/stop?name=copy:db@{node.name}",
                "several?do=move&on:service:db=yes",
                f"several?do=reboot&on:{node.name}=yes",
            ):
                page = admin.get(f"/clusters/rig/{action}").text
                assert "may lose writes" in page
                page = admin.get(html.unescape(re.search('href="([^"]+)">Proceed anyway', page)[1])).text
                assert ("Proceed anyway" in page, 'name="force" value="yes"' in page) == (False, True)
            bulk_move = {"do": "move", "on:service:db": "yes", "force": "yes"}
            assert admin.send("/clusters/rig/several", **bulk_move).status == 400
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
        run(primary, "node stop --services-only --no-check")
        with agent(node) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node))
            eventually(lambda: "Force promotion" in admin.get("/clusters/rig/services/service:db").text)
            assert node.status().clones[0].primaries == ()
            admin.send("/clusters/rig/do/promote", name="service:db", node=stale, oath="yes")
            eventually(lambda: node.status().clones[0].primaries == (stale,))


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.timeout(600)
def test_edit_that_would_take_a_running_service_down_needs_a_confirmation(tmp_path):
    broken = '<process name="job" command="/bin/sleep 99" user="no-such-user"/></service>'
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web"), rm='status_poll_interval="600"', join_s=120))
        node, script = cluster.owner("web"), cluster.folder / "web.sh"
        with agent(node) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node))
            eventually(lambda: admin.get("/api/clusters/rig").json["services"])

            def review_unconfirmed():
                review = admin.get(f"{CONFIGURATION}/plan").text
                assert ("1 service will not start" in review, 'name="force"' in review) == (True, True)
                assert "Nothing was activated" in submit(admin, review, "apply").text
                return review

            hidden = script.rename(script.with_suffix(".hidden"))
            admin.get("/clusters/rig/compose/constraints")
            preference = {"a:service": "web", "a:rule": "prefer", "a:node": cluster.other(node).name}
            assert admin.send("/clusters/rig/compose/new", form="constraint", **preference).status == 303
            assert f"{script} is missing" in review_unconfirmed()
            hidden.rename(script)
            admin.send("/clusters/rig/compose/undo")

            config = admin.get("/api/clusters/rig/config").json
            edit = {"version": config["version"], "text": config["text"].replace("</service>", broken)}
            plan = admin.call("/api/clusters/rig/config/plan", **edit).json
            assert [loss["service"] for loss in plan["losses"]] == ["service:web"]
            refusal = admin.call("/api/clusters/rig/config/apply", plan=plan["id"], **edit)
            assert (refusal.status, refusal.json["code"]) == (409, "loss-predicted")

            edit_text(admin, admin.get(f"{CONFIGURATION}/text").text, "</service>", broken)
            review = review_unconfirmed()
            assert node.status().config_version == config["version"]
            submit(admin, review, "apply", force="yes")
            eventually(lambda: node.status().config_version == config["version"] + 1)


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.timeout(600)
def test_review_refuses_a_fence_device_that_could_not_fence(tmp_path):
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web"), join_s=120))
        node = cluster.nodes[0]
        with agent(node) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node))
            eventually(lambda: admin.get("/api/clusters/rig").json["services"])

            def review_edit(old, new):
                edit_text(admin, admin.get(f"{CONFIGURATION}/text").text, old, new)
                return admin.get(f"{CONFIGURATION}/plan").text

            review = review_edit(str(cluster.power.path), f"{cluster.power.path}.wrong")
            assert ("could not fence" in review, 'name="force"' in review) == (True, True)
            assert "Nothing was activated" in submit(admin, review, "apply").text
            assert node.status().config_version == 1
            assert "is negative" in review_edit('power_timeout="5"', 'delay="-5"')
