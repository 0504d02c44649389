"""The guided forms and the fencing screen, through the real application."""

from pathlib import Path

import pytest
from lxml import etree, html

from standfast.conf.load import load
from standfast.console.composer.constraint_form import build_constraint_form
from standfast.console.composer.guided_form import GuidedForm
from standfast.console.composer.service_templates import SERVICE_TEMPLATES
from standfast.console.config.drafts import parse_draft_text
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS, change_status
from standfast.console.pages.tests.visitor import Visitor
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.this_machine.parameter_rules import find_invalid_values

HERE = "/clusters/votus/compose"
REVIEW = "/clusters/votus/configuration/plan"
NODES = {f"tick:nodes:vapp{number}": "yes" for number in (1, 2, 3)}
PROCESS = {"name": "shop", "address": "10.1.4.150", "command": "/bin/sleep 5"}
BMCS = {
    "name": "bmc",
    "login": "ops",
    "passwd": "hush hush",
    **{f"vapp{number}/ipaddr": f"10.9.0.{number}" for number in (1, 2, 3)},
}


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS)


def submit(visitor: Visitor, page: str, values: dict[str, str], **others: str) -> tuple[int, str]:
    return visitor.send(f"{HERE}/{page}", **{f"a:{name}": value for name, value in values.items()}, **others)


def read_messages(response: tuple[int, str]) -> dict[str, str]:
    assert response[0] == 200, response
    boxes = html.fromstring(response[1]).xpath("//*[@data-message][p]")
    return {box.get("data-message"): box.text_content() for box in boxes}


def read_draft(visitor: Visitor) -> etree._Element:
    return etree.fromstring(visitor.console.drafts.get("votus", "jo").text.encode())


@pytest.mark.parametrize(
    ("form", "values", "expected"),
    [
        (
            "unit",
            {"name": " shop ", "address": "10.1.4.150/24", "unit": "nginx.service", "domain": "first"},
            "rm/service[@name='shop'][@domain='first'][ip/@address='10.1.4.150/24']/systemd[@unit='nginx.service']",
        ),
        (
            "process",
            PROCESS | {"device": "LABEL=shop", "mountpoint": "/srv/shop"},
            "rm/service[@name='shop'][ip][fs/@mountpoint='/srv/shop']/process[@command='/bin/sleep 5']",
        ),
        (
            "application",
            {"name": "shop", "address": "10.1.4.150/24", "unit": "shop.service", "path": "/var/lib/shop"}
            | {"nginx": "1", "redis": "1", "command": "/bin/true", "schedule": "0 2 * * *"},
            "rm/service[ip][count(directory)=2][redis][systemd][nginx]/cron[@schedule='0 2 * * *']",
        ),
        (
            "address",
            {"name": "vip", "address": "10.1.4.150/24", "requires": "quorum"},
            "rm/service[@name='vip'][@requires='quorum']/ip",
        ),
        (
            "balancer",
            {"name": "front", "address": "10.1.4.150", "port": "80", "servers": "10.1.4.11"}
            | {"forwarding": "gatewaying", "sync_interface": "eth0", "requires": "quorum"},
            "rm[clone/service[@requires='quorum']/lvs-sync]/service[@requires='quorum']/lvs",
        ),
        (
            "nfs",
            {
                "name": "files",
                "address": "10.1.4.150",
                "device": "LABEL=f",
                "mountpoint": "/srv/f",
                "clients": "a, 10.1.4.0/24",
            },
            "rm/service[ip]/fs/nfsserver/nfsclient[2][@target='10.1.4.0/24'][@options='rw']",
        ),
        (
            "postgresql",
            {
                "name": "pg",
                "address": "10.1.4.150",
                "read_address": "10.1.4.151",
                "directory": "/srv/pg",
                "replication": "async",
            },
            (
                "rm[service[@name='pg-ip']/colocate[@role='primary']][service/@name='pg-read-ip']"
                "/clone[@replication='async']/service/postgresql-replica[string-length(@password)=32]"
            ),
        ),
        (
            "gfs2",
            {"device": "/dev/data/web", "mountpoint": "/srv/web", "lvm": "1"},
            "self::*[clvmd/@enabled='1']/dlm[@enabled='1']/mount[@mountpoint='/srv/web']",
        ),
        (
            "iscsi",
            {"name": "san", "address": "10.1.4.160/24", "device": "/dev/san/a", "vg_name": "san"}
            | {"target": "iqn.2005-03.com.example:a", "initiators": "cluster"},
            "rm/service[lvm/@vg_name='san'][ip]/iscsi-export[@portal='10.1.4.160'][@device='/dev/san/a']",
        ),
        (
            "balancer",
            {
                "name": "front",
                "address": "10.1.4.150",
                "port": "80",
                "servers": "10.1.4.11",
                "forwarding": "gatewaying",
                "sync_interface": "eth0",
            },
            "rm[clone/service/lvs-sync]/service/lvs[@servers='10.1.4.11']/ip",
        ),
        ("vm", {"name": "web", "xmlfile": "/srv/web.xml"}, "rm/vm[@name='web'][@xmlfile='/srv/web.xml']"),
        (
            "constraint",
            {"service": "web", "rule": "separate", "other": "db", "required": "0"},
            "rm/service[@name='web']/separate[@service='db'][@required='0']",
        ),
        (
            "constraint",
            {"service": "db", "rule": "prefer", "node": "vapp3", "other": "left over from another rule"},
            "rm/failoverdomains/*[@name='db-nodes']/failoverdomainnode[@name='vapp3']",
        ),
    ],
)
def test_guided_form_makes_a_valid_configuration_in_one_step(
    visitor: Visitor, form: str, values: dict[str, str], expected: str
) -> None:
    shown = html.fromstring(visitor.get(f"{HERE}/new?form={form}")[1]).xpath("//@name")
    assert {f"a:{name}" for name in values} <= set(shown)
    assert submit(visitor, "new", values, form=form, review="yes", **NODES) == (303, REVIEW)
    draft = visitor.console.drafts.get("votus", "jo")
    assert len(read_draft(visitor).xpath(expected)) == len(draft.steps) == 1
    before, after = (load("f", text.encode()).findings for text in (draft.base, draft.text))
    assert [finding.text for finding in after] == [finding.text for finding in before]
    for element in read_draft(visitor).xpath("//*[not(ancestor::fs)]"):  # those inherit their path
        parameters = BUILTIN_AGENTS[element.tag].parameters if element.tag in BUILTIN_AGENTS else ()
        defaults = {parameter.name: parameter.default for parameter in parameters if parameter.default}
        assert find_invalid_values(element.tag, defaults | dict(element.attrib)) == []


