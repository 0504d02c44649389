"""Every rule of validation about services: the words, the line and the level of its finding."""

import pytest

from standfast.conf.load import load
from standfast.conf.tests.conf_texts import POLICIES, lines, rm, service
from standfast.resources.builtin import BUILTIN_AGENTS


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (rm("<cluster/>"), "f:9:1: error: cluster inside <rm> [I12]"),
        (
            service("", 'name="s" recovery="pray"'),
            'f:9:19: warning: service/@recovery: unknown value "pray" ignored; ' + POLICIES,
        ),
        (
            service("", 'name="s" autostart="no"'),
            'f:9:19: warning: service/@autostart: "no" is read as 0; write 0 [I81]',
        ),
        (
            service("", 'name="s" exclusive="x"'),
            'f:9:19: error: service/@exclusive: "x" is not an integer [I53]',
        ),
        (
            service("", 'name="s" max_restarts="-1"'),
            'f:9:19: error: service/@max_restarts: "-1" must be 0 or more [I53]',
        ),
        (
            service("", 'name="s" restart_expire_time="soon"'),
            'f:9:19: error: service/@restart_expire_time: "soon" is not a number of seconds [I53]',
        ),
        (
            rm(
                '<failoverdomains>\n<failoverdomain name="d"><failoverdomainnode name="z"/>'
                "</failoverdomain></failoverdomains>"
            ),
            'f:10:26: warning: domain d: node "z" is not a cluster node [I54]',
        ),
        (
            rm(
                '<failoverdomains>\n<failoverdomain name="d">\n<failoverdomainnode/></failoverdomain></failoverdomains>'
            ),
            "f:11:1: error: domain d: node without name [I54]",
        ),
        (
            rm(
                '<failoverdomains><failoverdomain name="d"><failoverdomainnode name="a"/>\n'
                '<failoverdomainnode name="a"/></failoverdomain></failoverdomains>'
            ),
            'f:10:1: error: domain d: node "a" listed twice [I54]',
        ),
        (
            rm("<failoverdomains>\n<failoverdomain/></failoverdomains>"),
            "f:10:1: error: failoverdomain without name [I54]",
        ),
        (
            rm('<failoverdomains><failoverdomain name="d"/>\n<failoverdomain name="D"/></failoverdomains>'),
            "f:10:1: error: failover domain D defined twice [I54]",
        ),
        (
            rm(
                '<failoverdomains>\n<failoverdomain name="d" ordered="1">'
                '<failoverdomainnode name="a" priority="101"/></failoverdomain></failoverdomains>'
            ),
            'f:10:67: error: domain d: priority "101" must be 1..100 [I55]',
        ),
        (
            rm(
                '<failoverdomains>\n<failoverdomain name="d" ordered="1">'
                '<failoverdomainnode name="a"/></failoverdomain></failoverdomains>'
            ),
            'f:10:38: warning: domain d: node "a" has no priority and comes last [I55]',
        ),
        (
            rm(
                '<failoverdomains>\n<failoverdomain name="d"><failoverdomainnode name="a" priority="1"/>'
                '<failoverdomainnode name="b" priority="2"/></failoverdomain></failoverdomains>'
            ),
            'f:10:1: warning: domain d: the priorities are ignored without ordered="1" [I141]',
        ),
        (service("", ""), "f:9:1: error: service without name [I56]"),
        (rm("<vm/>"), "f:9:1: error: vm without name [I56]"),
        (
            service("", f'name="{"s" * 56}"'),
            f"f:9:1: error: service {'s' * 56}: service:NAME is longer than 63 characters [I56]",
        ),
        (service('<script file="/x"/>'), "f:10:1: error: service s: script without name [I56]"),
        (service('<script name="x"/>'), "f:10:1: error: service s: script without file [I56]"),
        (service("<ip/>"), "f:10:1: error: service s: ip without address [I56]"),
        (
            service('<ip address="10.0.0.1">\n<action name="status" interval="soon"/></ip>'),
            'f:11:23: error: action/@interval: "soon" is not a number of seconds [I53]',
        ),
        (
            service('<ip address="10.0.0.1">\n<action name="status" depth="all" timeout="1h30m"/></ip>'),
            'f:11:23: error: action/@depth: "all" is not a number, or * for every depth [I53]',
        ),
        (rm('<vm name="v" domain="x"/>'), 'f:9:14: error: vm v: domain "x" is not defined [I58]'),
        (rm('<vm ref="v"/>'), 'f:9:5: error: vm v: no vm resource "v" [I59]'),
        (rm('<vm name="v"/>\n<vm name="v"/>'), 'f:10:1: error: vm "v" defined twice (first at line 9) [I57]'),
        (
            rm('<resources><vm name="v"/></resources><vm ref="v"/>\n<vm ref="v"/>'),
            "f:10:1: error: vm v defined twice [I57]",
        ),
        (rm('<vm name="v"><ip/></vm>'), "f:9:14: error: vm v: ip without address [I56]"),
        (
            rm(f'<vm name="{"v" * 61}"/>'),
            f"f:9:1: error: vm {'v' * 61}: vm:NAME is longer than 63 characters [I56]",
        ),
        (
            rm('<vm name="v" recovery="pray"/>'),
            'f:9:14: warning: vm/@recovery: unknown value "pray" ignored; ' + POLICIES,
        ),
        (service("<action/>"), "f:10:1: error: service s: action without name [I56]"),
        (rm('<service name="s"/>\n<service name="s"/>'), "f:10:10: error: service s defined twice [I57]"),
        (
            rm(
                '<resources><ip address="10.0.0.1"/></resources>\n<service name="s"><ip address="10.0.0.1"/></service>'
            ),
            'f:10:19: error: ip "10.0.0.1" defined twice (first at line 9) [I57]',
        ),
        (service("", 'name="s" domain="d"'), 'f:9:19: error: service s: domain "d" is not defined [I58]'),
        (
            service("", 'name="s" depend="service:t"'),
            'f:9:19: warning: service s: depends on "service:t", which is not defined [I58]',
        ),
        (service('<ip ref="10.0.0.1"/>'), 'f:10:5: error: service s: no ip resource "10.0.0.1" [I59]'),
        (
            service('<ip address="10.0.0.1">\n<script ref="x"/></ip>'),
            'f:11:9: error: service s: no script resource "x" [I59]',
        ),
        (rm('<service ref="x"/>'), 'f:9:10: error: service x: no service resource "x" [I59]'),
        (service("", 'name="s" colour="red"'), "f:9:19: warning: unknown attribute colour ignored [I60]"),
        (
            service('<ip address="10.0.0.300"/>'),
            'f:10:5: error: service s: ip address "10.0.0.300" is not an IP address [I90]',
        ),
    ],
)
def test_fault_of_a_service_is_reported_with_its_line(text: str, expected: str) -> None:
    assert expected in lines(text)
    assert (load("f", text.encode()).cluster is None) == (": error: " in expected)


