"""Scenarios with clones, constraints, failures, users and alerts, in Chromium on a three-node corosync lab.

The tests share the lab. Each adds its own services and restores the cluster, so any of them can run alone.
CONSOLE_LAB and CONSOLE_SCREENSHOTS work as in test_console_tasks.py, but the two files need separate labs.
"""

import csv
import json
import re
import subprocess
import sys
import time
from base64 import b32decode
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor.totp import TOTP
from tests.console.chromium import PASSWORD
from tests.machines.console_site import MARKS, ONE, WAIT_S, Site, User, open_site, receive_alerts, sign_in
from tests.machines.console_workloads import NODES, Workloads
from tests.support.waiting import eventually

from standfast.lab.postgresql import create_servers

pytestmark = MARKS

DATABASE_ADDRESS = "10.1.4.170"
DATABASE_PAGE = f"{ONE}/services/service:postgresql"
STATE = ".top .state"
PLAN = "[aria-labelledby=effects] .effects tbody"
ROWS = "table.services tbody tr"


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with open_site(nodes=3, postgresql=True) as opened:
        yield opened


@pytest.fixture
def work(site: Site, admin: User) -> Iterator[Workloads]:
    workloads = Workloads(site)
    admin.page.complaints.clear()
    yield workloads
    workloads.restore()
    assert [text for text in admin.page.complaints if "Failed to load resource" not in text] == []


def row(name: str) -> str:
    return f'tr[data-key="{name if name in NODES else f"service:{name}"}"]'


def pick_other_node(*taken: str) -> str:
    return next(node for node in NODES if node not in taken)


def edit_service(admin: User, name: str) -> None:
    admin.open(f"{ONE}/services")
    admin.choose_action(f"service:{name}", "Edit")
    admin.see("h2#service", name)


def fill_constraint(admin: User, service: str, rule: str, other: str) -> None:
    admin.open(f"{ONE}/constraints")
    admin.follow("Add a constraint")
    admin.fill({"a:service": service, "a:other": other})
    admin.click(f"[name='a:rule'][value={rule}]")


def test_t01_run_a_server_on_every_node_then_on_two(site: Site, admin: User, work: Workloads) -> None:
    admin.open(f"{ONE}/services")
    admin.follow("Add a service")
    admin.press("Empty clone")
    admin.fill({"a:name": "web"})
    admin.follow("Add")
    admin.press("Add a resource")
    admin.click("dialog a[href$='kind=process']")
    admin.fill({"a:command": work.build_command("web", "8080"), "a:name": "web"})
    admin.press("Add and review")
    admin.activate()
    before = work.await_copies("web", 3)
    admin.open(f"{ONE}/services")
    admin.see(row("web"), "3 of 3 copies")
    assert all(node in admin.read(row("web")) for node in NODES)
    edit_service(admin, "web")
    admin.press("Edit clone settings")
    admin.fill({"a:copies": "2"})
    admin.press("Save and review")
    admin.see("[aria-labelledby=effects]", "web stays available")
    admin.activate()
    after = work.await_copies("web", 2)
    admin.open(f"{ONE}/services")
    admin.see(row("web"), "2 of 2 copies")
    assert after.items() < before.items()
    assert set(re.findall(r"vapp\d", admin.read(row("web")))) == after.keys()


def test_t02_restart_copies_in_turn_and_take_one_off(admin: User, work: Workloads) -> None:
    # Without startup_wait, a copy counts as started before its server has logged that.
    service = work.build_service("web").replace("<process ", '<process startup_wait="3" ')
    work.add(f"<clone>{service}</clone>")
    work.await_copies("web", 3)
    admin.open(f"{ONE}/services/service:web")
    admin.press("Restart", ".subject")
    admin.see("dialog", "web stays available")
    admin.confirm("Restart")
    eventually(lambda: work.count_starts("web") == 6, within_s=WAIT_S)
    assert work.count_fewest_copies("web", since=3) == 2, work.list_events("web")
    admin.choose_action("vapp2", "Disable")
    admin.confirm("Disable")
    admin.see(f"table.copies {row('vapp2')}", "disabled")
    admin.save_screenshots("t02 copy disabled")
    assert work.await_copies("web", 2).keys() == {"vapp1", "vapp3"}
    admin.choose_action("vapp2", "Enable")
    admin.confirm("Enable")
    work.await_copies("web", 3)
    admin.see(".subject", "3 of 3 running")
    assert work.count_starts("web") == 7