@pytest.mark.parametrize(
    "form",
    [*SERVICE_TEMPLATES, build_constraint_form(parse_draft_text("<cluster/>"), "")],
    ids=lambda form: form.key,
)
def test_empty_or_unusable_input_is_refused_at_a_field(visitor: Visitor, form: GuidedForm) -> None:
    names = [field.name for field in form.build_fields(parse_draft_text("<cluster/>"))]
    for values in ({}, dict.fromkeys(names, " "), dict.fromkeys(names, "\x01{0}")):
        assert read_messages(submit(visitor, "new", values, form=form.key))
    assert visitor.console.drafts.get("votus", "jo") is None


def test_each_error_is_shown_at_its_field_and_the_input_is_kept(visitor: Visitor) -> None:
    values = {"name": "web", "address": "10.1.4", "command": "sleep '5", "device": "LABEL=x"}
    response = submit(visitor, "new", values, form="process")
    assert read_messages(response).keys() == {"name", "address", "command", "mountpoint"}
    page = html.fromstring(response[1])
    assert {name: page.xpath(f"//input[@name='a:{name}']/@value")[0] for name in values} == values
    assert visitor.console.drafts.get("votus", "jo") is None


@pytest.mark.parametrize("address", ["10.1.4.203", "10.1.4.203/24"])
def test_address_of_a_node_is_an_error_in_every_form(visitor: Visitor, address: str) -> None:
    for response in (
        submit(visitor, "new", PROCESS | {"address": address}, form="process"),
        submit(
            visitor, "new", {"name": "", "address": address, "command": ""}, form="process", validate="yes"
        ),
        submit(visitor, "part", {"address": address}, kind="ip", **{"in": "rm:/service:web"}),
    ):
        assert "is the address of node vapp3" in read_messages(response)["address"]
    assert visitor.console.drafts.get("votus", "jo") is None


def test_virtual_ip_of_another_service_is_an_error_at_its_field(visitor: Visitor) -> None:
    submit(visitor, "new", PROCESS, form="process")
    assert read_messages(submit(visitor, "new", PROCESS | {"name": "other"}, form="process")).keys() == {
        "address"
    }


def test_inline_validation_is_neither_saved_nor_audited(visitor: Visitor) -> None:
    assert read_messages(submit(visitor, "new", PROCESS, form="process", validate="yes")) == {}
    assert visitor.console.drafts.get("votus", "jo") is None
    assert "draft of" not in visitor.get("/audit")[1]
    submit(visitor, "new", PROCESS, form="process")
    assert "service shop added" in visitor.get("/audit")[1]


def test_misspelt_service_gets_a_suggestion(visitor: Visitor) -> None:
    response = submit(visitor, "new", {"service": "mial", "rule": "after", "other": ""}, form="constraint")
    assert read_messages(response) == {
        "service": 'Service cannot be "mial"; did you mean "mail"?',
        "other": "Other service is required",
    }


