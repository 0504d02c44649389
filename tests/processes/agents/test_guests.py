"""Virtual machines beside the services, with the real libvirt and QEMU."""

import os
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from subprocess import CompletedProcess

import pytest
from tests.processes.agents.guests import Hosts, hosts
from tests.processes.agents.shared_disk_pair import FIRST, SECOND, START_S_MAX
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make hosts of its own"),
]

GUEST = "vm:guest1"
ANYWHERE = '<vm name="guest1" path="DISKS" migration_uri="qemu+tcp://%s/system"/>'
GIVEN = ANYWHERE.replace("/>", ' domain="first"/>')
SLOW = GIVEN.replace(
    "/>", ' migrate_options="--bandwidth 1"/>'
)  # MiB/s, and the guest changes its memory faster


def test_guest_is_a_group_of_its_own_that_fails_over() -> None:
    with hosts(GIVEN, "guest1") as made:
        assert made.host("guest1", boots=1) == FIRST
        moved = made.command(FIRST, "clusvcadm", "-r", GUEST, "-m", SECOND)
        assert (moved.returncode, moved.stdout.splitlines()[-1]) == (0, f"{GUEST} is now running on {SECOND}")
        assert made.host("guest1", boots=2) == SECOND
        made.lab.kill(SECOND)
        assert made.host("guest1", boots=3) == FIRST


@pytest.mark.long
def test_guest_that_runs_before_the_cluster_continues_and_is_missed_as_soon_as_it_dies() -> None:
    never = '<action name="status" interval="1h"/>'
    with hosts(GIVEN.replace("/>", f">{never}</vm>"), "guest1", running=("guest1", SECOND)) as made:
        eventually(lambda: made.states(FIRST).get(GUEST) == ("started", SECOND))
        assert made.host("guest1", boots=1) == SECOND
        made.signal(SECOND, "KILL", "guest1")
        assert made.host("guest1", boots=2) == SECOND


@pytest.mark.long
def test_guest_that_runs_when_it_is_added_to_the_configuration_continues() -> None:
    with hosts('<service name="web"/>', "guest1", running=("guest1", SECOND)) as made:
        added = made.command(FIRST, "ccs", "-h", "localhost", "--addvm", "guest1", "autostart=0")
        assert added.returncode == 0, added
        eventually(lambda: made.states(FIRST).get(GUEST) == ("started", SECOND))
        assert made.host("guest1", boots=1) == SECOND


@pytest.mark.long
def test_guest_migrates_while_it_runs_or_stays_where_it_is() -> None:
    with hosts(GIVEN, "guest1") as made:
        made.host("guest1", boots=1)
        moved = made.command(FIRST, "clusvcadm", "-M", GUEST, "-m", SECOND)
        assert moved.stdout == f"Trying to migrate {GUEST} to {SECOND}...Success\n"
        assert (moved.returncode, made.states(FIRST)[GUEST]) == (0, ("started", SECOND))
        assert made.host("guest1", boots=1) == SECOND
        made.kill_libvirtd(FIRST)
        refused = made.command(FIRST, "clusvcadm", "-M", GUEST, "-m", FIRST)
        assert refused.returncode == 239
        assert refused.stdout.endswith("...Failed; service running on original owner\n")
        assert "Connection refused" in refused.stderr
        assert (made.host("guest1", boots=1), made.states(FIRST)[GUEST]) == (SECOND, ("started", SECOND))


@pytest.mark.long
def test_guest_whose_node_dies_while_it_migrates_is_restarted_once() -> None:
    with hosts(SLOW, "guest1") as made:
        made.host("guest1", boots=1)
        with migrating(made) as asked:
            made.lab.kill(FIRST)
            answer = asked.result()
        assert (answer.returncode, "has been restarted" in answer.stderr) == (237, True)
        assert (made.host("guest1", boots=2), made.states(SECOND)[GUEST]) == (SECOND, ("started", SECOND))


@pytest.mark.long
def test_migration_whose_daemon_is_killed_is_carried_out_by_the_next_one() -> None:
    with hosts(SLOW, "guest1") as made:
        made.host("guest1", boots=1)
        with migrating(made) as asked:
            made.lab.operate_daemon(FIRST, DaemonAction.KILL)
            made.lab.operate_daemon(FIRST, DaemonAction.START)
            eventually(lambda: is_over(made, asked), within_s=START_S_MAX)
            assert asked.result().returncode == 0
        assert made.host("guest1", boots=1) == SECOND


@pytest.mark.long
def test_guest_leaves_a_drained_node_while_it_runs_and_comes_back() -> None:
    with hosts(ANYWHERE, "guest1") as made:
        home = made.host("guest1", boots=1)
        assert made.command(FIRST, "standfast", "node", "standby", home, "--yes").returncode == 0
        assert made.host("guest1", boots=1) != home
        assert made.command(FIRST, "standfast", "node", "unstandby", home, "--yes").returncode == 0
        assert made.host("guest1", boots=1) == home
        made.kill_libvirtd(SECOND if home == FIRST else FIRST)
        failed = made.command(FIRST, "standfast", "node", "standby", home, "--yes")
        assert (failed.returncode, f"{GUEST} still runs on {home}" in failed.stdout) == (1, True)
        assert made.host("guest1", boots=1) == home


@pytest.mark.long
def test_guest_with_resources_below_it_is_stopped_and_started_when_its_node_is_drained() -> None:
    with hosts(GIVEN.replace("/>", '><ip address="10.1.4.150"/></vm>'), "guest1") as made:
        made.host("guest1", boots=1)
        refused = made.command(FIRST, "clusvcadm", "-M", GUEST, "-m", SECOND)
        assert (refused.returncode, "standfast service move" in refused.stderr) == (248, True)
        drained = made.command(FIRST, "standfast", "node", "standby", FIRST, "--yes")
        assert (drained.returncode, drained.stdout.splitlines()[-1]) == (0, f"{GUEST} runs on {SECOND}")
        assert made.host("guest1", boots=2) == SECOND


@pytest.mark.long
def test_guest_that_was_moved_by_hand_is_found_and_not_started_twice() -> None:
    with hosts(GIVEN, "guest1") as made:
        made.host("guest1", boots=1)
        made.virsh(FIRST, f"migrate --live guest1 qemu+tcp://{SECOND}/system")
        eventually(lambda: made.states(FIRST)[GUEST] == ("started", SECOND))
        assert made.host("guest1", boots=1) == SECOND


def is_over(made: Hosts, migration: Future[CompletedProcess[str]]) -> bool:
    """Let the migration that is under way take what it needs of the link, and tell whether it has ended."""
    made.command(FIRST, "virsh", "migrate-setspeed", "guest1", "1000")
    return migration.done()


@contextmanager
def migrating(made: Hosts) -> Iterator[Future[CompletedProcess[str]]]:
    """The guest is on its way to the second node."""
    with ThreadPoolExecutor(1) as other:
        asked = other.submit(made.command, SECOND, "clusvcadm", "-M", GUEST, "-m", SECOND)
        eventually(lambda: "paused" in made.command(SECOND, "virsh", "domstate", "guest1").stdout)
        yield asked
