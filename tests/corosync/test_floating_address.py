"""Two nodes on corosync without a fence device: an outside client uses the IPv4 and IPv6 address of one service.

A second service requires fencing, and must never run twice.
"""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from math import inf
from pathlib import Path

import pytest
from tests.corosync.storm_lab import ADDRESS, SBIN, TOTEM, need_corosync
from tests.corosync.storm_rig import EVERY_MS, Rig, now_ms
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import WAIT_S_MAX, eventually

from standfast.lab.address_ownership import (
    OwnershipPeriod,
    Verdict,
    check_single_owner,
    list_ownership_periods,
)
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.prober_control import ProberSession

pytestmark = [pytest.mark.lab, pytest.mark.timing]

NAMES = ("vapp1", "vapp2")
ADDRESSES = (ADDRESS, "fd00:10:1:4::150")
PROTECTED = "10.1.4.160"
ROUTER = "10.1.4.253"
COROSYNC = "udp dport 5405"
CONFLICT = f"another machine answers for {ADDRESS}"
MERGE_MS_MAX = 2000
FORWARD_DELAY_MS = 30_000  # the listening and learning states of the spanning tree protocol
# Without periodic monitors, only the merge can cause an announcement.
_RESOURCES = "".join(
    f'<ip address="{address}"><action name="status" depth="*" interval="1h"/></ip>' for address in ADDRESSES
)
CONFIG = f"""<cluster name="edge" config_version="1">
<clusternodes><clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/></clusternodes>
<cman two_node="1" expected_votes="1"/>{TOTEM}<fence_daemon post_join_delay="3"/>
<rm>
<service name="vip" requires="quorum">{_RESOURCES}</service>
<service name="protected"><ip address="{PROTECTED}" monitor_link="0"/></service>
</rm></cluster>
"""
HAPROXY = """defaults
    mode http
    timeout client 5s
frontend web
    bind :::80 v4v6
    monitor-uri /health
    http-request return status 200 content-type text/plain string $(hostname)
"""


class Edge(Rig):
    """The two nodes, each with its own web server, and a client for each address."""

    def __init__(self, lab: Lab, stack: ExitStack) -> None:
        super().__init__(lab, NAMES, ADDRESS)
        sessions = (self.probing, ProberSession(lab, ADDRESSES[1], every_ms=EVERY_MS))
        self.clients = [stack.enter_context(session) for session in sessions]

    def boot(self, name: str) -> None:
        self.lab.power_on(name)
        self.shell(name, "/etc/init.d/httpd start")

    def run(self, name: str, command: str, status: int = 0) -> str:
        """Run a standfast command that must exit with `status`."""
        done = self.node(name).run(["sh", "-c", f"standfast {command}"], timeout_s=WAIT_S_MAX)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout

    def list_periods(self, address: str) -> tuple[OwnershipPeriod, ...]:
        return list_ownership_periods(self.lab.address_events(), address)

    def list_holders(self, address: str) -> list[str]:
        return [period.node for period in self.list_periods(address) if period.until_ms is None]

    def await_responses(self, name: str, since_ms: float = 0) -> float:
        """Wait until the node has answered both clients, and return the time of the later response."""
        since_ms = since_ms or now_ms()
        return max(
            one.wait_for_success(name, since_ms=since_ms, within_s=WAIT_S_MAX).done_ms for one in self.clients
        )

    def await_merge(self) -> str:
        """Wait until both nodes are members and one of them serves both addresses, and return that node."""

        def is_merged(name: str) -> bool:
            status = self.status(name)
            return status is not None and all(node.manager and not node.victim for node in status.nodes)

        eventually(lambda: all(map(is_merged, NAMES)), what="the merge")
        (holder,) = eventually(lambda: len(found := self.list_holders(ADDRESS)) == 1 and found)
        eventually(lambda: self.list_holders(ADDRESSES[1]) == [holder])
        self.await_responses(holder)
        return holder

    def assert_prompt_merge(self, witness: str) -> None:
        """Assert that 2 s after the witness sees a merge, one node has both addresses and answers every request."""
        self.shell(witness, "until corosync-quorumtool -s | grep -q '^Nodes: *2'; do sleep 0.05; done")
        deadline_ms = now_ms() + MERGE_MS_MAX
        holder = self.await_merge()
        self.passes(2 * MERGE_MS_MAX)
        for address, client in zip(ADDRESSES, self.clients, strict=True):
            periods = [
                period for period in self.list_periods(address) if (period.until_ms or inf) > deadline_ms
            ]
            assert [period.node for period in periods] == [holder], (deadline_ms, periods)
            assert {probe.node for probe in client.probes(deadline_ms)} == {holder}

    def await_conflict(self, name: str) -> None:
        def is_waiting() -> bool:
            status = self.status(name)
            return status is not None and any(CONFLICT in row.because for row in status.services or ())

        eventually(is_waiting, what=f"the wait of {name}")

    def place_services(self, name: str) -> None:
        for service, address in (("vip", ADDRESS), ("protected", PROTECTED)):
            if eventually(lambda address=address: self.list_holders(address)) != [name]:
                self.run(name, f"service move {service} {name} --yes --wait")
        self.await_responses(name)

    def misdirect_clients(self) -> None:
        """Give the clients wrong neighbour entries, which only a later announcement corrects."""
        for address, family in zip(ADDRESSES, ("ipv4", "ipv6"), strict=True):
            self.shell(
                "core",
                f"echo 3600 >/proc/sys/net/{family}/neigh/eth0/delay_first_probe_time",
                f"ip neighbour replace {address} dev eth0 lladdr 02:00:00:00:00:99 nud stale",
            )

    def await_last_announcement(self, *names: str) -> None:
        for name in names or NAMES:
            eventually(
                lambda name=name: self.node(name).run(["pgrep", "-x", "vip-announcer"]).returncode == 1
            )


