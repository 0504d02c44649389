"""Changes to existing objects in Chromium, on a three-node corosync lab. test_console_tasks.py has the options."""

from collections.abc import Iterator

import pytest
from tests.machines.console_site import MARKS, ONE, WAIT_S, WIDTHS, Site, User, open_site
from tests.machines.console_workloads import Workloads
from tests.machines.test_console_scenarios import edit_service, pick_other_node
from tests.support.waiting import eventually

pytestmark = MARKS


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with open_site(nodes=3) as opened:
        yield opened


@pytest.fixture
def work(site: Site, admin: User) -> Iterator[Workloads]:
    """A cluster in which the service web runs."""
    workloads = Workloads(site)
    workloads.add(workloads.build_service("web"))
    yield workloads
    workloads.restore()
    assert [text for text in admin.page.complaints if "Failed to load resource" not in text] == []


def test_add_a_health_check_and_require_an_attribute(admin: User, work: Workloads) -> None:
    target = pick_other_node(work.find_node("web"))
    admin.open(f"{ONE}/nodes/{target}")
    admin.press("Add an attribute")
    admin.fill({"a:name": "site", "a:value": "east"})
    admin.follow("Add")
    admin.press("Add a health check")
    admin.fill({"a:attribute": "uplink", "a:script": "/bin/true"})
    admin.save_screenshots("health check form")
    admin.follow("Add")
    admin.open_tab("Constraints")
    admin.follow("Add a constraint")
    admin.click("[name='a:rule'][value=require-attribute]")
    admin.fill({"a:service": "web", "a:attribute": "site", "a:equals": "east"})
    admin.press("Add and review")
    admin.activate()
    eventually(lambda: list(work.map_processes("web")) == [target], within_s=WAIT_S)
    admin.open_tab("Nodes")
    admin.see("[data-key='list healthcheck']", "vapp1: 1, vapp2: 1, vapp3: 1")
    admin.save_screenshots("nodes with a health check")
    admin.follow(target, "table")
    admin.see("[data-key=attributes]", "site east")
    admin.save_screenshots("node with an attribute")


def test_roll_back_while_the_service_keeps_crashing(admin: User, work: Workloads) -> None:
    edit_service(admin, "web")
    admin.press("process web")
    admin.fill({"a:command": "/bin/sh -c 'sleep 2; exit 1'"})
    admin.press("Save and review")
    admin.press("Activate")
    admin.see("form[action$=rollback] button")
    admin.save_screenshots("failed activation")
    admin.click("form[action$=rollback] button")
    admin.see("form.approval")
    admin.save_screenshots("rollback review")
    admin.activate()
    work.await_copies("web", 1)


def test_change_the_token_and_a_bmc_password(site: Site, admin: User, work: Workloads) -> None:
    admin.open()
    admin.choose_from_menu("Add", "Set up fencing")
    addresses = {f"a:vapp{number}/ipaddr": f"127.0.2.{number}" for number in (1, 2, 3)}
    admin.fill({"a:name": "bmc", "a:login": "admin", "a:passwd": "made-up-old", **addresses})
    admin.follow("Add")
    admin.follow("Edit fence device bmc")
    admin.fill({"a:passwd": "made-up-new"})
    admin.save_screenshots("fence device form")
    admin.follow("Save")
    admin.open_tab("Configuration")
    admin.follow("Settings", ".spans")
    admin.save_screenshots("settings")
    admin.press("Edit Cluster communication")
    admin.fill({"a:token": "12000"})
    admin.press("Save and review")
    admin.activate()
    text = site.run("vapp2", "standfast", "config", "show", "--show-secrets")
    assert ('passwd="made-up-new"' in text, 'token="12000"' in text, work.count_starts("web")) == (
        True,
        True,
        1,
    )


def test_rename_a_service_and_change_its_resources_and_recovery(
    site: Site, admin: User, work: Workloads
) -> None:
    work.add(work.build_service("web"), work.build_service("front", '<after service="web"/>'))
    edit_service(admin, "web")
    admin.press("Edit service settings")
    admin.fill({"a:name": "shop", "a:max_restarts": "2", "a:restart_expire_time": "10m"})
    admin.follow("Save")
    admin.press("Add a resource")
    admin.click("dialog a[href$='kind=ocf.heartbeat.Dummy']")
    admin.fill({"a:name": "marker"})
    admin.press("Add and review")
    admin.activate()
    assert all(
        text in site.fetch_config() for text in ('<after service="shop"/>', 'max_restarts="2"', "marker")
    )
    edit_service(admin, "shop")
    admin.click("[data-name$=marker] .gone")
    admin.follow("Review and activate")
    admin.activate()
    assert "marker" not in site.fetch_config()