def test_t03_stateful_agent_with_an_address_on_the_primary(site: Site, admin: User, work: Workloads) -> None:
    admin.open(f"{ONE}/compose/new")
    admin.press("Empty clone")
    admin.fill({"a:name": "store", "a:primaries": "1"})
    admin.follow("Add")
    admin.press("Add a resource")
    admin.page.insert_text("dialog [data-search]", "stateful")
    admin.see("dialog .choices", "ocf.heartbeat.Stateful")
    admin.save_screenshots("t03 agent search")
    admin.click("dialog a[href$='kind=ocf.heartbeat.Stateful']")
    admin.fill({"a:state": "/run/store.state", "a:name": "store"})
    admin.follow("Add")
    admin.open(f"{ONE}/compose/new?form=process")
    admin.fill(
        {"a:name": "front", "a:address": "10.1.4.162", "a:command": work.build_command("front", "8081")}
    )
    admin.follow("Add")
    admin.see("[aria-labelledby=new-services]", "front")
    admin.save_screenshots("t03 new services")
    fill_constraint(admin, "front", "colocate", "store")
    admin.fill({"a:role": "primary"})
    admin.press("Add and review")
    admin.activate()
    first = work.find_node("front")
    admin.open(f"{ONE}/services")
    admin.see(row("store"), f"{first} primary")
    admin.choose_action("service:store", "Switch over")
    admin.choose("target", second := pick_other_node(first))
    admin.confirm("Switch over")
    admin.see(row("store"), f"{second} primary")
    eventually(lambda: work.fetch("10.1.4.162", "8081") == f"front {second}", within_s=WAIT_S)
    assert site.run(second, "cat", "/run/store.state") != site.run(first, "cat", "/run/store.state")


def test_t04_preview_of_a_move_names_the_services_that_follow(admin: User, work: Workloads) -> None:
    names = ("db", "app", "batch")
    work.add(*map(work.build_service, names))
    for service, rule in (("app", "colocate"), ("app", "after"), ("batch", "separate")):
        fill_constraint(admin, service, rule, "db")
        admin.follow("Add")
    admin.await_count("#constraints li .tag", 3)
    admin.save_screenshots("t04 constraints in the draft")
    admin.press("Review and activate")
    admin.activate()
    eventually(
        lambda: work.find_node("app") == work.find_node("db") != work.find_node("batch"), within_s=WAIT_S
    )
    admin.open(f"{ONE}/constraints")
    admin.see("#graphs", "batch")
    admin.save_screenshots("t04 constraints")
    admin.open(f"{ONE}/services")
    admin.choose_action("service:db", "Move")
    admin.choose("target", work.find_node("batch"))
    preview = dict(re.findall(r"^(\w+)\t[^→]*→ (vapp\d)", admin.read("dialog .effects tbody"), re.MULTILINE))
    assert preview.keys() == set(names)
    admin.confirm("Move")
    eventually(lambda: {name: work.find_node(name) for name in names} == preview, within_s=WAIT_S)


def test_t05_contradictions_are_refused_with_the_names(site: Site, admin: User, work: Workloads) -> None:
    work.add(
        work.build_service("db"), work.build_service("app", '<colocate service="db"/><after service="db"/>')
    )
    for service, rule, other in (("db", "after", "app"), ("app", "separate", "db")):
        fill_constraint(admin, service, rule, other)
        admin.press("Add")
        assert {"app", "db"} <= set(re.findall(r"\w+", admin.read("[data-summary] .wrong")))
        admin.save_screenshots(f"t05 {rule} refused")
        admin.page.run("document.querySelector('form.guided').remove()")  # or the browser asks before leaving
    admin.open(f"{ONE}/services")
    admin.choose_action("service:db", "Remove")
    admin.see("dialog .wrong", "still used by service app")
    admin.save_screenshots("t05 removal refused")
    admin.follow("Show the constraints")
    assert admin.count(".pending-draft") == 0
    for left in (1, 0):
        admin.click("#constraints li button")
        admin.await_count("#constraints li", left)
    admin.see(".pending-draft", "2 changes")