@pytest.fixture
def edge() -> Iterator[Edge]:
    need_corosync()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sf-edge-", dir="/tmp")))
        directory.chmod(0o755)
        (directory / "cluster.conf").write_text(CONFIG)
        options = LabOptions(directory=directory / "lab", config=directory / "cluster.conf", corosync=True)
        lab = stack.enter_context(Lab.up(options))
        stack.enter_context(report_lab_logs(options.directory))
        edge = Edge(lab, stack)
        for name in NAMES:
            edge.shell(name, "/etc/init.d/httpd start")
        edge.await_merge()
        yield edge
        result = check_single_owner(lab.address_events(), PROTECTED)
        assert result.verdict is Verdict.KEPT, result.because


def test_address_fails_over_from_a_hung_node_after_a_wait_that_the_status_explains(edge: Edge) -> None:
    edge.place_services("vapp1")
    edge.lab.freeze("vapp1")
    edge.await_conflict("vapp2")
    status = edge.node("vapp2").run(["standfast", "status"]).stdout
    assert CONFLICT in " ".join(status.split()), status
    assert CONFLICT in edge.run("vapp2", "why vip")
    edge.await_responses("vapp2")
    assert [edge.list_holders(address) for address in ADDRESSES] == [["vapp2"]] * 2
    assert edge.list_holders(PROTECTED) == ["vapp1"]
    assert "agent.failed" not in edge.log()


@pytest.mark.long
def test_requested_start_reports_a_taken_address_and_can_be_cancelled(edge: Edge) -> None:
    def request_start(command: str) -> None:
        done = edge.node("vapp1").run(
            ["standfast", "service", *command.split(), "--yes"], timeout_s=WAIT_S_MAX
        )
        output = " ".join((done.stdout + done.stderr).split())
        assert done.returncode != 0, output
        assert CONFLICT in output

    edge.place_services("vapp1")
    edge.run("vapp1", "service disable vip")
    edge.shell("core", f"ip address add {ADDRESS}/24 dev eth0")
    for command in ("clusvcadm -s vip", "standfast service disable vip"):
        request_start("enable vip")
        edge.shell("vapp1", command)
    for command in ("enable vip", "move vip vapp2", "restart vip"):
        request_start(command)
    edge.run("vapp1", "cluster maintenance on")
    edge.shell("core", f"ip address del {ADDRESS}/24 dev eth0")
    edge.passes(3000)
    assert not set(NAMES).intersection(edge.list_holders(ADDRESS))
    edge.run("vapp1", "cluster maintenance off --yes --wait")
    edge.await_merge()
    assert "agent.failed" not in edge.log()


