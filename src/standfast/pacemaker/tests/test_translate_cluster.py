"""Nodes, quorum, corosync.conf and fencing, and whole clusters that pcs made from the commands in clusters/*.pcs."""

import os
import re
from pathlib import Path

import pytest

from standfast.pacemaker.cib import PacemakerInputError
from standfast.pacemaker.report import render_report
from standfast.pacemaker.tests.cib_text import (
    assert_findings,
    build_cib,
    clone,
    device,
    find_elements,
    import_cib,
    import_text,
    pairs,
    primitive,
)

CLUSTERS = Path(__file__).with_name("clusters")
COROSYNC = (CLUSTERS / "corosync.conf").read_text()
PAIR = '<node id="1" uname="node1"/><node id="2" uname="node2"/>'


@pytest.mark.parametrize(("name", "corosync"), [("web", COROSYNC), ("database", None)])
def test_cluster_made_with_pcs_gives_the_stored_file_and_report(name, corosync):
    translation = import_text((CLUSTERS / f"{name}.xml").read_text(), corosync)
    stored, result = CLUSTERS / f"{name}.txt", f"{translation.text}\n{render_report(translation)}"
    if os.environ.get("REWRITE"):
        stored.write_text(result)
    assert result == stored.read_text()
    assert "tulip" not in render_report(translation)


def test_cib_without_nodes_takes_them_from_corosync_conf():
    with pytest.raises(PacemakerInputError, match="--corosync"):
        import_cib(nodes="")
    assert len(find_elements(import_text(build_cib(nodes=""), COROSYNC), "clusternode")) == 2


def test_corosync_conf_of_another_cluster_is_refused():
    with pytest.raises(PacemakerInputError, match="lists none of the CIB's nodes"):
        import_text(build_cib(), COROSYNC)


def test_large_node_ids_are_renumbered_in_their_order():
    translation = import_cib(nodes='<node id="1084753932" uname="a"/><node id="1084753931" uname="b"/>')
    assert '<clusternode name="a" nodeid="2">' in translation.text
    assert_findings(
        translation, "different b: the nodes are renumbered", "different a: the nodes are renumbered"
    )


def test_state_is_returned_instead_of_written():
    node = f'<node id="1" uname="n1">{pairs("instance_attributes", "n1", "site=a standby=on master-pg=1001")}</node>'
    translation = import_cib(nodes=node, properties="maintenance-mode=true redis_REPL_INFO=n1")
    assert find_elements(translation, "attribute") == ['<attribute name="site" value="a"/>']
    assert (translation.standby, translation.is_in_maintenance) == (("n1",), True)
    state = {one.source.name for one in translation.findings if one.is_state}
    assert state & {"site", "standby", "master-pg"} == {"standby", "master-pg"}
    assert translation.node_attributes == {"n1": {"master-pg": "1001"}}
    assert translation.cluster_attributes == {"redis_REPL_INFO": "n1"}


@pytest.mark.parametrize(
    ("nodes", "policy", "cman", "findings"),
    [
        (PAIR, "stop", ['<cman two_node="1" expected_votes="1" wait_for_all="1"/>'], []),
        (PAIR, "ignore", ['<cman two_node="1" expected_votes="1"/>'], []),
        *(
            (
                PAIR,
                policy,
                ['<cman two_node="1" expected_votes="1" wait_for_all="1"/>'],
                [f"different option-no-quorum-policy: no-quorum-policy={policy} is left out: a single node"],
            )
            for policy in ("freeze", "demote")
        ),
        *(
            (
                None,
                policy,
                [],
                [f"different option-no-quorum-policy: no-quorum-policy={policy} is left out: without"],
            )
            for policy in ("ignore", "freeze", "demote")
        ),
        (None, "frozen", [], ["different option-no-quorum-policy: no-quorum-policy has an invalid value"]),
        (None, "suicide", [], ["different option-no-quorum-policy: no-quorum-policy=suicide has no"]),
    ],
)
def test_quorum_policy(nodes, policy, cman, findings):
    translation = import_cib(primitive("a"), nodes=nodes, properties=f"no-quorum-policy={policy}")
    assert "autostart" not in translation.text
    assert find_elements(translation, "cman") == cman
    assert_findings(translation, *findings)


def test_freeze_on_two_nodes_without_two_node_states_the_outage():
    cib = build_cib(nodes=PAIR, properties="no-quorum-policy=freeze")
    translation = import_text(cib, "totem {\nversion: 2\n}\nquorum {\nprovider: corosync_votequorum\n}\n")
    (text,) = (one.text for one in translation.findings if one.scope == "no-quorum")
    assert "Pacemaker keeps its resources running, but Standfast stops all services" in text
    assert translation.verdict == "different"


