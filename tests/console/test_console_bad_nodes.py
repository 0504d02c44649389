"""A node that lies, floods or falls silent is shown as what it is, and no other page waits for it."""

import itertools
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.console.browser import Browser, running_console, signed_in
from tests.console.stand_ins import StandIn, StandIns, report_of, stand_ins, status_of

pytestmark = [pytest.mark.lab, pytest.mark.long]

PAGE_S_MAX = 3.0


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("console") / "data"


@pytest.fixture(scope="module")
def admin(data: Path) -> Iterator[Browser]:
    with running_console(data) as lines:
        yield signed_in(data, lines)


@pytest.fixture(scope="module")
def nodes(admin: Browser, data: Path) -> Iterator[StandIns]:
    with stand_ins(data.parent, data / "client.pem") as found:
        yield found


@pytest.fixture
def pair(admin: Browser, nodes: StandIns) -> Iterator[list[StandIn]]:
    """Two nodes of a cluster, both paired."""
    found = nodes.add_cluster("votus", ("vapp1", "vapp2"))
    for node in found:
        assert admin.call("/api/clusters", address=f"127.0.0.1:{node.port}", code="K7QF29XM").json == {
            "id": "votus"
        }
    yield found
    admin.call("/api/clusters/votus/forget")


def problem(admin: Browser, words: str) -> str:
    """Wait until the cluster has a problem with these words, and return it."""
    found = []
    with admin.events("/api/events") as events:
        for _ in itertools.islice(events, 30):
            found = [str(one["text"]) for one in admin.get("/api/clusters/votus").json["problems"]]
            if said := next((text for text in found if words in text), ""):
                return said
    raise AssertionError(found)


def test_flood_ends_with_its_connection(admin: Browser, nodes: StandIns, pair: list[StandIn]) -> None:
    pair[1].flood = b"x" * 3_000_000
    nodes.tell(pair[1], pair[1].report)
    assert "invalid response" in problem(admin, "vapp2 is not reporting to the console")
    assert admin.get("/api/clusters/votus").json["spokesman"] == "vapp1"


def fastest_s(admin: Browser, path: str) -> float:
    """The best of three: a page that waits for a node does so each time, and a busy machine does not."""
    took = []
    for _ in range(3):
        begun = time.monotonic()
        assert admin.get(path).status == 200
        took.append(time.monotonic() - begun)
    return min(took)


def test_node_that_reports_without_end_delays_no_page(
    admin: Browser, nodes: StandIns, pair: list[StandIn]
) -> None:
    status = status_of("votus", ("vapp1", "vapp2"), "vapp2")
    assert status.services
    many = tuple(replace(status.services[0], name=f"service:{number}") for number in range(3000))
    pair[1].rushes = True
    nodes.tell(pair[1], report_of("vapp2", replace(status, view_id=99, services=many)))
    with admin.events("/api/events") as events:
        next(1 for _ in events if len(admin.get("/api/clusters/votus").json["services"]) == 3000)
    assert fastest_s(admin, "/api/clusters") < PAGE_S_MAX


def test_implausibly_large_report_is_rejected(admin: Browser, nodes: StandIns, pair: list[StandIn]) -> None:
    status = status_of("votus" * 100, ("vapp1", "vapp2"), "vapp2")
    nodes.tell(pair[1], report_of("vapp2", replace(status, view_id=99)))
    assert "implausible report with names of 500 characters" in problem(admin, "implausible report with")
    assert admin.get("/api/clusters/votus").json["name"] == "votus"


def test_silent_node_delays_no_page(admin: Browser, nodes: StandIns, pair: list[StandIn]) -> None:
    pair[1].hold = True
    problem(admin, "vapp2 is not reporting to the console")
    assert fastest_s(admin, "/api/clusters/votus") < PAGE_S_MAX
    shown = admin.get("/api/clusters/votus").json
    assert [(node["name"], node["daemon"]) for node in shown["nodes"]] == [
        ("vapp1", "running"),
        ("vapp2", None),
    ]


def test_node_without_quorum_does_not_speak_for_the_cluster(
    admin: Browser, nodes: StandIns, pair: list[StandIn]
) -> None:
    alone = status_of("votus", ("vapp1", "vapp2"), "vapp1", down=frozenset({"vapp2"}))
    nodes.tell(pair[0], report_of("vapp1", replace(alone, quorate=False, view_id=99)))
    with admin.events("/api/events") as events:
        for _ in events:
            if admin.get("/api/clusters/votus").json["spokesman"] == "vapp2":
                break
    assert admin.get("/api/clusters/votus").json["quorate"] is True


def test_node_with_another_certificate_is_not_listened_to(
    admin: Browser, nodes: StandIns, pair: list[StandIn]
) -> None:
    port = pair[1].port
    nodes.stop(pair[1])
    (nodes.folder / "vapp2.pem").unlink()
    nodes.add("vapp2", status_of("other", ("vapp2",), "vapp2"), port=port)
    assert "the certificate has changed" in problem(admin, "certificate has changed")
    assert admin.get("/api/clusters/votus").json["name"] == "votus"
