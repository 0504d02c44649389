"""cluster.conf changed by forms, through the real application; the nodes answer as real ones did."""

from pathlib import Path
from urllib.parse import urlencode

import pytest
from lxml import html

from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import Grants
from standfast.wire.management.ricci import Right

HERE = "/clusters/votus/compose"
WEB = "rm:/service:web"
ODD = "a b'\"&<;$(x)"
ODD_PLACE = "rm:/service:a%20b%27%22%26%3C%3B%24%28x%29"


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS)


def page(visitor: Visitor, path: str, **query: str) -> html.HtmlElement:
    status, text = visitor.get(f"{HERE}/{path}" + (f"?{urlencode(query)}" if query else ""))
    assert status == 200, text
    return html.fromstring(text)


def words(found: html.HtmlElement) -> str:
    return " ".join(" ".join(found.find(".//main").itertext()).split())


def resources(visitor: Visitor, place: str) -> list[str]:
    return page(visitor, "service", at=place).xpath("//li[@data-place]/@data-name")


def test_service_is_put_together_moved_and_taken_apart(visitor: Visitor) -> None:
    fields = {"a:address": "10.1.4.150", "a:monitor_link": "0"}
    status, leads_to = visitor.send(f"{HERE}/part", **{"in": WEB}, kind="ip", **fields)
    assert (status, leads_to) == (303, f"{HERE}/service?{urlencode({'at': WEB})}")
    assert resources(visitor, WEB) == ["process w", "ip 10.1.4.150"]
    status, leads_to = visitor.send(f"{HERE}/move", at=f"{WEB}/ip:10.1.4.150", way="up")
    assert leads_to == f"{HERE}/service?{urlencode({'at': WEB, 'moved': f'{WEB}/ip:10.1.4.150'})}"
    assert resources(visitor, WEB) == ["ip 10.1.4.150", "process w"]
    visitor.send(f"{HERE}/move", at=f"{WEB}/process:w", way="in")
    assert "Start order ip 10.1.4.150 process w" in words(page(visitor, "service", at=WEB))
    visitor.send(f"{HERE}/move", at=f"{WEB}/ip:10.1.4.150/process:w", **{"in": WEB}, after="")
    assert resources(visitor, WEB) == ["process w", "ip 10.1.4.150"]
    visitor.send(f"{HERE}/remove", at=f"{WEB}/process:w")
    assert resources(visitor, WEB) == ["ip 10.1.4.150"]
    visitor.send(f"{HERE}/undo", page="services")
    assert resources(visitor, WEB) == ["process w", "ip 10.1.4.150"]


def test_everything_is_collected_and_planned_together(visitor: Visitor) -> None:
    visitor.send(f"{HERE}/part", kind="totem", section="settings", **{"a:token": "5000"})
    visitor.send(f"{HERE}/part", kind="failoverdomain", **{"a:name": "all", "in:vapp1": "yes"})
    shown = page(visitor, "settings")
    assert "Cluster communication: changed" in shown.find_class("pending-draft")[0].text_content()
    assert "Token timeout (ms) 5000" in words(shown)
    plan = visitor.get("/clusters/votus/configuration/plan")[1]
    assert "set token to" in plan
    assert "add failover domain all" in plan


def test_page_of_a_service_leads_to_its_form(visitor: Visitor) -> None:
    status, text = visitor.get("/clusters/votus/services/service:web")
    (link,) = html.fromstring(text).xpath("//a[. = 'Edit']/@href")
    assert (status, link) == (200, f"{HERE}/service?service=web")


def test_plan_reports_what_is_doubtful(visitor: Visitor) -> None:
    visitor.send(f"{HERE}/remove", at="clusternodes:/clusternode:vapp1/fence:/method:single")
    plan = words(html.fromstring(visitor.get("/clusters/votus/configuration/plan")[1]))
    assert "1 new warning Line" in plan
    assert "node vapp1 cannot be fenced: no method" in plan


