"""The virtual IPs of a service with requires=quorum leave a hung node, and never a working one.

The clusters have default timers and no fence device. An outside client uses an IPv4 and an IPv6 address.
"""

import json
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from tests.corosync.mixed_rig import mixed_rig
from tests.corosync.storm_lab import ADDRESS, need_corosync
from tests.corosync.storm_rig import EVERY_MS, Rig, now_ms
from tests.support.lab_logs import report_lab_logs
from tests.support.releases import CURRENT, PREVIOUS
from tests.support.waiting import WAIT_S_MAX, eventually

from standfast.lab.address_ownership import Verdict, check_single_owner, list_ownership_periods
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.prober_control import ProberSession
from standfast.node.daemon.address_lifetime_subsystem import LIFETIME_S_MIN

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(300)]

ADDRESSES = (ADDRESS, "fd00:10:1:4::150")
TARGET_MS = 20_000
LONGER_THAN_A_LIFETIME_MS = (LIFETIME_S_MIN + 2) * 1000


def list_expiring(rig: Rig, node: str) -> set[str]:
    links = json.loads(rig.shell(node, "ip -json address show"))
    return {entry["local"] for link in links for entry in link["addr_info"] if entry.get("dynamic")}


class Site(Rig):
    """Nodes that each run a web server, and the service `vip` on `holder`."""

    def __init__(self, lab: Lab, names: list[str], stack: ExitStack) -> None:
        super().__init__(lab, names, ADDRESS)
        sessions = (self.probing, ProberSession(lab, ADDRESSES[1], every_ms=EVERY_MS))
        self.clients = [stack.enter_context(session) for session in sessions]
        for name in names:
            self.shell(name, "/etc/init.d/httpd start")
        self.await_members()
        (self.holder,) = eventually(self.holders)
        self.await_responses()
        self.await_lifetimes(*ADDRESSES)

    def await_members(self) -> None:
        def sees_all(name: str) -> bool:
            status = self.status(name)
            return status is not None and all(node.manager and not node.victim for node in status.nodes)

        eventually(lambda: all(map(sees_all, self.names)), what="a complete cluster")

    def await_responses(self) -> None:
        since_ms = now_ms()
        for client in self.clients:
            client.wait_for_success(since_ms=since_ms, within_s=WAIT_S_MAX)

    def await_lifetimes(self, *addresses: str) -> None:
        """Wait until exactly these of the clients' addresses have a lifetime on the holder."""
        eventually(lambda: list_expiring(self, self.holder).intersection(ADDRESSES) == set(addresses))

    def await_takeover(self, since_ms: float) -> str:
        """Assert that another node answers both clients within the target time, and return it."""
        (successor,) = eventually(lambda: set(self.holders()) - {self.holder}, what="the takeover")
        for client in self.clients:
            outage_ms = client.wait_for_success(successor, within_s=WAIT_S_MAX).done_ms - since_ms
            print(f"served by {successor} after {outage_ms:.0f} ms")
            assert outage_ms < TARGET_MS
        return successor

    def list_holders_so_far(self, *addresses: str) -> list[list[tuple[str, bool]]]:
        """Return each period of each address: its node, and whether it still lasts."""
        events = self.lab.address_events()
        return [
            [(period.node, period.until_ms is None) for period in list_ownership_periods(events, address)]
            for address in addresses or ADDRESSES
        ]

    def assert_never_interrupted(self, *more: str) -> None:
        self.await_responses()
        addresses = (*ADDRESSES, *more)
        assert self.list_holders_so_far(*addresses) == [[(self.holder, True)]] * len(addresses)
        assert "address.lifetime-not-set" not in self.log()


@contextmanager
def open_site(nodes: int, *, more: tuple[str, ...] = (), actions: str = "") -> Iterator[Site]:
    need_corosync()
    names = [f"vapp{number}" for number in range(1, nodes + 1)]
    members = "".join(f'<clusternode name="{name}" nodeid="{name[4:]}"/>' for name in names)
    cman = '<cman two_node="1" expected_votes="1"/>' if nodes == 2 else ""
    resources = "".join(f'<ip address="{address}">{actions}</ip>' for address in (*more, *ADDRESSES))
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sf-lifetime-", dir="/tmp")))
        directory.chmod(0o755)
        (directory / "cluster.conf").write_text(
            f'<cluster name="site" config_version="1"><clusternodes>{members}</clusternodes>{cman}'
            f'<rm status_poll_interval="2"><service name="vip" requires="quorum">{resources}</service></rm></cluster>'
        )
        options = LabOptions(directory=directory / "lab", config=directory / "cluster.conf", corosync=True)
        lab = stack.enter_context(Lab.up(options))
        stack.enter_context(report_lab_logs(options.directory))
        yield Site(lab, names, stack)


