"""Each remotely available change has the same effect on the command line and through the REST API.

Two identical clusters perform the same steps, one by each route. After each step they must agree in configuration, state
and audit entries.
"""

import getpass
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.console.browser import running_console, signed_in
from tests.processes.daemon.rig import WAIT_S_MAX, rig
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST
from tests.processes.ricci.test_ricci_agent import agent, new_code
from tests.support.waiting import eventually

from standfast.command_line.remote_table import REMOTE_FORMS
from standfast.ledger.line_fields import get_requester_fields
from standfast.operations.ledger_files import read_ledger
from standfast.operations.services.selection import SETTLED
from standfast.wire.management.ricci import Right

DOMAIN = (
    '<failoverdomains><failoverdomain name="d" ordered="1" nofailback="1"><failoverdomainnode name="vapp1" priority="1"/>'
    '<failoverdomainnode name="vapp2" priority="2"/></failoverdomain></failoverdomains>'
)
FAILING_STOP = "standfast service restart db"
POWER_OUTAGE = "power-outage"  # while this file exists, the fence device fails
REPAIR = "standfast service repair db"
CONFIRMATION = "standfast fence confirm vapp2 --yes"
LEAVE = "standfast node stop --yes"
FULL_STOP = "standfast config apply --full-stop - --yes"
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
    "standfast node standby vapp2 --yes",
    "standfast node unstandby vapp2 --yes",
    "standfast node maintenance on vapp1",
    "standfast node maintenance off vapp1",
    "standfast node attribute set site a",
    "standfast node attribute delete site",
    "standfast cluster maintenance on --yes",
    "standfast cluster maintenance off --yes",
    "standfast fence check",
    "standfast config set fence_daemon.post_fail_delay=1 --yes",
    "standfast config rollback 1 --yes",
    "standfast config apply - --auto-version --yes",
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
    "standfast balancer create front autostart=0 address=127.0.3.1 port=80 servers=127.0.3.2",
    "standfast balancer add front 127.0.3.3",
    "standfast balancer weight front 127.0.3.3 2",
    "standfast balancer drain front 127.0.3.3",
    "standfast balancer undrain front 127.0.3.3",
    "standfast balancer remove front 127.0.3.3",
    "standfast service delete front --yes",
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
    "clusvcadm -l",
    "standfast service unlock",
    REPAIR,
    "standfast node debug on",
    "standfast cluster quorum expect 1 --yes",
    "standfast cluster link add vapp1=127.0.1.1 vapp2=127.0.1.2",
    "standfast cluster link set 1 vapp2=127.0.1.3",
    "standfast cluster link remove 1",
    "standfast fence unfence vapp2",
    "fence_node -U vapp2",
    FAILING_STOP,
    "standfast problem acknowledge service:db --for 1h --reason known",
    "standfast problem unacknowledge service:db",
    "standfast service confirm-stopped db --yes",
    "standfast node restart-daemon",
    "standfast fence node vapp2 --yes",
    CONFIRMATION,
    "standfast node stop --services-only --yes",
    "standfast node start --name vapp1",
    LEAVE,
    FULL_STOP,
)
_REBOOT = "it reboots machines, or waits until one has booted, and these nodes share the machine of the test"
_QUERY = "it changes nothing, and needs its permission for what it reveals or runs"
_DISKS = "it needs a shared block device or the kernel's lock manager"
_DATA = "it needs PostgreSQL, DRBD or an installed OCF agent with replication"
EXCUSED = {
    **dict.fromkeys(("node reboot", "cluster rollout", "fence drill", "cluster test"), _REBOOT),
    **dict.fromkeys(
        ("report --events", "config plan", "fence check --file", "config get", "storage check"), _QUERY
    ),
    "storage quorum-disk list": _QUERY,
    "service check": _QUERY,
    "service logs": _QUERY,
    "service create-nfs": _DISKS,
    "report --bundle": _QUERY,
    **dict.fromkeys(
        ("fence watchdog enable", "fence watchdog disable"), "it needs three nodes with watchdogs"
    ),
    "resource restart": "it changes no state that the front ends could be compared by",
    "service reload": "it needs a server that can reload, and these services are scripts",
    **dict.fromkeys(("replica adopt", "replica mirror", "replica promote", "replica reseed"), _DATA),
    "replica follow": _DATA,
    **dict.fromkeys(("directory promote", "directory set-aside"), "it needs a copied directory"),
    **dict.fromkeys(
        (
            f"replica {verb}"
            for verb in ("create", "restore", "upgrade", "declare", "revert", "confirm", "set", "settings")
        ),
        _DATA,
    ),
    **dict.fromkeys(
        ("storage create", "storage grow", "storage enable", "storage disable", "storage quorum-disk init"),
        _DISKS,
    ),
    "config declare": "its input is Ansible's, and tests/corosync/test_ansible.py covers it",
}
EXCUSED_PROGRAMS = {"fence_ack_manual": "the step `standfast fence confirm` runs its main function"}


def test_every_remote_change_is_a_step_or_is_excused():
    changing = {name for name, form in REMOTE_FORMS if form.right is not Right.VIEW}
    excused = {f"standfast {name}" for name in EXCUSED} | set(EXCUSED_PROGRAMS)
    covered = {" ".join(step.split()[:count]) for step in STEPS for count in range(1, 5)}
    assert changing - covered == excused


