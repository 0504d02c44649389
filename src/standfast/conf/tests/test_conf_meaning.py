"""What cannot come true, in the file alone and on the machine that reads it."""

import pytest

from standfast.conf.checks.machine import MachineFacts
from standfast.conf.load import load

MACHINE = MachineFacts(
    hostname="a.example.com",
    fence_agents=frozenset({"fence_apc", "fence_ipmilan", "fence_ours"}),
    fence_keys={
        "fence_apc": frozenset({"ip", "ipaddr", "login", "passwd", "password", "port", "plug", "power_wait"})
    },
    fence_numbers={"fence_apc": frozenset({"power_wait"})},
    non_executable_agents=frozenset({"fence_new"}),
    networks=("10.1.4.201/24", "fd00::1/64"),
    parameters={"ip": frozenset({"address", "monitor_link"}), "script": frozenset({"name", "file"})},
)


def findings(
    rm: str = "", *, device: str = 'agent="fence_ours"', step: str = "", machine: MachineFacts = MACHINE
) -> list[str]:
    """What is found in a file of one node; the text of <rm> is line 4."""
    text = (
        f'<cluster name="c" config_version="1"><fencedevices><fencedevice name="d" {device}/></fencedevices>\n'
        '<clusternodes><clusternode name="a" nodeid="1"><altname name="a2"/>\n'
        f'<fence><method name="m"><device name="d" {step}/></method></fence></clusternode></clusternodes><rm>\n'
        f"{rm}</rm></cluster>"
    )
    return list(load("f", text.encode(), machine=machine).lines)


def test_file_that_fits_the_machine_has_no_findings() -> None:
    assert findings('<service name="s"><ip address="10.1.4.150"/><ip address="fd00::2/64"/></service>') == []


@pytest.mark.parametrize(
    ("rm", "words"),
    [
        (
            (
                '<failoverdomains><failoverdomain name="d" restricted="1"><failoverdomainnode name="b"/></failoverdomain>'
                '</failoverdomains><service name="s" domain="D"/>'
            ),
            "service s: no node may run it",
        ),
        (
            '<service name="s" restart_expire_time="60"/>',
            "service s: restart_expire_time has no effect without max_restarts",
        ),
        (
            '<service name="s" recovery="relocate" max_restarts="3"/>',
            'service s: max_restarts has no effect with recovery="relocate"',
        ),
        (
            '<service name="s"><netfs name="n" options="rw,username=x,password=b0gus"/></service>',
            "netfs/@options contains a password",
        ),
        (
            '<service name="s"><ip address="10.1.5.150"/></service>',
            "ip 10.1.5.150 is not in any subnet of this node (10.1.4.0/24, fd00::/64)",
        ),
        (
            '<service name="s"><ip address="10.1.4.150" monitorlink="1"/></service>',
            'unknown attribute monitorlink ignored; did you mean "monitor_link"?',
        ),
    ],
)
def test_service_that_cannot_be_as_written_is_reported(rm: str, words: str) -> None:
    found = findings(rm)
    assert any(words in line and line.startswith("f:4:") for line in found), found
    assert "b0gus" not in "".join(found)


@pytest.mark.parametrize(
    ("device", "step", "words"),
    [
        ('agent="fence_acp"', "", 'fence_acp is not installed here, so this node cannot fence with it; did'),
        ('agent="fence_xvm"', "", "so this node cannot fence with it; install the package fence-virt"),
        ('agent="fence_new"', "", "fence_new is not executable"),
        ('agent="fence_apc" power-wait="soon"', "", 'power-wait "soon" is not an integer, so fence_apc will fail'),
        ('agent="fence_apc" ipaddr="a2"', "", 'fence device "d" is at a2, the node itself'),
        ('agent="fence_apc"', 'ip="a"', 'fence device "d" is at a, the node itself'),
        ('agent="fence_apc" ip="10.1.4.150"', "", "10.1.4.150 is a service's virtual IP"),
        ('agent="fence_apc" passwd="x" passwd_script="/bin/x"', "", "has both passwd and passwd_script"),
        ('agent="fence_apc" password_file="x"', "", "is not an absolute path"),
    ],
)  # fmt: skip
def test_fence_device_that_fails_when_it_is_needed_is_reported(device: str, step: str, words: str) -> None:
    found = findings('<service name="s"><ip address="10.1.4.150"/></service>', device=device, step=step)
    assert len([line for line in found if words in line]) == 1, found


