"""Primitives, groups, clones, operations and meta attributes."""

import pytest

from standfast.conf.load import load_cluster
from standfast.pacemaker.tests.cib_text import (
    assert_findings,
    build_cib,
    clone,
    find_elements,
    group,
    import_cib,
    import_text,
    list_rules,
    operations,
    pairs,
    primitive,
)
from standfast.resources.ocf_agents import list_ocf_resources

MONITOR = 'name="monitor" interval="10s"'


def get_start_tag(translation, name):
    return find_elements(translation, name)[0].partition(">")[0] + ">"


def test_ocf_instances_keep_their_ids_even_with_a_name_parameter():
    translation = import_cib(primitive("a", parameters="name=other") + clone("c", primitive("b")))
    rm = load_cluster("cluster.conf", translation.text.encode()).rm
    assert [list(list_ocf_resources(service, rm)) for service in rm.services] == [["a"], ["b"]]
    assert translation.services == {"a": "a", "b": "c", "c": "c"}


@pytest.mark.parametrize(
    ("agent", "element", "findings"),
    [
        ('class="systemd" type="nginx"', '<systemd name="a" unit="nginx.service">', []),
        ('class="systemd" type="backup.timer"', '<systemd name="a" unit="backup.timer">', []),
        ('class="lsb" type="app"', '<script name="a" file="/etc/init.d/app">', []),
        (
            'class="service" type="app"',
            '<systemd name="a" unit="app.service">',
            ["different a: the class service"],
        ),
        ('class="ocf" provider="pacemaker" type="controld"', '<dlm enabled="1"/>', ["different a: <dlm"]),
        ('class="nagios" type="check_http"', "INCOMPLETE", ["unsupported a: agents of the class nagios"]),
        ('class="ocf" provider="pacemaker" type="remote"', "INCOMPLETE", ["unsupported a: remote nodes"]),
        ('class="ocf" provider="a b" type="c"', "INCOMPLETE", ["unsupported a: the agent needs a provider"]),
    ],
)
def test_class_selects_the_element(agent, element, findings):
    translation = import_cib(primitive("a", agent=agent))
    assert element in translation.text
    assert_findings(translation, *findings)


@pytest.mark.parametrize(
    ("meta", "attributes", "tag", "findings"),
    [
        ("target-role=Stopped priority=5", MONITOR, 'autostart="0" priority="-5" hardrecovery="1"', []),
        (
            "migration-threshold=1",
            MONITOR,
            'recovery="relocate" hardrecovery="1"',
            ["different a: migration-threshold"],
        ),
        (
            "migration-threshold=3 failure-timeout=2min",
            MONITOR,
            'max_restarts="2" restart_expire_time="120s" hardrecovery="1"',
            ["different a: migration-threshold"],
        ),
        ("", f'{MONITOR} on-fail="fence"', 'on_fail="fence"', []),
        ("", f'{MONITOR} on-fail="stop"', 'recovery="disable" hardrecovery="1"', []),
        ("", f'{MONITOR} on-fail="standby"', 'hardrecovery="1"', ["different op0: on-fail=standby"]),
        ("", 'name="stop" interval="0" on-fail="block"', "", []),
        (
            "allow-migrate=true",
            MONITOR,
            'hardrecovery="1"',
            ["different a-allow-migrate: the resource is stopped"],
        ),
        (
            "resource-stickines=1",
            MONITOR,
            'hardrecovery="1"',
            ["different a-resource-stickines: this setting has no"],
        ),
        (
            "priority=high",
            MONITOR,
            'hardrecovery="1"',
            ["different a-priority: priority has an invalid value"],
        ),
        ("is-managed=false", MONITOR, 'hardrecovery="1"', ["different a: cluster.conf cannot mark"]),
    ],
)
def test_meta_attributes_become_the_policy_of_the_service(meta, attributes, tag, findings):
    translation = import_cib(primitive("a", meta, inside=operations(attributes)))
    assert get_start_tag(translation, "service") == f'<service name="a" {tag}'.strip() + ">"
    assert_findings(translation, *findings)


