"""Several nodes are asked one after the other: each waits until the last has returned, and a failure ends it."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
from msgspec.structs import replace
from tests.console.browser import Browser, running_console, signed_in
from tests.console.stand_ins import StandIns, stand_ins
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

NAMES = ("vapp1", "vapp2", "vapp3")


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("console") / "data"


@pytest.fixture(scope="module")
def admin(data: Path) -> Iterator[Browser]:
    with running_console(data) as lines:
        yield signed_in(data, lines)


@pytest.fixture(scope="module")
def nodes(admin: Browser, data: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[StandIns]:
    with stand_ins(tmp_path_factory.mktemp("nodes"), data / "client.pem") as found:
        for node in found.add_cluster("votus", NAMES):
            address = {"address": f"127.0.0.1:{node.port}", "code": "K7QF-29XM"}
            assert admin.call("/api/clusters", **address).status == 200
        eventually(lambda: {one["daemon"] for one in seen(admin)} == {"running"})
        yield found


def seen(admin: Browser) -> Any:
    return admin.get("/api/clusters/votus").json["nodes"]


def begin(admin: Browser, action: str, *names: str) -> str:
    """Do something with these nodes by the page's form; return the task."""
    fields = {"do": action, **{f"on:{name}": "yes" for name in names}}
    assert admin.get(f"/clusters/votus/several?{urlencode(fields)}").status == 200
    answer = admin.send("/clusters/votus/several", **fields)
    assert answer.status == 303, answer.text
    return answer.headers["location"].rpartition("/")[2]


def ended(admin: Browser, task: str) -> Any:
    with admin.events(f"/api/tasks/{task}/events") as events:
        *_, (_, last) = events
    return json.loads(last)


def asked(nodes: StandIns, name: str) -> list[str]:
    return [" ".join(call.arguments) for call in nodes.nodes[name].commands]


def test_stopped_rollout_fails_the_task_at_its_node(admin: Browser, nodes: StandIns) -> None:
    order = {"id": "1", "nodes": NAMES, "limit_s": 60, "settle_s": 1}
    for node in nodes.nodes.values():
        node.outputs["standfast cluster rollout --json"] = (
            json.dumps({"order": order, "finished": 1, "stopped": "timeout"}),
            0,
        )
    found = ended(admin, begin(admin, "reboot", *NAMES))
    assert found["text"].startswith("the rollout stopped at vapp2: timeout. Fix the cause")
    assert [step["state"] for step in found["steps"]] == ["done", "failed", None]


def test_failed_standby_of_several_nodes_shows_its_output(admin: Browser, nodes: StandIns) -> None:
    for node in nodes.nodes.values():  # whichever is asked
        node.outputs["standfast node standby vapp1 vapp2 --yes"] = ("one\nservice stays", 1)
    task = begin(admin, "drain", "vapp1", "vapp2")
    found = ended(admin, task)
    assert (found["state"], found["text"]) == ("failed", "not completed: vapp1, vapp2")
    assert "service stays" in admin.get(f"/tasks/{task}").text


def test_failure_of_one_service_does_not_stop_the_others(admin: Browser, nodes: StandIns) -> None:
    steps = [{"service": "service:web1", "state": "failed"}, {"service": "service:web3", "state": "done"}]
    for node in nodes.nodes.values():
        node.outputs["standfast service restart - --wait --json"] = (
            json.dumps({"changed": True, "moves": [], "services": steps}),
            1,
        )
    found = ended(admin, begin(admin, "restart", "service:web1", "service:web3"))
    assert (found["text"], [step["state"] for step in found["steps"]]) == (
        "not completed: web1",
        ["failed", "done"],
    )


def test_bulk_action_can_be_resumed_after_a_restart_of_the_console(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running_console(data):
        pass
    with stand_ins(tmp_path, data / "client.pem") as nodes:
        (node, _) = nodes.add_cluster("votus", NAMES[:2])
        node.holds = "standfast service freeze - --json"
        with running_console(data) as lines:
            admin = signed_in(data, lines)
            admin.call("/api/clusters", address=f"127.0.0.1:{node.port}", code="K7QF-29XM")
            eventually(lambda: admin.get("/api/clusters/votus").json["services"])
            task = begin(admin, "freeze", "service:web1", "service:web2")
            eventually(lambda: node.holds in asked(nodes, "vapp1"))
        first, second = (status := node.report.status).services
        status = replace(status, services=(replace(first, frozen=True), second))
        nodes.tell(node, replace(node.report, status=status))
        with running_console(data) as lines:
            admin = signed_in(data, lines)
            found = ended(admin, task)
            assert (found["state"], found["text"]) == ("lost", "the console was restarted")
            assert [step["state"] for step in found["steps"]] == ["done", "lost"]
            assert f'?resume={task}">Resume' in admin.get(f"/tasks/{task}").text
            assert "<h1>Freeze web2</h1>" in admin.get(f"/clusters/votus/several?resume={task}").text
