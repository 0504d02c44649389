"""Readiness checks with real daemons: the status, plans, and `standfast service check`."""

import os
import shutil
from pathlib import Path

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_everyday_commands import type_command
from tests.processes.daemon.test_service_commands import run
from tests.support.waiting import eventually

from standfast.node.daemon.health.readiness_subsystem import INTERVAL_S
from standfast.wire.control.readiness import CheckReadiness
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
        shown = type_command(node, "resource add web script name=new file=/etc/no-such-script -n")
        assert f"cannot start on {node.name}: /etc/no-such-script is missing" in shown
        assert f"cannot fail over to {other.name}: /etc/no-such-script is missing" in shown
        hidden = script.rename(script.with_suffix(".hidden"))
        for command in ("service move web -n", f"node standby {node.name} -n", "cluster rollout -n -- true"):
            assert f"{other.name}: {script} is missing" in type_command(node, command)
        assert f"web cannot fail over to {other.name}: {script} is missing" in list_problems(node)
        assert Check.PROGRAMS in [one.check for one in node.status().health]
        assert "web: not ready on vapp1, vapp2" in run(other, "service check", 1)
        assert f"web is not ready: {script} is missing" in run(other, "doctor", 2)
        hidden.rename(script)
        assert "web: ready on vapp1, vapp2" in run(node, "service check web")
        assert not list_problems(node)
        assert Check.PROGRAMS not in [one.check for one in node.status().health]
        assert 'did you mean "web"' in run(node, "service check wbe", 1)
        assert node.pid_of("web") == pid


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
        node.ask(CheckReadiness(is_for_plan=True))
        assert len(list_problems(node)) == 2
        run(node, "service check")
        assert not list_problems(node)
