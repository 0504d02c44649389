"""Forms of every kind of part: what they ask for, what they refuse, and what a filled one makes of the file."""

from pathlib import Path

import pytest
from msgspec import json

from standfast.conf.checks.validate import validate
from standfast.conf.corosync.reload import ReloadRequirement as Reach
from standfast.conf.corosync.reload import list_corosync_changes
from standfast.conf.edit.element_paths import iter_descendants, locate_element
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.console import pages
from standfast.console.composer.fence_forms import build_fence_device_form, find_fence_device
from standfast.console.composer.fields import FormSubmission
from standfast.console.composer.forms import (
    SETTINGS,
    AgentMetadataQuery,
    Form,
    FormTarget,
    apply_submission,
    build_form,
    build_metadata_query,
    refill_form,
    resolve_form_target,
    validate_submission,
)
from standfast.console.composer.service_templates import SERVICE_TEMPLATES
from standfast.console.composer.settings import SECTIONS, ActivationTime, get_activation_time, set_settings
from standfast.resources.agent import Action, AgentMetadata, Parameter
from standfast.resources.builtin import DECLARATIONS

RECORDED = Path(pages.__file__).parent / "tests/recorded/fence-ipmilan.json"
IPMILAN = json.decode(RECORDED.read_bytes(), type=AgentMetadata)
SWITCH = AgentMetadata(
    type="fence_brocade",
    parameters=(
        Parameter(name="plug", obsoletes="port", required=True),
        Parameter(name="port", required=True),
    ),
    actions=(Action(name="on"), Action(name="off")),
)
CONF = """\
<cluster name="shop" config_version="4">
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"><fence><method name="1"/></fence></clusternode>
    <clusternode name="vapp2" nodeid="2"/>
    <clusternode name="vapp3" nodeid="3"/>
  </clusternodes>
  <fencedevices>
    <fencedevice name="bmc" agent="fence_ipmilan" ip="10.9.0.2" login="ops" passwd="hush" lanplus="on"/>
    <fencedevice name="san" agent="fence_brocade" ipaddr="10.9.0.3" login="ops" passwd="hush"/>
  </fencedevices>
  <rm>
    <resources><fs name="data" device="LABEL=data" mountpoint="/srv/data"/></resources>
    <failoverdomains>
      <failoverdomain name="big" ordered="yes">
        <failoverdomainnode name="vapp1" priority="1"/>
        <failoverdomainnode name="gone" priority="2"/>
      </failoverdomain>
    </failoverdomains>
    <service name="web" domain="big"><fs ref="data"/><script name="x" file="/x" extra="kept"/></service>
  </rm>
</cluster>
"""
VAPP1 = "clusternodes:/clusternode:vapp1"
WEB = "rm:/service:web"


def read(text: str = CONF) -> Document:
    return parse("cluster.conf", text.encode())


def form(subject: FormTarget, said: AgentMetadata | None = None, text: str = CONF) -> Form:
    document = read(text)
    return build_form(document, resolve_form_target(document, subject), said)


def fill(
    subject: FormTarget,
    said: AgentMetadata | None = None,
    members: dict[str, str] | None = None,
    **values: str,
) -> Document:
    """Fill a form in that nobody finds wrong; return what the file says then."""
    asked = form(subject, said)
    typed = FormSubmission(values=values, members=members or {})
    assert list(validate_submission(asked, typed)) == []
    return read(apply_submission(read(), asked, typed, said))


def test_resource_is_asked_for_what_its_agent_takes_and_keeps_what_nobody_knows() -> None:
    asked = form(FormTarget(place=f"{WEB}/script:x"))
    fields = {field.name: field for field in asked.fields}
    assert (asked.title, fields["file"].value, fields["file"].is_required) == (
        "Edit script x",
        "/x",
        True,
    )
    assert "Absolute path" in fields["file"].about
    assert fields["extra"].value == "kept"
    assert fields["__independent_subtree"].is_rare
    assert "without effect" not in " ".join(field.about.lower() for field in asked.fields)


