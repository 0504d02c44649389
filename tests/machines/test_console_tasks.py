"""An administrator's everyday tasks in Chromium, on a three-node corosync lab. The tests run in order and share the lab.

Clicks are counted from the cluster's overview. CONSOLE_SCREENSHOTS=DIRECTORY saves every page, wide and narrow.

To repeat single tasks, keep the lab between runs. Each run then starts only a console and a browser, and finds the
cluster as the last one left it. Call pytest directly, because `./run test` ends all processes that a run leaves.

    . .venv/bin/activate
    CONSOLE_LAB=/tmp/kept CONSOLE_WAIT_S=30 pytest tests/machines/test_console_tasks.py -k drain
    ./run lab down --dir /tmp/kept
"""

import json
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest
from lxml import html
from starlette.routing import compile_path
from tests.console.chromium import PASSWORD
from tests.console.test_console_behind_nginx import running_nginx
from tests.console.test_console_in_chromium import axe  # noqa: F401 - a fixture
from tests.machines.console_site import (
    MARKS,
    ONE,
    WAIT_S,
    WIDTHS,
    Site,
    User,
    open_site,
    receive_alerts,
    sign_in,
)
from tests.support.waiting import eventually

from standfast.console.certificate import make_certificate
from standfast.console.serving import ROUTES

pytestmark = MARKS

HTTP = "service:VirtualHTTP"
PAGES = [one.path for one in ROUTES if one.method == "GET" and not one.path.startswith(("/api/", "/live/"))]


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with open_site(nodes=3) as opened:
        yield opened


def pick_other_node(site: Site) -> str:
    return "vapp2" if site.list_owners()["VirtualHTTP"] == "vapp1" else "vapp1"


def await_owner(site: Site, node: str) -> None:
    eventually(lambda: site.list_owners().get("VirtualHTTP") == node, within_s=WAIT_S)


def count_starts(site: Site, service: str) -> int:
    return len(
        re.findall(rf"service\.started +{service}\b", site.run("vapp3", "standfast", "report", "--events"))
    )


def test_sign_in(admin: User, guest: User) -> None:
    guest.open("/login")
    guest.fill({"user": "admin", "password": "a wrong password"})
    guest.press("Sign in")
    guest.see("form.login .wrong", "password")
    guest.save_screenshots("task sign in")
    sign_in(guest, "admin")


def test_add_a_service_with_an_address_and_a_process(site: Site, admin: User) -> None:
    with admin.count_clicks(6):
        admin.choose_from_menu("Add", "Add a service")
        admin.click("a[href$='form=process']")
        admin.fill(
            {"a:name": "shop", "a:address": "10.1.4.160", "a:command": "/usr/bin/python3 -m http.server 8080"}
        )
        admin.save_screenshots("task service form")
        admin.press("Add and review")
        admin.see(".diff", "10.1.4.160")
        admin.save_screenshots("task service review")
        admin.activate()
    admin.save_screenshots("task service result")
    fetch = ("curl", "--noproxy", "*", "-sf", "http://10.1.4.160:8080/")
    eventually(lambda: site.lab.core.run(fetch).returncode == 0, within_s=WAIT_S)


def test_add_and_assign_a_failover_domain(site: Site, admin: User) -> None:
    with admin.count_clicks(6):
        admin.choose_from_menu("Add", "Add a failover domain")
        admin.fill({"a:name": "east"})
        admin.page.insert_text("[name='priority:vapp3']", "1")
        admin.page.insert_text("[name='priority:vapp2']", "2")
        admin.click("[name='tick:services:shop']")
        admin.save_screenshots("task domain form")
        admin.press("Add and review")
        admin.activate()
    for action in ("disable", "enable"):  # the priorities apply from the next start
        site.run("vapp1", "standfast", "service", action, "shop")
    eventually(lambda: site.list_owners().get("shop") == "vapp3", within_s=WAIT_S)


def test_add_a_constraint(site: Site, admin: User) -> None:
    with admin.count_clicks(5):
        admin.choose_from_menu("Add", "Add a constraint")
        admin.fill({"a:service": "shop", "a:other": "VirtualHTTP"})
        admin.click("[name='a:rule'][value=after]")
        admin.save_screenshots("task constraint form")
        admin.press("Add and review")
        admin.activate()
    assert re.search(
        "shop.*VirtualHTTP|VirtualHTTP.*shop", site.run("vapp3", "standfast", "constraint", "list")
    )


