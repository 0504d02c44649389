"""When the power probe asks a device, and which devices qualify."""

import pytest

from standfast.conf.load import load
from standfast.fencing.power_probe import (
    ProbePlan,
    SilenceTracker,
    compute_request_limit_ms,
    compute_suspicion_ms,
    plan_power_probe,
)
from standfast.wire.control.fencing import FencePath, Proof

DEVICES = {
    "bmc": 'agent="fence_ipmilan" ip="10.0.0.1"',
    "pdu1": 'agent="fence_apc" ip="10.0.0.2" login="a" passwd="b"',
    "pdu2": 'agent="fence_apc" ip="10.0.0.3" login="a" passwd="b"',
    "vm": 'agent="fence_vmware_rest" ip="10.0.0.4" login="a" passwd="b"',
    "blade": 'agent="fence_bladecenter" ip="10.0.0.5" login="a" passwd="b" missing_as_off="1"',
    "san": 'agent="fence_brocade" ip="10.0.0.6" login="a" passwd="b"',
    "sbd": 'agent="fence_sbd" devices="/dev/sdc"',
}


def read(*methods, totem=""):
    fence = "".join(
        f'<method name="m{number}">'
        + "".join(f'<device name="{name}" port="1"/>' for name in names.split())
        + "</method>"
        for number, names in enumerate(methods)
    )
    devices = "".join(f'<fencedevice name="{name}" {settings}/>' for name, settings in DEVICES.items())
    loaded = load(
        "f",
        f"""<cluster name="c" config_version="1">{totem}<clusternodes>
        <clusternode name="a" nodeid="1"><fence>{fence}</fence></clusternode><clusternode name="b" nodeid="2"/>
        </clusternodes><fencedevices>{devices}</fencedevices></cluster>""".encode(),
    )
    assert loaded.cluster is not None, loaded.lines
    return loaded.cluster


def plan(*methods, **proofs):
    node = read(*methods).nodes[0]
    paths = [
        FencePath(victim=1, method=method.name, device=step.device, agent=step.agent, proof=proof, ms=100)
        for method in node.methods
        for step in method.steps
        if (proof := proofs.get(step.device, Proof.PROVEN))
    ]
    return plan_power_probe(node, paths)


@pytest.mark.parametrize(
    ("methods", "proofs", "asked"),
    [
        (("bmc", "pdu1"), {}, ["bmc"]),
        (("bmc", "pdu1 pdu2 pdu1 pdu2"), {"bmc": Proof.UNPROVEN}, ["pdu1", "pdu2"]),
        (("vm", "bmc"), {}, ["bmc"]),
    ],
)
def test_first_proven_method_is_asked_once_for_each_supply(methods, proofs, asked):
    assert [step.device for step in plan(*methods, **proofs).steps] == asked


@pytest.mark.parametrize(
    ("methods", "proofs", "obstacle", "remedy"),
    [
        ((), {}, "no fence device", ""),
        (("vm",), {}, "suspended or migrating", ""),
        (("blade",), {}, "missing_as_off", ""),
        (("san",), {}, "does not switch power", ""),
        (("bmc", "sbd"), {}, "relies on a watchdog", ""),
        (("pdu1 vm",), {}, "suspended or migrating", ""),
        (("pdu1 pdu2",), {"pdu2": Proof.UNPROVEN}, '"pdu2" is not proven', "standfast fence drill a"),
        (("bmc",), {"bmc": Proof.FAILED}, "failed its check", "standfast fence check"),
        (("bmc",), {"bmc": None}, "not been checked", "standfast fence check"),
    ],
)
def test_doubtful_device_is_never_asked(methods, proofs, obstacle, remedy):
    found = plan(*methods, **proofs)
    assert (found.steps, obstacle in found.obstacle, found.remedy) == ((), True, remedy)


@pytest.mark.parametrize(
    ("totem", "expected_ms"),
    [
        ("", 500),
        ('<totem token="10000"/>', 500),
        ('<totem><interface knet_ping_timeout="5000"/></totem><fence_daemon power_probe="1"/>', 500),
        ('<totem><interface knet_ping_interval="900"/></totem>', 2500),
    ],
)
def test_suspicion_follows_the_ping_interval(totem, expected_ms):
    assert compute_suspicion_ms(read(totem=totem)) == expected_ms


def list_requests(me, silent, times_ms, members=(1, 2, 3)):
    tracker, requests = SilenceTracker(), []
    for now_ms in times_ms:
        tracker.record_counters({n: 0 if n in silent else now_ms for n in (1, 2, 3) if n != me}, 0, now_ms)
        if suspect := tracker.find_suspect(me, members, 500, now_ms):
            tracker.record_request(suspect[0], now_ms)
            requests.append((suspect[0], now_ms))
    return requests


@pytest.mark.parametrize(
    ("me", "silent", "expected"),
    [
        (1, (), []),
        (1, (3,), [(3, 500), (3, 5500)]),
        (2, (1,), [(1, 500), (1, 5500)]),
        (2, (3,), []),
        (1, (2, 3), []),
    ],
)
def test_lowest_survivor_asks_about_a_single_silent_node_every_five_seconds(me, silent, expected):
    assert list_requests(me, silent, range(0, 6000, 100)) == expected


def test_node_without_a_daemon_leaves_the_probe_to_the_next():
    assert list_requests(2, (3,), range(0, 600, 100), members=(2, 3)) == [(3, 500)]


def test_own_stall_is_no_silence_of_the_peer():
    assert list_requests(1, (3,), (0, 3000, 3100)) == []


@pytest.mark.parametrize(("silent_ms", "limit_ms"), [(500, 4100), (3000, 0), (5500, 0)])
def test_no_request_begins_that_could_still_run_when_fencing_does(silent_ms, limit_ms):
    slow = ProbePlan(steps=read("bmc").nodes[0].methods[0].steps, response_ms=2000)
    assert compute_request_limit_ms(slow, silent_ms, 4600) == limit_ms


def test_later_methods_are_asked_too_unless_they_share_a_device():
    (other,) = plan("bmc", "vm", "pdu1 pdu2", "pdu2").alternatives
    assert [step.device for step in other.steps] == ["pdu1", "pdu2"]