def start_cluster(cluster):
    services = "".join(cluster.service(name, FAIL_ON_REQUEST, 'domain="d"') for name in ("web", "db"))
    optional = (
        f'<script name="cache" file="{cluster.script("cache")}" __independent_subtree="2">'
        '<action name="status" depth="*" interval="1"/></script>'
    )
    services = services.removesuffix("</service>\n") + f"{optional}</service>"
    unfence = '<unfence><device name="power" plug="vapp2" action="on"/></unfence>'
    end = "</clusternode>\n</clusternodes>"
    switch, outage = cluster.power.answer, cluster.folder / POWER_OUTAGE
    cluster.power.answer = lambda *request: "error unreachable" if outage.exists() else switch(*request)
    cluster.start(cluster.conf(DOMAIN + services, join_s=120).replace(end, unfence + end))
    cluster.owner("web")
    cluster.owner("db")


def prepare_step(cluster, step):
    """Cause the failure that the step needs, and return the file that it reads."""
    first, second = cluster.nodes
    if step == FAILING_STOP:
        (cluster.owner("db").root / "service-db.fail-stop").touch()
    if step == REPAIR:
        os.kill(cluster.owner("db").pid_of("cache"), signal.SIGKILL)
        eventually(lambda: first.service("db").partial)
    if step == CONFIRMATION:
        (cluster.folder / POWER_OUTAGE).touch()
        second.power_off()
        eventually(lambda: (seen := first.sees("vapp2")) and seen.victim)
    text = first.conf.read_text()
    if step == FULL_STOP:
        text = re.sub(r'config_version="\d+"', 'config_version="100"', text)
        return text.replace('two_node="1" expected_votes="1"', "")
    return text.replace('<service name="db"', '<service max_restarts="5" name="db"')


def restore_cluster(cluster, step):
    """End the failures that a step needed, and start the machines and daemons that it has stopped."""
    (cluster.folder / POWER_OUTAGE).unlink(missing_ok=True)
    (cluster.nodes[0].root / "service-db.fail-stop").unlink(missing_ok=True)
    for node in {LEAVE: cluster.nodes[:1], FULL_STOP: cluster.nodes}.get(step, ()):
        node.daemon.wait(WAIT_S_MAX)
    if step == FULL_STOP:  # the last step
        return
    stopped = [node for node in cluster.nodes if node.daemon is None or node.daemon.poll() is not None]
    for node in stopped:
        if node.machine is None:
            node.boot_id += "+"
            node.power_on()
        node.start()
    for node in stopped:
        cluster.wait_online(node)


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
        "/api/clusters/rig/run", arguments=shlex.split(step), stdin=prepare_step(cluster, step)
    ).json
    with admin.events(f"/api/tasks/{task['id']}/events") as events:
        *_, (_, last) = events
    return json.loads(last)["status"]


def read_audit_entries(cluster):
    lines, _ = read_ledger(str(cluster.nodes[0].root), 0, time.time_ns() // 1_000_000)
    return [line for line in lines if line.event == "operator.asked"]


def describe_cluster(cluster):
    """Return the configuration, the state and the audit entries, without what differs between any two clusters."""
    files = {
        "configuration": cluster.nodes[0].conf.read_text().replace(str(cluster.folder), ""),
        "audit": [
            (line.subject, line.text, line.previous, get_requester_fields(line).command)
            for line in read_audit_entries(cluster)
        ],
    }
    if cluster.nodes[0].daemon.poll() is not None:
        return files
    status = cluster.nodes[0].status()
    if status is None or any(one.state not in SETTLED or one.under_way for one in status.services or ()):
        return None
    return files | {
        "services": [(s.name, s.state, s.owner, s.frozen, s.state_lifetime) for s in status.services or ()],
        "nodes": [(n.name, n.online, n.manager, n.drained, bool(n.victim)) for n in status.nodes],
        "attributes": re.sub(r'"until_s":\d+', "", repr(status.attributes)),
        "cluster": (status.maintenance is None, status.config_version),
    }


@pytest.mark.lab
@pytest.mark.timeout(600)
def test_command_line_and_rest_api_do_the_same(tmp_path):
    with rig() as local, rig() as remote, ThreadPoolExecutor(1) as pool:
        started = pool.submit(start_cluster, local)
        start_cluster(remote)
        started.result()
        with agent(remote.nodes[0]) as port, running_console(tmp_path / "data") as lines:
            admin = signed_in(tmp_path / "data", lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(remote.nodes[0]))
            eventually(lambda: admin.get("/api/clusters/rig").json["services"])
            for step in STEPS:
                count, status = len(read_audit_entries(local)), pool.submit(run_locally, local, step)
                expected = int(step == FAILING_STOP)
                assert (run_remotely(remote, admin, step), status.result()) == (expected, expected), step
                restarted = pool.submit(restore_cluster, local, step)
                restore_cluster(remote, step)
                restarted.result()
                await_agreement(local, remote, step)
                assert len(read_audit_entries(local)) > count, step
        users = [
            {get_requester_fields(line).caller for line in read_audit_entries(cluster)}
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