def test_probe_gets_the_timeout_of_the_most_frequent_monitor():
    level = pairs("instance_attributes", "deep", "OCF_CHECK_LEVEL=10")
    own = f'<operations><op id="deep" name="monitor" interval="45" timeout="90">{level}</op></operations>'
    actions = find_elements(import_cib(primitive("a", inside=own)), "action")
    assert '<action name="monitor" depth="0" interval="0" timeout="90s"/>' in actions


def test_operations_keep_their_times_and_get_pacemakers_defaults():
    deep = f'<op id="deep" name="monitor" interval="45">{pairs("instance_attributes", "deep", "OCF_CHECK_LEVEL=10")}</op>'
    own = operations('name="start" interval="0" timeout="2min"', MONITOR).replace("</op", f"{deep}</op")
    translation = import_cib(primitive("a", inside=own))
    assert find_elements(translation, "action") == [
        '<action name="stop" timeout="20s"/>',
        '<action name="start" timeout="120s"/>',
        '<action name="monitor" depth="0" interval="10s" timeout="20s"/>',
        '<action name="monitor" depth="10" interval="45s" timeout="20s"/>',
    ]
    assert '<rm status_poll_interval="5">' in translation.text
    assert_findings(translation)


def test_resource_without_an_enabled_monitor_is_not_checked():
    translation = import_cib(primitive("a", inside=operations(f'{MONITOR} enabled="false"')))
    assert find_elements(translation, "action")[-1] == '<action name="monitor" interval="0" timeout="20s"/>'


def test_defaults_apply_where_their_rules_hold():
    rule = '<rule id="r" score="0"><rsc_expression id="e" type="Dummy"/><op_expression id="o" name="stop"/></rule>'
    special = pairs("meta_attributes", "special", "timeout=90").replace('s">', f's" score="5">{rule}', 1)
    defaults = f"<op_defaults>{pairs('meta_attributes', 'all', 'timeout=30')}{special}</op_defaults>"
    translation = import_cib(primitive("a") + primitive("b", agent='class="lsb" type="b"'), more=defaults)
    assert [one[-6:-3] for one in find_elements(translation, "action") if "interval" not in one] == [
        "30s",
        "90s",
        "30s",
        "30s",
    ]
    assert_findings(translation)


def test_parameters_that_depend_on_the_node_are_unsupported():
    rule = '<rule id="r" score="0"><expression id="e" attribute="#uname" operation="eq" value="n1"/></rule>'
    block = pairs("instance_attributes", "one", "nic=eth1").replace('s">', f's">{rule}', 1)
    translation = import_cib(primitive("a", inside=block))
    assert_findings(translation, "unsupported one-instance_attributes: settings that depend on a rule")
    assert "eth1" not in translation.text


@pytest.mark.parametrize(
    ("meta", "tag", "findings"),
    [
        ("", '<clone copies="all">', []),
        ("clone-max=2 notify=true ordered=true", '<clone copies="2" notify="1" ordered="1">', []),
        ("clone-max=9 promotable=true promoted-max=2", '<clone copies="3" primaries="2" notify="0">', []),
        (
            "promotable=true notify=true target-role=Slave",
            '<clone copies="all" primaries="1">',
            ["different c: cluster.conf"],
        ),
        ("globally-unique=true clone-node-max=2", '<clone copies="all">', ["unsupported c: a unique clone"]),
        ("clone-min=2", '<clone copies="all">', ["unsupported c: clone-min"]),
    ],
)
def test_clone_options(meta, tag, findings):
    translation = import_cib(clone("c", primitive("a"), meta))
    assert get_start_tag(translation, "clone") == tag
    assert_findings(translation, *findings)


