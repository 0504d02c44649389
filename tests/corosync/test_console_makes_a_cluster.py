"""Machines without a cluster become one through the REST API of a console, which systemd runs on the first of them."""

import json
import re
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.corosync.administered import COMMAND_S_MAX, boot_with_ssh, get_ssh_key, run_json
from tests.corosync.booted import HOSTS, ROOT, BootedMachine, some_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800), pytest.mark.long]

CLIENT = """
import json, re, sys
from pathlib import Path
from tests.console.browser import signed_in

login, path, fields = sys.argv[1:]
admin = signed_in(Path("/var/lib/standfast/console"), [re.sub("vapp[0-9]", "localhost", login)])
if path.startswith("/api/tasks/"):
    with admin.events(f"{path}/events") as events:
        assert [*events]
    answer = admin.get(path)
else:
    answer = admin.call(path, **json.loads(fields))
assert answer.status == 200, answer.text
print(answer.text)
"""
SCRIPT = """#!/bin/sh
case $1 in
start) touch /run/app.up; echo start >>/var/log/actions ;;
stop) [ ! -e /run/app.up ] || echo stop >>/var/log/actions; rm -f /run/app.up ;;
status) test -e /run/app.up ;;
esac
"""
SITE_FILES = {
    "/etc/cluster/app": (SCRIPT, 0o755),
    "/etc/cluster/password.sh": ("#!/bin/sh\necho s3cret\n", 0o700),
    "/etc/cluster/alerts.toml": ('[[hook]]\nurl = "http://127.0.0.1:8099/"\n', 0o600),
    "/etc/corosync/qdevice/net/nssdb/key4.db": ("certificate", 0o600),
}
UNITS = ("standfastd", "standfast-alerts")


def call_api(machine: BootedMachine, path: str, **fields: Any) -> Any:
    """POST to the console on this machine. For the path of a task, wait for its end instead."""
    eventually(
        lambda: machine.run("standfast", "console", "--login").returncode == 0, what="the console runs"
    )
    login = machine.must("standfast", "console", "--login").strip()
    words = (
        "env",
        f"PYTHONPATH={ROOT}:{ROOT}/src",
        sys.executable,
        "/root/client.py",
        login,
        path,
        json.dumps(fields),
    )
    return json.loads(machine.must(*words, timeout_s=COMMAND_S_MAX))


def run_task(machine: BootedMachine, path: str, **fields: Any) -> tuple[str, str]:
    """Return the state and the error of the task that a request starts."""
    task = call_api(machine, f"/api/tasks/{call_api(machine, path, **fields)['id']}")
    return task["state"], task["text"]


def offer_pairing(machine: BootedMachine) -> dict[str, str]:
    code = run_json(machine, "node pair")["code"]
    eventually(lambda: ":11111" in machine.must("ss", "-ltn"), what="the agent listens")
    return {"address": machine.address, "code": code}


def describe_node(machine: BootedMachine) -> dict[str, object]:
    """Return the files and units that make a machine a node, without the version of its configuration."""
    found: dict[str, object] = {
        unit: (machine.unit(unit, "UnitFileState"), machine.unit(unit, "ActiveState")) for unit in UNITS
    }
    for name in ("/etc/cluster/cluster.conf", "/etc/cluster/authkey", *SITE_FILES):
        if (path := machine.seen(name)).exists():
            status = path.stat()
            found[name] = (
                re.sub(rb'config_version="\d+"', b"", path.read_bytes()),
                status.st_mode,
                status.st_uid,
                status.st_gid,
            )
    return found


def test_console_and_command_line_make_the_same_nodes(tmp_path: Path) -> None:
    with some_machines(3) as machines:
        for machine in machines:
            machine.install_free()
            machine.put("/root/client.py", CLIENT)
            machine.put(
                "/etc/systemd/system/standfast-alerts.service.d/checkout.conf",
                f"[Service]\nProtectHome=tmpfs\nBindReadOnlyPaths={ROOT} {sys.prefix}\n",
            )
            boot_with_ssh(machine, get_ssh_key(tmp_path / "key"))
            machine.must(
                "mount", "--make-shared", "/run"
            )  # as on a real machine; systemd needs it to pass credentials
        machines[0].must("systemctl", "start", "standfast-console")
        check_creation(*machines[:2])
        check_third_node(machines[0], machines[2])
        assert run_task(machines[0], "/api/clusters/fresh/end") == ("done", "")
        assert "".join(one.run("cat", "/var/log/actions").stdout for one in machines) == "start\nstop\n"
        for machine in machines:
            assert_unconfigured(machine)


def assert_unconfigured(machine: BootedMachine) -> None:
    found = describe_node(machine)
    assert {found.pop(unit)[0] for unit in UNITS} == {"disabled"}
    assert {machine.unit(unit, "MainPID") for unit in UNITS} == {"0"}
    assert found.keys() <= {"/etc/cluster/app", "/etc/cluster/password.sh"}


def check_creation(first: BootedMachine, second: BootedMachine) -> None:
    nodes = [offer_pairing(machine) for machine in (first, second)]
    second.write("/etc/hosts", HOSTS.replace("10.77.0.1", "10.77.0.9"))
    state, text = run_task(first, "/api/create", name="fresh", nodes=nodes)
    assert (state, "vapp1 resolves to 10.77.0.1 on vapp1, but 10.77.0.9 on vapp2" in text) == (
        "failed",
        True,
    ), text
    assert "login?code" not in first.journal("standfast-console")
    second.write("/etc/hosts", HOSTS)

    second.must("systemctl", "mask", "--now", "corosync")
    state, text = run_task(first, "/api/create", name="fresh", nodes=nodes)
    assert (state, 'vapp2: "standfast node start" failed' in text) == ("failed", True), text
    assert_unconfigured(first)
    assert_unconfigured(second)
    second.must("systemctl", "unmask", "corosync")

    assert run_task(first, "/api/create", name="fresh", nodes=nodes) == ("done", "")
    for machine in (first, second):
        for name, (content, mode) in SITE_FILES.items():
            machine.must("mkdir", "-p", str(Path(name).parent))
            machine.write(name, content, mode)
    run_json(first, "config set token=15000")
    run_json(first, "service create app --wait --resource script name=app file=/etc/cluster/app")


def check_third_node(first: BootedMachine, third: BootedMachine) -> None:
    """Add a node with the command, remove it with the API, and add it again while the console is restarted."""
    run_json(first, "node add vapp3")
    added_by_command = describe_node(third)
    assert added_by_command.keys() >= SITE_FILES.keys()
    assert {added_by_command[unit] for unit in UNITS} == {("enabled", "active")}

    call_api(first, "/api/clusters/fresh/pair", **offer_pairing(third))
    assert run_task(first, "/api/clusters/fresh/nodes/vapp3/remove") == ("done", "")
    assert 'two_node="1"' in first.must("cat", "/etc/cluster/cluster.conf")
    assert_unconfigured(third)
    third.must("rm", "-r", "/etc/cluster")

    task = call_api(first, "/api/clusters/fresh/nodes", **offer_pairing(third))["id"]
    conf = first.seen("/etc/cluster/cluster.conf")
    eventually(
        lambda: "vapp3" in conf.read_text(), what="the members have the new node list", within_s=COMMAND_S_MAX
    )
    first.must("systemctl", "restart", "standfast-console")
    result = call_api(first, f"/api/tasks/{task}")
    assert (result["state"], result["text"]) == ("done", "")
    assert describe_node(third) == added_by_command
    assert run_json(first, "status")["maintenance"] is None