def test_new_service_has_its_settings_and_its_place() -> None:
    asked = form(FormTarget(kind="service"))
    fields = {field.name: field for field in asked.fields}
    assert [choice for choice, _ in fields["recovery"].choices] == [
        "restart",
        "relocate",
        "disable",
        "restart-disable",
    ]
    assert [fields[name].choices[0][0] for name in ("domain", "depend")] == ["big", "service:web"]
    document = fill(FormTarget(kind="service"), name="a b'\"&<;$(x)", recovery="relocate", domain="")
    rm = document.root.elements("rm")[0]
    assert rm.elements("service")[-1].attributes == (("name", "a b'\"&<;$(x)"), ("recovery", "relocate"))


def test_shared_resource_is_used_by_its_name() -> None:
    asked = form(FormTarget(into=WEB, kind="fs", ref="data"))
    assert (asked.fields[0].name, asked.fields[0].value) == ("ref", "data")
    document = fill(FormTarget(into=WEB, kind="fs", ref="data"), ref="data", __independent_subtree="2")
    assert locate_element(document, WEB).element.elements()[-1].attributes == (
        ("ref", "data"),
        ("__independent_subtree", "2"),
    )
    assert form(FormTarget(place=f"{WEB}/fs:data")).fields[0].name == "ref"


def test_new_shared_resource_comes_to_the_others() -> None:
    document = fill(FormTarget(kind="ip", section="resources"), address="10.1.4.9")
    assert locate_element(document, "rm:/resources:/ip:10.1.4.9").element.attributes == (
        ("address", "10.1.4.9"),
    )


def test_each_invalid_field_is_marked_and_keeps_its_input() -> None:
    asked = form(FormTarget(kind="service"))
    typed = FormSubmission(values={"name": " ", "recovery": "pray", "priority": "first", "domain": "\x01"})
    wrong = list(validate_submission(asked, typed))
    assert [message.field for message in wrong] == ["name", "domain", "recovery", "priority"]
    assert {field.name: field.value for field in refill_form(asked, typed).fields}["priority"] == "first"


def test_names_that_no_file_can_have_are_refused() -> None:
    asked = form(FormTarget(kind='x/><service name="y"', into=WEB))
    wrong = validate_submission(asked, FormSubmission(values={"name": "x", 'a="1" b': "2", "extra": "3"}))
    assert [message.text.partition(" is not a valid name")[0] for message in wrong] == [
        '"x/><service name="y""',
        '"a="1" b"',
    ]


def test_unfit_value_that_is_in_the_file_may_stay_there() -> None:
    text = CONF.replace('domain="big"', 'domain="big" priority="first"')
    asked = form(FormTarget(place=WEB), text=text)
    assert list(validate_submission(asked, FormSubmission(values={"name": "web", "priority": "first"}))) == []


def test_secret_of_a_device_is_in_no_form() -> None:
    asked = build_fence_device_form(IPMILAN, find_fence_device(read(), "bmc"))
    fields = {field.name: field for field in asked}
    assert "hush" not in repr(asked)
    assert (fields["passwd"].is_secret, fields["passwd"].is_kept, fields["passwd"].value) == (True, True, "")
    assert (fields["lanplus"].value, fields["lanplus"].usual) == ("1", "no")


def test_device_has_each_option_under_one_name() -> None:
    names = [field.name for field in build_fence_device_form(IPMILAN, find_fence_device(read(), "bmc"))]
    assert {"ip", "login"} <= set(names), "as they are in the file"
    assert {"ipaddr", "username", "port", "plug", "action", "verbose"}.isdisjoint(names)
    new = build_fence_device_form(IPMILAN, None)
    assert "ipaddr" in [field.name for field in new if field.is_required]
    assert "ip" not in [field.name for field in new]


def test_agent_that_is_not_in_the_list_says_itself_what_it_needs() -> None:
    own = AgentMetadata(
        type="fence_own",
        parameters=(
            Parameter(name="socket", required=True),
            Parameter(name="port", required=True),
            Parameter(name="wait", required=True, default="3"),
        ),
    )
    new = build_fence_device_form(own, None)
    assert [field.name for field in new if field.is_required] == ["name", "agent", "socket"]


def test_only_agents_of_others_are_asked_on_a_node() -> None:
    def asked(subject: FormTarget) -> AgentMetadataQuery | None:
        return build_metadata_query(resolve_form_target(read(), subject))

    assert asked(FormTarget(place=f"{WEB}/script:x")) is None
    assert asked(FormTarget(kind="ocf.heartbeat.Dummy", into=WEB)) == AgentMetadataQuery(
        "ocf.heartbeat.Dummy", False
    )
    assert asked(FormTarget(kind="device", ref="san", into=f"{VAPP1}/fence:/method:1")) == AgentMetadataQuery(
        "fence_brocade", True
    )
    assert asked(FormTarget(kind="rm", section=SETTINGS)) is None