def test_add_a_fence_device(site: Site, admin: User) -> None:
    with admin.count_clicks(7):
        admin.choose_from_menu("Add", "Set up fencing")
        admin.click("a[href$='agent=fence_lab']")
        admin.see("form.sheet code", "fence_lab")
        ports = {f"a:vapp{number}/port": f"vapp{number}" for number in (1, 2, 3)}
        admin.fill({"a:name": "strip", "a:ipaddr": str(site.lab.place.directory / "power.sock"), **ports})
        admin.press("Test")
        for number in (1, 2, 3):
            admin.see(f"[data-test-result=vapp{number}]", "Responds")
        admin.save_screenshots("task fencing form")
        admin.press("Add and review")
        admin.activate()
    assert site.fetch_config().count('<device name="strip"') == 3
    assert "strip" in site.run("vapp2", "standfast", "fence", "check")


def test_move_a_service(site: Site, admin: User) -> None:
    target = pick_other_node(site)
    with admin.count_clicks(6):
        admin.open_tab("Services")
        admin.choose_action(HTTP, "Move")
        admin.choose("target", target)
        admin.see("dialog .effects", f"→ {target}")
        admin.save_screenshots("task move")
        admin.confirm("Move")
    await_owner(site, target)


def test_drain_a_node_and_undrain_it(site: Site, admin: User) -> None:
    node = site.list_owners()["VirtualHTTP"]
    with admin.count_clicks(4):
        admin.choose_action(node, "Standby")
        admin.confirm("Standby")
    eventually(
        lambda: len(owners := site.list_owners()) == 2 and node not in owners.values(), within_s=WAIT_S
    )
    with admin.count_clicks(3):
        admin.press("End standby", ".problems")
        admin.confirm("End standby")
    await_owner(site, node)


def test_drain_two_nodes(site: Site, admin: User) -> None:
    before = count_starts(site, HTTP)
    for action in ("Standby", "End standby"):
        with admin.count_clicks(6):
            admin.press("Nodes", ".tabs")
            admin.click("[name='on:vapp1']")
            admin.click("[name='on:vapp2']")
            admin.press(action, "#several")
            admin.see("dialog .effects", "VirtualHTTP")
            admin.save_screenshots(f"task {action} two nodes")
            assert "vapp1, vapp2: vapp1, vapp2:" not in admin.confirm(action)
        if action == "Standby":
            await_owner(site, "vapp3")
            assert count_starts(site, HTTP) == before + 1


def test_kill_a_node_and_watch(site: Site, admin: User) -> None:
    site.await_members(3)
    with admin.count_clicks(0):
        admin.see(".node-card[data-key=vapp3]", "shop")
        site.lab.kill("vapp3")
        admin.see(".node-card:not([data-key=vapp3])", "shop")
        admin.see("main", "vapp3 was fenced")
    admin.save_screenshots("task node failure")
    site.lab.power_on("vapp3")
    site.await_members(3)


def test_find_out_why(admin: User) -> None:
    with admin.count_clicks(2):
        admin.press("vapp3", ".node-card")
        admin.press("Why was vapp3 fenced?")
        admin.see("[data-key=fenced] .loaded", "fence_lab")
    admin.save_screenshots("task why fenced")


def test_edit_the_text(site: Site, admin: User) -> None:
    with admin.count_clicks(5):
        admin.press("Configuration", ".tabs")
        admin.press("Text", ".spans")
        admin.edit_text(
            "</rm>", '<service name="spare" autostart="0"><ip address="10.1.4.161"/></service></rm>'
        )
        admin.press("Review and activate")
        admin.fill({"comment": "Reserve an address"})
        admin.activate()
    admin.press("Configuration", ".tabs")
    admin.see("table.versions", "Reserve an address")
    assert "service:spare" in site.run("vapp3", "clustat")