@pytest.mark.parametrize(
    ("device", "step", "words"),
    [
        ('agent="fence_apc" ip="p" login="x" passwd="y" port="1" power-wiat="5"', "",
         ('f:1:129: warning: fence device d: fence_apc does not support power-wiat, so it has no '
         'effect; did you mean "power_wait"?')),
        ('agent="fence_apc" ip="p" login="x" passwd="y" port="1"', 'socket="1"',
         "f:3:42: warning: fence device d: fence_apc does not support socket"),
    ],
)  # fmt: skip
def test_word_that_a_fence_agent_does_not_take_is_reported(device: str, step: str, words: str) -> None:
    found = findings(device=device, step=step)
    assert [line.startswith(words) for line in found] == [True], found


def test_fence_device_may_use_the_words_of_older_agents() -> None:
    device = 'agent="fence_apc" hostname="10.1.4.1" LOGIN="x" passwd="y" option="off" power-wait="2"'
    assert findings(device=device, step='blade="1" nodename="a"') == []


def test_agent_that_says_nothing_of_itself_may_take_anything() -> None:
    assert findings(device='agent="fence_ipmilan" ip="p" colour="red"') == []


def test_second_resource_of_one_program_is_reported_to_be_left_out() -> None:
    machine = MachineFacts(unique={"script": frozenset({"file"})})
    first = '<service name="s"><script name="x" file="/x"/></service>'
    second = '<service name="t"><script name="y" file="/x"/></service>'
    (found,) = findings(f"{first}\n{second}", machine=machine)
    assert found.startswith(
        'f:5:36: warning: script y: file="/x" is also used at line 4, so its service does not start'
    )
    assert found.endswith("; define it once in <resources>, and use ref [I100]")
    alone = MachineFacts(unique=machine.unique, instances={"script": 1})
    (found,) = findings(f"{first}\n{second}", machine=alone)
    assert found.endswith("; only one service can have it, so remove it from the other [I100]")
    shared = '<resources><script name="z" file="/x"/></resources>'
    assert [line.split(":")[1] for line in findings(f"{first}\n{shared}", machine=machine)] == ["4"]


def test_password_from_a_file_or_a_script_is_accepted() -> None:
    device = 'agent="fence_apc" ip="p" login="x" port="1"'
    assert findings(device=f'{device} passwd_script="get-password pdu"') == []
    assert findings(device=f'{device} password_file="/etc/cluster/pdu"') == []


def test_networks_of_a_machine_outside_the_cluster_say_nothing() -> None:
    stranger = MachineFacts(hostname="laptop", networks=("192.168.1.2/24",))
    assert findings('<service name="s"><ip address="10.1.4.150"/></service>', machine=stranger) == []


def test_address_with_another_netmask_than_the_nodes_network_is_reported() -> None:
    def said(address: str) -> list[str]:
        return findings(f'<service name="s"><ip address="{address}"/></service>')

    assert [said(text) for text in ("10.1.4.150", "10.1.4.150/24", "10.1.4.150/32")] == [[], [], []]
    (line,) = said("10.1.4.150/16")
    assert 'is a /24, so it cannot start here; use address="10.1.4.150"' in line


@pytest.mark.parametrize(("setting", "is_reported"), [("", False), ('status_poll_interval="15"', True)])
def test_short_interval_is_reported_only_if_a_configured_poll_interval_overrides_it(setting, is_reported):
    service = '<service name="s"><ip address="10.1.4.150"><action name="status" interval="5"/></ip></service>'
    nodes = '<clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
    text = f'<cluster name="c" config_version="1">{nodes}<rm {setting}>{service}</rm></cluster>'
    lines = load("f", text.encode()).lines
    assert any("is shorter than status_poll_interval (15 s)" in line for line in lines) == is_reported
    assert not any("(10 s)" in line for line in lines)