def test_t06_find_all_bans_and_lift_one(site: Site, admin: User, work: Workloads) -> None:
    work.add(work.build_service("web"))
    admin.open(f"{ONE}/services")
    for node, duration in (("vapp1", "2h"), ("vapp2", "")):
        admin.choose_action("service:web", "Ban from a node")
        admin.choose("node", node)
        admin.choose("for", duration)
        admin.confirm("Ban from a node")
        admin.see(row("web"), f"Banned from {node}")
    eventually(lambda: work.find_node("web") == "vapp3", within_s=WAIT_S)
    with admin.count_clicks(4):
        admin.open_tab("Constraints")
        admin.see("#bans [data-key$=vapp1]", "Expires")
        admin.see("#bans [data-key$=vapp2]", "Does not expire")
        admin.save_screenshots("t06 bans")
        admin.click("#bans [data-key$=vapp1] a")
        admin.confirm("Remove")
    admin.await_count("#bans li", 1)
    admin.see("#bans", "web is banned from vapp2")
    site.run("vapp1", "standfast", "service", "move", "web", "vapp1")
    site.run("vapp1", "standfast", "service", "clear", "web", "--yes")


def test_t07_maintenance_mode_with_a_crash(admin: User, work: Workloads) -> None:
    work.add(work.build_service("web"))
    admin.open()
    admin.choose_from_menu("Cluster", "Enter maintenance mode")
    admin.confirm("Enter maintenance mode")
    admin.see(".problems", "aintenance mode")
    work.crash("web")
    for tab in ("Nodes", "Constraints", "Fencing", "Configuration", "History", "Services"):
        admin.open_tab(tab)
        admin.see(STATE, "aintenance")
    admin.choose_action("service:web", "Move")
    admin.see("dialog", "This action would be rejected")
    assert "maintenance" in admin.read("dialog")
    assert work.count_starts("web") == 1
    admin.open()
    admin.press("Leave maintenance mode", ".problems")
    admin.confirm("Leave maintenance mode")
    work.await_copies("web", 1)
    admin.see(STATE, "Healthy")


def test_t08_confirm_a_fencing_that_fails(site: Site, admin: User, work: Workloads) -> None:
    service = work.build_service("web")
    work.apply(
        work.original.replace("power.sock", "broken.sock").replace("</rm>", f"{service}</rm>"), "--force"
    )
    site.run("vapp1", "standfast", "wait")
    site.run("vapp1", "standfast", "service", "move", "web", lost := pick_other_node(work.find_node("web")))
    admin.open()
    admin.see(f".node-card[data-key={lost}]", "web")
    work.kill_node(lost, "web")
    admin.see(".problems", "Confirm power-off")
    assert "Healthy" not in admin.read(STATE)
    assert admin.count(".figure.tone-good:is([data-key=Services], [data-key=Fencing])") == 0
    admin.open_tab("Fencing")
    admin.see(".problems", "broken.sock")
    admin.save_screenshots("t08 fencing fails")
    assert admin.count(f"tr[data-key^={lost}] .state.tone-good") == 0
    assert work.map_processes("web") == {}
    admin.press("Confirm power-off")
    admin.see("dialog", "corrupt their data")
    admin.click("[name=oath]")
    admin.confirm("Confirm power-off")
    assert work.find_node("web") != lost


