"""Scheduled jobs without a disk, and the restart of one resource, with real daemons."""

import json
from datetime import datetime

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST, run
from tests.support.waiting import eventually

from standfast.this_machine.node_settings import NAME_VARIABLE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


def make_job(cluster, attributes=""):
    """Return a service with a job of every second, and a function that lists the due times of its first attempts."""
    program, runs = cluster.folder / "job", cluster.folder / "runs"
    program.write_text(f'#!/bin/sh\n[ "$STANDFAST_AGAIN" = 1 ] || echo "$STANDFAST_DUE" >>{runs}\n')
    program.chmod(0o755)
    runs.touch()
    job = f'<cron name="tick" schedule="* * * * * *" timezone="UTC" command="{program}" {attributes}/>'
    return f'<service name="web">{job}</service>', lambda: runs.read_text().split()


def await_next_run(list_runs):
    count = len(list_runs())
    eventually(lambda: len(list_runs()) > count, what="a run of the job")


def test_job_without_a_disk_runs_once_for_each_time_wherever_it_moves():
    with rig() as cluster:
        service, list_runs = make_job(cluster)
        cluster.start(cluster.conf(service, join_s=120, daemon='post_fail_delay="120"'))
        first = cluster.owner("web")
        for node in (cluster.other(first), first):
            await_next_run(list_runs)
            run(first, f"service move web {node.name} --yes")
        eventually(lambda: f"on {first.name} and runs next" in " ".join(run(first, "status --all").split()))
        first.kill()
        first.start()
        cluster.wait_online(first)
        await_next_run(list_runs)
        assert list_runs() == sorted(set(list_runs()))


def test_missed_run_is_made_up_once_and_not_again_after_a_cold_start():
    with rig() as cluster:
        service, list_runs = make_job(cluster, f'path="{cluster.folder}"')
        schedule = f"0 0 1 {(datetime.now().astimezone().month + 5) % 12 + 1} *"
        released = cluster.folder / ".standfast-cron.tick"  # as release 0.4.0 leaves it
        stale = json.dumps({"schedule": schedule, "last_s": 1_000_000_000})
        released.write_text(stale)
        conf = cluster.conf(service.replace("* * * * * *", schedule), join_s=120)
        cluster.start(conf)
        eventually(
            lambda: (
                json.loads(released.read_text()).get("run_s") and '"is_open":false' in released.read_text()
            )
        )
        for node in cluster.nodes:
            node.freeze()
        for node in cluster.nodes:
            node.power_off()
            node.boot_id += "-next"
        released.write_text(stale)  # the file of a node that has not run the job
        cluster.start(conf)
        node = cluster.owner("web")
        eventually(lambda: "job tick succeeded" in run(node, "status --all"))
        run(node, "service disable web --yes")
        assert len(list_runs()) == 1


@pytest.fixture
def stack():
    with rig() as made:
        front, app, worker = (
            f'<script name="{name}" file="{made.script(name, FAIL_ON_REQUEST)}"'
            for name in ("front", "app", "worker")
        )
        made.start(made.conf(f'<service name="web">{front}/>{app}>{worker}/></script></service>', join_s=120))
        yield made


def test_resource_restarts_with_those_nested_in_it_and_no_other(stack):
    owner = stack.owner("web")
    other, names = stack.other(owner), ("front", "app", "worker")
    before = list(map(owner.pid_of, names))
    assert "choose one of script:front, script:app, script:worker" in run(other, "resource restart web ap", 1)
    assert "matches several resources" in run(other, "resource restart web script", 1)
    assert f"script:worker on {owner.name} would be restarted" in run(other, "resource restart web app -n")
    assert list(map(owner.pid_of, names)) == before

    assert f"script:app on {owner.name} is restarted" in run(other, "resource restart web app")
    assert [owner.runs(name) for name in names] == [True] * 3
    assert [owner.pid_of(name) == pid for name, pid in zip(names, before, strict=True)] == [
        True,
        False,
        False,
    ]
    eventually(lambda: "parts.started" in [line.event for line in owner.history()])
    assert "root asked to restart app" in run(owner, "report --summary").partition("Planned")[2]
    assert owner.calls("front").count("start") == 1

    (owner.root / "service-app.fail-start").touch()
    assert "script:app on" in run(other, "resource restart web app", 1)
    eventually(lambda: other.runs("app"), what="the failover")


def test_copy_of_files_names_a_missing_file_or_node():
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        node = cluster.owner("web")
        (node.root / "etc/default").mkdir(exist_ok=True)
        (node.root / "etc/default/standfast").write_text(f"{NAME_VARIABLE}=vapp1\n")  # so it needs no login
        assert "is not a node" in run(node, "service copy-files web --from nowhere", 1)
        assert "/etc/none is not a regular file on vapp1" in run(node, "service copy-files web /etc/none", 1)
        assert "have the files of vapp1" in run(node, "service copy-files web /etc/cluster/cluster.conf")
