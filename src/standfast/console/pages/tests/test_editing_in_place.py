"""Editing on the Services, Constraints and Fencing pages, through the real application."""

import csv
from pathlib import Path
from urllib.parse import urlencode

import pytest
from lxml import etree, html
from msgspec.structs import replace

from standfast.conf.load import load
from standfast.console.config.drafts import Draft
from standfast.console.pages.service_export import render_csv
from standfast.console.pages.tests.example_clusters import ALL, IN_TROUBLE, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import ROLES, Grants
from standfast.wire.bans import Ban, build_ban_write

ONE = "/clusters/votus"
CONF = """<cluster name="c" config_version="2">
<clusternodes><clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/><clusternode name="c" nodeid="3"/>
</clusternodes><rm>
<failoverdomains><failoverdomain name="web-nodes" ordered="1">
<failoverdomainnode name="a" priority="1"/><failoverdomainnode name="b" priority="2"/></failoverdomain></failoverdomains>
<resources><ip address="10.1.4.9" monitor_link="0"/></resources>
<service name="db"><process name="db" command="/bin/db"><action name="status" interval="7"/></process></service>
<service name="web" domain="web-nodes" depend="service:db" depend_mode="soft">
<ip ref="10.1.4.9"><process name="web" command="/bin/web"/></ip><prefer attribute="ram" rank="highest"/></service>
<clone copies="2"><service name="proxy"><separate service="db" required="no"/>
<require attribute="site" equals="&lt;b&gt;"/><process name="p" command="/bin/proxy"/></service></clone></rm></cluster>"""
TEXTS = [
    "web prefers a, b",
    "web starts after db (soft)",
    "web prefers ram to be highest",
    "proxy preferably runs apart from db",
    "proxy requires site = <b>",
]


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    found = Visitor(tmp_path, ALL, NOW_MS)
    found.console.drafts.put("votus", "jo", Draft(version=2, text=CONF, base=CONF, steps=("text edited",)))
    return found


def get_page(visitor: Visitor, path: str) -> html.HtmlElement:
    status, text = visitor.get(path)
    assert status == 200, text
    return html.fromstring(text)


def submit(visitor: Visitor, page: html.HtmlElement, **changes: str) -> tuple[int, str]:
    """Submit the only form below `page` that edits the draft, with some fields changed."""
    (form,) = page.xpath(".//form[contains(@action, '/compose/') and not(contains(@action, '/undo'))]")
    fields = dict(form.form_values()) | {f"a:{name}": value for name, value in changes.items()}
    return visitor.send(form.action, **fields)


def read_draft(visitor: Visitor) -> etree._Element:
    text = visitor.console.drafts.get("votus", "jo").text.encode()
    assert load("cluster.conf", text).cluster
    return etree.fromstring(text)


def map_constraints(visitor: Visitor, query: str = "") -> dict[str, html.HtmlElement]:
    rows = get_page(visitor, f"{ONE}/constraints{query}").xpath("//*[@id='constraints']//li")
    return {row[0].text_content().removesuffix(" draft"): row for row in rows}


def open_constraint(visitor: Visitor, text: str) -> html.HtmlElement:
    return get_page(visitor, map_constraints(visitor)[text].find(".//a").get("href"))


def test_constraints_of_every_kind_are_listed_and_searched(visitor: Visitor) -> None:
    assert [*map_constraints(visitor)] == TEXTS
    assert [*map_constraints(visitor, "?q=DB")] == [TEXTS[1], TEXTS[3]]
    (domain,) = get_page(visitor, f"{ONE}/constraints").xpath("//*[@id='domains']//li/div[1]")
    assert domain.text_content().split() == [
        "web-nodes",
        "a",
        "(1),",
        "b",
        "(2)",
        "ordered",
        "Used",
        "by",
        "web",
    ]


@pytest.mark.parametrize("text", TEXTS)
def test_remove_deletes_only_its_constraint(visitor: Visitor, text: str) -> None:
    assert submit(visitor, map_constraints(visitor)[text]) == (303, f"{ONE}/constraints")
    assert [*map_constraints(visitor)] == [other for other in TEXTS if other != text]


