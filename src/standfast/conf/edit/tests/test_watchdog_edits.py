"""The fence device that `standfast fence watchdog` adds and removes."""

import pytest

from standfast.conf.edit.fence_edits import FenceDeviceSpec, add_fence_device
from standfast.conf.edit.node_edits import render_initial_conf
from standfast.conf.edit.storage_edits import change_section
from standfast.conf.edit.watchdog_edits import enable_watchdog_fencing
from standfast.conf.fencing.self_fencing import find_driver_setting, find_plan
from standfast.conf.load import load_cluster
from standfast.conf.syntax.parse import parse

CONF = render_initial_conf("shop", ("a", "b", "c"))
DISK = '<rm><service name="db"><fs name="data" device="/dev/sdb" mountpoint="/srv"/></service></rm>'


@pytest.mark.parametrize(
    ("rm", "force", "driver"), [("", False, "any"), (DISK, False, "hardware"), (DISK, True, "any")]
)
def test_disks_need_a_hardware_watchdog_unless_forced(rm: str, force: bool, driver: str) -> None:
    document = parse("cluster.conf", CONF.replace("</cluster>", f"{rm}</cluster>").encode())
    edited = enable_watchdog_fencing(document, accepts_softdog=force)
    assert find_driver_setting(load_cluster("cluster.conf", edited.text.encode()), 1) == driver
    assert enable_watchdog_fencing(edited, accepts_softdog=False).text == edited.text


@pytest.mark.parametrize(
    ("resource", "driver"),
    [
        ("ocf.heartbeat.ZFS", "hardware"),
        ("ocf.heartbeat.LVM", "hardware"),
        ("ocf.heartbeat.Raid1", "hardware"),
        ("iscsi-export", "hardware"),
        ("ocf.heartbeat.lxc", "hardware"),
        ("postgresql-replica", "any"),
        ("ocf.heartbeat.IPaddr2", "any"),
    ],
)
def test_every_kind_of_shared_storage_needs_a_hardware_watchdog(resource: str, driver: str) -> None:
    rm = f'<rm><service name="db"><{resource} name="data"/></service></rm>'
    document = parse("cluster.conf", CONF.replace("</cluster>", f"{rm}</cluster>").encode())
    assert f'driver="{driver}"' in enable_watchdog_fencing(document, accepts_softdog=False).text


@pytest.mark.parametrize(
    ("agent", "methods"),
    [
        ("fence_ipmilan", ["old", "watchdog"]),
        ("fence_manual", ["watchdog", "old"]),
        ("fence_watchdog", ["old"]),
    ],
)
def test_watchdog_follows_devices_and_precedes_the_operator(agent: str, methods: list[str]) -> None:
    spec = FenceDeviceSpec(name="old", settings={"agent": agent}, nodes={"a": {}})
    edited = enable_watchdog_fencing(
        add_fence_device(parse("cluster.conf", CONF.encode()), spec), accepts_softdog=False
    )
    assert [
        method.name for method in load_cluster("cluster.conf", edited.text.encode()).nodes[0].methods
    ] == methods


@pytest.mark.parametrize(("tolerance", "timeout_s"), [("3s", 5), ("5s", 6), ("30s", 31), ("120s", 120)])
def test_watchdog_timeout_follows_the_stall_tolerance(tolerance: str, timeout_s: int) -> None:
    document = change_section(parse("cluster.conf", CONF.encode()), "totem", {"stall_tolerance": tolerance})
    edited = enable_watchdog_fencing(document, accepts_softdog=False)
    plan = find_plan(load_cluster("cluster.conf", edited.text.encode()), 1)
    assert plan is not None
    assert plan.watchdog_ms == timeout_s * 1000