def test_switch_of_the_storage_also_gives_the_access_back() -> None:
    subject = FormTarget(into=f"{VAPP1}/fence:/method:1", kind="device", ref="san")
    document = fill(subject, SWITCH, name="san", port="4", action="off")
    device, back = (
        one.element
        for one in iter_descendants(locate_element(document, VAPP1).element)
        if one.element.name == "device"
    )
    assert device.attributes == (("name", "san"), ("port", "4"), ("action", "off"))
    assert back.attributes == (("name", "san"), ("port", "4"), ("action", "on"))
    assert locate_element(document, f"{VAPP1}/unfence:").element.elements() == (back,)


def test_power_switch_gives_nothing_back() -> None:
    subject = FormTarget(into=f"{VAPP1}/fence:/method:1", kind="device", ref="bmc")
    document = fill(subject, IPMILAN, name="bmc")
    assert locate_element(document, VAPP1).element.find_child("unfence") is None


def test_next_method_has_the_next_number_and_comes_last() -> None:
    assert form(FormTarget(into=VAPP1, kind="method")).fields[0].value == "2"
    document = fill(FormTarget(into="clusternodes:/clusternode:vapp2", kind="method"), name="1")
    assert locate_element(document, "clusternodes:/clusternode:vapp2/fence:/method:1")


def test_domain_has_all_nodes_and_those_that_are_gone() -> None:
    asked = form(FormTarget(place="rm:/failoverdomains:/failoverdomain:big"))
    assert [(one.name, one.is_in, one.priority, one.is_node) for one in asked.members] == [
        ("vapp1", True, "1", True),
        ("vapp2", False, "", True),
        ("vapp3", False, "", True),
        ("gone", True, "2", False),
    ]


def test_domain_gets_another_name_and_other_nodes_in_one_form() -> None:
    subject = FormTarget(place="rm:/failoverdomains:/failoverdomain:big")
    chosen = {"in:vapp1": "yes", "priority:vapp1": "2", "in:vapp3": "yes", "priority:vapp3": "1"}
    document = fill(subject, members=chosen, name="small", ordered="1")
    domain = locate_element(document, "rm:/failoverdomains:/failoverdomain:small").element
    assert [one.attributes for one in domain.elements()] == [
        (("name", "vapp1"), ("priority", "2")),
        (("name", "vapp3"), ("priority", "1")),
    ]
    assert locate_element(document, WEB).element.get("domain") == "small"


def test_new_domain_is_made_with_its_nodes() -> None:
    document = fill(FormTarget(kind="failoverdomain"), members={"in:vapp2": "yes"}, name="new")
    domain = locate_element(document, "rm:/failoverdomains:/failoverdomain:new").element
    assert [one.attributes for one in domain.elements()] == [(("name", "vapp2"),)]


def test_priorities_of_a_domain_are_checked() -> None:
    asked = form(FormTarget(kind="failoverdomain"))
    chosen = {"in:vapp1": "yes", "priority:vapp1": "0", "in:vapp2": "yes", "priority:vapp3": "x"}
    wrong = validate_submission(asked, FormSubmission(values={"name": "d", "ordered": "1"}, members=chosen))
    assert [message.text.partition(";")[0] for message in wrong] == [
        'Invalid priority "0" for vapp1',
        "vapp2 needs a priority because the domain is ordered",
    ]


def test_settings_come_and_go_with_their_section() -> None:
    totem = next(section for section in SECTIONS if section.name == "totem")
    text = set_settings(read(), totem, {"token": "5000", "join": ""})
    assert '<totem token="5000"/>' in text
    assert set_settings(read(text), totem, {"token": "", "join": ""}) == CONF
    assert set_settings(read(), totem, {"token": ""}) == CONF


