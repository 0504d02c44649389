"""What doctor reports about the watchdog's module and the sbd daemon."""

import pytest
from msgspec.structs import replace

from standfast.cli.doctor.findings import Grade
from standfast.cli.doctor.node_checks import NodeFacts, run_node_checks
from standfast.cli.doctor.tests.well_node import AWAY, REPORT, WELL
from standfast.conf.load import load
from standfast.ids import NodeId
from standfast.wire.control.fencing import FenceReport, FenceRow

WITHOUT_WATCHDOG = replace(WELL, report=replace(REPORT, watchdog=""))
DISK = {"SBD_DEVICE": "/dev/sdb", "SBD_PACEMAKER": "no"}
SBD_CONF = b"""<cluster name="one" config_version="1"><clusternodes><clusternode name="vapp1" nodeid="1"><fence>
<method name="1"><device name="d" port="vapp1"/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="d" agent="fence_sbd" devices="/dev/sdb"/></fencedevices></cluster>"""
WITH_FENCE_SBD = replace(AWAY, conf=load("cluster.conf", SBD_CONF), hostname="vapp1")
READY = DISK | {"SBD_SYNC_RESOURCE_STARTUP": "no"}


def list_remedies(facts: NodeFacts, subject: str) -> list[str]:
    return [
        one.cure for one in run_node_checks(facts) if one.subject == subject and one.grade is not Grade.OK
    ]


@pytest.mark.parametrize(
    ("facts", "remedies"),
    [
        (
            replace(WELL, transient_module="softdog"),
            ["set STANDFAST_WATCHDOG_MODULE=softdog in /etc/default/standfast"],
        ),
        (replace(WELL, transient_module="ipmi_watchdog", watchdog_module="ipmi-watchdog"), []),
        (replace(AWAY, watchdog_devices=(), watchdog_setting="/dev/watchdog", watchdog_module="softdog"), []),
    ],
)
def test_module_must_be_loaded_at_each_start(facts: NodeFacts, remedies: list[str]) -> None:
    assert list_remedies(facts, "watchdog") == remedies


@pytest.mark.parametrize(
    ("facts", "remedies"),
    [
        (
            replace(AWAY, sbd_settings=DISK),
            ["set SBD_SYNC_RESOURCE_STARTUP=no in /etc/sysconfig/sbd or /etc/default/sbd"],
        ),
        (WITH_FENCE_SBD, ["enable and configure sbd, and run: standfast node stop; standfast node start"]),
        (replace(WITH_FENCE_SBD, is_sbd_running=True), []),
        (replace(WITHOUT_WATCHDOG, sbd_settings={}), ["systemctl disable sbd, and reboot this node"]),
        (replace(WITHOUT_WATCHDOG, sbd_settings=READY, is_sbd_running=True), []),
        (replace(WITHOUT_WATCHDOG, sbd_settings=READY), ["run: standfast node stop; standfast node start"]),
        (replace(WELL, sbd_settings=READY | {"SBD_WATCHDOG_DEV": "/dev/watchdog1"}, is_sbd_running=True), []),
        (
            replace(AWAY, sbd_settings=READY, watchdog_setting="/dev/watchdog0"),
            [
                "unset STANDFAST_WATCHDOG if you use fence_sbd; otherwise systemctl disable sbd, and reboot this node"
            ],
        ),
    ],
)
def test_enabled_sbd_must_start_without_pacemaker(facts: NodeFacts, remedies: list[str]) -> None:
    assert list_remedies(facts, "sbd") == remedies


@pytest.mark.parametrize(
    ("unproven", "remedies"), [("vapp1", ["run on another node: standfast fence drill vapp1"]), ("vapp2", [])]
)
def test_own_watchdog_is_not_reported_to_work_before_its_drill(unproven: str, remedies: list[str]) -> None:
    row = FenceRow(name=unproven, nodeid=NodeId(1), member=True, victim=False, needs_watchdog_drill=True)
    fencing = FenceReport(
        members=(), victims=(), victim_now=NodeId(0), master=NodeId(0), wait_state="none", nodes=(row,)
    )
    facts = replace(WELL, conf=WITH_FENCE_SBD.conf, hostname="vapp1", fencing=fencing)
    assert list_remedies(facts, "watchdog") == remedies
