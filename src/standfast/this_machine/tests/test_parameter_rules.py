"""The parameter rules, and how the configuration check applies them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.load import load
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.this_machine.facts import load_with_machine_facts
from standfast.this_machine.parameter_rules import RULES, find_invalid_values

CONF = """<cluster name="c" config_version="1"><clusternodes><clusternode name="localhost" nodeid="1"/></clusternodes>
<rm>{}<service name="s">{}</service></rm></cluster>"""
GANESHA = '<nfsserver name="n" server="ganesha" path="/a"><nfsclient name="c" {}/></nfsserver>'


def collect_errors(resource: str, defaults: str = "") -> list[str]:
    text = CONF.format(f"<resource-defaults>{defaults}</resource-defaults>", resource)
    return [
        line
        for line in load_with_machine_facts("f", text.encode(), {"PATH": ""}).lines
        if ": error: " in line
    ]


def test_rules_name_declared_parameters_and_accept_their_defaults() -> None:
    for kind, agent in BUILTIN_AGENTS.items():
        defaults = {one.name: one.default or "" for one in agent.parameters}
        assert RULES.get(kind, {}).keys() <= defaults.keys()
        assert ("shutdown_wait" in defaults) == ("shutdown_wait" in RULES.get(kind, {}))
        assert [one for one in find_invalid_values(kind, defaults) if defaults[one.name]] == []


@pytest.mark.parametrize(
    ("resource", "reason"),
    [
        (
            '<ip address="10.1.4.150" sleeptime="2s"/>',
            'sleeptime "2s" is not a number of seconds from 0 to 3600',
        ),
        ('<ip address="10.1.4.150" family="inet6"/>', "remove family or write inet "),
        ('<ip address="10.1.4.150" arp_probe="flase"/>', 'arp_probe "flase" is not one of'),
        ('<ip address="fd00::1" family="inet"/>', "remove family or write inet6"),
        ('<process name="p" command="/a" stop_signal="STOPP"/>', "is not a signal name"),
        ('<process name="p" command="a secret"/>', "does not begin with an absolute path"),
        ('<mysql name="m" mysqld_options="\'secret"/>', "No closing quotation"),
        ('<fs name="f" device="sdb1" mountpoint="/a"/>', "is not a device"),
        ('<route name="r" destination="default"/>', "needs a gateway or a device"),
        ('<lvs name="l" address="10.1.4.1" port="80" servers="a"/>', 'real server "a" is invalid'),
        ('<process name="p" command=" "/>', "process has no command"),
        ('<redis name="r" config_file=""/>', "redis has no config_file"),
        ('<podman name="p" image=""/>', "podman has no image"),
        ('<fs name="f" device="" mountpoint="/a"/>', "fs has no device"),
        ('<cron name="c" command="/a" schedule="@daily" path="srv"/>', "an absolute path"),
        ('<nfsclient name="c" target="*"/>', "nfsclient has no path"),
        (GANESHA.format('target="*" options="rw,subtree_check"'), 'option "subtree_check"'),
        (GANESHA.format('target="*" fsid="0"'), 'option "fsid=0"'),
        (GANESHA.format('target="fd00::/120"'), "too small a network"),
        ('<ocf.heartbeat.pgsql name="p" rep_mode="sync"/>', "needs the primary role"),
    ],
)
def test_check_refuses_a_value_that_a_stored_configuration_may_keep(resource: str, reason: str) -> None:
    (line,) = collect_errors(resource)
    assert reason in line
    assert "secret" not in line
    assert load("f", CONF.format("", resource).encode()).cluster is not None


@pytest.mark.parametrize(
    "address",
    ["", "10.1.4", "10.1.4.150/33", "vapp1", "0.0.0.0", "224.0.0.1", "::1", "fd00::1%eth0/64", "0:0::1/128"],
)
def test_unusable_virtual_ip_is_reported_once(address: str) -> None:
    assert [one.name for one in find_invalid_values("ip", {"address": address})] == ["address"]
    assert len(collect_errors(f'<ip address="{address}"/>')) == 1


def test_unused_and_inherited_values_are_accepted() -> None:
    assert not collect_errors(
        '<ip address="10.1.4.150" family="ipv4" sleeptime=""/><fs name="f" fstype="tmpfs" device="none" mountpoint="/a">'
        '<nfsexport name="e"><nfsclient name="c" target="*"/></nfsexport></fs>'
    )


def test_resource_defaults_are_applied_and_checked() -> None:
    assert not collect_errors('<route name="r" destination="default"/>', '<route device="eth0"/>')
    assert len(collect_errors('<ip address="10.1.4.150"/>', '<ip sleeptime="2s"/>')) == 1


@given(st.one_of(st.text(), st.text("0123456789./:*[],-%'\" \\")))
def test_any_text_is_accepted_or_refused_with_a_reason(text: str) -> None:
    for kind, rules in RULES.items():
        assert all(one.text for one in find_invalid_values(kind, dict.fromkeys(rules, text.strip())))