def test_schema_1_0_is_read_with_its_old_spellings():
    monitor = operations(f'{MONITOR} role="Master"', 'name="monitor" interval="20" role="Slave"')
    master = f'<master id="m">{pairs("instance_attributes", "m", "master-max=2")}{primitive("a", inside=monitor)}</master>'
    resources = master + primitive("b", parameters="target-role=Stopped")
    translation = import_cib(resources, properties="default_action_timeout=70", schema="1.0")
    assert get_start_tag(translation, "clone") == '<clone copies="all" primaries="2" notify="0">'
    assert '<action name="monitor" role="primary" interval="10s" timeout="70s"/>' in translation.text
    assert '<service name="b" autostart="0"' in translation.text
    assert_findings(translation)


@pytest.mark.parametrize("name", ["target_role", "target-role", "allow_migrate", "promoted_max", "notify"])
def test_meta_attribute_among_the_parameters_is_left_out_and_has_no_effect(name):
    translation = import_cib(primitive("a", parameters=f"{name}=Stopped state=/run/a"))
    assert translation.text == import_cib(primitive("a", parameters="state=/run/a")).text
    assert_findings(translation, f"different a-{name}: the parameter is left out: it is a meta attribute")


def test_notify_stays_a_parameter_of_a_custom_agent():
    agent = 'class="ocf" provider="site" type="backup"'
    translation = import_cib(primitive("a", parameters="notify=root", agent=agent))
    assert '<ocf.site.backup __id="a" notify="root">' in translation.text
    assert_findings(translation)


def test_members_of_a_group_are_nested_and_restart_from_the_failed_one():
    translation = import_cib(group("g", primitive("a"), primitive("b")))
    outer, inner = find_elements(translation, "ocf.heartbeat.Dummy")
    assert inner in outer
    assert inner.startswith('<ocf.heartbeat.Dummy __id="b" __independent_subtree="1">')
    assert_findings(translation, "different g: the group never runs in part")


def test_group_with_a_stopped_member_is_split_there():
    translation = import_cib(
        group("g", primitive("a"), primitive("b", "target-role=Stopped"), primitive("c"))
    )
    assert translation.services == {"g": "g", "a": "g", "b": "b", "c": "b"}
    assert list_rules(translation) == ['b <colocate service="g"/>', 'b <after service="g"/>']
    assert ['autostart="0"' in one for one in find_elements(translation, "service")] == [False, True]


def test_group_that_is_not_colocated_keeps_only_its_order():
    translation = import_cib(group("g", primitive("a"), primitive("b"), meta="collocated=false"))
    assert list_rules(translation) == ['b <after service="g"/>']


def test_error_in_the_result_is_reported_for_its_origin():
    address = primitive(
        "a", parameters="ip=192.0.2.1", agent='class="ocf" provider="heartbeat" type="IPaddr2"'
    )
    assert_findings(import_cib(clone("c", address)), "unsupported a: cluster.conf does not allow this")


@pytest.mark.parametrize("agent", ["IPaddr", "IPaddr2"])
def test_address_on_the_loopback_interface_can_be_cloned(agent):
    address = primitive("a", parameters="nic=lo", agent=f'class="ocf" provider="heartbeat" type="{agent}"')
    assert_findings(import_cib(clone("c", address)))


@pytest.mark.parametrize(
    ("resources", "keywords", "findings"),
    [
        ('<bundle id="b"><podman image="i"/></bundle>', {}, ["unsupported b: bundles"]),
        (primitive("a", "remote-node=guest"), {}, ["unsupported a: guest nodes"]),
        (
            primitive("a", parameters="password=lrm://"),
            {},
            ["unsupported a-password: the value is stored outside"],
        ),
        (primitive("a", inside='<future id="f"/>'), {}, ["unsupported f: the import does not know"]),
        (
            primitive("a").replace("class", 'color="red" class'),
            {},
            ["unsupported a: the import does not know"],
        ),
        (
            primitive("a"),
            {"constraints": '<rsc_ticket id="t" rsc="a" ticket="x"/>'},
            ["unsupported t: tickets"],
        ),
        (
            "",
            {"more": '<acls><acl_role id="r"/></acls>', "properties": "enable-acl=true"},
            ["unsupported r: ACLs"],
        ),
        ("", {"more": '<acls><acl_role id="r"/></acls>'}, []),
        (
            "",
            {"more": '<alerts><alert id="m" path="/a"><recipient id="r" value="x"/></alert></alerts>'},
            ["different m"],
        ),
    ],
)
def test_constructs_without_a_counterpart_are_named(resources, keywords, findings):
    assert_findings(import_cib(resources, **keywords), *findings)


