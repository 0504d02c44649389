"""Every page shows a problem once, with one button, in each of the states that operators meet."""

import pytest
from msgspec.structs import replace

from standfast.alerting.node_problems import build_device_problem
from standfast.alerting.problem_builder import build_warning
from standfast.alerting.service_problems import build_unstable_service_problem
from standfast.alerting.status_problems import complete_status
from standfast.alerting.tests.assessment import assess_status
from standfast.console.cluster_view import build_cluster_status_view
from standfast.console.pages.fencing.fence_table import fence_rows
from standfast.console.pages.tests.example_clusters import (
    NOW_MS,
    NOW_S,
    cluster,
    election,
    fencing,
    node,
    service,
)
from standfast.console.pages.tests.test_cluster_pages import look, texts
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.status_source import NodeObservation
from standfast.node.daemon.storage.storage_watch import list_storage_warnings
from standfast.wire.bans import Ban, build_ban_write
from standfast.wire.control.fencing import Proof
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.health import (
    Cause,
    CauseKind,
    FencingPhase,
    FencingProgress,
    HealthWarning,
    WarningFields,
)
from standfast.wire.management.ricci import Daemon, NodeReport
from standfast.wire.storage import NodeStorage, StorageItem

ONE = "/clusters/shop"
NODES = tuple(node(f"vapp{number}", number) for number in (1, 2, 3))
MAIL, DB, APP = (service(f"service:{name}", "started", "vapp3") for name in ("mail", "db", "app"))
HEALTHY = replace(cluster("shop", NODES, (MAIL, DB, APP)).status, protocol=7, problems=None)
CHECKS = fencing(*((one.name, one.nodeid, "power", Proof.PROVEN) for one in NODES))
BUSY = 'stop on script "mail" returned 1 (generic error): umount: /srv/mail: target is busy'
CAUSE = Cause(
    kind=CauseKind.FAILURE.value,
    text="umount: /srv/mail: target is busy",
    node="vapp3",
    action="stop",
    resource_type="script",
    resource="mail",
)
PAGES = ("", "/services", "/services/service:mail", "/nodes", "/nodes/vapp3", "/fencing", "/constraints")


def go_offline(one, **more):
    return replace(one, online=False, manager=False, **more)


LOST = go_offline(
    NODES[2],
    victim=True,
    note="vapp3 could not be fenced in 9 attempts: login failed",
    fencing=FencingProgress(phase=FencingPhase.FAILED, cause="login failed", failures=9, device="power"),
)
STATES = {
    "lost node": complete_status(
        replace(HEALTHY, nodes=(*NODES[:2], LOST), election=election(2, 2)), (), None
    ),
    "failed stop": assess_status(
        replace(
            HEALTHY,
            services=(
                replace(MAIL, state="failed", owner=None, because=BUSY, cause=CAUSE, fail_count=1),
                DB,
                APP,
            ),
        )
    ),
    "no quorum": replace(
        HEALTHY,
        quorate=False,
        services=None,
        unknown_services=(MAIL.name, DB.name, APP.name),
        nodes=(NODES[0], *map(go_offline, NODES[1:])),
        election=election(1, 2),
    ),
    "maintenance": replace(HEALTHY, maintenance=Maintenance()),
    "crash loop": complete_status(
        replace(HEALTHY, services=(replace(MAIL, fail_count=3), DB, APP)),
        (
            build_unstable_service_problem(
                MAIL.name,
                3,
                Cause(kind=CauseKind.OTHER.value, text=""),
                "service:mail: it has failed 3 times in 2 min",
            ),
        ),
        None,
    ),
}


def visit(tmp_path, status):
    status = assess_status(status)
    """Return a visitor of a console to which the online nodes report this status, and the others nothing."""
    heard = [
        NodeObservation(
            name=one.name,
            heard_ms=NOW_MS,
            report=NodeReport(
                nodename=one.name,
                cluster="shop",
                config_version=1,
                daemon=Daemon.RUNNING,
                status=status,
                time_ms=NOW_MS,
            ),
        )
        if one.online
        else NodeObservation(name=one.name, fault="no route to host")
        for one in status.nodes
    ]
    return Visitor(tmp_path, (build_cluster_status_view("shop", "shop", heard, CHECKS, NOW_MS),), NOW_MS)


def read_page(visitor, path):
    """Return what is visible of a page, with the sections that it loads by itself."""
    page = look(visitor, path)
    parts = [page.find(".//main")]
    parts += (look(visitor, url).find_class("loaded")[0] for url in page.xpath("//@data-load"))
    for part in parts:
        for folded in part.xpath(".//details[not(@open)]/*[not(self::summary)] | .//svg//title"):
            folded.drop_tree()
    return " ".join(part.text_content() for part in parts)


@pytest.mark.parametrize(
    ("state", "cause", "pages"),
    [
        ("lost node", "login failed", PAGES[:6]),
        ("failed stop", "target is busy", ("", "/services", "/services/service:mail", "/nodes/vapp3")),
        ("no quorum", "vapp2, vapp3 are unreachable", PAGES),
        ("maintenance", "not monitored or recovered", PAGES),
    ],
)
def test_cause_appears_once_on_the_pages_that_it_concerns_and_on_no_other(tmp_path, state, cause, pages):
    visitor = visit(tmp_path, STATES[state])
    assert {page: read_page(visitor, ONE + page).count(cause) for page in PAGES} == {
        page: int(page in pages) for page in PAGES
    }
    assert read_page(visitor, "/").count(cause) == 1