@pytest.mark.parametrize("nodes", [2, 3])
def test_hung_node_loses_the_addresses_and_does_not_take_them_back(nodes: int) -> None:
    with open_site(nodes) as site:
        since_ms = now_ms()
        site.lab.freeze(site.holder)
        successor = site.await_takeover(since_ms)
        site.lab.thaw(site.holder)
        site.await_members()
        site.passes(5000)
        assert site.list_holders_so_far() == [[(site.holder, False), (successor, True)]] * 2
        assert "expires" not in site.shell(site.holder, "ip -6 route")


@pytest.mark.parametrize("nodes", [2, 3])
def test_overdue_monitor_of_a_resumed_node_does_not_attract_the_clients(nodes: int) -> None:
    with open_site(nodes, actions='<action name="status" depth="*" interval="2"/>') as site:
        # A hook delays the removal of the addresses, as a server's stop does.
        site.shell(site.holder, "standfast resource add vip hook name=slow before_stop='/bin/sleep 1' --wait")
        eventually(lambda: site.node(site.holder).run(["pgrep", "-x", "vip-announcer"]).returncode == 1)
        site.begin().lab.freeze(site.holder)
        for other in (*site.others(site.holder), "core"):
            site.lab.cut(site.holder, other)
        successor = site.await_takeover(now_ms())
        site.logs(f'service.started subject=service:vip text="on {successor}')
        site.lab.heal()
        resumed_ms = now_ms()
        site.lab.thaw(site.holder)
        assert site.holder in site.holders(), "the address has already expired"
        eventually(lambda: set(site.holders()) == {successor})
        site.await_members()
        for client in site.clients:
            assert {probe.node for probe in client.probes(resumed_ms)} == {successor}


@pytest.mark.parametrize("signal", ["KILL", "STOP"])
@pytest.mark.parametrize("nodes", [2, 3])
def test_addresses_leave_a_node_whose_daemon_is_dead_or_hung(nodes: int, signal: str) -> None:
    with open_site(nodes) as site:
        since_ms = now_ms()
        site.signal("standfast.node.daemon", site.holder, signal)
        site.await_takeover(since_ms)
        for address in ADDRESSES:
            assert check_single_owner(site.lab.address_events(), address).verdict is Verdict.KEPT


def test_daemon_restarts_and_a_cut_cluster_link_move_no_address() -> None:
    with open_site(2) as site:
        site.shell(site.holder, "standfast node restart-daemon")
        site.await_members()
        site.await_lifetimes(*ADDRESSES)
        site.lab.operate_daemon(site.holder, DaemonAction.KILL)
        site.passes(3000)
        site.lab.operate_daemon(site.holder, DaemonAction.START)
        site.await_members()
        site.passes(LONGER_THAN_A_LIFETIME_MS)
        site.await_lifetimes(*ADDRESSES)
        for name in site.names:
            site.drop_input(name, "udp dport 5405")
        site.logs("the start is waiting")
        site.await_lifetimes()
        site.passes(LONGER_THAN_A_LIFETIME_MS)
        for name in site.names:
            site.drop_nothing(name)
        site.await_members()
        site.await_lifetimes(*ADDRESSES)
        site.assert_never_interrupted()


def test_addresses_are_permanent_while_no_other_node_would_take_them_over() -> None:
    with open_site(3) as site:
        others = " ".join(site.others(site.holder))
        for begin, end in (
            ("service freeze vip", "service unfreeze vip"),
            (f"node standby {others} --yes", f"node unstandby {others}"),
            ("service set vip requires=fencing --yes --force", "service set vip requires=quorum --yes"),
        ):
            site.shell(site.holder, f"standfast {begin}")
            site.await_lifetimes()
            site.shell(site.holder, f"standfast {end}")
            site.await_lifetimes(*ADDRESSES)
        site.shell(site.holder, "standfast cluster maintenance on")
        site.lab.operate_daemon(site.holder, DaemonAction.KILL)
        site.passes(LONGER_THAN_A_LIFETIME_MS)
        site.lab.operate_daemon(site.holder, DaemonAction.START)
        site.await_members()
        site.shell(site.holder, "standfast cluster maintenance off --yes --wait")
        site.await_lifetimes(*ADDRESSES)
        site.assert_never_interrupted()


