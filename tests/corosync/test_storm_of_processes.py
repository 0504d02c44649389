"""corosync or the daemon dies or hangs on a node, and nodes leave: the service goes on, or moves, and never doubles."""

from contextlib import suppress

import pytest
from tests.corosync.storm_audit import lost
from tests.corosync.storm_lab import need_corosync, storm_rig
from tests.corosync.storm_rig import Rig, now_ms
from tests.support.leaving import LEAVE
from tests.support.waiting import eventually

from standfast.errors import StandfastError
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.layout import corosync_daemon_command

pytestmark = [pytest.mark.lab, pytest.mark.timing]

COROSYNC = "/corosync -f"
DAEMON = "standfast.node.daemon"
DAEMON_THERE = f"{' '.join(corosync_daemon_command())} </dev/null >/proc/1/fd/1 2>&1"
AHEAD_S = 1_000_000


def test_owner_whose_corosync_is_killed_stops_and_is_fenced(pair: Rig) -> None:
    owner = pair.owner()
    pair.signal(COROSYNC, owner, "KILL")
    pair.logs(f"fence.done subject={owner}")
    pair.audit(
        explained=(*lost(owner), "lab: corosync (pid"),
        possible=(f"{owner}: lost the connection to corosync", "lab: the daemon (pid"),
    )


@pytest.mark.long
def test_bystander_whose_corosync_is_killed_does_not_disturb_the_service(trio: Rig) -> None:
    owner = trio.owner()
    bystander = trio.others(owner)[0]
    since_ms = now_ms()
    trio.signal(COROSYNC, bystander, "KILL")
    trio.logs(f"fence.done subject={bystander}")
    found = trio.audit(
        explained=(*lost(bystander), "lab: corosync (pid"),
        possible=(f"{bystander}: lost the connection to corosync", "lab: the daemon (pid"),
    )
    assert found == owner
    assert trio.silences(since_ms) == ()


@pytest.mark.long
def test_owner_whose_corosync_hangs_stops_and_is_fenced(pair: Rig) -> None:
    owner = pair.owner()
    pair.signal(COROSYNC, owner, "STOP")
    pair.logs(f"fence.done subject={owner}")
    pair.audit(
        explained=lost(owner),
        possible=(f"{owner}: corosync has not answered", "lab: the daemon (pid"),
    )


@pytest.mark.long
def test_daemon_that_is_killed_and_started_again_adopts_the_service(pair: Rig) -> None:
    owner = pair.owner()
    server, since_ms = pair.web_server(owner), now_ms()
    pair.lab.operate_daemon(owner, DaemonAction.KILL)
    pair.logs(f"member.away subject={owner}")
    pair.lab.operate_daemon(owner, DaemonAction.START)
    assert pair.audit(explained=(f"member.away subject={owner}", "lab: the daemon (pid")) == owner
    assert pair.web_server(owner) == server
    assert pair.silences(since_ms) == ()


@pytest.mark.long
def test_daemon_that_runs_out_of_memory_ends_and_the_next_one_adopts_the_service(pair: Rig) -> None:
    owner = pair.owner()
    server, since_ms = pair.web_server(owner), now_ms()
    pid = pair.pid_of(DAEMON, owner)
    pair.shell(
        owner, f"prlimit --pid {pid} --data=$(awk '/^VmData/ {{ print $2 * 1024 }}' /proc/{pid}/status)"
    )
    pair.shell(
        owner,
        "head -c 3000000 /dev/zero | tr '\\0' x >/run/long",
        "sed 's/config_version=.[0-9]*/&9/; /<.cluster>/d' /etc/cluster/cluster.conf >/run/long.conf",
        "{ echo '<!--'; cat /run/long; echo '--></cluster>'; } >>/run/long.conf",
        # The command waits for the next daemon, to learn what became of the update.
        "{ setsid -f sh -c 'ccs_tool update /run/long.conf || touch /run/refused' </dev/null >/dev/null 2>&1; }",
    )
    pair.logs("the daemon is out of memory")
    pair.logs(f"member.away subject={owner}")
    pair.logs(f"lab: the daemon (pid {pid}) ")
    pair.lab.operate_daemon(owner, DaemonAction.START)
    pair.shell(owner, "timeout 60 sh -c 'until [ -e /run/refused ]; do sleep 0.1; done'")
    explained = (
        f"member.away subject={owner}",
        "lab: the daemon (pid",
        "standfastd: the daemon is out of memory",
    )
    unfinished = (
        'loop.trouble trouble="Task was destroyed',
    )  # at times, where there is no memory to end in order
    assert pair.audit(explained=explained, possible=unfinished) == owner
    assert pair.web_server(owner) == server
    assert pair.silences(since_ms) == ()