def test_t09_lose_quorum_and_regain_it(site: Site, admin: User, work: Workloads) -> None:
    work.add(work.build_service("web"))
    survivor = work.find_node("web")
    others = [node for node in NODES if node != survivor]
    admin.open(f"{ONE}/services")
    move = admin.page.run(
        f"document.querySelector('{row('web')} a[href*=\"/do/move\"]').getAttribute('href')"
    )
    for node in others:
        work.kill_node(node)
    admin.see(STATE, "No quorum")
    admin.see(row("web"), "unknown")
    assert "running" not in admin.read("table.services")
    admin.save_screenshots("t09 no quorum")
    work.await_copies("web", 0)
    assert admin.count("table.services [href*='/do/']") == 0
    admin.open(move)
    admin.see("[data-refused]")
    assert admin.count("form[data-run] button") == 0
    admin.open(f"{ONE}/services")
    for node in others:
        site.lab.power_on(node)
    admin.see(row("web"), "running")
    admin.see(row("web"), work.find_node("web"))


def test_t10_recover_from_a_failed_stop(site: Site, admin: User, work: Workloads) -> None:
    work.add(work.build_script_service("mail"))
    (fault := work.directory / "mail.bad-stop").write_text("umount: /srv/mail: target is busy\n")
    site.lab.node("vapp1").run(("standfast", "service", "restart", "mail"), timeout_s=WAIT_S)
    with admin.count_clicks(4):
        admin.see(".problems", "target is busy")
        admin.click(".problem .headline a[href*=mail]")
        admin.see(".subject", "failed")
        admin.see("[data-key=why] .loaded")
        admin.save_screenshots("t10 failed stop")
        admin.see("[data-key=history] .events", "target is busy")
        assert admin.read("main").partition("Recent incidents")[0].count("target is busy") == 1
        fault.unlink()
        admin.press("Retry")
        admin.confirm("Retry")
    admin.see(".subject .state", "running")
    site.run(admin.read(".subject .place"), "test", "-f", "/run/mail.on")


def test_t11_count_and_reset_failures(admin: User, work: Workloads) -> None:
    work.add(work.build_service("web"))
    admin.open(f"{ONE}/services/service:web")
    for count in (1, 2):
        work.crash("web")
        work.await_copies("web", 1)
        admin.see(".subject .facts-list", f"Restarts\n{count}")
        admin.see(".subject .state", "running")
    admin.open_tab("History")
    admin.save_screenshots("t11 history")
    # Failures in quick succession share one entry.
    counts = re.findall(r"\d\d:\d\d:\d\d\s+web was down [^(\n]*(?:\((\d+) failures)?", admin.read(".events"))
    assert sum(int(count or 1) for count in counts) >= 2
    admin.open(f"{ONE}/services/service:web")
    admin.press("Reset failure count", ".problems")
    admin.confirm("Reset failure count")
    admin.see(".subject .facts-list", "Restarts\n0")
    assert work.count_starts("web") == 3


def test_t14_find_a_change_and_roll_back_to_before_it(
    site: Site, admin: User, guest: User, work: Workloads
) -> None:
    site.api.call("/api/users", name="ben", password=PASSWORD, grants={"administrator": True})
    sign_in(guest, "ben")
    for user, name in ((admin, "one"), (guest, "two"), (admin, "three")):
        user.open(f"{ONE}/configuration/text")
        user.edit_text("</rm>", f"{work.build_service(name)}\n</rm>")
        user.press("Review and activate")
        user.fill({"comment": f"Ticket <{name}>"})
        user.activate()
    admin.open(f"{ONE}/configuration")
    admin.save_screenshots("t14 versions")
    second = "table.versions tbody tr:nth-child(2)"
    assert re.search(r"ben\s+Ticket <two>", admin.read(second))
    admin.follow("Diff", second)
    admin.see(".diff", 'name="two"')
    admin.open(f"{ONE}/configuration")
    admin.follow("Roll back", "table.versions tbody tr:nth-child(3)")
    assert set(re.findall(r"^(\w+)\t", admin.read(PLAN), re.MULTILINE)) == {"two", "three"}
    admin.activate()
    for name, count in (("two", 0), ("three", 0), ("one", 1)):
        work.await_copies(name, count)
    assert work.count_starts("one") == 1
    admin.follow("Audit log")
    admin.fill({"q": "ben ticket"})
    admin.follow("Search")
    assert admin.read("table.audit tbody tr").count("Ticket <two>") == 1
    admin.open("/audit")
    admin.save_screenshots("t14 audit log")
    assert "task ended" not in admin.read("table.audit")
    site.api.call("/api/users/ben/remove")