@pytest.mark.long
def test_wait_for_an_address_blocks_no_command_and_only_a_protected_start_fails(edge: Edge) -> None:
    edge.place_services("vapp1")
    taken = "10.1.4.170"
    edge.shell("core", f"ip address add {taken}/24 dev eth0")
    edge.run("vapp1", "node standby vapp2")
    edge.run("vapp1", f"service create new requires=quorum --resource ip address={taken} --force")
    edge.logs("the start is waiting")
    edge.run("vapp1", "node unstandby vapp2")
    output = edge.run("vapp1", "node standby vapp1 --yes", status=1)
    assert f"new is starting: another machine answers for {taken}" in output
    edge.run("vapp1", "resource set new ip arp_probe=0 --yes")
    eventually(lambda: set(NAMES).intersection(edge.list_holders(taken)) == {"vapp2"})
    assert "agent.failed" not in edge.log()
    edge.run("vapp1", "service delete new --yes --wait")
    edge.run("vapp1", f"service create fenced --resource ip address={taken} --force")
    edge.logs("agent.failed")


@pytest.mark.long
def test_clients_are_served_after_a_power_loss_and_a_cold_start_alone(edge: Edge) -> None:
    edge.place_services("vapp1")
    edge.lab.kill("vapp1")
    edge.await_responses("vapp2")
    edge.lab.kill("vapp2")
    edge.boot("vapp1")
    edge.await_responses("vapp1")
    assert edge.list_holders(PROTECTED) == []
    edge.boot("vapp2")
    assert edge.await_merge() == "vapp1"
    eventually(lambda: edge.list_holders(PROTECTED))


@pytest.mark.long
@pytest.mark.parametrize(
    ("holder", "deaf"),
    [("vapp2", NAMES), ("vapp1", ("vapp1",)), ("vapp1", ("vapp2",))],
    ids=["both-ways", "to-the-holder", "from-the-holder"],
)
def test_loss_of_cluster_traffic_moves_no_address(edge: Edge, holder: str, deaf: tuple[str, ...]) -> None:
    edge.place_services(holder)
    before = [edge.list_periods(address) for address in (*ADDRESSES, PROTECTED)]
    for name in deaf:
        edge.drop_input(name, COROSYNC)
    (waiting,) = edge.others(holder)
    edge.await_conflict(waiting)
    status = " ".join(edge.node(waiting).run(["standfast", "status"]).stdout.split())
    assert f"which is {holder}" in status
    assert "open port 5405/udp" in status
    assert "arp_probe" not in status
    edge.await_responses(holder)
    for name in deaf:
        edge.drop_nothing(name)
    edge.await_merge()
    assert [edge.list_periods(address) for address in (*ADDRESSES, PROTECTED)] == before
    assert "agent.failed" not in edge.log()


@pytest.mark.long
def test_start_that_waits_for_an_address_does_not_block_a_daemon_restart(edge: Edge) -> None:
    edge.place_services("vapp1")
    before = [edge.list_periods(address) for address in (*ADDRESSES, PROTECTED)]
    for name in NAMES:
        edge.drop_input(name, COROSYNC)
    edge.await_conflict("vapp2")
    edge.shell("vapp2", "standfast node restart-daemon")
    edge.await_conflict("vapp2")
    for name in NAMES:
        edge.drop_nothing(name)
    edge.await_merge()
    assert [edge.list_periods(address) for address in (*ADDRESSES, PROTECTED)] == before


@pytest.mark.long
@pytest.mark.parametrize(("paused", "survivor"), [NAMES, NAMES[::-1]])
def test_clients_follow_a_pause_and_a_resume(edge: Edge, paused: str, survivor: str) -> None:
    edge.place_services(paused)
    protected = edge.list_periods(PROTECTED)
    edge.lab.freeze(paused)
    for other in (survivor, "core"):  # the kernel of a paused machine is silent too
        edge.lab.cut(paused, other)
    edge.await_responses(survivor)
    edge.await_last_announcement(survivor)
    edge.lab.heal()
    edge.lab.thaw(paused)
    edge.assert_prompt_merge(survivor)
    assert edge.list_periods(PROTECTED) == protected


