"""Every page works when a reverse proxy serves the console under a path prefix."""

import json
import re
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from lxml import html
from msgspec.structs import replace
from starlette.routing import compile_path

from standfast.console import pages
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS, WELL, service
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.serving import ROUTES

PAGES = [
    route.path for route in ROUTES if route.method == "GET" and not route.path.startswith(("/api/", "/live/"))
]
EXAMPLES = {"cluster": "votus", "node": "vapp1", "service": "service:reports", "user": "jo", "version": "2"}
ROOTS = "|".join({route.path.split("/")[1] for route in ROUTES} - {""} | {"static"})
UNPREFIXED = re.compile(rf"/(?:$|(?:{ROOTS})(?:$|[/?#]))")


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS, url="https://example.com/ha")


def classify(url: str) -> tuple[object, ...]:
    """Return the route and query parameter names of a URL; the crawler visits one URL of each kind."""
    parts = urlsplit(url.removeprefix("/ha"))
    route = next((path for path in PAGES if compile_path(path)[0].match(parts.path)), None)
    return route, *sorted(parse_qs(parts.query))


def test_every_url_on_every_page_has_the_prefix(visitor: Visitor) -> None:
    waiting = [
        "/ha" + re.sub(r"{(\w+)}", lambda name: EXAMPLES.get(name[1], "unknown"), path) for path in PAGES
    ]
    visited, rendered = set(), 0
    for url in waiting:
        status, text = visitor.get(url)
        rendered += status == 200
        if status == 303:
            assert text.startswith("/ha/"), url
            continue
        if not text.startswith("<!doctype html>"):  # a download
            continue
        for element in html.fromstring(text).iter("*"):
            for name, value in element.items():
                # A form field holds a path for the server, which adds the prefix when it redirects.
                assert name == "value" or not UNPREFIXED.match(value), f'{url}: {name}="{value}"'
                assert not value.startswith("/ha/ha/"), f'{url}: {name}="{value}"'
                if name == "href" and value.startswith("/ha/") and (kind := classify(value)) not in visited:
                    visited.add(kind)
                    if kind[0]:
                        waiting.append(value.partition("#")[0])
    assert rendered > len(PAGES)


def test_scripts_and_styles_build_no_url_without_the_prefix() -> None:
    literal = re.compile(rf"""(?<!consoleUrl\()["'`]/(?:{ROOTS})\b|url\(["']?/|(?:assign|fetch)\(["'`]/""")
    files = [path for path in (Path(pages.__file__).parent / "static").iterdir() if path.is_file()]
    assert [path.name for path in files if literal.search(path.read_text())] == []


def test_redirects_have_the_prefix(visitor: Visitor) -> None:
    assert visitor.get("/ha/tasks/?a=b") == (307, "/ha/tasks?a=b")
    assert visitor.send("/ha/logout") == (303, "/ha/login")
    assert visitor.get("/ha/audit?before=3") == (303, "/ha/login?next=/audit%3Fbefore%3D3")


def test_error_page_leads_back_to_the_referring_page(visitor: Visitor) -> None:
    visitor.came_from = "https://example.com/ha/users?a=b"
    assert 'href="/ha/users?a=b">Back' in visitor.get("/ha/users/nobody")[1]


def test_api_names_the_prefix_and_also_answers_without_it(visitor: Visitor) -> None:
    for path in ("/ha/api/openapi.json", "/api/openapi.json"):
        assert json.loads(visitor.get(path)[1])["servers"] == [{"url": "/ha"}]


@pytest.mark.parametrize("name", ["ops/anna", "a%2Fb", "a?b#c", 'x href="/users"'])
def test_user_with_url_syntax_in_the_name_can_be_opened_and_removed(visitor: Visitor, name: str) -> None:
    status, url = visitor.send("/ha/users", name=name, password="long enough password")
    assert status == 303
    assert name in html.fromstring(visitor.get(url)[1]).find(".//h1").text_content()
    assert visitor.send(f"{url}/remove") == (303, "/ha/users")
    assert [user.name for user in visitor.console.users.all()] == ["jo"]


def test_service_with_a_slash_in_the_name_has_a_page(tmp_path: Path) -> None:
    rows = (service("service:shop/web", "started", "vapp1"),)
    cluster = replace(WELL, services=rows, status=replace(WELL.status, services=rows))
    status, page = Visitor(tmp_path, (cluster,), NOW_MS).get(
        f"/clusters/{WELL.id}/services/service%3Ashop%2Fweb"
    )
    assert (status, "shop/web" in page) == (200, True)
