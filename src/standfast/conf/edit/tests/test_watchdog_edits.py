"""The fence device that `standfast fence watchdog` adds and removes."""

import pytest

from standfast.conf.edit.fence_edits import FenceDeviceSpec, add_fence_device
from standfast.conf.edit.node_edits import render_initial_conf
from standfast.conf.edit.storage_edits import change_section
from standfast.conf.edit.watchdog_edits import (
    complete_watchdog_timers,
    derive_watchdog_timers,
    enable_watchdog_fencing,
    upgrade_watchdog_timers,
)
from standfast.conf.fencing.self_fencing import find_driver_setting, find_plan, needs_dependable_watchdog
from standfast.conf.load import load_cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse

CONF = render_initial_conf("shop", ("a", "b", "c"))
DISK = '<rm><service name="db"><fs name="data" device="/dev/sdb" mountpoint="/srv"/></service></rm>'


@pytest.mark.parametrize(
    ("rm", "force", "driver"), [("", False, "any"), (DISK, False, "hardware"), (DISK, True, "any")]
)
def test_disks_need_a_hardware_watchdog_unless_forced(rm: str, force: bool, driver: str) -> None:
    document = parse("cluster.conf", CONF.replace("</cluster>", f"{rm}</cluster>").encode())
    edited = enable_watchdog_fencing(document, accepts_risk=force)
    assert find_driver_setting(load_cluster("cluster.conf", edited.text.encode()), 1) == driver
    assert enable_watchdog_fencing(edited, accepts_risk=False).text == edited.text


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
    assert f'driver="{driver}"' in enable_watchdog_fencing(document, accepts_risk=False).text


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
        add_fence_device(parse("cluster.conf", CONF.encode()), spec), accepts_risk=False
    )
    assert [
        method.name for method in load_cluster("cluster.conf", edited.text.encode()).nodes[0].methods
    ] == methods


@pytest.mark.parametrize(("tolerance", "timeout_s"), [("3s", 5), ("5s", 6), ("30s", 31), ("120s", 120)])
def test_watchdog_timeout_follows_the_stall_tolerance(tolerance: str, timeout_s: int) -> None:
    document = change_section(parse("cluster.conf", CONF.encode()), "totem", {"stall_tolerance": tolerance})
    edited = enable_watchdog_fencing(document, accepts_risk=False)
    plan = find_plan(load_cluster("cluster.conf", edited.text.encode()), 1)
    assert plan is not None
    assert plan.watchdog_ms == timeout_s * 1000


def make_document(settings: str, tolerance: str = "") -> Document:
    """Return a cluster whose watchdog device has these settings besides `lease`."""
    text = enable_watchdog_fencing(parse("cluster.conf", CONF.encode()), accepts_risk=False).text
    text = text.replace('lease_margin="auto" driver="any"', settings)
    document = parse("cluster.conf", text.encode())
    return change_section(document, "totem", {"stall_tolerance": tolerance}) if tolerance else document


def read_timers(document: Document) -> tuple[str | None, str | None]:
    (device,) = document.root.find_all("fencedevices", "fencedevice")
    return device.get("watchdog_timeout"), device.get("lease_margin")


AUTO, LONG = 'lease_margin="auto"', 'watchdog_timeout="31" lease_margin="auto"'


@pytest.mark.parametrize(
    ("old", "new", "timers"),
    [
        pytest.param((AUTO,), (AUTO, "30s"), ("31", "auto"), id="a later tolerance"),
        pytest.param((LONG, "30s"), (LONG, "10s"), ("11", "auto"), id="a lower tolerance"),
        pytest.param((LONG, "30s"), (LONG,), (None, "auto"), id="no tolerance"),
        pytest.param((LONG, "30s"), ("", "30s"), ("31", "auto"), id="a file that omits both"),
        pytest.param((LONG,), (LONG, "10s"), ("31", "auto"), id="the operator's timeout"),
        pytest.param((AUTO,), (LONG, "10s"), ("31", "auto"), id="set in the same edit"),
        pytest.param((AUTO,), ('lease_margin="4"',), (None, "4"), id="the operator's margin"),
        pytest.param(("", "30s"), ("", "30s"), (None, None), id="an unrelated edit"),
    ],
)
def test_timers_follow_an_edit_unless_an_operator_has_set_them(old: tuple, new: tuple, timers: tuple) -> None:
    assert read_timers(derive_watchdog_timers(make_document(*old), make_document(*new))) == timers


def test_proposed_file_gets_the_timers_unless_it_is_malformed() -> None:
    active, proposed = make_document(AUTO).text, make_document(AUTO, "30s").text
    assert 'watchdog_timeout="31"' in complete_watchdog_timers(active, proposed)
    assert complete_watchdog_timers(active, proposed[:-9]) == proposed[:-9]


@pytest.mark.parametrize(
    ("old", "timers"),
    [
        (('lease_margin="4" driver="any"',), (None, "auto")),
        (('lease_margin="4" driver="any"', "30s"), ("31", "auto")),
        (('watchdog_timeout="31" lease_margin="10" driver="any"', "30s"), ("31", "auto")),
        (("",), (None, "auto")),
        (('lease_margin="4"',), (None, "4")),
        (('lease_margin="6" driver="any"',), (None, "6")),
    ],
)
def test_upgrade_replaces_only_the_timers_that_no_operator_has_chosen(old: tuple, timers: tuple) -> None:
    upgraded = upgrade_watchdog_timers(make_document(*old))
    assert read_timers(upgraded) == timers
    assert upgrade_watchdog_timers(upgraded) is upgraded


@pytest.mark.parametrize(
    ("rm", "force", "is_needed"), [("", False, False), (DISK, False, True), (DISK, True, False)]
)
def test_later_disk_needs_a_dependable_watchdog_unless_forced(rm: str, force: bool, is_needed: bool) -> None:
    text = enable_watchdog_fencing(parse("cluster.conf", CONF.encode()), accepts_risk=force).text
    cluster = load_cluster("cluster.conf", text.replace("</cluster>", f"{rm}</cluster>").encode())
    assert needs_dependable_watchdog(cluster, 1) is is_needed
