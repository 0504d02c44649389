"""What the pages say of given clusters."""

import re
from html import unescape
from pathlib import Path
from urllib.parse import quote

import pytest
from lxml import html
from msgspec.structs import replace

from standfast.console.cluster_picture import NodePicture
from standfast.console.pages.tests.example_clusters import ALL, IN_TROUBLE, NASTY, NOW_MS, SILENT, WELL
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import Grants
from standfast.ids import NodeId
from standfast.wire.control.fencing import FenceRecord
from standfast.wire.management.ricci import Daemon, Right


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS)


def texts(page: html.HtmlElement, selector: str) -> list[str]:
    """What a reader sees of each element of this class, spaces made one."""
    found = page.xpath(f".//*[contains(concat(' ', @class, ' '), ' {selector} ')]")
    return [" ".join(one.text_content().split()) for one in found]


def look(visitor: Visitor, path: str) -> html.HtmlElement:
    status, text = visitor.get(path)
    assert status == 200, unescape(text)
    return html.fromstring(text)


def test_first_page_reports_what_is_wrong_in_all_clusters_worst_first(visitor: Visitor) -> None:
    page = look(visitor, "/")
    assert page.findtext(".//h1") == "3 critical problems"
    words = [text.split()[0] for text in texts(page, "head")]
    assert words == ["Down", "Down", "Down", "Planned", "Planned"]
    assert [text.split()[0] for text in texts(page, "tile")] == ["billing", "harbour", "votus"]


def test_viewer_is_offered_no_actions(tmp_path: Path) -> None:
    rights = {"votus": frozenset({Right.VIEW})}
    visitor = Visitor(tmp_path, ALL, NOW_MS, Grants(clusters=rights))
    assert "/do/" not in visitor.get("/clusters/votus")[1].replace("/do/check", "")
    assert "billing" not in visitor.get("/")[1]
    assert visitor.get("/clusters/billing")[0] == 403


@pytest.mark.parametrize("path", ["", "/services", f"/services/{quote(NASTY)}", "/nodes/vapp2"])
def test_names_of_users_stay_text(visitor: Visitor, path: str) -> None:
    status, text = visitor.get(f"/clusters/votus{path}")
    assert status == 200
    assert NASTY.removeprefix("service:") in html.fromstring(text).text_content()
    assert "<;$(x)" not in text


def test_no_page_has_scripts_or_styles_of_its_own(visitor: Visitor) -> None:
    for path in ("/", "/clusters/votus", "/clusters/votus/fencing", "/login"):
        page = look(visitor, path)
        assert not page.xpath("//style | //script[not(@src)] | //@style | //@*[starts-with(name(), 'on')]")
        assert not re.findall(r"(?:href|src)=.(?:https?:)?//", visitor.get(path)[1])


def test_diagram_shows_connectivity(visitor: Visitor) -> None:
    page = look(visitor, "/clusters/votus")
    islands = texts(page, "partition")[:2]
    assert ["vapp1" in one and "vapp2" in one for one in islands] == [True, False]
    assert "Unreachable" in islands[1]
    assert "vapp3" in islands[1]


def test_console_without_clusters_says_how_one_comes(tmp_path: Path) -> None:
    page = look(Visitor(tmp_path, (), NOW_MS), "/")
    assert page.findtext(".//h1") == "No clusters yet"
    assert "standfast node pair" in texts(page, "empty")[0]


def test_overview_of_a_healthy_cluster_has_only_figures_cards_and_two_menus(visitor: Visitor) -> None:
    page = look(visitor, f"/clusters/{WELL.id}")
    assert texts(page, "state")[0] == "Healthy"
    assert page.xpath("//div[@class='menus']//summary/text()") == ["Add", "Cluster"]
    assert (len(texts(page, "figure")), len(texts(page, "node-card"))) == (4, 2)
    assert page.xpath("//main//table") == texts(page, "label") == texts(page, "problem") == []