@pytest.mark.parametrize(
    ("state", "page", "headline", "link", "button", "action"),
    [
        ("lost node", "", "vapp3: lost, fencing failed 9 times", "fencing", "Confirm power-off", "acknowledge?name=vapp3"),
        ("lost node", "/fencing", "vapp3: lost, fencing failed 9 times", "fencing", "Confirm power-off",
         "acknowledge?name=vapp3"),
        ("failed stop", "/services/service:mail", "mail: stop failed on vapp3", "services/service%3Amail", "Retry",
         "cleanup?name=service%3Amail"),
        ("crash loop", "", "mail: failed 3 times", "services/service%3Amail", "Reset failure count",
         "cleanup?name=service%3Amail"),
        ("maintenance", "/nodes", "Maintenance mode", "services", "Leave maintenance mode", "maintenance-off"),
    ],
)  # fmt: skip
def test_problem_is_one_card_with_one_button_and_no_command(
    tmp_path, *, state, page, headline, link, button, action
):
    shown = look(visit(tmp_path, STATES[state]), ONE + page)
    (card,) = shown.find_class("problem")
    assert [(one.text, one.get("href")) for one in card.find_class("headline")[0]] == [
        (headline, f"{ONE}/{link}")
    ]
    assert [(one.text, one.get("href")) for one in card.find_class("button")] == [
        (button, f"{ONE}/do/{action}")
    ]
    assert (texts(card, "command"), texts(shown, "button").count(button)) == ([], 1)


def test_node_that_the_console_cannot_reach_is_started_by_a_command(tmp_path):
    (card,) = look(visit(tmp_path, STATES["no quorum"]), ONE).find_class("problem")
    assert (card.xpath(".//dt/text()")[-1], card.findtext(".//code")) == ("On vapp2", "standfast node start")


def test_device_that_failed_to_fence_is_not_shown_as_responding(tmp_path):
    page = look(visit(tmp_path, STATES["lost node"]), f"{ONE}/fencing")
    assert texts(page, "state-cell") == ["proven", "proven", "failed to fence"]


def test_service_that_failed_to_stop_is_drawn_on_the_node_where_it_may_still_run(tmp_path):
    page = look(visit(tmp_path, STATES["failed stop"]), ONE)
    assert texts(page, "placed") == ["mail failed app running db running"]


def test_services_stay_listed_without_quorum(tmp_path):
    visitor = visit(tmp_path, STATES["no quorum"])
    assert texts(look(visitor, f"{ONE}/services"), "state-cell") == ["unknown"] * 3
    assert texts(look(visitor, "/"), "sums") == ["3 unknown"]


def test_action_is_refused_with_the_missing_quorum_as_its_reason(tmp_path):
    status, text = visit(tmp_path, STATES["no quorum"]).get(f"{ONE}/do/restart?name=service:db")
    assert (status, "while the cluster has no quorum" in text) == (409, True)


def test_maintenance_is_shown_as_planned(tmp_path):
    page = look(visit(tmp_path, STATES["maintenance"]), ONE)
    assert (texts(page, "state")[0], texts(page, "head")) == ("Maintenance", ["Planned"])


def test_bans_are_listed_with_the_service_and_on_the_nodes_page(tmp_path):
    bans = (Ban("service:db", "vapp1", NOW_S + 7200), Ban("service:db", "vapp2"))
    visitor = visit(tmp_path, replace(HEALTHY, attributes=tuple(map(build_ban_write, bans))))
    page = look(visitor, f"{ONE}/services")
    assert [text.partition(" until")[0] for text in texts(page, "ban")] == [
        "Banned from vapp1",
        "Banned from vapp2",
    ]
    assert page.xpath("//p[@class='because ban']/time/@data-clock") == [str((NOW_S + 7200) * 1000)]
    assert look(visitor, f"{ONE}/nodes/vapp2").xpath("string(//*[@id='bans']//li)") == "db until removed"


def test_failing_device_has_one_cause_one_button_and_no_time_of_an_earlier_check(tmp_path):
    check = build_device_problem("vapp1", "power", "check failed", "login failed", "")
    status = complete_status(replace(HEALTHY, nodes=(*NODES[:2], LOST)), (check,), None)
    visitor = visit(tmp_path, status)
    text = read_page(visitor, f"{ONE}/fencing")
    assert (text.count("login failed"), text.count("Check all fence devices")) == (1, 1)
    rows = [(row.badge.word, bool(row.at_s)) for row in fence_rows(CHECKS, status)]
    assert rows == [("failed", True), ("proven", True), ("failed to fence", False)]


def test_storage_page_has_each_cause_once_and_the_problems_that_no_row_shows(tmp_path):
    blocked = StorageItem(kind="gfs2", name="/srv/a", condition="blocked", waits_for=("vapp3",))
    items = blocked, replace(blocked, name="/srv/b")
    warnings = tuple(
        HealthWarning(node="vapp1", check=check, text=fields.text, fields=fields)
        for check, fields in list_storage_warnings(items)
    )
    status = replace(
        HEALTHY, nodes=(*NODES[:2], LOST), storage=(NodeStorage(node="vapp1", items=items),), health=warnings
    )
    mismatch = build_warning(
        "", WarningFields("nodes see different disks", "attach one"), topic="disks", page="storage"
    )
    text = read_page(visit(tmp_path, complete_status(status, (mismatch,), None)), f"{ONE}/storage")
    wanted = "waits for the fencing of vapp3", "login failed", "Confirm power-off", "different disks"
    assert [text.count(words) for words in wanted] == [1, 1, 1, 1]


def test_failure_count_of_a_frozen_service_cannot_be_reset(tmp_path):
    frozen = replace(HEALTHY, services=(replace(MAIL, fail_count=3, frozen=True),))
    status = complete_status(frozen, STATES["crash loop"].problems, None)
    text = read_page(visit(tmp_path, status), f"{ONE}/services/service:mail")
    assert [words in text for words in ("Unfreeze", "Reset failure count", "cleanup")] == [True, False, False]