@pytest.mark.parametrize(
    ("old", "new", "expected", "findings"),
    [
        (
            "two_node: 1",
            "device {\nmodel: net\nvotes: 1\nnet {\nhost: qnetd\nalgorithm: ffsplit\n}\n}",
            '<quorumd model="net" tls="on" host="qnetd" algorithm="ffsplit"/>',
            [],
        ),
        ("two_node: 1", "two_node: 1\nwait_for_all: 0", '<cman two_node="1" expected_votes="1"/>', []),
        ("token: 5000", "join: 60", '<totem token="3000" join="60">', []),
        ("linknumber: 1", "linknumber: 1\nmcastport: 6000", '<altname name="198.51.100.2" port="6000"/>', []),
        ("knet\n", "udpu\n", "<totem", ["different totem.transport: the transport is always knet"]),
        ("version: 2", "future: 1", "<totem", ["different totem.future: cluster.conf has no such setting"]),
        (
            "shop",
            "a-very-long-cluster-name",
            'name="a-very-long-clu"',
            ["different totem.cluster_name: the cluster is"],
        ),
        ("5000", "soon", "INCOMPLETE", ["unsupported totem: cluster.conf does not allow this"]),
    ],
)
def test_corosync_settings(old, new, expected, findings):
    translation = import_text(build_cib(nodes=PAIR), COROSYNC.replace(old, new))
    assert expected in translation.text
    assert_findings(translation, *findings)


@pytest.mark.parametrize("spelling", ["stonith-enabled", "fencing-enabled"])
def test_fencing_that_is_off_is_a_difference_with_advice(spelling):
    translation = import_cib(fencing="", properties=f"{spelling}=false")
    assert_findings(translation, f"different option-{spelling}: fencing is off")
    assert "fence_watchdog" in render_report(translation)
    assert "unless it has requires=quorum" in " ".join(render_report(translation).split())


@pytest.mark.parametrize(
    ("fencing", "properties", "steps", "findings"),
    [
        (
            device("d", ""),
            "stonith-action=off",
            ['port="node1" action="off"', 'port="node2" action="off"'],
            [],
        ),
        (
            device("d", "pcmk_host_map=node1:vm1;node2:vm2 pcmk_delay_base=node2:5s pcmk_host_argument=plug"),
            "",
            ['plug="vm1"', 'plug="vm2" delay="5"'],
            [],
        ),
        (device("d", "", "fence_scsi"), "", ["", 'action="on"', "", 'action="on"'], []),
        (
            device("d", "pcmk_host_list=node2"),
            "",
            ['port="node2"'],
            ["different : not every node has a fence device"],
        ),
        (
            device("d", "pcmk_delay_max=9"),
            "",
            ['port="node1"', 'port="node2"'],
            ["different d-pcmk_delay_max"],
        ),
        (
            device("d", "", "ssh"),
            "",
            [],
            ["different : not every node", "different d: the cluster-glue plugin ssh"],
        ),
        (
            device("d", "ip=192.0.2.9", "fence_ipmilan"),
            "",
            [],
            ["different : not every node", "different d: the device is left out for node1, node2: several"],
        ),
    ],
)
def test_device_becomes_a_step_for_each_of_its_nodes(fencing, properties, steps, findings):
    translation = import_cib(nodes=PAIR, fencing=fencing, properties=properties)
    assert find_elements(translation, "device") == [f'<device name="d" {one}'.strip() + "/>" for one in steps]
    assert_findings(translation, *findings)


def test_shared_outlet_is_left_out_for_every_device_and_node_that_uses_it():
    fencing = (
        device("a", "pcmk_host_map=n1:vm1")
        + device("b", "pcmk_host_map=n1:vm1")
        + device("c", "pcmk_host_map=n2:vm1;n3:vm3")
    )
    translation = import_cib(fencing=fencing)
    assert find_elements(translation, "device") == ['<device name="c" port="vm3"/>']
    assert_findings(
        translation,
        "different : not every node has a fence device: a failover from n1, n2 waits",
        "different a: the device is left out for n1:",
        "different b: the device is left out for n1:",
        "different c: the device is left out for n2:",
    )


def list_affected(translation, beginning):
    (finding,) = (one for one in translation.findings if one.text.startswith(beginning))
    return set(finding.resources)