@pytest.mark.long
def test_clients_reach_the_remaining_holder_within_two_seconds_of_a_merge(edge: Edge) -> None:
    edge.place_services("vapp1")
    edge.lab.cut(*NAMES)
    edge.await_responses("vapp2")
    edge.await_last_announcement()
    assert [sorted(edge.list_holders(address)) for address in ADDRESSES] == [list(NAMES)] * 2
    edge.lab.heal()
    edge.assert_prompt_merge("vapp1")
    for name in NAMES:
        eventually(lambda name=name: "vip ran on both vapp1 and vapp2" in edge.run(name, "report --verbose"))


@pytest.mark.long
def test_winner_of_a_merge_announces_after_a_slow_stop_of_the_loser(edge: Edge) -> None:
    edge.place_services("vapp1")
    protected = edge.list_periods(PROTECTED)
    hold = "/bin/sh -c 'touch /run/held; while [ -e /run/held ]; do sleep 0.05; done'"
    edge.run("vapp1", f'resource add vip hook name=hold before_stop="{hold}" deadline=30 --wait')
    edge.lab.cut(*NAMES)
    edge.await_responses("vapp2")
    edge.await_last_announcement()
    edge.lab.heal()
    (loser,) = eventually(
        lambda: [name for name in NAMES if edge.shell(name, "find /run/ -maxdepth 1 -name held")]
    )
    edge.passes(1000)
    edge.await_last_announcement()
    edge.misdirect_clients()
    edge.shell(loser, "rm /run/held")
    holder = edge.await_merge()
    removed_ms = max(period.until_ms or 0 for address in ADDRESSES for period in edge.list_periods(address))
    assert edge.await_responses(holder, removed_ms) - removed_ms < MERGE_MS_MAX
    assert edge.list_periods(PROTECTED) == protected


@pytest.mark.long
def test_address_leaves_a_node_without_a_link_and_never_moves_to_one(edge: Edge) -> None:
    edge.place_services("vapp1")
    edge.shell("vapp1", "echo 1 >/proc/sys/net/ipv6/conf/eth0/keep_addr_on_down", "ip link set eth0 down")
    edge.await_responses("vapp2")
    eventually(lambda: [*map(edge.list_holders, ADDRESSES)] == [["vapp2"]] * 2)
    before = edge.list_periods(ADDRESS)
    edge.shell("vapp1", "ip link set eth0 up")
    edge.await_merge()
    edge.begin().shell("vapp1", "ip link set eth0 down")
    edge.logs("takeover.deferred")
    edge.await_responses("vapp2")
    assert edge.list_periods(ADDRESS) == before


@pytest.mark.long
def test_address_follows_the_haproxy_that_works(edge: Edge) -> None:
    if shutil.which("haproxy", path=SBIN) is None:
        pytest.skip("haproxy is not installed")
    for name in NAMES:
        edge.shell(
            name,
            "/etc/init.d/httpd stop",
            f"cat >/run/haproxy.cfg <<END\n{HAPROXY}END",
            "haproxy -D -n 100 -f /run/haproxy.cfg -p /run/haproxy.pid",
        )
    edge.place_services("vapp1")
    before = edge.list_periods(ADDRESS)
    check = "script='curl -fs http://127.0.0.1/health' interval=1 damping=2"
    edge.run("vapp1", f"node healthcheck add haproxy {check} --service vip")
    eventually(lambda: edge.run("vapp1", "node attribute list").count("haproxy") == 2)
    assert edge.list_periods(ADDRESS) == before
    edge.shell("vapp1", "kill -KILL $(cat /run/haproxy.pid)")
    edge.await_responses("vapp2")