def test_t15_life_of_an_operator_account(site: Site, admin: User, guest: User, work: Workloads) -> None:
    work.add(work.build_service("web"))
    admin.open("/users")
    admin.fill({"name": "olga", "password": PASSWORD, "role": "operator"})
    admin.follow("Add")
    sign_in(guest, "olga")
    for page in ("", "/constraints", "/fencing", "/configuration", "/services"):
        guest.open(ONE + page)
        assert (
            guest.count("[href*='/compose/'], [action*='/compose/'], [action$=rollback], [href='/users']")
            == 0
        )
    before = work.find_node("web")
    guest.choose_action("service:web", "Move")
    guest.confirm("Move")
    assert work.find_node("web") != before
    guest.open("/account/totp")
    generator = TOTP(b32decode(guest.read("[aria-labelledby=scan] code").replace(" ", "")), 6, SHA1(), 30)
    guest.fill({"totp": generator.generate(time.time()).decode(), "password": PASSWORD})
    guest.follow("Turn on")
    guest.follow("Sign out")
    guest.fill({"user": "olga", "password": PASSWORD})
    guest.follow("Sign in")
    guest.see("form.login", "authenticator app")
    admin.open("/users/olga")
    admin.follow("Reset two-factor authentication")
    sign_in(guest, "olga")
    admin.open("/users/olga")
    admin.click("form[action$='olga/remove'] [type=checkbox]")
    admin.follow("Remove olga")
    guest.open()
    guest.see("form.login")


def test_t16_create_use_and_revoke_tokens(site: Site, admin: User) -> None:
    command = json.dumps(
        {"arguments": ["standfast", "config", "set", "totem.token=9000", "--dry-run"]}
    ).encode()
    for name, role, status in (("monitoring", "viewer", 403), ("deployment", "manager", 200)):
        admin.open("/account")
        admin.fill({"name": name, "days": "30"})
        admin.click(f"[name='role vmcluster'][value={role}]")
        admin.press("Create token")
        client = site.api.another()
        client.bearer = admin.read("[aria-labelledby=new-token] .command code")
        admin.see(".list li", f"{name} never used")
        assert client.get("/api/metrics").status == 200
        assert client.ask("POST", f"/api{ONE}/run", command).status == status
        admin.open("/account")
        listed = admin.read("[aria-labelledby=tokens] .list")
        assert re.search(rf"{name} used .*, expires \d{{4}}-\d\d-\d\d\s+VMCluster: (?i:.*{role})", listed)
        admin.follow(f"Revoke {name}")
        assert client.get("/api/metrics").status == 401


