"""A working node keeps its floating address through everything that systemd and the package do to its daemon.

Two booted nodes have default timers and no fence device. An outside client requests a page from HAProxy.
"""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from tests.corosync.booted import BootedMachine, reason_against
from tests.corosync.mixed_rig import COMMANDS, INSTALLED, Releases
from tests.scorecard.failure_lab import FailureLab, open_failure_lab
from tests.scorecard.failure_setups import ADDRESS
from tests.scorecard.lab import Lab
from tests.scorecard.standfast_manager import RecipeStandfast
from tests.support.releases import CURRENT, PREVIOUS
from tests.support.waiting import eventually

from standfast.node.daemon.address_lifetime_subsystem import LIFETIME_S_MIN

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]

LONGER_THAN_A_LIFETIME_S = LIFETIME_S_MIN + 2
OUTAGE_S_MAX = 3  # a busy machine delays single requests
RECIPE = f"standfast service create vip requires=quorum --resource ip address={ADDRESS.virtual_ip} --wait"
DAEMON = "#!{python}\nfrom standfast.node.daemon import run\nraise SystemExit(run())\n"
# Delays a daemon before its first import, as a slow disk would.
SLOW_START = (
    "import os, sys, time; os.path.exists('/run/slow-start') and '--foreground' in sys.orig_argv "
    f"and time.sleep({LONGER_THAN_A_LIFETIME_S})\n"
)


class ReplaceableStandfast(RecipeStandfast):
    """Runs on each node the release that its link INSTALLED names."""

    def __init__(self, releases: Releases) -> None:
        super().__init__()
        self.releases = releases

    def install(self, lab: Lab, node: BootedMachine) -> None:
        super().install(lab, node)
        python = self.releases.python
        node.shown = (python.parents[2],)
        node.put("/usr/local/sbin/standfastd", DAEMON.format(python=python), 0o755)
        for name in COMMANDS:
            node.put(f"/usr/local/sbin/{name}", python.with_name(name).read_text(), 0o755)
        source = self.releases.prepare_source(CURRENT)
        node.put("/etc/tmpfiles.d/release.conf", f"L {INSTALLED} - - - - {source}\n")


@pytest.fixture(scope="module")
def releases(tmp_path_factory: pytest.TempPathFactory) -> Releases:
    releases = Releases(tmp_path_factory.mktemp("releases"))
    releases.prepare_source(PREVIOUS)
    (installed,) = releases.python.parents[1].glob("lib/*/site-packages/installed.pth")
    installed.with_name("slow-start.pth").write_text(SLOW_START)
    return releases


@pytest.fixture(scope="module")
def lab(releases: Releases) -> Iterator[FailureLab]:
    if reason := reason_against():
        pytest.skip(reason)
    manager = ReplaceableStandfast(releases)
    setup = ADDRESS._replace(workload=ADDRESS.workload._replace(recipe=RECIPE))
    with open_failure_lab(manager, setup) as lab:
        manager.create_services(lab)
        yield lab


def has_lifetime(lab: FailureLab, node: BootedMachine) -> bool:
    return f" {lab.setup.virtual_ip}/" in node.must("ip", "-4", "address", "show", "dynamic")


def await_renewals(lab: FailureLab) -> BootedMachine:
    """Wait for a healthy cluster in which the address has a lifetime, and return the holder."""
    lab.wait_until_healthy(90)
    (holder,) = lab.list_holders()
    eventually(lambda: has_lifetime(lab, holder), what="a lifetime")
    return holder


@contextmanager
def expect_no_interruption(lab: FailureLab) -> Iterator[BootedMachine]:
    """Yield the holder. Assert that no node adds or removes the address in the block, and that renewals resume."""
    holder, began_s = await_renewals(lab), time.monotonic()
    for node in lab.nodes:
        node.run("systemctl", "stop", "addresses")
        monitor = (
            "--property=StandardOutput=truncate:/run/addresses",
            "ip",
            "-4",
            "-timestamp",
            "monitor",
            "address",
        )
        node.must("systemd-run", "--unit=addresses", "--collect", *monitor)
    eventually(lambda: holder.must("cat", "/run/addresses"), what="the notice of a renewal")
    yield holder
    assert await_renewals(lab) is holder
    for node in lab.nodes:
        changes = node.must("cat", "/run/addresses")
        assert ("Deleted" if node is holder else lab.setup.virtual_ip) not in changes, lab.read_logs()
    assert lab.client.measure_outage_s(began_s) < OUTAGE_S_MAX, lab.read_logs()


def await_new_daemon(node: BootedMachine, starts: int) -> None:
    eventually(lambda: count_starts(node) > starts, what="a new daemon", within_s=90)