@pytest.mark.parametrize(("meta", "disabled"), [("", 0), ("target-role=Stopped", 1), ("clone-max=0", 1)])
def test_services_above_a_stopped_lock_manager_are_disabled(meta, disabled):
    resources = (
        clone("dlm-clone", primitive("dlm", agent='class="ocf" provider="pacemaker" type="controld"'), meta),
        clone("lvm-clone", primitive("lvm", agent='class="ocf" provider="heartbeat" type="lvmlockd"')),
        clone("fs-clone", primitive("fs")),
        primitive("other"),
    )
    constraints = (
        '<rsc_order id="a" first="dlm-clone" then="lvm-clone"/><rsc_order id="b" first="lvm-clone" then="fs-clone"/>'
        '<rsc_order id="c" first="dlm-clone" then="other" kind="Optional"/>'
    )
    translation = import_cib("".join(resources), constraints)
    assert translation.text.count('autostart="0"') == disabled
    assert translation.text.count('<service name="fs-clone" autostart="0"') == disabled
    assert (
        sum("because it needs dlm, which is stopped" in one.text for one in translation.findings) == disabled
    )


def test_systemd_unit_gets_its_whole_timeouts():
    unit = primitive("a", inside=operations('name="stop" timeout="100"'), agent='class="systemd" type="db"')
    start, stop, _ = find_elements(import_cib(unit), "action")
    assert (start, stop) == ('<action name="start" timeout="30s"/>', '<action name="stop" timeout="120s"/>')


def test_azure_events_agent_is_unsupported_with_advice():
    translation = import_cib(primitive("a", agent='class="ocf" provider="heartbeat" type="azure-events-az"'))
    assert_findings(translation, "unsupported a: the agent needs Pacemaker's crm_resource and crm_simulate")


def test_fail_count_is_a_difference_for_the_service_and_its_leader():
    counts = pairs("instance_attributes", "status", "fail-count-a=INFINITY fail-count-c=0")
    status = f'<status><node_state uname="n1"><transient_attributes>{counts}</transient_attributes></node_state></status>'
    cib = build_cib(
        "".join(map(primitive, "abc")), '<rsc_colocation id="x" rsc="a" with-rsc="b" score="INFINITY"/>'
    )
    translation = import_text(cib.replace("</cib>", f"{status}</cib>"))
    assert_findings(translation, "different a: its failures are not imported")
    assert [one.resources for one in translation.findings if one.affects_placement] == [("a", "b")]


def test_lock_manager_uses_sctp_on_several_links():
    nodes = "".join(
        f"node {{\nname: n{n}\nnodeid: {n}\nring0_addr: 192.0.2.{n}\nring1_addr: 198.51.100.{n}\n}}\n"
        for n in (1, 2, 3)
    )
    cib = build_cib(
        clone("dlm-clone", primitive("dlm", agent='class="ocf" provider="pacemaker" type="controld"'))
    )
    translation = import_text(cib, f"totem {{\ncluster_name: shop\n}}\nnodelist {{\n{nodes}}}\n")
    assert find_elements(translation, "dlm") == ['<dlm enabled="1" protocol="sctp"/>']
    assert any("uses SCTP" in finding.text for finding in translation.findings)


def test_ring_without_node_addresses_is_reported_as_lost():
    rings = "".join(f"interface {{\nringnumber: {n}\nbindnetaddr: 10.{n}.0.0\n}}\n" for n in (0, 1))
    translation = import_text(build_cib(primitive("a")), f"totem {{\nrrp_mode: passive\n{rings}}}\n")
    texts = [one.text for one in translation.findings if one.source.id.endswith("ringnumber")]
    assert sorted(text.partition(",")[0] for text in texts) == ["kept", "link 1 is lost"]