@pytest.mark.parametrize("text", TEXTS)
def test_unchanged_form_keeps_the_constraint(visitor: Visitor, text: str) -> None:
    assert submit(visitor, open_constraint(visitor, text))[0] == 303
    assert [*map_constraints(visitor)] == TEXTS


@pytest.mark.parametrize(
    ("number", "changes", "expected"),
    [
        (0, {"node": "c"}, "web prefers c, b"),
        (1, {"mode": ""}, "web starts after db"),
        (2, {"rank": "", "min": "4"}, "web prefers ram >= 4"),
        (3, {"other": "web", "required": "1"}, "proxy runs apart from web"),
        (3, {"rule": "after", "required": ""}, "proxy starts after db"),
        (4, {"service": "db"}, "db requires site = <b>"),
    ],
)
def test_edit_replaces_the_constraint(visitor: Visitor, number: int, changes: dict, expected: str) -> None:
    assert submit(visitor, open_constraint(visitor, TEXTS[number]), **changes)[0] == 303
    assert {*map_constraints(visitor)} == {*TEXTS, expected} - {TEXTS[number]}


def test_constraint_that_is_gone_is_reported(visitor: Visitor) -> None:
    row = map_constraints(visitor)[TEXTS[3]]
    submit(visitor, row)
    assert submit(visitor, row)[0] == visitor.get(row.find(".//a").get("href"))[0] == 409


def test_each_ban_has_its_expiry_and_its_own_removal(tmp_path: Path) -> None:
    bans = (
        Ban("service:web", "vapp1", 1_900_000_000),
        Ban("service:web", "vapp2"),
        Ban("primary:db", "vapp1"),
    )
    status = replace(IN_TROUBLE.status, attributes=tuple(map(build_ban_write, bans)))
    visitor = Visitor(tmp_path, (replace(IN_TROUBLE, status=status),), NOW_MS)
    rows = get_page(visitor, f"{ONE}/constraints").xpath("//*[@id='bans']//li")
    assert [row.xpath(".//time/@datetime") for row in rows] == [[], ["2030-03-17T17:46:40Z"], []]
    assert "primary of db is banned from vapp1" in rows[0].text_content()
    assert "clear service:web vapp2" in get_page(visitor, rows[2].find(".//a").get("href")).text_content()


@pytest.mark.parametrize("page", ["constraints", "fencing", "services"])
def test_viewer_sees_the_active_configuration_without_controls(visitor: Visitor, page: str) -> None:
    account = visitor.console.accounts.get("jo")
    visitor.console.accounts.put(
        "jo", replace(account, grants=Grants(clusters={"votus": ROLES["viewer"].rights}))
    )
    found = get_page(visitor, f"{ONE}/{page}")
    assert found.xpath("//a[contains(@href, '/compose/')] | //form[contains(@action, '/compose/')]") == []
    assert "proxy" not in found.text_content()


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("services", "services"),
        ("fencing", "fencing"),
        ("domains", "constraints"),
        ("other", "compose/settings"),
        ("part?kind=after&in=rm:/service:db", "compose/new?form=constraint&service=db"),
    ],
)
def test_released_editor_pages_redirect(visitor: Visitor, old: str, new: str) -> None:
    assert visitor.get(f"{ONE}/compose/{old}") == (303, f"{ONE}/{new}")


def test_service_is_removed_with_its_private_domain_unless_it_is_used(visitor: Visitor) -> None:
    refusal = get_page(visitor, f"{ONE}/compose/remove?service=db").find_class("wrong")[0].text_content()
    assert "service web; service proxy" in refusal
    assert submit(visitor, get_page(visitor, f"{ONE}/compose/remove?service=web")) == (303, f"{ONE}/services")
    assert read_draft(visitor).xpath("//service[@name='web'] | //failoverdomain") == []
    assert visitor.get(f"{ONE}/compose/remove?service=web")[0] == 404


