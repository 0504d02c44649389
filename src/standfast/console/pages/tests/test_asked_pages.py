"""Pages for which nodes are asked: what they make of real answers, and of none."""

from pathlib import Path

import pytest
from lxml import html

from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import Grants
from standfast.wire.management.ricci import Right

ONE = "/clusters/votus"


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS)


def shown(answer: tuple[int, str]) -> str:
    """What a reader sees of a page, spaces made one."""
    status, text = answer
    assert status == 200, text
    return " ".join(html.fromstring(text).find(".//main").text_content().split())


@pytest.mark.parametrize(
    ("path", "texts"),
    [
        (
            "/services/service:web/why",
            ("vapp1 is preferred", "it runs on vapp1", "Why not on other nodes", "vapp3"),
        ),
        ("/nodes/vapp2/forecast", ("If vapp2 fails now", "2 services are interrupted")),
        ("/nodes/vapp2/doctor", ("cluster.conf version 3 is valid", "apt-get install chrony")),
        (
            "/story",
            (
                "web was down for 0.3 s",
                "vapp1 was fenced within 0.1 s",
                "a b'\"&<;$(x)",
                "clusvcadm -d mail",
            ),
        ),
        ("/configuration", ("service web is added", "Roll back")),
        ("/configuration/2", ('<service name="web" domain="first">',)),
        ("/configuration/2/difference", ("-", "/bin/sleep 99998", "+", "/bin/sleep 99988")),
    ],
)
def test_page_reports_what_the_node_has_said(visitor: Visitor, path: str, texts: tuple[str, ...]) -> None:
    page = shown(visitor.get(ONE + path))
    assert [text for text in texts if text not in page] == []


@pytest.mark.parametrize(
    "path",
    ["/services/service:web/why", "/nodes/vapp2/forecast", "/nodes/vapp2/doctor", "/story", "/configuration"],
)
def test_page_of_a_silent_node_reports_it_and_stays(visitor: Visitor, path: str) -> None:
    visitor.commands.silent = True
    assert "timed out; check that the node is up" in shown(visitor.get(ONE + path))


@pytest.mark.parametrize(
    ("action", "texts"),
    [
        (
            "drain?name=vapp2",
            ("2 services are interrupted", "vapp2 → vapp3", "standfast node standby vapp2", "Cancel"),
        ),
        ("restart?name=service:web", ("1 service is interrupted", "standfast service restart service:web")),
        ("fence?name=vapp2", ("vapp2 loses power immediately", "standfast fence node vapp2", "on vapp1")),
        ("rollback?name=2", ("restarts", "standfast config rollback --yes 2")),
        ("acknowledge?name=vapp3", ("I have physically verified that vapp3 is powered off",)),
        ("clear?name=service:reports", ("resources may still be running on", "clusvcadm -d service:reports")),
        ("shutdown?name=vapp1", ("Quorum will be lost (votes left: 1, required: 2)",)),
    ],
)
def test_dialog_names_consequences_and_the_same_command(
    visitor: Visitor, action: str, texts: tuple[str, ...]
) -> None:
    page = shown(visitor.get(f"{ONE}/do/{action}"))
    assert [text for text in texts if text not in page] == []


@pytest.mark.parametrize(
    "path",
    [
        "/do/start?name=service:web",
        "/do/nonsense",
        "/do/drain?name=vapp3",
        "/do/move?name=service:web&target=x",
    ],
)
def test_action_that_cannot_be_done_now_is_refused(visitor: Visitor, path: str) -> None:
    assert visitor.get(ONE + path)[0] == 409


def test_service_is_shown_with_what_it_is_made_of(visitor: Visitor) -> None:
    page = shown(visitor.get(f"{ONE}/services/service:web/resources"))
    assert "process w running command /bin/sleep 99999" in page


def test_machines_without_disks_are_shown_by_their_boot_server(visitor: Visitor) -> None:
    page = shown(visitor.get(f"{ONE}/nodes/vapp1/boots"))
    assert "vapp5runningis in the cluster14 min ago 3 (next: 4)" in page, "cells have no spaces between them"
    assert "vapp7not booted none (next: 4)" in page
    assert "Never booted from this server: vapp7." in page


def test_whole_cluster_is_stopped_by_its_nodes_and_only_when_it_is_meant(visitor: Visitor) -> None:
    page = shown(visitor.get(f"{ONE}/stop-all"))
    assert "These nodes will leave the cluster: vapp1, vapp2." in page
    assert "The services stop in dependency order" in page
    assert visitor.send(f"{ONE}/stop-all")[0] == 400
    assert visitor.get(f"{ONE}/start-all")[0] == 409


def test_declaration_needs_an_acknowledgement(visitor: Visitor) -> None:
    status, text = visitor.send(f"{ONE}/do/acknowledge", name="vapp3")
    assert status == 400
    assert "confirmation required" in text
    assert visitor.console.audit.list_entries()[0].outcome == "oath-missing"


def test_user_gets_the_rights_that_are_ticked(visitor: Visitor) -> None:
    assert visitor.send("/users", name="kim <b>", system="on") == (303, "/users/kim%20%3Cb%3E")
    ticks = {"service_cmd votus": "on", "add": "on", "service_cmd nowhere": "on"}
    assert visitor.send("/users/kim%20%3Cb%3E/grants", **ticks) == (303, "/users")
    rights = {"votus": frozenset({Right.VIEW, Right.SERVICE_CMD})}
    assert visitor.console.users.get("kim <b>").grants == Grants(add=True, clusters=rights)
    assert "kim <b> add clustersvotus: view, services" in shown(visitor.get("/users"))


def test_token_is_shown_once(visitor: Visitor) -> None:
    status, text = visitor.send("/account/tokens", name="backup", days="30", unlimited="on")
    assert (status, "standfast_" in text) == (200, True)
    assert "standfast_" not in visitor.get("/account")[1]


@pytest.mark.computing
def test_every_link_leads_somewhere(visitor: Visitor) -> None:
    seen: set[str] = set()
    found = {"/"}
    wrong = []
    while new := sorted(found - seen):
        for path in new:
            seen.add(path)
            status, text = visitor.get(path)
            found |= {text} if status == 303 else set()
            wrong += [] if status in (200, 303) else [(path, status)]
            links = html.fromstring(text).xpath("//a/@href") if text.startswith("<!doctype") else ()
            found |= {
                link
                for link in links
                if link.startswith("/") and "/edit" not in link and "/do/" not in path and "/api/" not in link
            }
    assert wrong == []
    assert len(seen) > 60