def test_roll_back(site: Site, admin: User) -> None:
    previous = site.fetch_cluster()["config_version"] - 1
    with admin.count_clicks(4):
        admin.press("Configuration", ".tabs")
        admin.press("Roll back", f"tr[data-key='{previous}']")
        admin.see(".diff", "10.1.4.161")
        admin.activate()
    assert "10.1.4.161" not in site.fetch_config()
    eventually(lambda: "service:spare" not in site.run("vapp3", "clustat"), within_s=WAIT_S)


def test_two_editors(site: Site, admin: User, guest: User) -> None:
    site.api.call("/api/users", name="ben", password=PASSWORD, grants={"administrator": True})
    sign_in(guest, "ben")
    for user in (admin, guest):
        user.open(f"{ONE}/configuration/text")
    for user, name in ((guest, "first"), (admin, "second")):
        user.edit_text(
            "</rm>",
            f'<service name="{name}"><process name="{name}" command="/bin/sleep 9999"/></service></rm>',
        )
        user.press("Review and activate")
        if user is admin:
            admin.see("main", "The configuration has changed")
            admin.save_screenshots("task merge")
            admin.press("Merge")
        user.activate()
    eventually(lambda: {"first", "second"} <= site.list_owners().keys(), within_s=WAIT_S)


def test_add_a_viewer(admin: User, guest: User) -> None:
    with admin.count_clicks(2):
        admin.press("Users")
        admin.fill({"name": "eva", "password": PASSWORD})
        admin.press("Add")
        admin.see("main", "Viewer")
    sign_in(guest, "eva")
    guest.open(f"{ONE}/services")
    guest.see("table.services", "shop")
    assert (
        guest.page.run("document.querySelectorAll('main a[href*=\"/do/\"], main a[href*=compose]').length")
        == 0
    )


def test_token_and_curl(site: Site, admin: User) -> None:
    with admin.count_clicks(2):
        admin.click("a[href='/account']")
        admin.fill({"name": "monitoring"})
        admin.press("Create token")
        token = admin.read("[aria-labelledby=new-token] .command code")
    curl = (
        "curl",
        "-s",
        "--noproxy",
        "*",
        "--cacert",
        site.data / "server.crt",
        "-H",
        f"Authorization: Bearer {token}",
    )
    (cluster,) = json.loads(subprocess.check_output((*curl, f"{site.url}/api/clusters")))
    assert cluster["members"] == 3
    command = json.dumps({"arguments": ["standfast", "cluster", "maintenance", "on"]})
    assert (
        json.loads(subprocess.check_output((*curl, f"{site.url}/api{ONE}/run", "-d", command)))["code"]
        == "forbidden"
    )


def test_read_the_api_description(site: Site, admin: User) -> None:
    admin.open("/account")
    admin.press("REST API", "main")
    admin.see("main", "/api/clusters/{cluster}/run")
    paths = site.api.get("/api/openapi.json").json["paths"]
    assert paths.keys() == {one.path for one in ROUTES if one.description}


def test_mail_and_webhook(site: Site, admin: User) -> None:
    with receive_alerts(site) as (mail_port, mails, hook_port, posts):
        with admin.count_clicks(4):
            admin.press("Alerts")
            addresses = {"recipients": "oncall@example.com", "sender": "standfast@example.com"}
            admin.fill({**addresses, "host": "127.0.0.1", "port": str(mail_port), "protection": "none"})
            admin.press("Save and send test email")
            admin.see("main .verdict.tone-good")
            admin.fill({"url": f"http://127.0.0.1:{hook_port}/"})
            admin.press("Add")
            admin.see("main .list", "127.0.0.1")
        site.lab.kill("vapp2")
        eventually(lambda: any("vapp2" in text and "fenced" in text for text in posts), within_s=WAIT_S)
        eventually(lambda: any(b"vapp2" in text for text in mails), within_s=WAIT_S)
        site.lab.power_on("vapp2")
        site.await_members(3)


def test_nginx_with_a_sub_path(site: Site, admin: User, guest: User, tmp_path: Path) -> None:
    with running_nginx(tmp_path, urlsplit(site.url).port, site.data / "server.pem") as (origin, options):
        site.stop_console()
        site.start_console(*options[options.index("--public-url") :])
        try:
            guest.url = f"{origin}/ha"
            sign_in(guest, "admin")
            before = count_starts(site, "service:first")
            guest.open(f"{ONE}/services")
            guest.choose_action("service:first", "Restart")
            guest.confirm("Restart")
            eventually(lambda: count_starts(site, "service:first") == before + 1, within_s=WAIT_S)
            assert guest.page.complaints == []
        finally:
            site.stop_console()
            site.start_console()


