"""Each remotely available change has the same effect on the command line and through the REST API.

Two identical clusters perform the same steps, one by each route. After each step they must agree in configuration, state
and audit entries.
"""

import getpass
import json
import shlex
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.console.browser import running_console, signed_in
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST
from tests.processes.daemon.town import eventually, town
from tests.processes.ricci.test_ricci_agent import agent, new_code

from standfast.cli.ledger.ledger_files import read_ledger
from standfast.command_line.remote_table import REMOTE_FORMS
from standfast.command_line.table import get_canonical_name
from standfast.operations.services.selection import SETTLED
from standfast.wire.ledger import split_operator
from standfast.wire.ricci import Right

DOMAIN = (
    '<failoverdomains><failoverdomain name="d" ordered="1" nofailback="1"><failoverdomainnode name="vapp1" priority="1"/>'
    '<failoverdomainnode name="vapp2" priority="2"/></failoverdomain></failoverdomains>'
)
FAILING_STOP = "standfast service restart db"
STEPS = (
    "standfast service disable web db",
    "standfast service enable web db --node vapp1",
    "clusvcadm -R web",
    "standfast service move web vapp2",
    "standfast service freeze web",
    "standfast service unfreeze web",
    "standfast service ban web vapp2 --yes",
    "standfast service clear web",
    "standfast service cleanup web",
    "standfast drain vapp2",
    "standfast undrain vapp2",
    "standfast node standby vapp2 --yes",
    "standfast node unstandby vapp2 --yes",
    "standfast node maintenance on vapp1",
    "standfast node maintenance off vapp1",
    "standfast attribute set site a",
    "standfast attribute delete site",
    "standfast maintenance on --yes",
    "standfast maintenance off --yes",
    "standfast fence check",
    "standfast config set fence_daemon.post_fail_delay=1 --yes",
    "standfast config rollback 1 --yes",
    "standfast apply - --auto-version --yes",
    "standfast service create old autostart=0 --resource process name=a 'command=/bin/sleep 61'",
    "standfast service set old max_restarts=2",
    "standfast service rename old new",
    "standfast resource add new process name=b 'command=/bin/sleep 62'",
    "standfast resource set new b 'command=/bin/sleep 63'",
    "standfast resource move new b --before a",
    "standfast resource remove new a",
    "standfast constraint add new colocate db",
    "standfast constraint set new colocate db required=0",
    "standfast constraint remove new colocate db",
    "standfast service delete new --yes",
    "standfast constraint domain add e vapp1",
    "standfast constraint domain set e vapp2",
    "standfast constraint domain remove e",
    "standfast fence device add spare fence_manual --node vapp1",
    "standfast fence device set spare --node vapp2",
    "standfast fence device remove spare",
    "standfast node set vapp1 capacity.cpu=2",
    "standfast node healthcheck add up script=/bin/true",
    "standfast node healthcheck set up interval=30",
    "standfast node healthcheck remove up",
    "standfast service clone web --yes",
    "standfast service unclone web --yes",
    FAILING_STOP,
    "standfast service confirm-stopped db --yes",
)
_LIFE_CYCLE = "it stops or starts a daemon, whose state the steps compare"
_POWER = "it switches a node's power, or needs a failed fencing"
_QUERY = "it changes nothing, and needs its permission for what it reveals or runs"
_STORAGE = "it needs shared disks, DRBD or PostgreSQL"
EXCUSED = {
    **dict.fromkeys(
        ("up", "down", "leave", "reboot", "daemon restart", "reconfigure", "rollout"), _LIFE_CYCLE
    ),
    **dict.fromkeys(("fence node", "fence drill", "fence confirm", "cluster test"), _POWER),
    **dict.fromkeys(("history", "plan", "fence why", "fence test", "config get", "storage check"), _QUERY),
    **dict.fromkeys(("replica adopt", "replica mirror", "replica promote", "replica reseed"), _STORAGE),
    **dict.fromkeys(("storage create", "storage enable", "storage disable"), _STORAGE),
    "config declare": "its input is Ansible's, and tests/corosync/test_ansible.py covers it",
}
EXCUSED_PROGRAMS = {"fence_node": _POWER, "fence_ack_manual": _POWER}