def test_time_limits_of_agents_are_acted_upon_and_so_not_warned_of() -> None:
    assert lines(service('<ip address="10.0.0.1" __enforce_timeouts="1"/>')) == lines(
        service('<ip address="10.0.0.1"/>')
    )


def test_resource_without_an_agent_on_the_node_is_reported_where_agents_are_known() -> None:
    text = service('<fs name="x" mountpoint="/x" device="/d"/>')
    assert load("f", text.encode()).findings == load("f", text.encode(), agents={"fs"}).findings == ()
    found = (
        "f:10:1: warning: <fs>: this machine has no agent for it, so its service does not start here [I71]"
    )
    assert load("f", text.encode(), agents={"ip"}).lines == (found,)
    assert load("f", rm('<oracle name="o"/>').encode(), agents={"ip"}).lines == (
        "f:9:1: warning: <oracle>: this machine has no agent for it [I71]",
    )


def test_script_of_an_event_is_not_stray_text() -> None:
    assert lines(rm('<events><event name="e">notice("x");</event></events>')) == []


def test_script_may_be_referred_to_by_its_file() -> None:
    assert (
        lines(
            rm(
                '<resources><script name="h" file="/h"/></resources><service name="s"><script ref="/h"/></service>'
            )
        )
        == []
    )


def test_every_attribute_of_the_vm_agent_is_known_outside_a_service() -> None:
    given = " ".join(f'{parameter.name}="1"' for parameter in BUILTIN_AGENTS["vm"].parameters)
    text = f'<cluster name="c" config_version="1"><clusternodes/><rm><vm {given}/></rm></cluster>'
    findings = load("f", text.encode()).findings
    assert [finding.text for finding in findings if "unknown attribute" in finding.text] == []


@pytest.mark.parametrize(("second", "count"), [("fe80::1%eth2/64", 0), ("FE80::01%eth1", 1)])
def test_link_local_address_is_a_duplicate_only_on_the_same_interface(second: str, count: int) -> None:
    text = '<service name="a"><ip address="fe80::1%eth1/64"/></service>'
    assert len(lines(rm(f'{text}<service name="b"><ip address="{second}"/></service>'))) == count
