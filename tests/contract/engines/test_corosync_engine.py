"""The engine on corosync beyond the common contract: what it says when corosync is gone, hangs, or is another's."""

import time
from itertools import pairwise

import pytest
from msgspec.structs import replace
from tests.contract.engines.arena import company, equal_votes, flag, gather, heard, last_view, numbered
from tests.contract.engines.corosync_arena import CorosyncArena
from tests.contract.engines.promises import Witness
from tests.support.waiting import eventually

from standfast.engine.contract import Notice
from standfast.engine.corosync.group_frames import VERSION
from standfast.engine.flow import OWED_BYTES_MAX, SEND_BYTES_MAX
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.membership.votes import VoteTable

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

PAIR = equal_votes(1, 2)
THREE = equal_votes(1, 2, 3)


def test_when_corosync_dies_the_events_end_with_an_error_and_the_others_continue(
    corosync: CorosyncArena,
) -> None:
    one, two, three = gather(corosync, (1, 2, 3), THREE)
    corosync.signal_corosync(3, "KILL")
    daemon = corosync.daemons[3]
    corosync.wait(lambda: daemon.end is not None)
    assert daemon.end_code == "corosync-gone"
    assert "vapp3: lost the connection to corosync" in str(daemon.end)
    corosync.wait(lambda: company(one) == company(two) == (1, 2))
    corosync.send_one(1, b"on")
    corosync.wait(lambda: heard(two) == [b"on"])
    assert heard(three) == []


@pytest.mark.long
def test_a_corosync_that_hangs_is_noticed(corosync: CorosyncArena) -> None:
    gather(corosync, (1, 2), PAIR)
    corosync.signal_corosync(2, "STOP")
    daemon = corosync.daemons[2]
    corosync.wait(lambda: daemon.end is not None)
    assert daemon.end_code == "corosync-hangs"
    assert "vapp2: corosync has not answered for" in str(daemon.end)


@pytest.mark.long
def test_a_daemon_is_silent_after_its_goodbye(corosync: CorosyncArena) -> None:
    """Corosync takes nothing from who has left, and logs an error for each try."""
    one, _ = gather(corosync, (1, 2), PAIR)
    known = len(corosync.log(2))
    corosync.signal_corosync(2, "STOP")  # the goodbye waits in its queue
    corosync.leave(2)
    time.sleep(corosync.token_ms / 1000 * 0.7)  # two signs of life would be due
    corosync.signal_corosync(2, "CONT")
    corosync.wait(lambda: corosync.daemons[2].end is not None and company(one) == (1,))
    assert " error " not in corosync.log(2)[known:]


@pytest.mark.long
def test_without_corosync_a_daemon_is_told_how_to_start_it(corosync: CorosyncArena) -> None:
    gather(corosync, (1,), PAIR)
    corosync.signal_corosync(1, "KILL")
    corosync.wait(lambda: corosync.daemons[1].end is not None)
    with pytest.raises(
        RefusedError, match=r"vapp1.again: cannot connect to corosync .* standfast node start"
    ) as refusal:
        corosync.attach(1, PAIR, name="vapp1.again")
    assert refusal.value.code == "corosync-down"


def test_a_daemon_of_another_cluster_is_turned_away(corosync: CorosyncArena) -> None:
    with pytest.raises(
        RefusedError, match=r'corosync is running for cluster "VMCluster", but cluster.conf names "Other"'
    ):
        corosync.attach(1, PAIR, cluster="Other")


@pytest.mark.long
def test_a_daemon_with_another_node_id_than_corosync_is_turned_away(corosync: CorosyncArena) -> None:
    corosync.host_up(1)
    with pytest.raises(RefusedError, match=r"corosync has node id 1, but cluster.conf gives this node 2"):
        corosync.attach(1, PAIR, name="vapp1", nodeid_told=2)


@pytest.mark.long
def test_senders_wait_for_a_receiver_that_takes_nothing_and_nothing_is_lost(corosync: CorosyncArena) -> None:
    one, two = gather(corosync, (1, 2), PAIR)
    corosync.daemons[2].order(takes=False)
    size = 128 * 1024
    total = (OWED_BYTES_MAX + SEND_BYTES_MAX) // size + 60
    corosync.send(1, (payload.ljust(size, b".") for payload in numbered(one, total)))
    corosync.wait(lambda: len(heard(one)) * size >= OWED_BYTES_MAX)
    corosync.daemons[2].order(takes=True)
    corosync.wait(lambda: len(heard(two)) == len(heard(one)) == total)
    assert heard(one) == heard(two)
    assert len(one.sent) == total


@pytest.mark.long
def test_a_machine_whose_daemon_is_missing_has_no_vote(corosync: CorosyncArena) -> None:
    (one,) = gather(corosync, (1,), THREE)
    for other in (2, 3):
        corosync.host_up(other)
    corosync.wait(lambda: last_view(one).hosts == (1, 2, 3))
    corosync.wait(lambda: flag(one) is False)
    assert "Quorate:          Yes" in corosync.run(1, "sh", "-c", "corosync-quorumtool -s || true")
    two = corosync.attach(2, THREE)
    corosync.wait(lambda: company(one) == company(two) == (1, 2) and flag(one) is True and flag(two) is True)


@pytest.mark.long
def test_a_ring_that_does_not_form_is_reported(corosync: CorosyncArena) -> None:
    witnesses = gather(corosync, (1, 2, 3), THREE)
    corosync.cut(1, 2)
    corosync.wait(
        lambda: any(
            isinstance(event, Notice) and "corosync has delivered nothing for" in event.text
            for witness in witnesses
            for event in tuple(witness.events)
        )
    )
    corosync.heal()
    corosync.wait(lambda: all(company(witness) == (1, 2, 3) for witness in witnesses))