def test_odd_name_travels_unharmed(visitor: Visitor) -> None:
    assert page(visitor, "service", service=ODD).findtext(".//h2[@id='service']") == f"Edit service {ODD}"
    fields = {"at": ODD_PLACE, "a:name": f"{ODD}2", "a:domain": ""}
    _, leads_to = visitor.send(f"{HERE}/part", **fields)
    assert (
        html.fromstring(visitor.get(leads_to)[1]).findtext(".//h2[@id='service']") == f"Edit service {ODD}2"
    )


def test_wrong_form_comes_back_with_all_that_was_typed(visitor: Visitor) -> None:
    fields = {"in": WEB, "kind": "script", "a:name": ODD, "a:file": "", "a:__max_restarts": "many"}
    status, text = visitor.send(f"{HERE}/part", **fields)
    found = html.fromstring(text)
    assert status == 200
    assert [" ".join(li.text_content().split())[:15] for li in found.xpath("//*[@role='alert']//li")] == [
        "File is require",
        "Maximum restart",
    ]
    assert found.xpath("//input[@name='a:name']/@value") == [ODD]
    assert resources(visitor, WEB) == ["process w"]


def test_edit_that_breaks_something_else_is_refused_with_the_reason(visitor: Visitor) -> None:
    fields = {"in": WEB, "kind": "process", "a:name": "d", "a:command": "/bin/true"}
    status, text = visitor.send(f"{HERE}/part", **fields)
    assert status == 200, "another service has a process of this name"
    assert "process" in html.fromstring(text).find(".//*[@role='alert']").text_content()
    status, text = visitor.send(f"{HERE}/remove", at="fencedevices:/fencedevice:power")
    assert status == 409
    assert "is still used by node" in text


def save_device(visitor: Visitor, device: str, changes: dict[str, str]) -> tuple[int, str]:
    (form,) = page(visitor, "fence-setup", device=device).xpath("//form[@data-validate]")
    return visitor.send(form.action, **dict(form.form_values()) | changes)


def add_bmc(visitor: Visitor) -> str:
    """Add a device with an address for each node, and return the draft."""
    addresses = {f"a:vapp{number}/ipaddr": f"127.0.2.{number}" for number in (1, 2, 3)}
    assert (
        save_device(visitor, "", {"a:name": "bmc", "a:login": "ops", "a:passwd": "hush", **addresses})[0]
        == 303
    )
    return visitor.console.drafts.get("votus", "jo").text


def test_password_is_in_no_page(visitor: Visitor) -> None:
    add_bmc(visitor)
    (field,) = page(visitor, "fence-setup", device="bmc").xpath("//input[@name='a:passwd']")
    assert (field.get("type"), field.get("value"), field.get("placeholder")) == ("password", "", "Unchanged")
    shown = [
        visitor.get(f"/clusters/votus/{path}")[1] for path in ("fencing", "compose/fence-setup?device=bmc")
    ]
    shown.append(save_device(visitor, "bmc", {"a:name": "", "a:passwd": "hush too"})[1])
    assert all("127.0.2.2" in text for text in shown)
    assert not any("hush" in text for text in shown)


@pytest.mark.parametrize(
    ("changes", "old", "new"),
    [
        ({"a:passwd": "new"}, '"hush"', '"new"'),
        ({"a:name": "ilo"}, 'device name="bmc"', 'device name="ilo"'),
        ({"a:agent": "fence_ilo4"}, "fence_ipmilan", "fence_ilo4"),
        ({"more-name": "own", "more-value": "1"}, '"hush"', '"hush" own="1"'),
    ],
)
def test_one_form_edits_a_device_with_an_address_for_each_node(
    visitor: Visitor, changes: dict[str, str], old: str, new: str
) -> None:
    before, url = add_bmc(visitor), f"{HERE}/fence-setup?device=bmc"
    row = html.fromstring(visitor.get("/clusters/votus/fencing")[1]).find(
        ".//li[@data-key='fencedevices:/fencedevice:bmc']"
    )
    assert row.xpath(".//a/@href") == [url]
    assert visitor.get(f"{HERE}/part?at={row.get('data-key')}") == (303, url)
    assert save_device(visitor, "bmc", changes)[0] == 303
    assert visitor.console.drafts.get("votus", "jo").text == before.replace(old, new)


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({"a:name": "power"}, "already exists"),
        ({"a:vapp1/ipaddr": "127.0.2.3"}, "is also entered for vapp3"),
        ({"a:vapp1/ipaddr": ""}, "BMC address is required"),
        ({"more-name": "a b", "more-value": "1"}, "is not a valid name"),
    ],
)
def test_wrong_edit_of_a_device_saves_nothing(visitor: Visitor, changes: dict[str, str], error: str) -> None:
    before = add_bmc(visitor)
    assert error in save_device(visitor, "bmc", changes)[1]
    assert visitor.console.drafts.get("votus", "jo").text == before