def test_priorities_make_a_domain_ordered_or_get_a_warning(visitor: Visitor) -> None:
    members = {
        "kind": "failoverdomain",
        "in:vapp1": "yes",
        "in:vapp2": "yes",
        "priority:vapp1": "2",
        "priority:vapp2": "1",
    }
    declined = submit(visitor, "part", {"name": "east", "ordered": "0"}, validate="yes", **members)
    assert "priorities are ignored" in "".join(read_messages(declined).values())
    services = {"tick:services:web": "yes", "tick:services:db": "yes"}
    assert submit(visitor, "part", {"name": "east", "ordered": ""}, review="yes", **members, **services) == (
        303,
        REVIEW,
    )
    assert read_draft(visitor).xpath("//failoverdomain[@name='east']/@ordered") == ["1"]
    assert read_draft(visitor).xpath("//service[@domain='east']/@name") == ["web", "db"]


def test_bmcs_of_all_nodes_are_added_and_changed_on_one_screen(visitor: Visitor) -> None:
    assert "Server BMC over IPMI" in visitor.get(f"{HERE}/fence-setup")[1]
    assert submit(visitor, "fence-setup", BMCS, agent="fence_ipmilan", **NODES) == (
        303,
        "/clusters/votus/fencing",
    )
    assert read_draft(visitor).xpath("//method[2]/device[@name='bmc']/@ipaddr") == [
        "10.9.0.1",
        "10.9.0.2",
        "10.9.0.3",
    ]
    text = visitor.get(f"{HERE}/fence-setup?device=bmc")[1]
    assert "hush" not in text
    (form,) = html.fromstring(text).xpath("//form[@data-validate]")
    assert visitor.send(f"{HERE}/fence-setup", **dict(form.form_values()))[0] == 303
    assert read_draft(visitor).xpath("//fencedevice[@name='bmc']/@passwd") == ["hush hush"]
    fields = dict(form.form_values()) | {"a:vapp1/ipaddr": "10.9.0.9", "a:vapp2/passwd": "own"}
    del fields["tick:nodes:vapp3"]
    overridden = read_messages(visitor.send(f"{HERE}/fence-setup", **fields))
    assert 'The shared "Password" would override this' in overridden.pop("vapp2/passwd")
    assert overridden == {}
    fields |= {"forget:passwd": "yes", "a:vapp1/passwd": "first"}
    assert visitor.send(f"{HERE}/fence-setup", **fields)[0] == 303
    assert [
        dict(one.attrib)
        for one in read_draft(visitor).xpath("//*[self::device or self::fencedevice][@name='bmc']")
    ] == [
        {"name": "bmc", "ipaddr": "10.9.0.9", "passwd": "first"},
        {"name": "bmc", "ipaddr": "10.9.0.2", "passwd": "own"},
        {"name": "bmc", "agent": "fence_ipmilan", "login": "ops"},
    ]


def test_fencing_screen_refuses_a_missing_or_repeated_address_and_a_used_name(visitor: Visitor) -> None:
    values = BMCS | {"name": "power", "vapp2/ipaddr": "", "vapp3/ipaddr": "10.9.0.1"}
    response = submit(visitor, "fence-setup", values, agent="fence_ipmilan", test="", **NODES)
    assert read_messages(response).keys() == {"name", "vapp2/ipaddr", "vapp3/ipaddr"}
    assert "hush" not in response[1]
    assert read_messages(submit(visitor, "fence-setup", BMCS, agent="fence_ipmilan")).keys() == {"nodes"}


def test_fence_test_reports_an_unreachable_node_and_saves_nothing(visitor: Visitor) -> None:
    visitor.commands.silent = True
    _, text = submit(visitor, "fence-setup", BMCS, agent="fence_ipmilan", test="vapp2", **NODES)
    results = [cell.text_content() for cell in html.fromstring(text).xpath("//*[@data-test-result]")]
    assert [result[:10] for result in results] == ["", "Not tested", ""]
    assert visitor.console.drafts.get("votus", "jo") is None


@pytest.mark.parametrize(("protocol", "expected"), [(7, []), (8, ["80", "80"])])
def test_service_and_its_duplicate_get_endpoints_if_all_members_support_them(
    tmp_path: Path, protocol: int, expected: list[str]
) -> None:
    visitor = Visitor(tmp_path, (change_status(ALL[0], protocol=protocol),), NOW_MS)
    assert ("a:endpoint_port" in visitor.get(f"{HERE}/new?form=unit")[1]) == bool(expected)
    values = {"name": "shop", "address": "10.1.4.150/24", "unit": "a.service", "endpoint_port": "80"}
    assert submit(visitor, "new", values, form="unit")[0] == 303
    values = {"name": "copy", "0/address": "10.1.4.151", "1/unit": "b.service", "2/name": "other"}
    assert submit(visitor, "new", values, form="duplicate", at="shop")[0] == 303
    assert read_draft(visitor).xpath("//endpoint/@tcp") == expected