def test_own_certificate(site: Site, admin: User, tmp_path: Path) -> None:
    make_certificate(tmp_path / "both.pem", "console.example.com", ("127.0.0.1",))
    key, marker, certificate = (tmp_path / "both.pem").read_text().partition("-----BEGIN CERTIFICATE")
    key_file, certificate_file = (site.lab.place.directory / name for name in ("own.key", "own.crt"))
    key_file.write_text(key)
    certificate_file.write_text(marker + certificate)
    site.stop_console()
    site.start_console("--certificate", str(certificate_file), "--key", str(key_file))
    try:
        subprocess.run(
            ("curl", "-sf", "--noproxy", "*", "--cacert", certificate_file, f"{site.url}/login"), check=True
        )
        admin.open()
        admin.see(".node-card", "shop")
    finally:
        site.stop_console()
        site.start_console()


def test_backup_and_restore(site: Site, admin: User, tmp_path: Path) -> None:
    site.run_console_command("--backup", str(tmp_path / "console.zip"))
    admin.page.open("data:,")  # the restore ends the session of an open page
    site.stop_console()
    shutil.rmtree(site.data)
    site.run_console_command("--restore", str(tmp_path / "console.zip"))
    site.start_console()
    site.api = site.sign_in()
    sign_in(admin, "admin")
    site.await_members(3)
    admin.press("Users")
    admin.see("main", "eva")


def test_move_with_the_keyboard(site: Site, admin: User) -> None:
    page, before = admin.page, site.list_owners()["first"]

    def activate(selector: str) -> None:
        admin.see(selector)
        for _ in range(150):
            if page.run(f"document.activeElement.matches({json.dumps(selector)})"):
                return page.press_key("Enter")
            page.press_key("Tab")
        raise AssertionError(f"Tab does not reach {selector}")

    row = 'tr[data-key="service:first"]'
    admin.open(f"{ONE}/services")
    for selector in (f"{row} summary", f"{row} a[href*='/do/move']", "dialog form[data-run] button"):
        activate(selector)
    admin.see(".task .verdict", "Done")
    activate("dialog [data-close]")
    page.until(f"document.activeElement.closest('{row}')")
    eventually(lambda: site.list_owners().get("first", before) != before, within_s=WAIT_S)


def test_move_without_scripts(site: Site, admin: User, guest: User) -> None:
    before = site.list_owners()["first"]
    guest.page.block_urls("*.js", "*.js?*")
    sign_in(guest, "admin")
    with guest.count_clicks(4):
        guest.open_tab("Services")
        guest.choose_action("service:first", "Move")
        guest.press("Move", "main > .dialog-content")
        guest.see("main > .task")
    eventually(lambda: site.list_owners().get("first", before) != before, within_s=WAIT_S)


def test_maintenance_mode(site: Site, admin: User) -> None:
    with admin.count_clicks(4):
        admin.choose_from_menu("Cluster", "Enter maintenance mode")
        admin.confirm("Enter maintenance mode")
    eventually(lambda: site.fetch_cluster()["status"]["maintenance"], within_s=WAIT_S)
    with admin.count_clicks(3):
        admin.press("Leave maintenance mode", ".problems")
        admin.see("dialog .output", "No differences")
        admin.save_screenshots("task leave maintenance")
        admin.confirm("Leave maintenance mode")
    eventually(lambda: site.fetch_cluster()["status"]["maintenance"] is None, within_s=WAIT_S)


def test_ban_and_clone(site: Site, admin: User) -> None:
    before = site.list_owners()["second"]
    admin.open(f"{ONE}/services")
    admin.choose_action("service:second", "Ban from a node")
    admin.choose("for", "30m")
    admin.see("dialog .effects", f"{before} →")
    admin.save_screenshots("task ban")
    admin.confirm("Ban from a node")
    eventually(lambda: site.list_owners().get("second", before) != before, within_s=WAIT_S)
    admin.choose_action("service:second", "Remove bans")
    admin.confirm("Remove bans")
    admin.follow("second", "table.services")
    admin.choose_from_menu("More", "Run on several nodes")
    admin.choose("copies", "2")
    admin.confirm("Run on several nodes")
    eventually(
        lambda: sum(name.startswith("copy:second") for name in site.list_owners()) == 2, within_s=WAIT_S
    )


