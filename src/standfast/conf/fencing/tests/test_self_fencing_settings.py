"""Validation and timeouts of fence_disk and of fence_watchdog with a lease."""

import pytest

from standfast.conf.fencing.self_fencing import compute_full_wait_s, find_plan, find_short_lease
from standfast.conf.load import LoadedConfig, load

UUID = "3f2a9c1e-5b7d-4e08-9a64-0c1d2e3f4a5b"
DISK = f'agent="fence_disk" devices=" /dev/sdc" uuids="{UUID.upper()} "'
LEASE = 'agent="fence_watchdog" lease="1"'
AUTO = f'{LEASE} lease_margin="auto"'
WITNESS = '<quorumd model="net" host="witness"/>'


def load_config(device: str, count: int, extra: str, steps: str = '<device name="d"/>') -> LoadedConfig:
    nodes = "".join(
        f'<clusternode name="n{n}" nodeid="{n}"><fence><method name="1">{steps}</method></fence></clusternode>'
        for n in range(1, count + 1)
    )
    text = f"""<cluster name="c" config_version="1">{extra}<clusternodes>{nodes}</clusternodes><fencedevices>
        <fencedevice name="d" {device}/><fencedevice name="old" agent="fence_watchdog"/></fencedevices></cluster>"""
    return load("cluster.conf", text.encode())


@pytest.mark.parametrize(
    ("device", "count", "extra", "wait_s"),
    [
        (DISK, 2, WITNESS, 20),
        (f'{DISK} watchdog_timeout="15"', 3, "", 40),
        (LEASE, 3, "", 32),
        (f'{LEASE} lease_margin="2"', 3, "", 24),
        (f'{LEASE} lease_margin="2"', 3, '<totem token="1000"/>', 23),  # still enough for a daemon restart
        (AUTO, 3, "", 45),
        (AUTO, 5, "", 56),
        (f'{AUTO} watchdog_timeout="120"', 3, '<totem stall_tolerance="120s"/>', 540),
        (AUTO, 2, WITNESS, 80),  # no partial partition is possible
        (LEASE, 2, WITNESS, 80),
        (LEASE, 2, f'{WITNESS}<cman quorum_dev_poll="3000"/>', 38),
    ],
)
def test_fencing_time(device: str, count: int, extra: str, wait_s: int) -> None:
    loaded = load_config(device, count, extra)
    assert (loaded.lines, find_plan(loaded.cluster, 1).wait_s) == ((), wait_s)


@pytest.mark.parametrize(
    ("device", "count", "extra", "text"),
    [
        ('agent="fence_disk" devices="/dev/sdc" uuids="x"', 3, "", "uuids must list"),
        ('agent="fence_disk" devices="/a,/b,/c,/d" uuids="x"', 3, "", "one to three"),
        (f'agent="fence_disk" devices="/a,/b" uuids="{UUID},{UUID}"', 3, "", "listed twice"),
        (f'{DISK} watchdog_timeout="4"', 3, "", "5 to 120"),
        (LEASE, 2, '<cman two_node="1" expected_votes="1"/>', "need a quorum device"),
        (f'{LEASE} lease_margin="11"', 3, "", "2 to 10"),
        (f'{LEASE} driver="softdog"', 3, "", "any or hardware"),
        (LEASE, 4, '<cman auto_tie_breaker="1"/>', "may keep quorum"),
        (
            LEASE,
            3,
            '<quorumd model="net" host="w" algorithm="lms"/><cman wait_for_all="1"/>',
            "keeps the vote",
        ),
        (LEASE, 2, f'{WITNESS}<cman quorum_dev_poll="100000"/>', "lower the timeouts"),
    ],
)
def test_unsafe_settings_are_rejected(device: str, count: int, extra: str, text: str) -> None:
    loaded = load_config(device, count, extra)
    assert loaded.cluster is None
    assert sum(text in line for line in loaded.lines) == 1, loaded.lines


def test_node_has_one_watchdog_device() -> None:
    assert "only one" in load_config(DISK, 3, "", '<device name="d"/><device name="old"/>').lines[0]


@pytest.mark.parametrize("agent", ["fence_watchdog", "fence_disk", "/opt/fence_disk"])
def test_released_configurations_have_no_plan(agent: str) -> None:
    assert find_plan(load_config(f'agent="{agent}" devices="sdc"', 2, WITNESS).cluster, 1) is None


@pytest.mark.parametrize(
    ("path", "enabled", "errors"), [("/dev/sdc", 0, 1), ("/q", 1, 1), ("/q", 0, 0), ("/other", 1, 0)]
)
def test_quorum_and_fence_disks_cannot_be_reserved(path: str, enabled: int, errors: int) -> None:
    devices = f'{DISK}/><fencedevice name="s" agent="fence_scsi" devices="/data, {path}"'
    loaded = load_config(
        devices, 3, f'<quorumd enabled="{enabled}" device="/q"/>', '<device name="d"/><device name="s"/>'
    )
    assert "".join(loaded.lines).count("[I345]") == errors


@pytest.mark.parametrize(("device", "wait_s"), [(f'{LEASE} lease_margin="4"', 32), (LEASE, 32), (AUTO, 45)])
def test_full_wait_covers_the_lease_of_every_release_that_accepts_the_device(
    device: str, wait_s: int
) -> None:
    assert compute_full_wait_s(load_config(device, 3, "").cluster, 1) == wait_s


@pytest.mark.parametrize(
    ("device", "count", "extra", "is_short"),
    [
        (f'{LEASE} lease_margin="4"', 3, "", True),
        (LEASE, 3, "", True),
        (AUTO, 3, "", False),
        (f'{LEASE} lease_margin="4"', 2, WITNESS, False),
        (DISK, 3, "", False),
    ],
)
def test_lease_is_short_if_a_recovery_can_outlast_it(
    device: str, count: int, extra: str, is_short: bool
) -> None:
    assert (find_short_lease(load_config(device, count, extra).cluster) is not None) == is_short