def count_starts(node: BootedMachine) -> int:
    return node.journal().count(" daemon.started ")


def test_address_outlasts_a_reload_and_a_crash(lab: FailureLab) -> None:
    with expect_no_interruption(lab) as holder:
        starts = count_starts(holder)
        lab.run_script(holder, "systemctl daemon-reload; systemctl kill --kill-who=main -s HUP standfastd")
        holder.must("systemctl", "kill", "--kill-who=main", "--signal=KILL", "standfastd")
        await_new_daemon(holder, starts)


def test_address_outlasts_a_restart_whose_start_is_slow(lab: FailureLab) -> None:
    with expect_no_interruption(lab) as holder:
        starts, began_s = count_starts(holder), time.monotonic()
        holder.must("touch", "/run/slow-start")
        holder.run("standfast", "node", "restart-daemon", timeout_s=120)
        holder.must("rm", "/run/slow-start")
        await_new_daemon(holder, starts)
        assert time.monotonic() - began_s > LIFETIME_S_MIN


def test_frozen_address_outlasts_a_dead_daemon(lab: FailureLab) -> None:
    with expect_no_interruption(lab) as holder:
        holder.must("standfast", "service", "freeze", "vip")
        eventually(lambda: not has_lifetime(lab, holder), what="a permanent address")
        starts = count_starts(holder)
        lab.run_script(holder, "touch /run/slow-start; systemctl kill --kill-who=main -s KILL standfastd")
        await_new_daemon(holder, starts)
        holder.must("rm", "/run/slow-start")
        eventually(lambda: holder.run("standfast", "service", "unfreeze", "vip").returncode == 0)


def test_address_outlasts_a_slow_restart_of_the_unit_in_maintenance_mode(lab: FailureLab) -> None:
    with expect_no_interruption(lab) as holder:
        lab.run_script(
            holder,
            "standfast cluster maintenance on; touch /run/slow-start; systemctl restart standfastd; rm /run/slow-start",
        )
        eventually(lambda: holder.run("clustat").stdout.count("Online") == len(lab.nodes))
        holder.must("standfast", "cluster", "maintenance", "off", "--yes", "--wait")


def test_address_outlasts_a_downgrade_and_an_upgrade(lab: FailureLab, releases: Releases) -> None:
    def replace_package(node: BootedMachine, release: int) -> None:
        """Do what packages/files/installed.sh does after the files have been replaced."""
        link = f"ln -sfn {releases.prepare_source(release)} {INSTALLED}"
        lab.run_script(node, f"{link}; systemctl daemon-reload; standfast node restart-daemon")

    with expect_no_interruption(lab) as holder:
        (standby,) = (node for node in lab.nodes if node is not holder)
        for node in (holder, standby):
            replace_package(node, PREVIOUS)
        time.sleep(LONGER_THAN_A_LIFETIME_S)
        assert has_lifetime(lab, holder)
        for node in (holder, standby):
            replace_package(node, CURRENT)


def test_restart_of_the_unit_hands_the_address_over(lab: FailureLab) -> None:
    holder, began_s = await_renewals(lab), time.monotonic()
    holder.must("systemctl", "restart", "standfastd")
    assert await_renewals(lab) is not holder
    assert lab.client.measure_outage_s(began_s) < OUTAGE_S_MAX, lab.read_logs()


def test_address_that_networkd_removes_is_restored_at_once(lab: FailureLab) -> None:
    holder = await_renewals(lab)
    # systemd 252 fails on an existing address that differs from its own only in the broadcast address.
    network = f"[Match]\nName=eth1\n[Address]\nAddress=10.1.4.{holder.name[-1]}/24\nBroadcast=no\n"
    holder.write("/etc/systemd/network/eth1.network", network)
    holder.run("systemctl", "stop", "addresses")
    monitor = ("--property=StandardOutput=truncate:/run/addresses", "ip", "-4", "monitor", "address")
    holder.must("systemd-run", "--unit=addresses", "--collect", *monitor)
    eventually(lambda: holder.must("cat", "/run/addresses"), what="the notice of a renewal")
    began_s = time.monotonic()

    holder.must("systemctl", "start", "dbus", "systemd-networkd")
    holder.must("/lib/systemd/systemd-networkd-wait-online", "--interface=eth1")
    holder.must("networkctl", "reconfigure", "eth1")

    removal = re.compile(rf"Deleted .* {lab.setup.virtual_ip}/")
    eventually(lambda: removal.search(holder.must("cat", "/run/addresses")), what="the removal by networkd")
    removed_s = time.monotonic()
    eventually(lambda: lab.client.is_served(removed_s), what="an answer")
    assert await_renewals(lab) is holder
    assert lab.client.measure_outage_s(began_s) < OUTAGE_S_MAX, lab.read_logs()