def test_freeze_a_service_then_stop_and_start_its_node(admin: User, work: Workloads) -> None:
    admin.open(f"{ONE}/services/service:web")
    admin.choose_from_menu("More", "Freeze")
    admin.confirm("Freeze")
    admin.see(".subject", "until it is unfrozen")
    admin.press("Unfreeze")
    admin.confirm("Unfreeze")
    node = work.find_node("web")
    admin.open(f"{ONE}/nodes/{node}")
    forecast = admin.read("[data-key=forecast] .effects")
    admin.press("Stop", ".subject")
    assert "OK  ]" not in admin.confirm("Stop")
    assert f"on {work.find_node('web')}" in forecast
    admin.click("a[href*='do/startup']")
    admin.press("Start", ".dialog-content")
    admin.see(".task .verdict", "Done")
    admin.save_screenshots("task result")


def test_read_logs_and_give_a_reason_for_a_standby(site: Site, admin: User, work: Workloads) -> None:
    process = """<process name="loud" command="/bin/sh -c 'seq 100; echo ready; exec sleep 9999'"/>"""
    work.add(f'<service name="loud" description="Order intake">{process}</service>')
    admin.open(f"{ONE}/services")
    admin.see(".description", "Order intake")
    admin.save_screenshots("services with a description")
    admin.choose_action("service:loud", "Logs")
    admin.see(".output", "100\nready")
    admin.save_screenshots("service logs")
    admin.open_tab("Nodes")
    admin.choose_action("vapp3", "Standby")
    admin.page.insert_text("dialog [name=reason]", "replace /dev/sdb")
    admin.save_screenshots("standby with a reason")
    admin.confirm("Standby")
    admin.see(".description", "replace /dev/sdb")
    site.run("vapp1", "standfast", "node", "unstandby", "vapp3")
    admin.open()
    admin.choose_from_menu("Cluster", "Support bundle and backup")
    admin.see("form", "Download the bundle")
    admin.save_screenshots("downloads")


def test_move_after_two_restarts_is_in_the_history(admin: User, work: Workloads) -> None:
    edit_service(admin, "web")
    admin.press("Edit service settings")
    admin.fill({"a:max_restarts": "2", "a:restart_expire_time": "10m"})
    admin.press("Save and review")
    admin.activate()
    first, nodes = work.find_node("web"), []
    admin.open(f"{ONE}/services/service:web")
    for failures in (1, 2, 3):
        work.crash("web")
        nodes.append(work.find_node("web"))
        admin.see(".subject .facts-list", f"Failures\n{failures}")
        admin.see(".subject .state", "running")
    assert [node == first for node in nodes] == [True, True, False]
    admin.open_tab("History")
    admin.save_screenshots("history of crashes")
    assert "3 failures" in admin.read(".events")
    assert "down" in admin.read(".lane-word.hurt")


def test_prefer_a_node_and_move_there(admin: User, work: Workloads) -> None:
    target = pick_other_node(work.find_node("web"))
    admin.open(f"{ONE}/constraints")
    admin.follow("Add a constraint")
    admin.click("[name='a:rule'][value=prefer]")
    admin.fill({"a:service": "web"})
    admin.click(f"[name='a:node'][value={target}]")
    admin.press("Add and review")
    admin.see(".effects", target)
    admin.activate()
    assert work.find_node("web") == target


def test_repair_a_failed_stop_on_a_phone(site: Site, admin: User, work: Workloads) -> None:
    work.add(work.build_script_service("mail"))
    (fault := work.directory / "mail.bad-stop").write_text("umount: /srv/mail: target is busy\n")
    site.lab.node("vapp1").run(("standfast", "service", "restart", "mail"), timeout_s=WAIT_S)
    admin.page.show(WIDTHS["narrow"], 800, is_dark=True, is_touched=True)
    try:
        admin.open()
        admin.see(".problems", "target is busy")
        fault.unlink()
        admin.press("Retry")
        admin.confirm("Retry")
    finally:
        admin.page.show(WIDTHS["wide"], 900)
    eventually(lambda: "mail" in site.list_owners(), within_s=WAIT_S)
