"""`standfast config plan` and `standfast config apply` on real daemons: what is done is what was said, or nothing."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.wire.control.protocol import OperateService, ServiceOperationResult
from standfast.wire.operations import Operation

pytestmark = pytest.mark.lab

STANDFAST = "import sys; from standfast.cli.standfast import run; sys.exit(run())"
OWN_NGINX = """#!/bin/sh
[ "$1" != meta-data ] || echo '<resource-agent name="nginx"><parameters><parameter name="name" primary="1"/></parameters>
<actions><action name="start"/><action name="stop"/></actions></resource-agent>'
"""


def run(node: Node, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `standfast` on a node."""
    return subprocess.run(
        [sys.executable, "-c", STANDFAST, *arguments],
        env=node.environment,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


def written(cluster: Rig, text: str) -> str:
    """Put a new cluster.conf into a file, and return its name."""
    path = Path(cluster.folder / "new.conf")
    path.write_text(text)
    return str(path)


def test_plan_names_who_is_interrupted_and_apply_does_just_that() -> None:
    with rig() as cluster:
        web, mail, old = (cluster.service(name) for name in ("web", "mail", "old"))
        cluster.start(cluster.conf(web + mail + old))
        first = cluster.nodes[0]
        cluster.owner("web")
        restart = OperateService(operation=Operation.RESTART, service=ServiceName("service:web"))
        assert isinstance(
            first.ask(restart), ServiceOperationResult
        )  # from now on it is known how long that takes
        owners = {name: cluster.owner(name) for name in ("web", "mail", "old")}
        pids = {name: owner.pid_of(name) for name, owner in owners.items()}
        changed = web.replace('<script name="web"', '<script name="www"')
        file = written(cluster, cluster.conf(changed + mail + cluster.service("new"), version=2))

        planned = run(first, "config", "plan", file)
        assert planned.returncode == 0, planned.stderr
        where = owners["web"].name
        assert (
            f"service:web: on {where}: stop script:web, start script:www; interrupted for less than"
            in planned.stdout
        )
        assert f"service:old: stopped on {owners['old'].name} and not restarted" in planned.stdout
        assert "service:new: started on vapp" in planned.stdout
        endings = planned.stdout.partition("How running resources are stopped:\n")[2].partition("\n\n")[0]
        rule = "has 10 min to exit; then it is killed, and unwritten data is lost"
        assert sorted(endings.splitlines()) == [f"  service:{n}: script:{n} {rule}" for n in ("old", "web")]
        assert "Not interrupted:\n  service:mail\n" in planned.stdout
        print(planned.stdout)
        assert owners["web"].pid_of("web") == pids["web"]

        (number,) = [
            line.split("--plan ")[1].split()[0] for line in planned.stdout.splitlines() if "--plan" in line
        ]
        applied = run(first, "config", "apply", "--plan", number, file)
        assert (applied.returncode, "error" in applied.stderr) == (0, False), applied.stderr
        eventually(lambda: owners["web"].runs("web") and owners["web"].pid_of("web") != pids["web"])
        eventually(lambda: not owners["old"].runs("old"))
        assert cluster.owner("new").runs("new")
        assert owners["mail"].pid_of("mail") == pids["mail"]


def test_plan_that_was_overtaken_by_events_is_refused_and_nothing_changes() -> None:
    with rig() as cluster:
        web = cluster.service("web")
        cluster.start(cluster.conf(web))
        first = cluster.nodes[0]
        cluster.owner("web")
        file = written(cluster, cluster.conf(version=2))
        planned = run(first, "config", "plan", "--json", file)
        number = planned.stdout.split('"id":"')[1].split('"')[0]
        disable = OperateService(operation=Operation.DISABLE, service=ServiceName("service:web"))
        assert isinstance(first.ask(disable), ServiceOperationResult)

        refused = run(first, "config", "apply", "--plan", number, file)
        assert refused.returncode == 1
        assert "the cluster state has changed since the plan was made" in refused.stderr
        assert 'config_version="1"' in first.conf.read_text()
        assert run(first, "config", "apply", "--yes", file).returncode == 0
        assert 'config_version="2"' in first.conf.read_text()


def test_confirmation_covers_a_newer_plan_only_if_that_interrupts_nothing_more() -> None:
    def confirm_after(operation: Operation) -> int:
        command = [
            sys.executable,
            "-c",
            STANDFAST,
            "config",
            "apply",
            written(cluster, cluster.conf(version=2)),
        ]
        with subprocess.Popen(
            command, env=first.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as applying:
            applying.stdout.readline()  # the plan has been made
            first.ask(OperateService(operation=operation, service=ServiceName("service:web")))
            applying.communicate(b"yes\n", timeout=60)
        return applying.returncode

    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        first = cluster.nodes[0]
        cluster.owner("web")
        first.ask(OperateService(operation=Operation.STOP, service=ServiceName("service:web")))
        assert [confirm_after(Operation.ENABLE), confirm_after(Operation.STOP)] == [1, 0]


@pytest.mark.long
def test_plan_of_a_file_that_cannot_be_taken_says_why() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        same = run(first, "config", "plan", written(cluster, cluster.conf(cluster.service("web"))))
        assert (same.returncode, "raise config_version to 2 or more" in same.stderr) == (1, True)
        broken = run(
            first,
            "config",
            "plan",
            written(cluster, cluster.conf(version=2).replace('nodeid="2"', 'nodeid="1"')),
        )
        assert (broken.returncode, "has errors; nothing was done" in broken.stderr) == (1, True)
        fewer = run(
            first, "config", "plan", written(cluster, cluster.conf(version=2).replace('two_node="1"', ""))
        )
        assert (fewer.returncode, "two_node" in fewer.stdout) == (1, True)


@pytest.mark.long
def test_old_version_comes_back_with_a_new_number_and_a_changed_file_is_shown() -> None:
    with rig() as cluster:
        web = cluster.service("web", attributes='autostart="0"')
        cluster.start(cluster.conf(web))
        first, second = cluster.nodes
        assert (
            run(first, "config", "apply", "--yes", written(cluster, cluster.conf(version=2))).returncode == 0
        )
        back = run(first, "config", "rollback", "--yes", "1")
        assert (back.returncode, back.stderr) == (0, "")
        assert second.conf.read_text() == cluster.conf(web, version=3)
        history = run(second, "config", "history").stdout.splitlines()
        assert [line.split()[0] for line in history] == ["1", "2", "3"]

        # A file that was edited past the cluster, without another number, is left alone and told.
        second.kill()
        edited = cluster.conf(web, version=3, join_s=4)
        second.conf.write_text(edited)
        second.start()
        cluster.wait_online(second)
        eventually(lambda: "config.drifted" in second.log)
        assert second.conf.read_text() == edited
        differing = run(second, "config", "diff")
        assert (differing.returncode, 'post_join_delay="4"' in differing.stdout) == (1, True)


@pytest.mark.long
def test_plan_knows_an_ocf_agent_that_no_configuration_has_named_before() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        service = '<service name="lamp"><ocf.heartbeat.Dummy name="lamp"/></service>'
        planned = run(cluster.nodes[0], "config", "plan", written(cluster, cluster.conf(service, version=2)))
        assert "service:lamp: started on vapp1" in planned.stdout, planned.stderr
        assert "there is no agent" not in planned.stdout


@pytest.mark.long
def test_plan_promises_nothing_of_an_agent_to_which_ours_has_given_way(tmp_path: Path) -> None:
    agent = tmp_path / "nginx.sh"
    agent.write_text(OWN_NGINX)
    agent.chmod(0o755)
    with rig("vapp1") as cluster:
        cluster.start(
            cluster.conf('<service name="web"><nginx name="front"/></service>'), "--agents", str(tmp_path)
        )
        planned = run(cluster.owner("web"), "config", "plan", written(cluster, cluster.conf(version=2)))
        assert "nginx:front is stopped by its own agent" in planned.stdout, planned.stdout + planned.stderr
