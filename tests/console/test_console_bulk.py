"""Bulk actions and previews of the console, with real daemons and a real management agent."""

import json
from urllib.parse import urlencode

import pytest
from lxml import html
from tests.console.browser import running_console, signed_in
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST, run
from tests.processes.daemon.test_several_services import HOLD_ON_REQUEST
from tests.processes.ricci.test_ricci_agent import agent, new_code
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long]

ONE = "/clusters/rig"
EMPTY = [f"site{number}" for number in range(70)]  # more than a command line can name


@pytest.fixture(scope="module")
def cluster():
    with rig() as made:
        domains = "".join(
            f'<failoverdomain name="{name}"><failoverdomainnode name="{name}"/></failoverdomain>'
            for name in ("vapp1", "vapp2")
        )

        def service(name, attributes=""):
            script = made.script(name, f"{HOLD_ON_REQUEST}; {FAIL_ON_REQUEST}")
            return f'<service name="{name}" {attributes}><script name="{name}" file="{script}"/></service>'

        services = (
            f"<failoverdomains>{domains}</failoverdomains><clone>{service('cache')}</clone>"
            + service("db", 'domain="vapp2"')
            + service("web", 'domain="vapp1" depend="service:db" depend_mode="hard"')
            + '<service name="flaky" domain="vapp1" autostart="0"><process name="flaky" command="/bin/sleep 1.5"/></service>'
            + "".join(f'<service name="{name}" domain="vapp2"/>' for name in EMPTY)
        )
        made.start(made.conf(services, join_s=120))
        run(made.nodes[0], "wait")
        yield made


@pytest.fixture(scope="module")
def admin(cluster, tmp_path_factory):
    data, node = tmp_path_factory.mktemp("console") / "data", cluster.nodes[0]
    with agent(node) as port, running_console(data) as lines:
        browser = signed_in(data, lines)
        assert browser.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node)).status == 200
        yield browser


def await_state(admin, name, state):
    eventually(
        lambda: (
            (name, state) in {(one["name"], one["state"]) for one in admin.get(f"/api{ONE}").json["services"]}
        )
    )


def open_dialog(admin, path, **query):
    return html.fromstring(admin.get(f"{ONE}/{path}?{urlencode(query)}").text).find(".//article")


def confirm(admin, dialog, **more):
    form = dialog.find('.//form[@method="post"]')
    answer = admin.send(
        form.action, **{one.name: one.value for one in form.findall('.//input[@type="hidden"]')}, **more
    )
    assert answer.status == 303, answer.text
    return answer.headers["location"].removeprefix("/tasks/")


def await_end(admin, task):
    with admin.events(f"/api/tasks/{task}/events") as events:
        *_, (_, last) = events
    return json.loads(last)


def list_effects(dialog):
    return {
        row[0].text_content(): row[2].text.strip()
        for row in dialog.findall('.//table[@class="effects"]/tbody/tr')
    }


def test_restart_of_a_clone_interrupts_no_service(admin):
    await_state(admin, "service:web", "started")
    dialog = open_dialog(admin, "do/restart", name="service:cache")
    assert dialog.find_class("verdict")[0].text_content() == "No service is interrupted"
    assert dialog.find_class("available")[0].text == "cache stays available; 2 copies restart in turn."


def test_node_filter_stops_only_that_nodes_copies_and_can_be_cancelled(admin, cluster):
    first, second = cluster.nodes
    await_state(admin, "service:web", "started")
    dialog = open_dialog(admin, "several", selection="yes", node="vapp2", all="yes", do="stop")
    assert set(list_effects(dialog)) == {*EMPTY, "cache copy", "db", "web"}
    assert "Also interrupted, on other nodes: web on vapp1." in dialog.text_content()

    hold = second.root / "service-db.hold-stop"
    hold.touch()
    task = confirm(admin, dialog)
    eventually(lambda: first.service("db").state == "stopping")
    assert "Cancel the remaining steps" in admin.get(f"/tasks/{task}").text
    assert (
        admin.call(
            "/api/users", name="kim", password="correct horse", grants={"clusters": {"rig": ["view"]}}
        ).status
        == 200
    )
    viewer = admin.another()
    viewer.send("/login", user="kim", password="correct horse")
    assert viewer.call(f"/api/tasks/{task}/cancel").status == 403
    assert admin.call(f"/api/tasks/{task}/cancel").json["cancelled_by"] == "admin"
    ended = await_end(admin, task)
    hold.unlink()
    eventually(lambda: first.service("db").state == "disabled")

    steps = {step["subjects"][0]: step["state"] for step in ended["steps"]}
    states = {row.name: row.state for row in first.status().services}
    assert ended["text"].startswith("cancelled by admin; not completed: db")
    assert {name for name in states if states[name] == "disabled"} == {
        "service:flaky",
        *(name for name in steps if steps[name]),
    }
    assert {"done", "lost", None} == set(steps.values())
    assert states["copy:cache@vapp1"] == "started"
    assert admin.call(f"/api/tasks/{task}/cancel").status == 409


def test_start_is_previewed_on_the_node_where_it_happens(admin, cluster):
    run(cluster.nodes[0], "service disable db")
    await_state(admin, "service:db", "disabled")
    dialog = open_dialog(admin, "do/start", name="service:db")
    assert list_effects(dialog)["db"] == "on vapp2"  # the command runs on vapp1
    assert await_end(admin, confirm(admin, dialog))["state"] == "done"
    assert cluster.owner("db").name == "vapp2"


@pytest.mark.parametrize(
    ("path", "query"),
    [("do/start", {"name": "service:flaky"}), ("several", {"do": "start", "on:service:flaky": "yes"})],
)
def test_task_fails_if_its_service_starts_but_keeps_crashing(admin, cluster, path, query):
    await_state(admin, "service:flaky", "disabled")
    task = confirm(admin, open_dialog(admin, path, **query))
    ended = await_end(admin, task)
    run(cluster.nodes[0], "service disable flaky")
    printed = "".join(one["text"] for one in admin.get(f"/api/tasks/{task}/output").json)
    assert (ended["state"], "flaky keeps failing" in printed) == ("failed", True), printed


def test_failed_stop_is_confirmed_with_a_button(admin, cluster):
    node = cluster.owner("db")
    (node.root / "service-db.fail-stop").touch()
    run(node, "service disable db", 1)
    await_state(admin, "service:db", "failed")
    dialog = open_dialog(admin, "do/confirm-stopped", name="service:db")
    assert f"db would count as stopped on {node.name}" in dialog.text_content()
    assert await_end(admin, confirm(admin, dialog, oath="yes"))["state"] == "done"
    assert not node.service("db").unconfirmed_on
    (node.root / "service-db.fail-stop").unlink()
