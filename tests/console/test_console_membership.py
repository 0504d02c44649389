"""The console creates clusters of stand-in nodes, and rolls back or resumes an interrupted creation.

tests/corosync/test_console_makes_a_cluster.py also adds and removes real nodes.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.console.browser import Browser, running_console, signed_in
from tests.console.stand_ins import StandIn, StandIns, stand_ins, status_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("console") / "data"


@pytest.fixture(scope="module")
def admin(data: Path) -> Iterator[Browser]:
    with running_console(data) as lines:
        yield signed_in(data, lines)


@pytest.fixture
def nodes(admin: Browser, data: Path, tmp_path: Path) -> Iterator[StandIns]:
    with stand_ins(tmp_path, data / "client.pem") as found:
        yield found


def typed(node: StandIn) -> dict[str, str]:
    return {"address": f"127.0.0.1:{node.port}", "code": "K7QF-29XM"}


def ended(admin: Browser, task: str) -> Any:
    """Wait for the end of a task, and return it."""
    with admin.events(f"/api/tasks/{task}/events") as events:
        assert [*events]
    return admin.get(f"/api/tasks/{task}").json


def test_cluster_is_made_of_free_nodes(admin: Browser, nodes: StandIns) -> None:
    found = [nodes.add(name, None) for name in ("a1", "a2", "a3")]
    task = ended(
        admin, admin.call("/api/create", name="alpha", nodes=[typed(node) for node in found]).json["id"]
    )
    assert (task["state"], task["cluster"]) == ("done", "alpha"), task
    assert [(step["what"], step["state"]) for step in task["steps"] if step["node"] == "a2"] == [
        ("check", "done"),
        ("write cluster.conf and key", "done"),
        ("start", "done"),
        ("add to the console", "done"),
    ]
    conf = found[0].files.cluster_conf
    assert ('<cluster name="alpha" config_version="1">' in conf, "two_node" in conf) == (True, False)
    assert len({node.files for node in found}) == 1
    assert [command.arguments for command in found[2].commands] == [
        ("standfast", "node", "start", "--no-wait", "--engine", "corosync"),
    ]
    assert admin.get("/api/newcomers").json == []
    admin.call("/api/clusters/alpha/forget")


def test_node_of_another_cluster_ends_it_before_anything_is_written(admin: Browser, nodes: StandIns) -> None:
    free, taken = nodes.add("b1", None), nodes.add("b2", status_of("old", ("b2",), "b2"))
    answer = admin.call("/api/create", name="beta", nodes=[typed(free), typed(taken)])
    assert (answer.status, answer.json["code"]) == (409, "nodes-unfit")
    assert "b2 belongs to the cluster old" in answer.json["text"]
    assert (free.files.cluster_conf, free.commands, taken.commands) == ("", [], [])


def test_node_that_cannot_write_leaves_nothing_on_the_others(admin: Browser, nodes: StandIns) -> None:
    good, full = nodes.add("c1", None), nodes.add("c2", None)
    full.refuses_files = True
    task = ended(admin, admin.call("/api/create", name="gamma", nodes=[typed(good), typed(full)]).json["id"])
    assert (task["state"], "the disk is full" in task["text"]) == ("failed", True)
    assert good.files.cluster_conf == ""
    full.refuses_files = False
    again = admin.call(
        "/api/create", name="gamma", nodes=[{"address": typed(node)["address"]} for node in (good, full)]
    )
    assert ended(admin, again.json["id"])["state"] == "done"
    assert 'two_node="1"' in good.files.cluster_conf
    admin.call("/api/clusters/gamma/forget")


def test_failed_start_is_rolled_back(admin: Browser, nodes: StandIns) -> None:
    good, bad = nodes.add("f1", None), nodes.add("f2", None)
    bad.outputs["standfast node start"] = ("corosync did not start\n", 1)
    task = ended(admin, admin.call("/api/create", name="phi", nodes=[typed(good), typed(bad)]).json["id"])
    assert (task["state"], task["cluster"]) == ("failed", "")
    assert task["text"] == 'f2: "standfast node start" failed: corosync did not start'
    assert (good.files.cluster_conf, bad.files.cluster_conf, good.report.status) == ("", "", None)


def test_work_continues_after_a_restart_of_the_console(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running_console(data) as lines:
        admin = signed_in(data, lines)
    with stand_ins(tmp_path, data / "client.pem") as nodes:
        node = nodes.add("e1", None)
        node.holds = "standfast node start"
        with running_console(data) as lines:
            admin = signed_in(data, lines)
            task = admin.call("/api/create", name="eta", nodes=[typed(node)]).json["id"]
            with admin.events(f"/api/tasks/{task}/events") as events:
                next(found for _, found in events if '"what":"start","state":"running"' in found)
            eventually(lambda: len(node.commands) == 1, what="the start's arrival on the node")
        node.holds = ""
        with running_console(data) as lines:
            assert ended(signed_in(data, lines), task)["state"] == "done"
        assert [command.arguments[2] for command in node.commands] == ["start", "start"]


def test_pages_say_where_the_whole_cluster_has_to_stop(admin: Browser, nodes: StandIns) -> None:
    for number, name in enumerate(("two", "three"), 2):
        first, *_ = nodes.add_cluster(name, tuple(f"{name}{node}" for node in range(number)))
        assert admin.call("/api/clusters", **typed(first)).json == {"id": name}
    asked = {name: admin.get(f"/clusters/{name}/join").text for name in ("two", "three")}
    assert {name: "Restart the whole cluster" in text for name, text in asked.items()} == {
        "two": True,
        "three": False,
    }
    warned = admin.get("/clusters/two/nodes/two1/remove").text
    assert "restart of the whole cluster" in warned