def test_duplicate_gets_its_own_address_and_domain(visitor: Visitor) -> None:
    form = get_page(visitor, f"{ONE}/compose/new?form=duplicate&service=web")
    assert "is required" in submit(visitor, form, name="web2")[1]
    assert "already exists" in submit(visitor, form, name="db", **{"0/address": "10.1.4.10"})[1]
    assert submit(visitor, form, name="web2", **{"0/address": "10.1.4.9"})[0] == 200
    assert submit(visitor, form, name="web2", **{"0/address": "10.1.4.10"})[0] == 303
    draft = read_draft(visitor)
    assert draft.xpath(
        "rm/service[@name='web2'][@domain='web2-nodes'][@depend='service:db'][prefer/@rank='highest']"
        "/ip[@address='10.1.4.10'][@monitor_link='0']/process[@name='web2'][@command='/bin/web']"
    )
    assert draft.xpath("//failoverdomain[@name='web2-nodes']/*/@name") == ["a", "b"]


def test_duplicate_of_a_clone_is_a_clone(visitor: Visitor) -> None:
    form = get_page(visitor, f"{ONE}/compose/new?form=duplicate&service=proxy")
    assert submit(visitor, form, name="edge", **{"0/name": "e"})[0] == 303
    assert read_draft(visitor).xpath(
        "rm/clone[@copies='2']/service[@name='edge'][separate]/process[@name='e']"
    )


@pytest.mark.parametrize(("typed", "stored"), [("7", ["7"]), ("5m", ["5m"]), ("", [])])
def test_check_interval_is_a_field_of_the_resource(visitor: Visitor, typed: str, stored: list[str]) -> None:
    form = get_page(visitor, f"{ONE}/compose/part?{urlencode({'at': 'rm:/service:db/process:db'})}")
    assert form.xpath("//input[@name='a:monitor.interval']/@value") == ["7"]
    assert "enter a duration" in submit(visitor, form, **{"monitor.interval": "often"})[1]
    assert submit(visitor, form, name="renamed", **{"monitor.interval": typed})[0] == 303
    assert read_draft(visitor).xpath("//process[@name='renamed']/action/@interval") == stored


def test_new_resource_gets_its_check_interval(visitor: Visitor) -> None:
    form = get_page(visitor, f"{ONE}/compose/part?kind=ip&in=rm:/service:db")
    submit(visitor, form, address="10.1.4.20", **{"monitor.interval": "3"})
    (address,) = read_draft(visitor).xpath("//ip[action[@name='status'][@interval='3']]")
    assert dict(address.attrib) == {"address": "10.1.4.20"}


@pytest.mark.parametrize("target", ["in=rm:/service:db", "section=resources"])
def test_resource_types_include_the_ocf_agents_of_the_node(visitor: Visitor, target: str) -> None:
    offered = get_page(visitor, f"{ONE}/compose/kinds?{target}").xpath("//li[@data-item]//b/text()")
    assert (offered.count("ocf.pacemaker.Stateful"), offered.count("script")) == (1, 1)
    visitor.commands.silent = True
    assert "OCF agents cannot be listed" in get_page(visitor, f"{ONE}/compose/kinds?{target}").text_content()


def test_export_has_the_services_that_match_the_filter(visitor: Visitor) -> None:
    header, *rows = csv.reader(visitor.get(f"{ONE}/services.csv?node=vapp1&sort=name")[1].splitlines())
    assert header == ["Service", "State", "Nodes", "Addresses", "Failover domain"]
    assert [(row[0], row[2], row[4]) for row in rows] == [("mail", "vapp1", ""), ("web", "vapp1", "first")]


@pytest.mark.parametrize(
    ("cell", "written"),
    [
        ("web-1", "web-1"),
        ("=1+1", "'=1+1"),
        ("\t@SUM(A1)", "'@SUM(A1)"),
        ("-2", "'-2"),
        ("a\r\n+1", "a +1"),
        ('a;"=1', "a;'\"=1"),
    ],
)
def test_exported_cell_is_never_a_formula(cell: str, written: str) -> None:
    assert [*csv.reader([render_csv([[cell]])])] == [[written]]
