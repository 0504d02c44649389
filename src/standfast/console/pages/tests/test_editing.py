"""cluster.conf edited in the browser as a text, and what becomes of the draft."""

from pathlib import Path

from lxml import html

from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor

HERE = "/clusters/votus/configuration"
FORMS = "/clusters/votus/compose"


def test_changes_are_collected_planned_and_thrown_away(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, ALL, NOW_MS)
    visitor.send(f"{FORMS}/part", kind="service", **{"a:name": "shop", "a:domain": "first"})
    text = html.fromstring(visitor.get(f"{HERE}/text")[1]).findtext(".//textarea")
    assert '<service name="shop" domain="first"/>' in text
    assert visitor.send(f"{HERE}/text", text=text.replace('"shop"', '"store"')) == (303, f"{HERE}/plan")
    assert "<li>service store is added" in visitor.get(f"{HERE}/plan")[1]
    assert visitor.send(f"{HERE}/discard") == (303, HERE)
    assert "store" not in visitor.get(f"{FORMS}/services")[1]


def test_text_that_cannot_be_read_stays_on_the_page(tmp_path: Path) -> None:
    visitor = Visitor(tmp_path, ALL, NOW_MS)
    status, page = visitor.send(f"{HERE}/text", text="<cluster><typed by='me'>")
    assert status == 200
    assert html.fromstring(page).findtext(".//textarea").strip() == "<cluster><typed by='me'>"
    assert "cluster.conf:1" in page
