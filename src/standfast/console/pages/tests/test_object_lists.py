"""Health checks, node attributes and other small objects are edited where they are listed, without the XML tree."""

import pytest
from lxml import html

from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import Grants
from standfast.wire.management.ricci import Right

ONE = "/clusters/votus"
NODES, NODE, SETTINGS = f"{ONE}/nodes", f"{ONE}/nodes/vapp1", f"{ONE}/compose/settings"
UPLINK = {"attribute": "uplink", "ping": "127.0.0.9"}


@pytest.fixture
def visitor(tmp_path):
    visitor = Visitor(tmp_path, ALL, NOW_MS)
    visitor.send(f"{ONE}/compose/part", kind="totem", section="settings", **{"a:token": "5000"})
    return visitor


def read_page(visitor, url):
    """Return the main part of a page, without the tree of elements."""
    main = html.fromstring(visitor.get(url)[1]).find(".//main")
    for tree in main.xpath(".//*[@data-key='elements']"):
        tree.drop_tree()
    return main


def press(visitor, url, label, **values):
    """Press a button, or follow a link and submit its form."""
    (control,) = read_page(visitor, url).xpath("(.//a | .//button)[normalize-space() = $label]", label=label)
    form = (
        read_page(visitor, control.get("href")).find(".//form") if control.tag == "a" else control.getparent()
    )
    assert {f"a:{name}" for name in values} <= set(form.fields)
    return visitor.send(
        form.action, **dict(form.form_values()) | {f"a:{name}": values[name] for name in values}
    )


@pytest.mark.parametrize(
    ("url", "label", "values", "name", "step"),
    [
        (NODES, "Add a health check", UPLINK, "uplink", "health check uplink"),
        (NODE, "Add an attribute", {"name": "site", "value": "<b>"}, "site", "attribute site of vapp1"),
        (NODE, "Set capacity", {"memory": "32G"}, "capacity", "capacity of vapp1"),
        (SETTINGS, "Add an event script", {"name": "page", "file": "/p.py"}, "page", "event script page"),
        (
            SETTINGS,
            "Add an iSCSI disk",
            {"name": "data", "portal": "127.0.0.9", "target": "iqn.2005-03.com.example:data"},
            "data",
            "iSCSI disk data",
        ),
    ],
)
def test_object_is_added_edited_and_removed_on_one_page(visitor, *, url, label, values, name, step):
    assert press(visitor, url, label, **values) == (303, url)
    assert all(value in read_page(visitor, url).text_content() for value in values.values())
    assert press(visitor, url, f"Edit {name}") == (303, url)
    assert press(visitor, url, f"Remove {name}") == (303, url)
    steps = visitor.console.drafts.get("votus", "jo").steps
    assert (steps[1], steps[-1]) == (f"{step} added", f"{step} removed")


def test_health_check_needs_one_test(visitor):
    for values in ({"attribute": "uplink"}, {**UPLINK, "link": "eth0"}):
        assert "nothing was saved" in press(visitor, NODE, "Add a health check", **values)[1]


def test_health_check_in_use_is_neither_removed_nor_renamed(visitor):
    press(visitor, NODE, "Add a health check", **UPLINK)
    rule = {"a:service": "web", "a:rule": "require-attribute", "a:attribute": "uplink", "a:min": "1"}
    assert visitor.send(f"{ONE}/compose/new", form="constraint", **rule)[0] == 303
    assert "is still used by web" in press(visitor, NODE, "Remove uplink")[1]
    assert "is still used by web" in press(visitor, NODE, "Edit uplink", attribute="other")[1]
    assert press(visitor, NODE, "Edit uplink", interval="5")[0] == 303


def test_settings_do_not_show_the_names_of_elements(visitor):
    text = " ".join(read_page(visitor, SETTINGS).itertext())
    assert "Token timeout (ms) 5000" in text
    assert [name for name in ("cman", "totem", "quorumd", "(rm)", "clusternode", "_") if name in text] == []


def test_viewer_is_offered_no_edit(tmp_path):
    viewer = Visitor(tmp_path, ALL, NOW_MS, Grants(clusters={"votus": frozenset({Right.VIEW})}))
    for url in (ONE, NODES, NODE):
        status, text = viewer.get(url)
        assert (status, "/compose/" in text, "/downloads" in text) == (200, False, False)
