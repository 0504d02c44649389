"""Two machines without any cluster become one by their console, which systemd runs on one of them."""

import json
import sys
from typing import Any

import pytest
from tests.corosync.booted import ROOT, BootedMachine, eventually, two_machines

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

DATA = "/var/lib/standfast/console"
ASK = """
import json, sys
from pathlib import Path
from tests.console.browser import signed_in

login, path, fields = sys.argv[1:]
admin = signed_in(Path("/var/lib/standfast/console"), [login.replace("vapp1", "localhost")])
answer = admin.call(path, **json.loads(fields))
assert answer.status == 200, answer.text
with admin.events(f"/api/tasks/{answer.json['id']}/events") as events:
    assert [*events]
print(admin.get(f"/api/tasks/{answer.json['id']}").text)
"""


def ask(machine: BootedMachine, path: str, **fields: Any) -> Any:
    """Let the console do something that is a task, and return that at its end."""
    login = machine.must("standfast", "console", "--login").strip()
    words = (
        "env",
        f"PYTHONPATH={ROOT}:{ROOT}/src",
        sys.executable,
        "/root/ask.py",
        login,
        path,
        json.dumps(fields),
    )
    return json.loads(machine.must(*words, timeout_s=300))


def test_console_makes_a_cluster_lets_it_grow_and_shrink_and_ends_it() -> None:
    with two_machines() as machines:
        for machine in machines:
            machine.install_free()
            machine.put("/root/ask.py", ASK)
            machine.power_on()
        first, second = machines
        eventually(
            "systemd is up", lambda: first.run("systemctl", "start", "standfast-console").returncode == 0
        )
        eventually("the console runs", lambda: first.run("standfast", "console", "--login").returncode == 0)
        assert "login?code" not in first.journal("standfast-console")
        nodes = [
            {
                "address": machine.address,
                "code": json.loads(machine.must("standfast", "pair", "--json"))["code"],
            }
            for machine in machines
        ]
        task = ask(first, "/api/create", name="fresh", nodes=nodes[:1])
        assert task["state"] == "done", task["text"]
        task = ask(first, "/api/clusters/fresh/nodes", **nodes[1])
        assert (task["state"], "2 nodes need corosync" in task["text"]) == ("failed", True), task["text"]
        assert not second.seen("/etc/cluster/cluster.conf").exists()
        task = ask(first, "/api/clusters/fresh/nodes", **nodes[1], stops=True)
        assert task["state"] == "done", task["text"]
        eventually("both are members", lambda: second.must("clustat").count("Online") == 2)
        assert 'name="fresh"' in second.seen("/etc/cluster/cluster.conf").read_text()
        task = ask(first, "/api/clusters/fresh/nodes/vapp2/remove")
        assert (task["state"], "two_node cannot change" in task["text"]) == ("failed", True), task["text"]
        eventually("it is a member again", lambda: first.must("clustat").count("Online") == 2)
        task = ask(first, "/api/clusters/fresh/nodes/vapp2/remove", stops=True)
        assert task["state"] == "done", task["text"]
        assert not second.seen("/etc/cluster/cluster.conf").exists()
        task = ask(first, "/api/clusters/fresh/end")
        assert task["state"] == "done", task["text"]
        assert not first.seen("/etc/cluster/cluster.conf").exists()
        assert first.unit("standfastd", "ActiveState") == "inactive"
        assert first.unit("standfastd", "UnitFileState") == "disabled", (
            "there is nothing to start at the next boot"
        )