def test_quorum_device_is_set_up_by_its_form() -> None:
    quorumd = next(section for section in SECTIONS if section.name == "quorumd")
    asked = form(FormTarget(kind="quorumd", section=SETTINGS))
    assert [choice for choice, _ in asked.fields[0].choices] == ["net"]
    text = set_settings(read(), quorumd, {"model": "net", "host": "q.example.com", "port": ""})
    assert '<quorumd model="net" host="q.example.com"/>' in text
    again = form(FormTarget(kind="quorumd", section=SETTINGS), text=text)
    assert {field.name: field.value for field in again.fields}["host"] == "q.example.com"


VALUES = {
    "expected_votes": "2",
    "port": "5407",
    "keyfile": "/etc/cluster/other",
    "stall_tolerance": "3s",
    "token": "5000",
    "token_coefficient": "700",
    "consensus": "9000",
    "join": "60",
    "rrp_mode": "active",
    "crypto_cipher": "aes128",
    "crypto_hash": "sha512",
    "knet_mtu": "1300",
    "netmtu": "1300",
    "to_syslog": "no",
    "to_logfile": "yes",
    "syslog_priority": "debug",
    "syslog_facility": "local1",
    "debug": "on",
    "wait_for_all": "1",
    "auto_tie_breaker": "1",
}


@pytest.mark.parametrize(
    ("section", "name"),
    [
        (section, name)
        for section in SECTIONS
        for name in section.settings
        if name in VALUES and section.name in {"cman", "totem", "logging"}
    ],
    ids=lambda value: value if isinstance(value, str) else value.name,
)
def test_form_says_truly_when_a_setting_is_active(section: object, name: str) -> None:
    """As conf/corosync/reload.py judges the change itself."""
    chosen = next(one for one in SECTIONS if one is section)
    old = read(
        CONF.replace(
            '<clusternode name="vapp3" nodeid="3"/>',
            '<clusternode name="vapp3" nodeid="3"/><clusternode name="vapp4" nodeid="4"/>',
        )
    )
    before = validate(old).cluster
    after = validate(read(set_settings(old, chosen, {name: VALUES[name]}))).cluster
    assert before is not None
    assert after is not None
    changes = list_corosync_changes(before, after)
    assert changes, "else this test shows nothing"
    hardest = changes[0].effect
    assert get_activation_time(chosen, name) is (
        ActivationTime.NOW if hardest is Reach.LIVE else ActivationTime.STOP
    )


def test_unchanged_flag_keeps_its_spelling() -> None:
    text = CONF.replace('domain="big"', 'domain="big" autostart="yes"')
    asked = form(FormTarget(place=WEB), text=text)
    typed = FormSubmission(values={field.name: field.value for field in asked.fields})
    assert (typed.get("autostart"), apply_submission(read(text), asked, typed, None)) == ("1", text)


def test_form_shows_the_main_parameters_of_its_agent_first() -> None:
    fields = form(FormTarget(kind="endpoint", into=WEB)).fields
    assert {"url", "tcp", "command"} <= {field.name for field in fields if not field.is_rare}


def test_main_parameters_exist() -> None:
    unknown = {
        (kind, name)
        for kind, agent in DECLARATIONS.items()
        for name in set(agent.main_parameters) - {parameter.name for parameter in agent.parameters}
    }
    assert unknown == set()


UNFENCED = CONF.replace('<fence><method name="1"/></fence>', "")


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (CONF, set()),
        (UNFENCED, {"address", "balancer"}),
        (
            UNFENCED.replace('<service name="web"', '<service name="web" requires="quorum"'),
            {"address", "application", "balancer", "unit", "process", "postgresql"},
        ),
    ],
    ids=["fence method", "no fence method", "only services without fencing"],
)
def test_templates_select_quorum_where_it_fits_the_cluster(text: str, keys: set[str]) -> None:
    assert keys == {
        template.key
        for template in SERVICE_TEMPLATES
        for field in template.build_fields(read(text))
        if (field.name, field.value) == ("requires", "quorum")
    }


def test_database_and_its_address_get_the_same_requirement() -> None:
    (template,) = (template for template in SERVICE_TEMPLATES if template.key == "postgresql")
    values = {
        "name": "db",
        "address": "192.0.2.9",
        "directory": "/d",
        "replication": "strict",
        "requires": "quorum",
    }
    edited = template.apply(read(), FormSubmission(values=values, ticks={"nodes": ("vapp1", "vapp2")}))
    assert edited.text.count('requires="quorum"') == 2