def test_bulk_move_respects_domains_and_constraints(site: Site, admin: User) -> None:
    services = """<service name="leader" domain="pair"><process name="leader" command="/bin/sleep 9999"/></service>
        <service name="follower"><process name="follower" command="/bin/sleep 9999"/></service></rm>"""
    site.run(
        "vapp1", "standfast", "constraint", "domain", "add", "pair", "vapp2", "vapp3", "restricted=1", "--yes"
    )
    admin.open(f"{ONE}/configuration/text")
    admin.edit_text("</rm>", services.replace('"follower">', '"follower"><colocate service="leader"/>'))
    admin.press("Review and activate")
    admin.activate()
    eventually(lambda: "follower" in site.list_owners(), within_s=WAIT_S)
    other = "vapp2" if site.list_owners()["leader"] == "vapp3" else "vapp3"
    selection = f"{ONE}/several?do=move&on:service:leader=yes&on:service:follower=yes"
    admin.open(f"{selection}&target=vapp1")
    admin.see(".dialog-content", "This action would be rejected")
    admin.open(selection)
    admin.see(".effects", "must share a node with")
    admin.see(".effects", "follower")
    admin.confirm("Move")
    eventually(lambda: site.list_owners().get("follower") == other, within_s=WAIT_S)
    site.run("vapp1", "standfast", "service", "delete", "follower", "--yes")
    site.run("vapp1", "standfast", "service", "delete", "leader", "--yes")


def test_storage_form_reports_a_missing_disk(admin: User) -> None:
    admin.open()
    admin.press("Storage", ".tabs")
    admin.press("Create GFS2 file system")
    admin.fill({"filesystem": "data", "device": "/dev/missing", "mountpoint": "/srv/data"})
    admin.press("Preview")
    admin.see("dialog .wrong", "/dev/missing")
    admin.save_screenshots("task storage form")


def test_resume_after_a_console_crash(site: Site, admin: User) -> None:
    script, hold = site.lab.place.directory / "slow.sh", site.lab.place.directory / "hold"
    script.write_text(f'#!/bin/sh\nwhile [ "$1" = stop ] && [ -e {hold} ]; do sleep 0.2; done\n')
    script.chmod(0o755)
    create = ("standfast", "service", "create", "slow", "--yes", "--wait")
    site.run("vapp1", *create, "--resource", "script", f"file={script}")
    eventually(lambda: "slow" in site.list_owners(), within_s=WAIT_S)
    hold.touch()
    admin.open(f"{ONE}/services")
    admin.click("[name='on:service:slow']")
    admin.press("Restart", "#several")
    admin.press("Restart", ".dialog-content")
    eventually(lambda: "slow" not in site.list_owners(), within_s=WAIT_S)
    site.stop_console(signal.SIGKILL)
    hold.unlink()
    site.start_console()
    admin.see(".task .verdict", "the console was restarted")
    admin.save_screenshots("task resume")
    site.await_members(3)
    eventually(lambda: "slow" in site.list_owners(), within_s=WAIT_S)
    before = count_starts(site, "service:slow")
    admin.press("Resume")
    admin.confirm("Restart")
    eventually(lambda: count_starts(site, "service:slow") == before + 1, within_s=WAIT_S)


def test_cluster_test(site: Site, admin: User) -> None:
    for name in ("shop", "first", "second", "slow"):
        site.run("vapp1", "standfast", "service", "disable", name)
    with admin.count_clicks(5):
        admin.choose_from_menu("Cluster", "Test cluster")
        admin.see("dialog .output", "fence vapp1")
        admin.save_screenshots("task cluster test")
        admin.click("[name=oath]")
        assert admin.confirm("Test cluster", within_s=900).count("The test passed") == 2
    for name in ("shop", "first", "second"):
        site.run("vapp1", "standfast", "service", "enable", name)
    site.await_members(3)