@pytest.mark.long
def test_dead_router_needs_a_confirmation_only_if_it_failed_with_the_peer(edge: Edge) -> None:
    edge.shell("core", f"ip address add {ROUTER}/32 dev eth0")
    edge.shell("vapp2", f"ip route replace default via {ROUTER}", "standfast node restart-daemon")
    eventually(lambda: edge.shell("vapp2", f"grep -lsF {ROUTER} /var/lib/standfast/* || true"))
    edge.await_merge()
    edge.place_services("vapp1")
    edge.shell("core", f"ip address del {ROUTER}/32 dev eth0")
    edge.lab.kill("vapp1")
    edge.logs("vapp2 can no longer reach its router")
    assert "standfast fence confirm vapp1" in " ".join(edge.run("vapp2", "status").split())
    assert edge.list_holders(ADDRESS) == []
    edge.run("vapp2", "fence confirm vapp1 --yes")
    edge.await_responses("vapp2")

    edge.boot("vapp1")
    edge.await_merge()
    edge.place_services("vapp1")
    eventually(lambda: not edge.shell("vapp2", f"grep -lsF {ROUTER} /var/lib/standfast/* || true"))
    edge.lab.kill("vapp1")
    edge.await_responses("vapp2")


@pytest.mark.long
def test_backup_that_routes_through_the_virtual_ip_takes_it_over(edge: Edge) -> None:
    edge.place_services("vapp1")
    edge.shell("vapp2", f"ip route replace default via {ADDRESS}", "standfast node restart-daemon")
    edge.await_merge()  # the new daemon probes its router as soon as it meets its peer
    edge.passes(2000)
    edge.lab.kill("vapp1")
    edge.await_responses("vapp2")
    assert "takeover.deferred" not in edge.log()


@pytest.mark.long
def test_node_behind_a_switch_port_with_spanning_tree_never_adds_the_address(edge: Edge) -> None:
    edge.place_services("vapp1")
    before = [edge.list_periods(address) for address in ADDRESSES]
    edge.lab.kill("vapp2")
    for other in ("vapp1", "core"):
        edge.lab.cut("vapp2", other)
    booted_ms = now_ms()
    edge.boot("vapp2")
    edge.passes(booted_ms + FORWARD_DELAY_MS - now_ms())
    edge.lab.heal()
    edge.await_merge()
    assert [edge.list_periods(address) for address in ADDRESSES] == before
    for client in edge.clients:
        assert "vapp2" not in {probe.node for probe in client.probes(booted_ms)}


@pytest.mark.long
@pytest.mark.parametrize(("holder", "booting"), [NAMES, NAMES[::-1]])
def test_node_that_starts_alone_in_a_silent_network_adds_the_address_but_does_not_displace_the_holder(
    edge: Edge, holder: str, booting: str
) -> None:
    def list_own_periods() -> list[OwnershipPeriod]:
        return [
            period for address in ADDRESSES for period in edge.list_periods(address) if period.node == holder
        ]

    edge.place_services(holder)
    before = list_own_periods()
    edge.lab.kill(booting)
    for other in (holder, "core"):
        edge.lab.cut(booting, other)
    edge.boot(booting)
    eventually(lambda: all(booting in edge.list_holders(address) for address in ADDRESSES))
    edge.await_last_announcement()
    edge.misdirect_clients()
    edge.lab.heal()
    edge.assert_prompt_merge(holder)
    assert list_own_periods() == before


@pytest.mark.long
def test_holder_that_was_cut_off_from_its_router_does_not_get_the_clients_back(edge: Edge) -> None:
    edge.shell("core", f"ip address add {ROUTER}/32 dev eth0")
    for name in NAMES:
        edge.shell(name, f"ip route replace default via {ROUTER}", "standfast node restart-daemon")
        eventually(lambda name=name: edge.shell(name, f"grep -lsF {ROUTER} /var/lib/standfast/* || true"))
        edge.await_merge()
    edge.place_services("vapp1")
    for other in ("vapp2", "core"):
        edge.lab.cut("vapp1", other)
    edge.await_responses("vapp2")
    edge.await_last_announcement("vapp2")
    edge.lab.heal()
    edge.assert_prompt_merge("vapp2")
    assert [edge.list_holders(address) for address in ADDRESSES] == [["vapp2"]] * 2