def test_t17_alerts_for_an_outage_but_not_for_planned_work(site: Site, admin: User, work: Workloads) -> None:
    work.add(work.build_script_service("mail"), work.build_service("web"))
    began_ms = time.time() * 1000  # a fencing in an earlier test can still be reported
    with site.listen_beside_console() as unused:
        closed_port = unused.getsockname()[1]
    with receive_alerts(site) as (mail_port, mails, hook_port, posts):
        admin.open("/alerts")
        for port, result in ((closed_port, "main .wrong"), (mail_port, "main .verdict.tone-good")):
            admin.fill({"recipients": "oncall@example.com", "sender": "standfast@example.com"})
            admin.fill({"host": "127.0.0.1", "port": str(port), "protection": "none"})
            admin.follow("Save and send test email")
            admin.see(result)
        admin.fill({"url": f"http://127.0.0.1:{hook_port}/"})
        admin.follow("Add")
        admin.click("button[formaction$='/test']")
        eventually(lambda: len(mails) == 1 and "a test" in "".join(posts), within_s=WAIT_S)
        admin.open()
        admin.choose_action(work.find_node("web"), "Standby")
        admin.confirm("Standby")
        # The node stays in standby during the outage, which outlasts the delay of any alert about it.
        (fault := work.directory / "mail.bad-stop").write_text("target is busy\n")
        site.lab.node("vapp1").run(("standfast", "service", "restart", "mail"), timeout_s=WAIT_S)
        eventually(lambda: len(mails) > 1, within_s=WAIT_S)
        fault.unlink()
        admin.press("Retry", ".problems")
        admin.confirm("Retry")
        eventually(lambda: len(mails) > 2 and "resolved" in "".join(posts), within_s=WAIT_S)
        admin.press("End standby", ".problems")
        admin.confirm("End standby")
        admin.open("/alerts")
        admin.follow("Disable email")
        admin.click("form[action$='/remove'] button:not([formaction])")
        admin.await_count("form[action$='/remove']", 0)
    subjects = [re.search(rb"Subject: (.*)", mail)[1].decode() for mail in mails[1:]]
    assert len(subjects) == 2, subjects
    assert (b"target is busy" in mails[1], "resolved" in subjects[1].lower()) == (True, True), subjects
    alerts = [alert for alert in map(json.loads, posts) if alert.get("since_ms", 0) >= began_ms]
    assert [("target is busy" in one["text"], one["is_over"]) for one in alerts] == [
        (True, False),
        (True, True),
    ]


def test_t18_edit_a_file_without_a_cluster(admin: User, tmp_path: Path) -> None:
    nodes = "".join(f'    <clusternode name="node{n}" nodeid="{n}"/> <!-- rack {n} -->\n' for n in (1, 2, 3))
    original = f"""<cluster name="draft" config_version="7">\n  <!-- Ask <ops> first. -->
  <clusternodes>\n{nodes}  </clusternodes>\n  <rm   log_level='5'>\n  </rm>\n</cluster>\n"""
    admin.open("/")
    admin.follow("Offline editor", "main")
    admin.fill({"text": original})
    admin.follow("Open", "#open-file")
    admin.follow("Settings", ".spans")
    admin.press("Add clusternode")
    admin.fill({"a:nodeid": "4", "a:name": "node4"})
    admin.follow("Add")
    admin.follow("Services", ".spans")
    admin.follow("Add a service")
    admin.click("a[href$='form=process']")
    admin.fill({"a:name": "web", "a:address": "192.0.2.50", "a:command": "/bin/sleep 9999"})
    admin.follow("Add")
    admin.save_screenshots("t18 offline services")
    admin.follow("Validate and download")
    text = admin.page.run("""(form => fetch(form.action, {method: "POST", body: new URLSearchParams(new FormData(form))})
        .then((answer) => answer.text()))(document.querySelector("form[action$=download]"))""")
    (file := tmp_path / "cluster.conf").write_text(text)
    check = (Path(sys.executable).with_name("standfast"), "config", "check", file)
    result = subprocess.run(check, capture_output=True, text=True, check=False)
    assert result.returncode == 1, result  # valid, with warnings: the nodes have no fence methods
    kept = original.replace('"7"', '"8"').splitlines()
    assert [line for line in text.splitlines() if line in kept] == kept
    assert ('name="node4"' in text, 'address="192.0.2.50"' in text) == (True, True)
    admin.follow("Continue editing")
    admin.press("Close file")
    admin.see("dialog h1", "Close the file?")
    admin.follow("Close file")