def test_ban_of_the_lock_manager_affects_only_what_depends_on_it():
    resources = (
        clone("dlm-clone", primitive("dlm", agent='class="ocf" provider="pacemaker" type="controld"'))
        + clone("lvm-clone", primitive("lvm", agent='class="ocf" provider="heartbeat" type="lvmlockd"'))
        + primitive("fs")
        + primitive("other")
    )
    constraints = (
        '<rsc_location id="l" rsc="dlm-clone" node="n3" score="-INFINITY"/>'
        '<rsc_order id="o" first="dlm-clone" then="lvm-clone"/>'
        '<rsc_colocation id="c" rsc="fs" with-rsc="lvm-clone" score="INFINITY"/>'
    )
    assert list_affected(import_cib(resources, constraints), "the lock manager runs") == {"fs"}


def test_invalid_capacity_and_node_health_affect_only_the_resources_that_use_them():
    translation = import_cib(
        primitive("a", inside=pairs("utilization", "a", "cpu=1"))
        + primitive("b", "allow-unhealthy-nodes=true", inside=pairs("utilization", "b", "memory=1"))
        + primitive("c"),
        nodes=f'<node id="1" uname="n1">{pairs("utilization", "n1", "cpu=many memory=4")}</node>',
        properties="placement-strategy=balanced node-health-strategy=only-green",
    )
    assert list_affected(translation, "this amount is left out") == {"a"}
    assert list_affected(translation, "node-health-strategy") == {"a", "c"}


def test_ipmi_plugin_becomes_a_fence_agent():
    plugin = device(
        "d", "hostname=node1 ipaddr=192.0.2.9 userid=u passwd=p interface=lanplus", "external/ipmi"
    )
    assert find_elements(import_cib(nodes=PAIR, fencing=plugin), "fencedevice") == [
        (
            '<fencedevice name="d" agent="fence_ipmilan" ip="192.0.2.9" username="u" password="p" lanplus="1" '
            'power_timeout="60" login_timeout="60" shell_timeout="60"/>'
        )
    ]


def test_bmc_without_a_host_list_fences_the_node_that_it_is_banned_from():
    ban = '<rsc_location id="l" rsc="d" node="node2" score="-INFINITY"/>'
    translation = import_cib(
        constraints=ban, nodes=PAIR, fencing=device("d", "ip=192.0.2.9", "fence_ipmilan")
    )
    assert ["<fence>" in one for one in find_elements(translation, "clusternode")] == [False, True]
    assert_findings(translation, "different : not every node", "different d: the device names no node")


def test_watchdog_fencing_is_the_last_method():
    translation = import_cib(properties="stonith-watchdog-timeout=10")
    assert [one.split('"')[1] for one in find_elements(translation, "method")] == ["power", "watchdog"] * 3
    assert_findings(translation, "different option-stonith-watchdog-timeout: fence_watchdog replaces sbd")


@pytest.mark.parametrize(
    ("agent", "parameters", "properties", "expected", "findings"),
    [
        ("fence_vmware_rest", "", "", "60", []),
        ("fence_vmware_rest", "", "stonith-timeout=3min", "180", []),
        ("fence_vmware_rest", "pcmk_monitor_timeout=120 login_timeout=5", "", "120", []),
        ("fence_vmware_rest", "pcmk_reboot_timeout=30", "stonith-timeout=900", "30", []),
        (
            "fence_vmware_rest",
            "pcmk_reboot_timeout=900",
            "",
            "600",
            ["different d: a fence agent may run for 600"],
        ),
        ("fence_vmware_rest", "disable_timeout=false", "", None, []),
        (
            "fence_xvm",
            "pcmk_off_timeout=90",
            "",
            None,
            ["different d-pcmk_off_timeout: pcmk_off_timeout is left"],
        ),
    ],
)
def test_fence_agent_gets_the_time_that_pacemaker_allows(agent, parameters, properties, expected, findings):
    translation = import_cib(fencing=device("d", parameters, agent), properties=properties)
    (element,) = find_elements(translation, "fencedevice")
    timeouts = re.findall(r'(?:power|login|shell)_timeout="(\d+)"', element)
    assert timeouts == ([expected] * 3 if expected else [])
    assert_findings(translation, *findings)


@pytest.mark.parametrize(("value", "cause"), [("******", "masked as"), ("lrm://", "stored outside the CIB")])
def test_missing_password_of_a_fence_plugin_is_unsupported(value, cause):
    translation = import_cib(fencing=device("d", f"hostname=n1 ipaddr=bmc passwd={value}", "external/ipmi"))
    assert f"the value is {cause}" in render_report(translation)
    assert "password=" not in translation.text


def test_masked_password_is_unsupported_with_its_cause_and_remedy():
    translation = import_cib(primitive("a", parameters="passwd=****"))
    assert_findings(translation, "unsupported a-passwd: the value is masked as ****, as in a crm_report")
    assert 'autostart="0"' in translation.text