@pytest.mark.parametrize("nodes", [2, 3])
def test_addresses_outlast_a_hung_daemon_while_the_other_nodes_are_in_standby(nodes: int) -> None:
    with open_site(nodes) as site:
        site.shell(site.holder, f"standfast node standby {' '.join(site.others(site.holder))} --yes")
        site.await_lifetimes()
        site.signal("standfast.node.daemon", site.holder, "STOP")
        site.passes(LONGER_THAN_A_LIFETIME_MS + 5000)
        site.signal("standfast.node.daemon", site.holder, "CONT")
        site.logs("daemon.woke")
        site.await_members()
        site.assert_never_interrupted()


def test_addresses_outlast_a_stalled_corosync_while_the_other_node_is_in_standby() -> None:
    with open_site(2) as site:
        site.shell(site.holder, f"standfast node standby {site.others(site.holder)[0]} --yes")
        site.await_lifetimes()
        site.signal("/corosync -f", site.holder, "STOP")
        site.logs("daemon.ended")
        site.signal("/corosync -f", site.holder, "CONT")
        site.lab.operate_daemon(site.holder, DaemonAction.START)
        site.await_members()
        site.assert_never_interrupted()


def test_addresses_outlast_a_stall_that_the_cluster_tolerates() -> None:
    with open_site(2) as site:
        site.shell(site.holder, "standfast config set stall_tolerance=25s --yes")
        eventually(lambda: "valid_lft 30sec" in site.shell(site.holder, "ip address"))
        site.lab.freeze(site.holder)
        site.passes(22_000)
        site.lab.thaw(site.holder)
        site.await_members()
        site.assert_never_interrupted()


def test_clients_are_served_again_after_all_nodes_were_paused_for_longer_than_a_lifetime() -> None:
    with open_site(2) as site:
        for name in site.names:
            site.lab.freeze(name)
        eventually(lambda: not site.holders(), what="the expiry")
        site.passes(2000)
        since_ms = now_ms()
        for name in site.names:
            site.lab.thaw(name)
        site.await_responses()
        print(f"served again after {now_ms() - since_ms:.0f} ms")
        site.await_members()
        eventually(lambda: len(site.holders()) == 1)
        site.await_responses()


def test_addresses_outlast_a_hung_state_disk(tmp_path: Path) -> None:
    image, disk = tmp_path / "image", Path("/var/lib/standfast")
    subprocess.run(("mkfs.ext4", "-q", image, "128M"), check=True)
    with open_site(3) as site:
        site.shell(
            site.holder,
            f"mkdir /run/disk; mount -o loop {image} /run/disk; cp -a {disk}/. /run/disk",
            f"mount --bind /run/disk {disk}; standfast node restart-daemon",
        )
        site.await_members()
        site.await_lifetimes(*ADDRESSES)
        site.shell(site.holder, "fsfreeze --freeze /run/disk")
        try:
            site.passes(2 * LONGER_THAN_A_LIFETIME_MS)
            site.assert_never_interrupted()
        finally:
            site.shell(site.holder, "fsfreeze --unfreeze /run/disk")


def test_two_hundred_addresses_are_renewed_and_none_returns_after_a_stop() -> None:
    more = tuple(
        address
        for number in range(1, 100)
        for address in (f"10.1.4.{number + 20}", f"fd00:10:1:4::1:{number}")
    )
    with open_site(2, more=more) as site:
        site.passes(LONGER_THAN_A_LIFETIME_MS)
        assert list_expiring(site, site.holder) == {*ADDRESSES, *more}
        site.assert_never_interrupted(*more)
        site.shell(site.holder, "standfast service disable vip")
        eventually(lambda: not list_expiring(site, site.holder))
        assert site.list_holders_so_far(*more) == [[(site.holder, False)]] * len(more)


def test_address_survives_an_upgrade_and_a_downgrade() -> None:
    floating = "10.1.4.160"
    service = f'<service name="vip" requires="quorum"><ip address="{floating}"/></service>'
    with mixed_rig(PREVIOUS, nodes=2, totem="", more=service) as mixed:
        rig = mixed.rig
        (period,) = eventually(lambda: list_ownership_periods(rig.lab.address_events(), floating))
        mixed.install_all([CURRENT] * 2)
        eventually(lambda: list_expiring(rig, period.node) == {floating})
        mixed.install(period.node, PREVIOUS)
        rig.passes(LONGER_THAN_A_LIFETIME_MS)
        assert list_ownership_periods(rig.lab.address_events(), floating) == (period,)