def test_recent_fencing_is_shown_to_a_later_visitor(tmp_path: Path) -> None:
    ended_s = NOW_MS // 1000 - 3600
    fenced = FenceRecord(
        victim="vapp2", nodeid=NodeId(2), how="agent", reason="its machine does not answer", view_id=4,
        heard_s=ended_s, since_s=ended_s, ended_s=ended_s, took_ms=200, by="vapp1",
    )  # fmt: skip
    history = (
        replace(fenced, victim="vapp1", ended_s=ended_s - 24 * 3600),
        fenced,
        replace(fenced, victim="vapp3", how="member"),
    )
    assert WELL.fencing
    cluster = replace(WELL, fencing=replace(WELL.fencing, history=history))
    visitor = Visitor(tmp_path, (cluster,), NOW_MS)
    assert texts(look(visitor, f"/clusters/{WELL.id}"), "figure")[3].endswith("vapp2 was fenced 60 min ago")
    assert "vapp2 was fenced 60 min ago" in texts(look(visitor, "/"), "foot")


def test_cluster_that_is_stopped_offers_to_start_its_nodes(tmp_path: Path) -> None:
    nodes = tuple(
        NodePicture(name=name, nodeid=0, state="down", daemon=Daemon.DOWN, heard_ms=NOW_MS) for name in "ab"
    )
    stopped = replace(SILENT, nodes=nodes, problems=(), seen_ms=0)
    page = look(Visitor(tmp_path, (stopped,), NOW_MS), "/clusters/harbour")
    assert texts(page, "state")[0] == "Not running"
    assert page.xpath("//a[contains(@href, '/do/startup')]/@href") == [
        "/clusters/harbour/do/startup?name=a",
        "/clusters/harbour/do/startup?name=b",
    ]


def test_silent_node_is_reported_by_its_age(visitor: Visitor) -> None:
    rows = look(visitor, "/clusters/votus/nodes").xpath("//tr[contains(@class, 'old')]")
    assert [row.get("data-key") for row in rows] == ["vapp3"]
    assert "95 s ago" in rows[0].text_content()


def test_cluster_of_which_nobody_tells_any_more_is_shown_as_it_was(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, ALL, NOW_MS + 600_000)
    page = look(visitor, "/clusters/billing")
    assert "This status was received 10 min ago." in page.find(".//main").text_content()
    assert page.xpath("//div[contains(@class, 'past')]//div[@class='map']")


@pytest.mark.parametrize(
    "path", ["/clusters/nix", "/clusters/votus/nodes/nix", "/clusters/votus/services/nix"]
)
def test_missing_object_is_reported(visitor: Visitor, path: str) -> None:
    status, text = visitor.get(path)
    assert status == 404
    assert "does not exist" in text


def test_service_is_not_reported_to_be_gone_while_nobody_tells_of_services(tmp_path: Path) -> None:
    assert IN_TROUBLE.status
    untold = replace(IN_TROUBLE, services=(), status=replace(IN_TROUBLE.status, services=None))
    status, text = Visitor(tmp_path, (untold,), NOW_MS).get("/clusters/votus/services/service:web")
    assert (status, "current state is unknown" in text, "no earlier state" in text) == (200, True, True)


def test_every_state_has_a_word_and_a_symbol(visitor: Visitor) -> None:
    page = look(visitor, "/clusters/votus/services")
    states = page.xpath("//td[@class='state-cell']/span")
    assert len(states) == len(IN_TROUBLE.services)
    assert all(state.text_content().strip() and state.xpath(".//svg") for state in states)


@pytest.mark.parametrize(
    ("came_from", "back"),
    [
        ("https://console/users?a=b", ["/users?a=b"]),
        ("https://elsewhere/users", []),
        ("https://console//elsewhere", []),
    ],
)
def test_refused_input_returns_to_its_form(visitor: Visitor, came_from: str, back: list[str]) -> None:
    visitor.came_from = came_from
    status, text = visitor.send("/users", name="eva", password="short")
    assert status == 400
    assert html.fromstring(text).xpath("//a[@data-back]/@href") == back