def test_every_remote_change_is_a_step_or_is_excused():
    changing = {get_canonical_name(name) for name, form in REMOTE_FORMS if form.right is not Right.VIEW}
    excused = {get_canonical_name(f"standfast {name}") for name in EXCUSED} | set(EXCUSED_PROGRAMS)
    covered = {get_canonical_name(" ".join(step.split()[:count])) for step in STEPS for count in range(1, 5)}
    assert changing - covered == excused


def start_cluster(cluster):
    services = "".join(cluster.service(name, FAIL_ON_REQUEST, 'domain="d"') for name in ("web", "db"))
    cluster.start(cluster.conf(DOMAIN + services, join_s=120))
    cluster.owner("web")
    cluster.owner("db")


def prepare_step(cluster, step):
    """Return the file that the step reads, and make the stop fail if it is that step."""
    if step == FAILING_STOP:
        (cluster.owner("db").root / "service-db.fail-stop").touch()
    return (
        cluster.nodes[0].conf.read_text().replace('<service name="db"', '<service max_restarts="5" name="db"')
    )


def run_locally(cluster, step):
    program, *words = shlex.split(step)
    (cluster.folder / "cluster.conf").write_text(prepare_step(cluster, step))
    return subprocess.run(
        [
            Path(sys.executable).with_name(program),
            *("cluster.conf" if word == "-" else word for word in words),
        ],
        cwd=cluster.folder,
        env=cluster.nodes[0].environment,
        input=b"",
        capture_output=True,
        check=False,
    ).returncode


def run_remotely(cluster, admin, step):
    task = admin.call(
        "/api/clusters/town/run", arguments=shlex.split(step), stdin=prepare_step(cluster, step)
    ).json
    with admin.events(f"/api/tasks/{task['id']}/events") as events:
        *_, (_, last) = events
    return json.loads(last)["status"]


def read_audit_entries(cluster):
    lines, _ = read_ledger(str(cluster.nodes[0].root), 0, time.time_ns() // 1_000_000)
    return [line for line in lines if line.event == "operator.asked"]


def describe_cluster(cluster):
    """Return the configuration, the state and the audit entries, without what differs between any two clusters."""
    status = cluster.nodes[0].status()
    if status is None or any(one.state not in SETTLED or one.under_way for one in status.services or ()):
        return None
    return {
        "configuration": cluster.nodes[0].conf.read_text().replace(str(cluster.folder), ""),
        "services": [(s.name, s.state, s.owner, s.frozen, s.state_lifetime) for s in status.services or ()],
        "nodes": [(node.name, node.online, node.drained) for node in status.nodes],
        "cluster": (status.attributes, status.maintenance is None, status.config_version),
        "audit": [
            (line.subject, line.text, line.previous, split_operator(line.operator)[1])
            for line in read_audit_entries(cluster)
        ],
    }


@pytest.mark.lab
@pytest.mark.timeout(600)
def test_command_line_and_rest_api_do_the_same(tmp_path):
    with town() as local, town() as remote, ThreadPoolExecutor(1) as pool:
        started = pool.submit(start_cluster, local)
        start_cluster(remote)
        started.result()
        with agent(remote.nodes[0]) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(remote.nodes[0]))
            eventually(lambda: admin.get("/api/clusters/town").json["services"])
            for step in STEPS:
                count, status = len(read_audit_entries(local)), pool.submit(run_locally, local, step)
                expected = int(step == FAILING_STOP)
                assert (run_remotely(remote, admin, step), status.result()) == (expected, expected), step
                await_agreement(local, remote, step)
                assert len(read_audit_entries(local)) > count, step
        users = [
            {split_operator(line.operator)[0] for line in read_audit_entries(cluster)}
            for cluster in (local, remote)
        ]
    assert all(getpass.getuser() in user for user in users[0])
    assert users[1] == {"admin from 127.0.0.1 by the console at 127.0.0.1"}


def await_agreement(local, remote, step):
    try:
        eventually(lambda: (found := describe_cluster(local)) and found == describe_cluster(remote))
    except AssertionError:
        assert describe_cluster(local) == describe_cluster(remote), step  # shows the difference
        raise