@pytest.mark.long
def test_a_daemon_of_another_release_is_named_and_does_not_part_the_others(corosync: CorosyncArena) -> None:
    one, two = gather(corosync, (1, 2), THREE)
    with corosync.stranger(3, bytes((VERSION + 1,)) + b"a frame of later days"):
        corosync.wait(lambda: all(notices(witness) for witness in (one, two)))
        for witness in (one, two):
            (text,) = notices(witness)
            assert "node id 3 uses protocol version 2, but this node uses version 1" in text
        corosync.wait(lambda: last_view(one).hosts == last_view(two).hosts == (1, 2, 3))
        corosync.send_one(1, b"on")
        corosync.wait(lambda: heard(one) == heard(two) == [b"on"])
        assert company(one) == company(two) == (1, 2)


@pytest.mark.long
def test_a_daemon_among_others_of_another_release_goes_and_says_why(corosync: CorosyncArena) -> None:
    corosync.token_ms = 4000  # who is slow to say its version is not to be left out as one that hangs
    corosync.host_up(1)
    corosync.host_up(2)
    eventually(lambda: "members.1.status (str) = joined" in corosync.run(2, "corosync-cmapctl", "runtime."))
    with corosync.stranger(1, bytes((VERSION + 1,))):
        text, code = refusal(corosync, 2)
    assert "install the same release of standfast on both" in text
    assert code == "engine-version"


@pytest.mark.long
def test_unreadable_message_is_reported_and_does_no_harm(corosync: CorosyncArena) -> None:
    one, two = gather(corosync, (1, 2), PAIR)
    with corosync.stranger(2, bytes((VERSION,)) + b"nonsense"):
        corosync.wait(lambda: any("malformed message" in text for text in notices(one)))
        corosync.send_one(2, b"on")
        corosync.wait(lambda: heard(one) == heard(two) == [b"on"])


def refusal(corosync: CorosyncArena, nodeid: int) -> tuple[str, str]:
    """Why a daemon is not taken in, which it learns while it attaches or just after, and the code of that error."""
    try:
        corosync.attach(nodeid, PAIR)
    except RefusedError as refused:
        return str(refused), refused.code
    daemon = corosync.daemons[nodeid]
    corosync.wait(lambda: daemon.end is not None)
    return str(daemon.end), daemon.end_code


def notices(witness: Witness) -> list[str]:
    """What a daemon was to write into its log."""
    return [event.text for event in tuple(witness.events) if isinstance(event, Notice)]


def test_quorum_is_steady_while_an_update_changes_the_votes(corosync: CorosyncArena) -> None:
    """As the daemons do: each tells its engine, each writes its file, and one lets all corosyncs read theirs."""
    corosync.token_ms = 4000  # a busy machine is not to change the membership meanwhile
    witnesses = gather(corosync, (1, 2, 3), THREE)
    corosync.wait(lambda: all(flag(witness) is True for witness in witnesses))
    known = [len(witness.events) for witness in witnesses]
    for before, after in pairwise((1, 3, 1, 7, 1)):
        table = VoteTable(votes=tuple((NodeId(n), after) for n in (1, 2, 3)), expected_votes=3 * after)
        for witness in witnesses:
            corosync.configure(witness.nodeid, table)
        change = f"s/_votes: {before}$/_votes: {after}/;s/_votes: {3 * before}$/_votes: {3 * after}/"
        for witness in witnesses:
            corosync.run(witness.nodeid, "sed", "-i", change, "/etc/corosync/corosync.conf")
        corosync.run(1, "corosync-cfgtool", "-R")
        eventually(lambda: all(expected_votes(corosync, n) == 3 * after for n in (1, 2, 3)))  # noqa: B023
    assert [witness.events[count:] for witness, count in zip(witnesses, known, strict=True)] == [[], [], []]


@pytest.mark.long
def test_setting_that_corosync_does_not_keep_is_reported_once_and_not_retried(
    corosync: CorosyncArena,
) -> None:
    """It always expects the votes that a quorum device may cast, and goes back to them. exec/votequorum.c."""
    table = VoteTable(votes=PAIR.votes, expected_votes=3, arbiter=True)
    witnesses = gather(corosync, (1, 2), table)
    for witness in witnesses:
        corosync.configure(witness.nodeid, replace(table, expects=((NodeId(1), 2), (NodeId(2), 2))))
    corosync.wait(lambda: all(notices(witness) for witness in witnesses))
    before = changes_of_votes(corosync, 1)
    for number in range(20):
        corosync.send_one(1, b"%d" % number)
    assert changes_of_votes(corosync, 1) == before
    assert [len(notices(witness)) for witness in witnesses] == [1, 1]
    assert "rejected 2 expected votes (it expects 3 including the quorum device)" in notices(witnesses[0])[0]


def changes_of_votes(corosync: CorosyncArena, nodeid: int) -> str:
    """How many orders to count otherwise a node's corosync has heard."""
    return corosync.run(nodeid, "corosync-cmapctl", "-g", "runtime.services.votequorum.1.rx")


def expected_votes(corosync: CorosyncArena, nodeid: int) -> int:
    """How many votes a node's corosync expects."""
    said = corosync.run(nodeid, "sh", "-c", "corosync-quorumtool -s || true")
    return int(next(line.split()[-1] for line in said.splitlines() if line.startswith("Expected votes:")))
