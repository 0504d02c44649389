"""How nodes are fenced: no two behind one switch, each agent told what it needs, none that cannot do for the cluster."""

import pytest

from standfast.conf.checks.machine import MachineFacts
from standfast.conf.load import load

MACHINE = MachineFacts(
    fence_agents=frozenset({"fence_apc", "fence_vmrun", "fence_vmware_vcloud", "fence_zvmip"})
)
PAIR = '<cman two_node="1"/>'
PDU = 'agent="fence_apc" ipaddr="10.9.0.21" login="u" passwd="p"'
BOARD = 'agent="fence_ipmilan" ipaddr="10.9.0.11" login="u"'


def findings(
    *steps: str, machine: MachineFacts | None = None, inside: str = "", cman: str = "", **devices: str
) -> list[str]:
    """What is found where node nN is fenced by the Nth of `steps`; the line of each is N + 1."""
    nodes = "\n".join(
        f'<clusternode name="n{n}" nodeid="{n}"><fence><method name="m"><device {step}/></method></fence>{inside}'
        "</clusternode>"
        for n, step in enumerate(steps, 1)
    )
    known = "".join(f'<fencedevice name="{name}" {words}/>' for name, words in devices.items())
    text = (
        f'<cluster name="c" config_version="1"><fencedevices>{known}</fencedevices><clusternodes>\n{nodes}\n'
        f"</clusternodes>{PAIR if len(steps) == 2 else cman}</cluster>"
    )
    loaded = load("f", text.encode()) if machine is None else load("f", text.encode(), machine=machine)
    return list(loaded.lines)


@pytest.mark.parametrize(
    ("steps", "devices"),
    [
        (('name="d"', 'name="d"'), {"d": BOARD}),
        (('name="d" port="1"', 'name="d" port="2"'), {"d": BOARD}),
        (('name="a"', 'name="b"'), {"a": BOARD, "b": f'{BOARD} passwd="q" lanplus="1" power_timeout="9"'}),
        (('name="a"', 'name="b"'), {"a": 'agent="fence_ilo" hostname="ilo"', "b": 'agent="fence_ilo" ip="ILO."'}),
        (('name="a"', 'name="b"'), {"a": BOARD, "b": BOARD.replace("fence_", "/usr/sbin/fence_")}),
        (('name="d" port="7"', 'name="d" plug="7" action="off"'), {"d": PDU}),
        (('name="d" port="6,7"', 'name="d" port="7, 8"'), {"d": PDU}),
        (('name="d" port="a"', 'name="d" port="a"'), {"d": 'agent="fence_aws" region="r"'}),
        (('name="d" vmname="a"', 'name="d" vmname="a"'), {"d": 'agent="fence_esxi" server="10.1.4.20"'}),
        (('name="d" domain="a"', 'name="d" port="a"'), {"d": 'agent="fence_xvm"'}),
    ],
)  # fmt: skip
def test_two_nodes_behind_one_switch_are_refused(steps: tuple[str, str], devices: dict[str, str]) -> None:
    (line,) = findings(*steps, machine=None, **devices)
    assert line.startswith("f:3:")
    assert "also controls node n1" in line
    assert line.endswith("[I104]")


@pytest.mark.parametrize(
    ("steps", "devices"),
    [
        (('name="d" port="1"', 'name="d" port="2"'), {"d": PDU}),
        (('name="d" port="1" switch="1"', 'name="d" port="1" switch="2"'), {"d": PDU}),
        (('name="d" port="1"', 'name="e" port="1"'), {"d": PDU, "e": PDU.replace("21", "22")}),
        (('name="d" ipport="6231"', 'name="d" ipport="6232"'), {"d": BOARD}),
        (('name="d" uuid="1-2"', 'name="d" uuid="1-3"'), {"d": PDU.replace("apc", "vmware_soap")}),
        (('name="d" vmname="a"', 'name="d" vmname="b"'), {"d": PDU.replace("apc", "vmware_soap")}),
        (('name="d" module_name="server-1"', 'name="d" module_name="server-2"'), {"d": PDU.replace("apc", "drac5")}),
        (('name="d"', 'name="d"'), {"d": 'agent="fence_lab" ipaddr="/run/power"'}),
        (('name="d"', 'name="d"'), {"d": 'agent="fence_of_our_own" ipaddr="10.9.0.1"'}),
    ],
)  # fmt: skip
def test_nodes_with_a_switch_each_are_well(steps: tuple[str, str], devices: dict[str, str]) -> None:
    assert findings(*steps, machine=None, **devices) == []


def test_one_node_may_use_an_outlet_twice() -> None:
    step = 'name="d" port="1"/><device name="d" port="1" action="on"'
    assert findings(step, d=PDU) == []


def test_device_is_not_asked_for_what_others_do_not_need() -> None:
    assert findings('name="d" port="1"', 'name="d" port="2"', d=PDU, machine=MACHINE) == []


def test_missing_required_agent_option_is_reported_once() -> None:
    (line,) = findings('name="d"', 'name="d"', d='agent="fence_apc"', machine=MACHINE)
    assert line.startswith("f:2:")
    assert "fence_apc fails without ipaddr, login, passwd, port" in line


@pytest.mark.parametrize(
    ("agent", "words"),
    [
        ("fence_vmware_vmrun", "it was replaced by fence_vmrun"),
        ("fence_rib", "it was replaced by fence_ilo"),
        ("fence_zvm", "it was replaced by fence_zvmip"),
        ("fence_mcdata", "it was discontinued without a replacement"),
    ],
)
def test_obsolete_agent_is_reported_with_its_successor(agent: str, words: str) -> None:
    (line,) = findings('name="d"', d=f'agent="{agent}"', machine=MACHINE)
    assert words in line
    assert "did you mean" not in line


