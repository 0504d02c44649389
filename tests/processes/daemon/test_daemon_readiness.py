"""Readiness checks with real daemons: the status, plans, and `standfast service check`."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_everyday_commands import type_command
from tests.processes.daemon.test_service_commands import STANDFAST, run
from tests.support.waiting import eventually

from standfast.cli.rollout.cluster_client import ClusterClient
from standfast.node.daemon.health.readiness_subsystem import INTERVAL_S
from standfast.operations.daemon_client import make_daemon_client
from standfast.operations.services.readiness import find_start_obstacles
from standfast.wire.control.rollout import RolloutOrder
from standfast.wire.health import Check, ProblemKind

pytestmark = pytest.mark.timeout(600)

DUMMY = Path("/usr/lib/ocf/resource.d/heartbeat/Dummy")


def list_problems(node):
    return [one.text for one in node.status().problems if one.kind == ProblemKind.SERVICE_NOT_READY]


def test_missing_script_is_named_before_anything_stops():
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web"), rm='status_poll_interval="600"', join_s=120))
        node, script = cluster.owner("web"), cluster.folder / "web.sh"
        other = cluster.other(node)
        eventually(lambda: [row.ready for row in node.status().readiness] == [("vapp1", "vapp2")])
        pid = node.pid_of("web")
        addition = "resource add web script name=new file=/etc/no-such-script"
        refusal = run(node, f"{addition} --yes --json", 1)
        assert (refusal["code"], node.status().config_version) == ("loss-predicted", 1)
        assert refusal["error"].startswith("web will not start on any node")
        shown = type_command(node, f"{addition} -n --force")
        assert f"cannot start on {node.name}: /etc/no-such-script is missing" in shown
        assert f"cannot fail over to {other.name}: /etc/no-such-script is missing" in shown
        hidden = script.rename(script.with_suffix(".hidden"))
        for command in (
            "service move web -n --force",
            f"node standby {node.name} -n --force",
            "cluster rollout -n -- true",
        ):
            assert f"{other.name}: {script} is missing" in type_command(node, command)
        assert f"web cannot fail over to {other.name}: {script} is missing" in list_problems(node)
        assert Check.PROGRAMS in [one.check for one in node.status().health]
        assert "web: not ready on vapp1, vapp2" in run(other, "service check", 1)
        assert f"web is not ready: {script} is missing" in run(other, "doctor", 2)
        for command, status in (
            (f"service move web {other.name}", 239),
            ("service move web --json", 239),
            ("service restart web", 1),
            ("service restart web -n", 1),
            ("service move web -n --json", 1),
            ("service ban web --yes", 1),
            (f"node standby {node.name} -n --json", 1),
            (f"node standby {node.name} --yes", 1),
        ):
            assert "nothing was stopped" in str(run(node, command, status))
        assert f"web cannot start on {other.name}" in run(
            node, f"constraint add web prefer {other.name} --yes", 1
        )
        for option, status in (("-r", 239), ("-R", 255)):
            words = [Path(STANDFAST).with_name("clusvcadm"), option, "web"]
            done = subprocess.run(words, env=node.environment, capture_output=True, text=True, check=False)
            assert (done.returncode, "nothing was stopped" in done.stderr) == (status, True), done
        rollout = ClusterClient(make_daemon_client(node.environment))
        order = RolloutOrder(id="a", nodes=(node.name,), limit_s=60, settle_s=0)
        assert f"web cannot start on {other.name}" in rollout.find_failing_start(node.name, order)
        hidden.rename(script)
        assert not rollout.find_failing_start(node.name, order)
        assert "web: ready on vapp1, vapp2" in run(node, "service check web")
        assert not list_problems(node)
        assert Check.PROGRAMS not in [one.check for one in node.status().health]
        assert 'did you mean "web"' in run(node, "service check wbe", 1)
        assert node.pid_of("web") == pid


def test_move_succeeds_only_if_the_service_starts_and_answers():
    with rig() as cluster:
        (program := cluster.folder / "job").symlink_to("/bin/sleep")
        check = f'command="/usr/bin/test ! -e {cluster.folder}/down-{{node}}" startup_wait="0"'
        web = cluster.service("web").replace("</service>", f'<endpoint name="front" {check}/></service>')
        job = f'<service name="job"><process name="job" command="{program} 600"/></service>'
        cluster.start(cluster.conf(web + job, join_s=120))
        other = cluster.other(node := cluster.owner("web"))
        run(node, "wait")
        program.unlink()
        assert "job is skipped: job cannot start" in run(node, "service restart job web -n", 1)
        shown = run(node, "service restart job web", 1)
        assert ("nothing was stopped" in shown, "1 of 2 services done" in shown) == (True, True), shown
        assert "nothing was stopped" not in run(node, "service restart job --force", 1)
        run(node, "service disable job")
        (cluster.folder / f"down-{other.name}").touch()
        outage = f"web has started on {other.name}, but endpoint front does not answer"
        assert outage in run(node, "service move web", 255)
        run(node, "service move web")
        assert outage in run(node, f"node standby {node.name} --yes", 1)
        run(node, f"node unstandby {node.name} --yes")
        run(node, f"service move web {node.name}")
        assert outage not in run(node, f"node standby {node.name} --yes --timeout 0")


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("nginx"), reason="it needs root and nginx")
def test_reload_is_refused_only_for_a_configuration_that_is_invalid_now():
    with rig() as cluster:
        root, config, program = cluster.folder, cluster.folder / "nginx.conf", cluster.folder / "job"
        valid = (
            f"pid {root}/pid; events {{}} http {{ access_log off; server {{ listen unix:{root}/http; }} }}\n"
        )
        config.write_text(valid)
        program.symlink_to("/bin/sleep")
        resources = f'<nginx name="a" config_file="{config}"/><process name="job" command="{program} 600"/>'
        cluster.start(cluster.conf(f'<service name="web">{resources}</service>', join_s=120))
        node = cluster.nodes[1]
        run(node, "wait web")
        config.write_text(f"{valid}mistyped;\n")
        for command in ("service reload web --dry-run", "service reload web"):
            assert "the server rejects line 2" in run(node, command, 1)
        assert "the reload of nginx:a failed" in run(node, "service reload web --force", 1)
        config.write_text(valid)
        program.unlink()  # this would break a start, but not a reload
        assert "is reloaded" in run(node, "service reload web")
        run(node, "service disable web --wait")


def test_end_of_maintenance_checks_before_the_next_interval():
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web"), rm='status_poll_interval="600"', join_s=120))
        node = cluster.owner("web")
        (program := cluster.folder / "job").symlink_to("/bin/sleep")
        run(node, f"service create job autostart=0 --resource process name=job command={program}")
        eventually(lambda: [row.ready for row in node.status().readiness] == [("vapp1", "vapp2")] * 2)
        run(node, "cluster maintenance on")
        program.unlink()
        run(node, "cluster maintenance off --yes")
        eventually(lambda: len(list_problems(node)) == 2, within_s=INTERVAL_S / 3)


@pytest.mark.long
@pytest.mark.skipif(not DUMMY.exists(), reason="resource-agents is not installed")
def test_validate_all_runs_only_on_request_and_its_finding_outlasts_other_checks():
    with rig() as cluster:
        node, directory = cluster.nodes[0], cluster.folder / "state"
        resource = f'<ocf.heartbeat.Dummy name="a" state="{directory}/a"/>'
        cluster.start(cluster.conf(f'<service name="web" autostart="0">{resource}</service>', join_s=120))
        eventually(lambda: [row.ready for row in node.status().readiness] == [("vapp1", "vapp2")])
        assert "is not writable" in run(node, "service check", 1)
        directory.mkdir()
        assert not find_start_obstacles(
            make_daemon_client(node.environment), ["service:web"], ["vapp1", "vapp2"]
        )
        assert len(list_problems(node)) == 2
        run(node, "service check")
        assert not list_problems(node)


@pytest.mark.long
def test_process_is_reloaded_once_it_has_a_signal():
    with rig() as cluster:
        script, log = cluster.folder / "job", cluster.folder / "log"
        script.write_text(f"trap 'echo reload >>{log}' HUP; echo start >>{log}; while sleep 0.1; do :; done")
        resource = f'<process name="job" command="/bin/sh {script}"/>'
        cluster.start(cluster.conf(f'<service name="web">{resource}</service>', join_s=120))
        node = cluster.nodes[1]
        run(node, "wait web --timeout 2min")
        assert "set reload_signal" in run(node, "service reload web --dry-run", 1)
        run(node, "resource set web job reload_signal=HUP --wait")
        assert "is reloaded" in run(node, "service reload web")
        assert log.read_text() == "start\nreload\n"
        run(node, "resource set web job reload_signal=KILL --wait")
        run(node, "service reload web", 1)
        run(node, "service disable web --wait")


def test_standby_to_a_node_that_fails_the_health_check_needs_force():
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        node = cluster.owner("web")
        other, check = cluster.other(node), cluster.folder / "check.sh"
        check.write_text(f'#!/bin/sh\n[ "$STANDFAST_PREFIX" = {node.root} ]\n')
        check.chmod(0o755)
        run(node, f"node healthcheck add up script={check} interval=1 damping=0 --service web --keep-running")
        eventually(
            lambda: (
                {(a.node, a.value) for a in node.status().attributes} >= {(node.name, "1"), (other.name, "0")}
            )
        )
        assert "the health check up fails there" in run(node, f"node standby {node.name} --yes", 1)
        assert node.runs("web")
        run(node, f"node standby {node.name} --yes --force")
        assert other.runs("web")