def test_t19_three_hundred_services(site: Site, admin: User, work: Workloads) -> None:
    broken = [f"broken{number}" for number in (1, 2, 3)]
    for name in broken:
        (work.directory / f"{name}.bad-start").write_text("no license\n")
    empty = (f'<service name="app{number}"/>' for number in range(300 - 3 - len(site.list_owners())))
    work.apply(
        work.original.replace("</rm>", "\n".join((*empty, *map(work.build_script_service, broken), "</rm>")))
    )
    eventually(lambda: len(site.list_owners()) == 297, within_s=WAIT_S)
    total = len(site.api.get(f"{ONE}/services.csv").text.splitlines()) - 1
    with admin.count_clicks(9):
        admin.see(".figure", f"{total - 3} of {total} running")
        admin.open_tab("Services")
        assert admin.page.run("performance.getEntriesByType('navigation')[0].responseEnd") < 2000
        admin.fill({"state": "attention"})
        admin.await_count(ROWS, 3)
        assert re.findall(r"^ ?(broken\d)", admin.read("table.services"), re.MULTILINE) == broken
    names = {name for name, node in site.list_owners().items() if node == "vapp3" and ":" not in name}
    for filters, verb, expected in (
        ("node=vapp3&q=app", "Disable", "disabled"),
        ("state=disabled", "Enable", "running"),
    ):
        with admin.count_clicks(9):
            admin.open_tab("Services")
            admin.fill(dict(pair.split("=") for pair in filters.split("&")))
            admin.page.run("document.querySelector('form[data-filter]').requestSubmit()")
            selected = {name for name in names if name.startswith("app")}
            admin.see("#several", f"Select all {len(selected)} matching")
            admin.click("[name=all]")
            admin.press(verb, "#several")
            admin.confirm(verb)

        def is_exported(expected: str = expected, selected: set[str] = selected) -> bool:
            rows = csv.DictReader(site.api.get(f"{ONE}/services.csv?q=app").text.splitlines())
            states = {one["Service"]: one["State"] for one in rows}
            return states == dict.fromkeys(states, "running") | dict.fromkeys(selected, expected)

        eventually(is_exported, within_s=WAIT_S)
    admin.open(f"{ONE}/services?state=attention")
    admin.save_screenshots("t19 services")
    text = admin.page.run("fetch(document.querySelector('a[download]').href).then((answer) => answer.text())")
    assert [one["Service"] for one in csv.DictReader(text.splitlines())] == broken


def test_t20_edit_duplicate_and_remove_a_service(site: Site, admin: User, work: Workloads) -> None:
    work.add(
        work.build_service("web", '<ip address="10.1.4.163"/>', port="8082"), work.build_service("other")
    )
    edit_service(admin, "web")
    admin.save_screenshots("t20 edit service")
    admin.press("process web")
    admin.fill({"a:command": work.build_command("web", "8083"), "a:monitor.interval": "30"})
    admin.save_screenshots("t20 resource form")
    admin.press("Save and review")
    assert re.fullmatch(r"web\s.*restart.*", admin.read(PLAN), re.DOTALL)
    admin.activate()
    eventually(lambda: work.fetch("10.1.4.163", "8083").startswith("web"), within_s=WAIT_S)
    assert '<action name="status" interval="30"/>' in site.fetch_config()
    admin.open(f"{ONE}/services")
    admin.choose_action("service:web", "Duplicate")
    admin.fill({"a:name": "web2", "a:0/address": "10.1.4.164"})
    admin.save_screenshots("t20 duplicate")
    admin.follow("Duplicate")
    admin.follow("Edit web2")
    admin.press("process web2")
    admin.fill({"a:command": work.build_command("web2", "8084")})
    admin.press("Save and review")
    admin.see("[aria-labelledby=effects]", "No service is interrupted")
    admin.activate()
    eventually(lambda: work.fetch("10.1.4.164", "8084").startswith("web2"), within_s=WAIT_S)
    admin.open(f"{ONE}/services")
    admin.choose_action("service:web", "Remove")
    admin.press("Remove and review")
    assert re.fullmatch(r"web\s.*stop.*", admin.read(PLAN), re.DOTALL)
    admin.activate()
    work.await_copies("web", 0)
    assert [work.count_starts(name) for name in ("web", "web2", "other")] == [2, 1, 1]