@pytest.mark.parametrize("agent", ["sort", "/usr/bin/sort", "ipmilan", "fence_tool"])
def test_program_that_is_not_a_fence_agent_is_reported(agent: str) -> None:
    (line,) = findings('name="d"', d=f'agent="{agent}"', machine=MACHINE)
    assert f"{agent} is not run, because fence agent names must begin with fence_" in line


def test_manual_fencing_alone_is_reported_as_unfit_for_production() -> None:
    (line,) = findings('name="d"', 'name="d"', d='agent="fence_manual"')
    assert "not suitable for production" in line


def test_manual_fencing_as_the_last_resort_is_accepted() -> None:
    last = '<fence><method name="last"><device name="hand"/></method></fence>'
    found = findings('name="d" port="1"', inside=last, d=PDU, hand='agent="fence_manual"')
    assert [line for line in found if "production" in line] == []


def test_watchdogs_alone_are_reported_as_insufficient_for_two_nodes() -> None:
    steps = ['name="d"'] * 3
    assert findings(*steps, d='agent="fence_watchdog"') == []
    (line,) = findings(*steps[:2], d='agent="fence_watchdog"')
    assert "never fences in a two-node cluster" in line


@pytest.mark.parametrize(
    ("cman", "why"),
    [
        ('<cman auto_tie_breaker="1"/>', "with auto_tie_breaker"),
        ('<cman last_man_standing="1" wait_for_all="1"/>', "with last_man_standing"),
        ('<cman/><quorumd model="net" host="arbiter"/>', "with a quorum device"),
    ],
)
def test_watchdogs_are_reported_as_insufficient_if_a_lost_node_may_keep_running(cman: str, why: str) -> None:
    found = findings(*['name="d"'] * 4, d='agent="fence_watchdog"', cman=cman)
    assert [line for line in found if f"fence_watchdog never fences {why}" in line] != []


def test_missing_unfencing_is_reported() -> None:
    scsi = 'agent="fence_scsi" key_value="hash"'
    (line,) = findings('name="d"', d=scsi)
    assert 'fence device "d" (fence_scsi) revokes storage access' in line
    back = '<unfence><device name="d" action="on"/></unfence>'
    assert findings('name="d"', d=scsi, inside=back) == []


@pytest.mark.parametrize("action", ["reboot", "on"])
def test_action_that_would_give_access_back_in_a_fencing_is_reported(action: str) -> None:
    back = '<unfence><device name="d" action="on"/></unfence>'
    steps = (f'name="d" port="1" action="{action}"', 'name="d" port="2"')
    switch = 'agent="fence_ifmib" ipaddr="10.1.4.20"'
    said = "\n".join(findings(*steps, inside=back, d=switch))
    assert f'"d" has action "{action}", but fence_ifmib revokes access instead of cutting power' in said
    assert findings(steps[0].replace(action, "off"), steps[1], inside=back, d=switch) == []


def test_agent_effect_is_read_from_its_metadata() -> None:
    step = 'name="d" port="1" action="reboot"'
    said = "\n".join(
        findings(step, d='agent="fence_own"', machine=MachineFacts(unfenced={"fence_own": True}))
    )
    assert 'has action "reboot", but fence_own revokes access' in said
    assert findings(step, d='agent="fence_own"', machine=MachineFacts(unfenced={"fence_own": False})) == []


@pytest.mark.parametrize(
    ("nodes", "delay", "cman", "told"),
    [
        (2, 3, PAIR, "the default is 45"),
        (2, 3, '<cman two_node="1" wait_for_all="1"/>', ""),
        (2, 30, PAIR, ""),
        (2, -1, PAIR, ""),
        (3, 3, "<cman/>", ""),
    ],
)
def test_unrealistically_short_start_time_is_reported(nodes: int, delay: int, cman: str, told: str) -> None:
    names = "".join(f'<clusternode name="n{n}" nodeid="{n}"/>' for n in range(1, nodes + 1))
    daemon = f'<fence_daemon post_join_delay="{delay}"/>'
    text = (
        f'<cluster name="c" config_version="1">{cman}{daemon}<clusternodes>{names}</clusternodes></cluster>'
    )
    found = [line for line in load("f", text.encode()).lines if "[I63]" in line]
    assert [told in line for line in found] == [True] * bool(told)


@pytest.mark.parametrize("mask", ["****", "***", "********"])
def test_file_from_a_support_report_is_refused(mask: str) -> None:
    (line,) = findings('name="d" port="1"', d=PDU.replace('passwd="p"', f'passwd="{mask}"'))
    assert f"fencedevice/@passwd is {mask}, the password mask" in line


@pytest.mark.parametrize(
    ("own", "count"),
    [
        ('passwd="hush"', 1),
        ('password_file="/hush"', 1),
        ('ip="10.9.0.22"', 1),
        ('username="u"', 0),
        ('delay="5"', 0),
    ],
)
def test_setting_of_a_node_that_the_shared_one_overrides_is_a_warning(own: str, count: int) -> None:
    unfence = '<unfence><device name="d" port="1" action="on"/></unfence>'
    found = findings(f'name="d" port="1" {own}', inside=unfence, d=f'{PDU} action="off"')
    assert ["warning" in line and "hush" not in line for line in found if "[I113]" in line] == [True] * count


@pytest.mark.parametrize("agent", ["fence_dummy", "/usr/sbin/fence_dummy"])
def test_dummy_agent_gets_one_warning(agent: str) -> None:
    (line,) = findings('name="d"', 'name="d"', d=f'agent="{agent}"')
    assert "warning" in line
    assert "fence_dummy protects nothing" in line
