"""Boot servers on the console's pages, by what a real one says."""

import asyncio
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.boot.server.boot_overview import BootStatus, ProgramState
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import Grants
from standfast.console.work.boot_servers import BootServerPicture
from standfast.decoding import from_json
from standfast.wire.management.ricci import Right

RECORDED = (Path(__file__).parent / "recorded/boot-status.json").read_bytes()
STATUS = replace(
    from_json(RECORDED, BootStatus, bytes_max=len(RECORDED)),
    unknown=("00:0c:29:10:52:99",),
    programs=(ProgramState(unit="standfast-boot-dnsmasq", purpose="addresses", runs=False),),
)
SERVER = BootServerPicture(id="5eed", name="boot1", status=STATUS, heard_ms=NOW_MS)


def visitor_who_sees(folder: Path, server: BootServerPicture, grants: Grants) -> Visitor:
    visitor = Visitor(folder, ALL, NOW_MS, grants)
    visitor.console.boot_servers.publish_status(server)
    return visitor


def test_boot_server_is_shown_with_its_programs_its_machines_and_strangers(tmp_path: Path) -> None:
    visitor = visitor_who_sees(tmp_path, SERVER, Grants(add=True))
    assert "not serving" in visitor.get("/")[1]
    status, page = visitor.get("/boot-servers/5eed")
    assert status == 200
    for text in ("standfast boot apply", "00:0c:29:10:52:99", "vapp6", "not running"):
        assert text in page


def test_silent_boot_server_is_shown_as_it_was(tmp_path: Path) -> None:
    visitor = visitor_who_sees(tmp_path, replace(SERVER, fault="nothing answers"), Grants(add=True))
    page = visitor.get("/boot-servers/5eed")[1]
    assert "nothing answers. Showing the last known state." in page
    assert "vapp6" in page


def test_cluster_viewer_sees_no_boot_server(tmp_path: Path) -> None:
    grants = Grants(clusters={"votus": frozenset({Right.VIEW})})
    visitor = visitor_who_sees(tmp_path, SERVER, grants)
    assert "boot1" not in visitor.get("/")[1]
    assert visitor.get("/boot-servers/5eed")[0] == 403


def test_boot_server_that_is_forgotten_is_gone(tmp_path: Path) -> None:
    visitor = visitor_who_sees(tmp_path, SERVER, Grants(add=True))
    assert "boot1" in visitor.get("/boot-servers/5eed/forget")[1]
    assert asyncio.run(visitor.console.boot_servers.remove("5eed")) == ()
    assert visitor.get("/boot-servers/5eed")[0] == 404


@pytest.mark.parametrize("field", ["host", "sender", "recipients"])
def test_mail_settings_that_are_wrong_stay_as_they_were_typed(tmp_path: Path, field: str) -> None:
    typed = {"host": "mail.example.com", "sender": "a@example.com", "recipients": "b@example.com"}
    page = Visitor(tmp_path, ALL, NOW_MS).send(
        "/alerts/mail", protection="tls", **{**typed, field: "so <so"}
    )[1]
    assert "so &lt;so" in page or ("&lt;so" in page and field == "recipients")
    assert all(value in page for name, value in typed.items() if name != field)