@pytest.fixture(scope="module")
def page_urls(site: Site, admin: User) -> dict[str, str]:
    """One URL of each kind of page that links lead to, by a short name."""
    site.api.get("/offline")
    assert site.api.send("/offline/create", name="draft", nodes="node1\nnode2").status < 400
    found: dict[str, str] = {}
    waiting = [
        "/",
        f"{ONE}/several?do=drain&on:vapp1=yes",
        "/account/totp",
        f"{ONE}/configuration/plan",
        "/login",
    ]
    for url in waiting:
        parts = urlsplit(url)
        route = next((path for path in PAGES if compile_path(path)[0].match(parts.path)), None)
        query = dict(parse_qsl(parts.query))
        # Each guided form and each kind of element counts, but only one resource type and one offline form.
        distinct = () if "section" in query else ("form", "kind")
        variants = [value if key in distinct else key for key, value in query.items()]
        variants = [] if parts.path.startswith("/offline/") else variants
        if (
            route is None
            or (name := " ".join((parts.path if "/do/" in route else route, *variants))) in found
        ):
            continue
        answer = site.api.get(url)
        assert answer.status in (200, 303), url
        if answer.text.startswith("<!doctype html>"):
            found[name] = url
            waiting += html.fromstring(answer.text).xpath("//a[not(@hidden)]/@href[starts-with(., '/')]")
    return {re.sub(r"/clusters/(vmcluster|{cluster})", "cluster", name): url for name, url in found.items()}


@pytest.fixture(scope="module")
def page_faults(admin: User, page_urls: dict[str, str], axe: str) -> dict[str, list[object]]:  # noqa: F811
    """Open each page once. Return those that overflow a phone's width, and what axe finds in dark mode."""
    assert len(page_urls) > 50
    faults, page = {"narrow": [], "dark": []}, admin.page
    for name, url in page_urls.items():
        admin.open(url)
        page.until("!document.querySelector('[data-load][aria-busy]')", WAIT_S)
        admin.save_screenshots(f"page {name}")
        page.show(WIDTHS["narrow"], 800)
        if page.run("document.documentElement.scrollWidth > document.documentElement.clientWidth"):
            faults["narrow"].append(url)
        page.show(WIDTHS["wide"], 900, is_dark=True)
        page.run(f"void (() => {{ {axe} }})()")
        found = page.run("axe.run(document, {resultTypes: ['violations']}).then((all) => all.violations)")
        faults["dark"] += [(url, one["id"], one["nodes"][0]["html"]) for one in found]
    page.show(WIDTHS["wide"], 900)
    return faults


def test_phone_width(page_faults: dict[str, list[object]]) -> None:
    assert page_faults["narrow"] == []


def test_dark_mode(page_faults: dict[str, list[object]]) -> None:
    assert page_faults["dark"] == []


def test_remove_a_node(site: Site, admin: User) -> None:
    with admin.count_clicks(6):
        admin.press("vapp3", ".node-card")
        admin.click("a[href$='/vapp3/remove']")
        admin.click("[name=stops][value=yes]")
        admin.click("[name=oath]")
        admin.save_screenshots("task remove node")
        assert "... vapp1: " not in admin.confirm("Remove vapp3")
    site.await_members(2)
    assert 'two_node="1"' in site.fetch_config()
    assert "vapp3" not in site.fetch_config()


def test_three_hundred_services(site: Site, admin: User) -> None:
    service = (
        '<service name="app{0}" autostart="0"><process name="app{0}" command="/bin/sleep 9999"/></service>'
    )
    admin.open(f"{ONE}/configuration/text")
    admin.edit_text("</rm>", "\n".join(map(service.format, range(1, 301))) + "</rm>")
    admin.press("Review and activate")
    admin.activate()
    admin.open(f"{ONE}/services")
    admin.save_screenshots("task 300 services")
    admin.open(f"{ONE}/services?q=app30")
    admin.click("[name=all]")
    admin.press("Enable")
    admin.see("dialog h1", "app30, app300")
    admin.confirm("Enable")
    eventually(
        lambda: {name for name in site.list_owners() if "app" in name[:3]} == {"app30", "app300"},
        within_s=WAIT_S,
    )


def test_no_script_has_failed(admin: User) -> None:
    assert [text for text in admin.page.complaints if "Failed to load resource" not in text] == []