def test_t21_edit_a_resource_from_its_row_and_follow_its_log(admin: User, work: Workloads) -> None:
    old, new = work.directory / "old.txt", work.directory / "new.txt"
    old.write_text("from the old file\n")
    new.write_text("from the new file\n")
    work.add(f'<service name="echo"><process name="echo" command="/usr/bin/tail -f {old}"/></service>')
    admin.open(f"{ONE}/services/service:echo")
    admin.click("[data-key=resources] td.do a")
    admin.see("dialog [name='a:command']")
    admin.fill({"a:command": f"/usr/bin/tail -f {new}"})
    admin.press("Save and review")
    assert re.fullmatch(r"echo\s.*restart.*", admin.read(PLAN), re.DOTALL)
    admin.activate()
    admin.open(f"{ONE}/services/service:echo")
    admin.see("[data-key=resources]", str(new))
    admin.follow("Logs")
    admin.see("#log-lines", "from the new file")
    with new.open("a") as file:
        file.write("<b>a later line</b>\n")
    admin.see("#log-lines", "<b>a later line</b>")
    admin.save_screenshots("t21 logs")


def await_replicas(site: Site) -> str:
    """Return the primary once it has two streaming secondaries and a failover is safe."""

    def find_primary() -> str:
        for one in (site.fetch_cluster()["status"] or {}).get("replicas", ()):
            states = [(copy["report"] or {}).get("state") for copy in one["copies"]]
            if one["failover"] == "safe" and states.count("streaming") == 2:
                return one["primary"]
        return ""

    return eventually(find_primary, within_s=2 * WAIT_S)


def query(site: Site, statement: str) -> str:
    """Run a statement as a client of the virtual IP; return its output, or "" if it fails."""
    command = ("psql", f"host={DATABASE_ADDRESS} user=postgres connect_timeout=10", "-Atc", statement)
    return site.lab.core.run(command, timeout_s=WAIT_S).stdout.strip()


@pytest.fixture(scope="module")
def database(site: Site, admin: User) -> None:
    """A replicated PostgreSQL server with a table of 1000 rows."""
    if not site.fetch_cluster()["status"]["replicas"]:
        create_servers(site.lab)
        adopt = (
            "standfast",
            "service",
            "adopt",
            "postgresql",
            "--replicas",
            "vapp2,vapp3",
            "--address",
            DATABASE_ADDRESS,
        )
        site.run("vapp1", *adopt, "--yes")
    await_replicas(site)
    assert query(site, "DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT generate_series(1, 1000)")


def await_database_on(site: Site, node: str) -> None:
    """Wait until clients reach a primary on this node that has all rows."""
    check = (
        "SELECT count(*), pg_is_in_recovery(), trim(pg_read_file('/proc/sys/kernel/hostname'), E'\\n') FROM t"
    )
    eventually(lambda: query(site, check) == f"1000|f|{node}", within_s=WAIT_S)


@pytest.mark.usefixtures("database", "work")
def test_t12_switch_postgresql_over_to_a_chosen_secondary(site: Site, admin: User) -> None:
    target = pick_other_node(old := await_replicas(site))
    admin.open(DATABASE_PAGE)
    admin.see(f"{row(old)} [data-label=Role]", "primary")
    admin.see(f"{row(target)} [data-label=Lag]", "B")
    admin.save_screenshots("t12 replicas")
    admin.choose_action(target, "Make primary")
    admin.see("dialog .effects", f"{old} → {target}")
    admin.confirm("Switch over")
    admin.see(f"{row(target)} [data-label=Role]", "primary")
    await_database_on(site, target)


@pytest.mark.usefixtures("database")
def test_t13_postgresql_fails_over_and_the_node_returns(site: Site, admin: User, work: Workloads) -> None:
    old = await_replicas(site)
    admin.open(DATABASE_PAGE)
    work.kill_node(old)
    admin.see(f"table.copies tr:not([data-key={old}]) [data-label=Role]", "primary")
    admin.save_screenshots("t13 failover")
    assert admin.count("table.copies .tag.primary") == 1
    site.lab.power_on(old)
    admin.see(f"{row(old)} [data-label=Replication]", "synchronous")
    admin.see(f"{row(old)} [data-label=Role]", "secondary")
    admin.see(".subject", "3 of 3 running")
    await_database_on(site, await_replicas(site))
    admin.open_tab("History")
    admin.see(".events", f"{old} was fenced")
