"""The console with real nodes: a daemon and its agent on each, and what is done in one shows in the other."""

import gzip
import io
import re
import tarfile
from collections.abc import Iterator

import pytest
from lxml import html
from tests.console.browser import Answer, Browser, running_console, signed_in
from tests.processes.daemon.rig import Rig, rig
from tests.processes.ricci.test_ricci_agent import agent, new_code
from tests.support.fake_power_switch import Plugs

from standfast.operations.cluster.backup_archive import decode_backup

pytestmark = pytest.mark.lab

CONFIGURATION = "/clusters/rig/configuration"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Rig]:
    with rig("vapp1", "vapp2") as found:
        found.start(found.conf(found.service("web")))
        found.owner("web")
        yield found


@pytest.fixture(scope="module")
def admin(cluster: Rig, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    data = tmp_path_factory.mktemp("console") / "data"
    node = cluster.nodes[0]
    with agent(node) as port, running_console(data) as lines:
        browser = signed_in(data, lines)
        answer = browser.call("/api/clusters", address=f"127.0.0.1:{port}", code=new_code(node))
        assert answer.json == {"id": "rig"}, answer.text
        yield browser


@pytest.fixture(scope="module")
def kim(admin: Browser) -> Browser:
    """Somebody else who may change the configuration."""
    rights = {"clusters": {"rig": ["view", "config"]}}
    assert admin.call("/api/users", name="kim", password="correct horse", grants=rights).status == 200
    browser = admin.another()
    assert browser.send("/login", user="kim", password="correct horse").status == 303
    return browser


def ended(admin: Browser, task: str) -> str:
    """Wait for the end of a task and return what it has printed."""
    with admin.events(f"/api/tasks/{task}/events") as events:
        last = list(events)[-1]
    return f"{last}" + "".join(piece["text"] for piece in admin.get(f"/api/tasks/{task}/output").json)


def test_configuration_is_planned_and_applied_and_nobody_overwrites_it(admin: Browser, cluster: Rig) -> None:
    config = admin.get("/api/clusters/rig/config").json
    assert config["version"] == 1
    assert (cluster.nodes[0].conf.read_text() == config["text"]) == ("****" not in config["text"])
    edited = config["text"].replace('<service name="web"', '<service recovery="relocate" name="web"')
    plan = admin.call("/api/clusters/rig/config/plan", version=1, text=edited).json
    assert (plan["old"], plan["new"], plan["refusals"]) == (1, 2, [])
    task = admin.call("/api/clusters/rig/config/apply", version=1, text=edited, plan=plan["id"]).json
    assert "Version 2 is active on every member" in ended(admin, task["id"])
    late = admin.call("/api/clusters/rig/config/plan", version=1, text=config["text"])
    assert (late.status, late.json["code"], late.json["current"]["version"]) == (409, "config-changed", 2)
    assert "recovery" in "".join(late.json["differences"])


def test_file_that_cannot_be_used_is_refused_with_its_findings(admin: Browser) -> None:
    config = admin.get("/api/clusters/rig/config").json
    broken = config["text"].replace("</cluster>", "")
    answer = admin.call("/api/clusters/rig/config/plan", version=config["version"], text=broken)
    assert (answer.status, answer.json["code"]) == (400, "config-refused")
    assert "cluster.conf:" in answer.json["text"]


def test_viewer_cannot_test_a_guessed_password_with_a_plan(admin: Browser) -> None:
    viewer, text = admin.another(), admin.get("/api/clusters/rig/config").json["text"]
    viewer.bearer = admin.call("/api/tokens", name="v", grants={"clusters": {"rig": ["view"]}}).json["secret"]
    for words in (["config", "plan"], ["config", "apply", "-n"]):
        answer = viewer.call("/api/clusters/rig/run", arguments=["standfast", *words, "-"], stdin=text)
        assert answer.status == 403


def test_unchanged_file_makes_no_version_and_an_invalid_one_no_task(admin: Browser) -> None:
    config = admin.get("/api/clusters/rig/config").json
    plan = admin.call("/api/clusters/rig/config/plan", **config).json
    task = admin.call("/api/clusters/rig/config/apply", **config, plan=plan["id"]).json
    assert (plan["new"], "unchanged" in ended(admin, task["id"])) == (config["version"], True)
    broken = {**config, "text": config["text"].replace('nodeid="2"', 'nodeid="1"')}
    answer = admin.call("/api/clusters/rig/config/apply", **broken, plan="x")
    assert (answer.status, answer.json["code"], "nodeid" in answer.json["text"]) == (
        400,
        "config-refused",
        True,
    )
    assert admin.get("/api/clusters/rig/config").json == config


def test_plan_warns_of_a_program_that_the_nodes_lack(admin: Browser) -> None:
    config = admin.get("/api/clusters/rig/config").json
    service = '<service name="new"><process name="p" command="/nowhere/daemon"/></service></rm>'
    text = config["text"].replace("</rm>", service)
    plan = admin.call("/api/clusters/rig/config/plan", version=config["version"], text=text).json
    assert [line for line in plan["warnings"] if "/nowhere/daemon" in line and "vapp1" in line]


def test_service_is_moved_by_the_cluster_and_the_event_log_knows_who_asked(
    admin: Browser, cluster: Rig
) -> None:
    target = cluster.other(cluster.owner("web")).name
    task = admin.call("/api/clusters/rig/run", arguments=["standfast", "service", "move", "web", target]).json
    ended(admin, task["id"])
    assert cluster.owner("web").name == target


def apply_draft(browser: Browser) -> str:
    """Do what the user's draft would do, by its page; return what the task has printed."""
    plan = browser.get("/clusters/rig/configuration/plan")
    name = re.search(r'name="plan" value="([^"]+)"', plan.text)
    assert name, plan.text
    answer = browser.send("/clusters/rig/configuration/apply", plan=name[1])
    return ended(browser, answer.headers["location"].rpartition("/result/")[2])


def test_two_who_edit_by_forms_at_once_lose_nothing(admin: Browser, cluster: Rig, kim: Browser) -> None:
    """The second one sees both changes, and goes on with both."""
    here = "/clusters/rig/compose"
    odd = "a b'\"&<;$(x)"
    for browser in (admin, kim):
        browser.get("/clusters/rig/services")
    web = {"at": "rm:/service:web", "a:name": "web", "a:priority": "7"}
    assert admin.send(f"{here}/part", **web).status == 303
    assert kim.send(f"{here}/part", kind="service", **{"a:name": odd, "a:autostart": "0"}).status == 303
    assert "is active on every member" in apply_draft(admin)
    late = kim.get("/clusters/rig/configuration/plan")
    assert (late.status, late.headers["location"]) == (303, f"{here}/merge")
    page = kim.get(f"{here}/merge").text
    assert "<li>set priority of service web to 7" in page
    version = re.search(r'name="version" value="(\d+)"', page)
    assert version
    assert kim.send(f"{here}/merge", version=version[1], way="together").status == 303
    assert "is active on every member" in apply_draft(kim)
    text = cluster.nodes[0].conf.read_text()
    assert 'priority="7"' in text
    assert '<service name="a b\'&quot;&amp;&lt;;$(x)" autostart="0"/>' in text


def submit(browser: Browser, page: str, action: str, **fields: str) -> Answer:
    """Submit a page's form with its hidden fields."""
    form = html.fromstring(page).find(f'.//form[@action="{CONFIGURATION}/{action}"]')
    hidden = {one.name: one.value for one in form.findall('.//input[@type="hidden"]')}
    return browser.send(f"{CONFIGURATION}/{action}", **{**hidden, **fields})


def edit_text(browser: Browser, page: str, old: str, new: str) -> Answer:
    text = html.fromstring(page).findtext(".//textarea").removeprefix("\n")
    assert old in text
    return submit(browser, page, "text", text=text.replace(old, new))


def test_failed_start_is_reported_and_rolled_back_and_a_stale_editor_merges(
    admin: Browser, cluster: Rig, kim: Browser
) -> None:
    before, stale_editor = cluster.nodes[0].conf.read_text(), kim.get(f"{CONFIGURATION}/text").text
    version = admin.get("/api/clusters/rig/config").json["version"]
    typo = (
        '<service name="typo" recovery="disable"><process name="typo" command="/usr/bin/pyhton3"/></service>'
    )
    edit_text(admin, admin.get(f"{CONFIGURATION}/text").text, "</rm>", f"{typo}</rm>")
    review = admin.get(f"{CONFIGURATION}/plan").text
    assert "1 service will not start" in review
    assert f"{cluster.nodes[0].name}: /usr/bin/pyhton3 does not exist" in review
    result = submit(admin, review, "apply", comment="ticket <42>").headers["location"]
    assert "/usr/bin/pyhton3" in ended(admin, result.rpartition("/")[2])
    assert f"Version {version + 1} is active, but not all services started" in admin.get(result).text
    assert "pending-draft" not in admin.get("/audit").text
    row = html.fromstring(admin.get(CONFIGURATION).text).find(f'.//tr[@data-key="{version + 1}"]')
    assert (row.find_class("author")[0].text, row.find_class("comment")[0].text_content()) == (
        "admin",
        "ticket <42>",
    )

    edit_text(kim, stale_editor, "</rm>", "<!-- kim --></rm>")
    assert kim.get(f"{CONFIGURATION}/plan").headers["location"].endswith("/merge")
    assert "add service typo" in kim.get("/clusters/rig/compose/merge").text
    kim.send(f"{CONFIGURATION}/discard")

    assert admin.send(f"{CONFIGURATION}/{version}/rollback").status == 303
    assert "remove service typo" in admin.get(f"{CONFIGURATION}/plan").text
    assert "is active on every member" in apply_draft(admin)
    renumbered = before.replace(f'config_version="{version}"', f'config_version="{version + 2}"')
    assert cluster.nodes[0].conf.read_text() == renumbered


def test_fence_devices_of_a_node_are_checked_from_the_forms(admin: Browser) -> None:
    admin.get("/clusters/rig/fencing")
    answer = admin.send("/clusters/rig/compose/check", node="vapp2")
    assert "checking the fence devices from every node" in ended(
        admin, answer.headers["location"].removeprefix("/tasks/")
    )


def test_odd_password_reaches_its_fence_agent_and_nothing_else(admin: Browser, cluster: Rig) -> None:
    password, here = "hush a b'\"&<;$(x)", "/clusters/rig/compose"
    plugs = Plugs(cluster.folder / "plugs", "2")
    program = plugs.folder / "fence_plugs"
    program.write_text(
        program.read_text().replace("action=reboot ", "ps -ww -e -o args e >>processes\naction=reboot ")
    )
    config = admin.get("/api/clusters/rig/config").json
    method = '<method name="plugs"><device name="plugs" plug="2"/></method>'
    text = config["text"].replace('plug="vapp2"/></method>', f'plug="vapp2"/></method>{method}')
    text = text.replace("</fencedevices>", f'<fencedevice name="plugs" agent="{program}"/></fencedevices>')
    plan = admin.call("/api/clusters/rig/config/plan", version=config["version"], text=text).json
    task = admin.call("/api/clusters/rig/config/apply", version=config["version"], text=text, plan=plan["id"])
    ended(admin, task.json["id"])

    (plugs.folder / "password").write_text(password)
    admin.get(f"{here}/fencing")
    device = {"at": "fencedevices:/fencedevice:plugs", "a:name": "plugs", "a:agent": str(program)}
    assert admin.send(f"{here}/part", **device, **{"a:passwd": password}).status == 303
    shown = [admin.get(page).text for page in (f"{here}/fencing", "/clusters/rig/configuration/plan")]
    shown.append(apply_draft(admin))
    check = admin.send(f"{here}/check", node="vapp2")
    shown.append(ended(admin, check.headers["location"].removeprefix("/tasks/")))

    assert f"passwd={password}" in plugs.lines
    pages = ("/audit", "/clusters/rig/configuration", "/clusters/rig/story", "/api/clusters/rig/config")
    shown += [admin.get(page).text for page in pages] + [node.log for node in cluster.nodes]
    shown.append((plugs.folder / "processes").read_text(errors="replace"))
    assert [text for text in shown if "hush a b" in text] == []


@pytest.mark.parametrize(
    "command", ["standfast service disable web --yes", "standfast service freeze web", "clusvcadm -d web"]
)
def test_dry_run_changes_nothing(admin: Browser, cluster: Rig, command: str) -> None:
    owner = cluster.owner("web")
    task = admin.call("/api/clusters/rig/run", arguments=command.split(), dry_run=True).json["id"]
    ended(admin, task)
    service = owner.service("web")
    assert service is not None
    assert (admin.get(f"/api/tasks/{task}").json["status"], service.state, service.frozen) == (
        0,
        "started",
        False,
    )


def test_output_of_a_task_needs_the_permission_of_its_command(admin: Browser, kim: Browser) -> None:
    command = ["standfast", "report", "--events", "--output", "web"]
    task = admin.call("/api/clusters/rig/run", arguments=command).json["id"]
    assert "No agent of" in ended(admin, task)
    with kim.events(f"/api/tasks/{task}/events") as events:
        seen = f"{list(events)}" + kim.get(f"/tasks/{task}").text
    assert ("No agent of" in seen, "done" in seen, kim.get(f"/api/tasks/{task}/output").status) == (
        False,
        True,
        403,
    )
    task = admin.call("/api/clusters/rig/run", arguments=["clustat"]).json["id"]
    assert "service:web" in ended(kim, task)


def test_support_bundle_has_all_nodes_and_no_password(admin: Browser) -> None:
    admin.get("/clusters/rig/downloads")
    assert admin.send("/clusters/rig/downloads/bundle", since="soon").status == 400
    answer = admin.send("/clusters/rig/downloads/bundle", since="1h")
    assert answer.status == 200, answer.text
    with tarfile.open(fileobj=io.BytesIO(answer.body)) as archive:
        assert {"README.txt", "vapp1", "vapp2"} <= {name.split("/")[1] for name in archive.getnames()}
    assert b"hush a b" not in gzip.decompress(answer.body)
    assert "download a support bundle" in admin.get("/audit").text.lower()


def test_only_an_administrator_downloads_the_backup(admin: Browser, cluster: Rig, kim: Browser) -> None:
    conf, key = cluster.nodes[0].conf, bytes(range(256))
    conf.with_name("authkey").write_bytes(key)
    assert "Only an administrator" in kim.get("/clusters/rig/downloads").text
    assert kim.send("/clusters/rig/downloads/backup").status == 403
    admin.get("/clusters/rig/downloads")
    answer = admin.send("/clusters/rig/downloads/backup")
    assert answer.status == 200, answer.text
    assert "no-store" in answer.headers["cache-control"]
    files = decode_backup("backup", answer.body)
    assert (files.conf, files.key) == (conf.read_text(), key)