def test_devices_of_a_node_are_checked_by_its_button(visitor: Visitor) -> None:
    (form,) = html.fromstring(visitor.get("/clusters/votus/fencing")[1]).xpath(
        "//form[input[@name='node' and @value='vapp1']]"
    )
    assert form.get("action") == f"{HERE}/check"
    assert visitor.send(f"{HERE}/check", node="--last")[0] == 404


def test_silent_node_leaves_the_form_with_what_the_file_has(visitor: Visitor) -> None:
    visitor.commands.silent = True
    form = page(visitor, "fence-setup", device="power")
    assert form.xpath("//input[@name='a:ipaddr']/@value") == ["/run/lab/power.sock"]
    assert "timed out" in words(form)


def test_viewer_cannot_change_anything(tmp_path: Path) -> None:
    grants = Grants(clusters={"votus": frozenset({Right.VIEW})})
    visitor = Visitor(tmp_path, ALL, NOW_MS, grants)
    assert visitor.get(f"{HERE}/services")[0] == 403
    assert visitor.send(f"{HERE}/remove", at=WEB)[0] == 403


def test_form_masks_and_keeps_a_password_inside_a_command(visitor: Visitor) -> None:
    place = f"{WEB}/process:w"

    def submit(command: str) -> str:
        return visitor.send(f"{HERE}/part", at=place, **{"a:name": "w", "a:command": command})[1]

    submit("/bin/app --password b0gus")
    (shown,) = page(visitor, "part", at=place).xpath("//*[@name='a:command']/@value")
    assert shown == "/bin/app --password ****"
    submit(shown)
    assert "type the password again" in submit(f"{shown} -v")
    assert '"/bin/app --password b0gus"' in visitor.console.drafts.get("votus", "jo").text
    for path in ("configuration/text", "configuration/plan", f"compose/service?at={WEB}"):
        status, text = visitor.get(f"/clusters/votus/{path}")
        assert (status, "b0gus" in text) == (200, False)


def test_clones_and_rules_are_added_renamed_and_removed(visitor: Visitor) -> None:
    db, renamed = "rm:/clone:store/service:store", "rm:/clone:pg/service:pg"
    answer = visitor.send(f"{HERE}/part", kind="clone", **{"a:name": "store", "a:primaries": "1"})
    assert answer == (303, f"{HERE}/service?{urlencode({'at': db})}")
    assert visitor.send(f"{HERE}/part", at="rm:/clone:store", **{"a:copies": "2"}) == answer
    assert visitor.send(f"{HERE}/part", kind="systemd", **{"in": db, "a:name": "u", "a:unit": "u"}) == answer
    assert (
        "only one node" in visitor.send(f"{HERE}/part", kind="ip", **{"in": db, "a:address": "10.0.0.9"})[1]
    )
    visitor.send(f"{HERE}/part", kind="colocate", **{"in": WEB, "a:service": "store", "a:role": "primary"})
    visitor.send(f"{HERE}/part", at=db, **{"a:name": "pg"})
    assert "Clone: primaries 1, copies 2" in words(page(visitor, "service", at=renamed))
    assert "runs with the primary of pg" in words(page(visitor, "service", at=WEB))
    assert (resources(visitor, WEB), resources(visitor, renamed)) == (["process w"], ["systemd u"])
    assert "still used by service web" in visitor.send(f"{HERE}/remove", at=renamed)[1]
    visitor.send(f"{HERE}/remove", at=f"{WEB}/colocate:pg")
    assert visitor.send(f"{HERE}/remove", at=renamed) == (303, "/clusters/votus/services")