@pytest.mark.long
def test_daemon_that_is_started_again_joins_at_once_however_long_the_token_is() -> None:
    need_corosync()
    with storm_rig(2, totem='<totem token="10000"/>') as rig:
        owner = rig.audit()
        rig.begin().lab.operate_daemon(owner, DaemonAction.KILL)
        rig.logs(f"member.away subject={owner}")
        rig.lab.operate_daemon(owner, DaemonAction.START)
        assert rig.audit(explained=(f"member.away subject={owner}", "lab: the daemon (pid")) == owner


@pytest.mark.long
def test_clock_of_one_node_that_is_days_ahead_of_the_others_changes_nothing(pair: Rig) -> None:
    pair.owner()
    pair.lab.operate_daemon("vapp2", DaemonAction.KILL)
    pair.logs("member.away subject=vapp2")
    pair.shell("vapp2", f"setsid unshare --time --monotonic {AHEAD_S} --boottime {AHEAD_S} {DAEMON_THERE} &")
    pair.audit(explained=("member.away subject=vapp2", "lab: the daemon (pid"))
    clocks = pair.shell("vapp2", f"readlink /proc/1/ns/time /proc/{pair.pid_of(DAEMON, 'vapp2')}/ns/time")
    assert len(set(clocks.split())) == 2
    pair.begin().lab.kill("vapp1")  # vapp2 is the coordinator now
    pair.answers("vapp2")
    pair.power_on_after_fencing("vapp1")
    assert pair.audit(explained=lost("vapp1")) == "vapp2"
    pair.begin().lab.kill("vapp2")  # and vapp1, which has been it again, goes on alone
    pair.power_on_after_fencing("vapp2")
    assert pair.audit(explained=lost("vapp2")) == "vapp1"


def test_node_whose_daemon_hangs_is_fenced(trio: Rig) -> None:
    owner = trio.owner()
    trio.signal(DAEMON, owner, "STOP")
    trio.logs(f"fence.done subject={owner}")
    assert trio.audit(explained=lost(owner)) != owner


@pytest.mark.long
def test_node_whose_daemon_is_killed_for_good_is_fenced_when_its_grace_is_over(pair: Rig) -> None:
    owner = pair.owner()
    (other,) = pair.others(owner)
    pair.lab.operate_daemon(owner, DaemonAction.KILL)
    pair.logs(f"member.away subject={owner}")
    pair.answers(owner)
    pair.logs(f"fence.done subject={owner}")
    assert (
        pair.audit(
            explained=(
                f"member.away subject={owner}",
                f"fence.victim subject={owner}",
                "lab: the daemon (pid",
            ),
            possible=lost(owner),
        )
        == other
    )


@pytest.mark.long
def test_node_that_leaves_hands_its_service_over_and_is_not_fenced(pair: Rig) -> None:
    owner = pair.owner()
    (other,) = pair.others(owner)
    before = len(pair.history(other))
    pair.node(owner).run(LEAVE, timeout_s=60, check=True)
    assert pair.audit(members=(other,)) == other
    pair.logs("lab: the daemon (pid")  # it ends a moment after it has left
    pair.lab.operate_daemon(owner, DaemonAction.START)
    assert pair.audit() == other
    assert not any(event.startswith("fence.") for event, _ in pair.events(other, before))


def test_service_stops_without_quorum_and_starts_with_it(trio: Rig) -> None:
    owner = trio.owner()
    for name in trio.others(owner):
        trio.lab.kill(name)
    eventually(lambda: trio.holders() == (), what="the stop of the service")
    assert trio.web_servers(owner) == []
    assert "fence.began" not in trio.log()
    for name in trio.others(owner):
        # When there is a quorum again, a node that died and has not come back by then is fenced, also while it boots.
        with suppress(StandfastError):
            trio.lab.power_on(name)
    trio.audit(
        explained=(f"quorum.lost subject={owner}",), possible=(*lost(*trio.others(owner)), "member.away")
    )
