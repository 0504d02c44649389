"""Views on corosync: whatever comes and goes, and in whichever order it is heard, the promises of every engine hold."""

from random import Random

import pytest
from tests.contract.engines.promises import broken_promises

from standfast.engine.contract import Notice
from standfast.engine.corosync.formation import DepartedMember, GroupMember
from standfast.engine.corosync.group_frames import (
    VERSION,
    BeginView,
    Expel,
    Frame,
    InboxFull,
    PresenceAnnouncement,
    decode,
    encode,
)
from standfast.engine.corosync.heartbeats import TURNS_MISSED_MAX
from standfast.engine.corosync.outbox import PART_BYTES
from standfast.engine.tests.process_group import Member, ProcessGroup
from standfast.ids import NodeId
from standfast.membership.view import Departure, DepartureReason, View

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
REVEALING = (151,)  # of several thousand seeds, those that alone showed a guard to be missing


def together(seed: int, *nodes: NodeId) -> tuple[ProcessGroup, list[Member]]:
    """Machines that reach each other, with a daemon on each, in one view."""
    group = ProcessGroup(Random(seed), max(nodes))
    group.divide([set(nodes)])
    members = [group.start(node) for node in nodes]
    group.settle()
    return group, members


def last_view(member: Member) -> View:
    view = member.view()
    assert view is not None
    return view


def heard(member: Member) -> list[bytes]:
    return [message.payload for message in member.witness.messages()]


@pytest.mark.parametrize("seed", range(5))
def test_daemons_that_reach_each_other_share_a_view(seed: int) -> None:
    group, members = together(seed, ONE, TWO, THREE)
    assert {last_view(m).view_id for m in members} == {last_view(members[0]).view_id}
    assert all(last_view(m).members == last_view(m).hosts == (1, 2, 3) for m in members)
    begins = [frame.moment for _, frame in group.heard if isinstance(frame, BeginView)]
    assert len(begins) == len(set(begins))


@pytest.mark.parametrize("seed", range(5))
def test_a_daemon_that_hangs_is_left_out_and_learns_it_before_anything_else(seed: int) -> None:
    group, (one, two, three) = together(seed, ONE, TWO, THREE)
    three.is_frozen = True
    for _ in range(TURNS_MISSED_MAX + 2):
        group.beat()
        group.settle()
    assert last_view(one).members == last_view(two).members == last_view(one).hosts == (1, 2)
    assert Departure(THREE, DepartureReason.NODE_DOWN) in last_view(one).left
    one.send(b"meanwhile")
    group.settle()
    views = len(three.witness.views())
    three.is_frozen = False
    group.settle()
    (view,) = three.witness.views()[views:]
    assert (view.members, view.joined) == ((1, 2, 3), (1, 2))
    assert (heard(one), heard(two), heard(three)) == ([b"meanwhile"], [b"meanwhile"], [])
    assert broken_promises(m.witness for m in group.everyone) == []


def test_message_after_a_group_change_is_resent_in_the_new_view() -> None:
    group, (one, two) = together(1, ONE, TWO)
    one.send(b"on its way")
    (part,) = one.unordered
    one.formation.handle_group_change(
        [one.seat], [DepartedMember(two.seat, DepartureReason.PROCESS_DOWN)], []
    )
    one.formation.receive(one.seat, decode(part))
    assert heard(one) == []
    one.unordered.clear()
    group.end(two, DepartureReason.PROCESS_DOWN)
    group.settle()
    assert last_view(one).members == (ONE,)
    assert (heard(one), heard(two)) == ([b"on its way"], [])


def test_a_daemon_that_is_expelled_hears_nothing_more_of_the_view_and_neither_do_the_others() -> None:
    _, (one, two, three) = together(1, ONE, TWO, THREE)
    one.send(b"meanwhile")
    (part,) = one.unordered
    moment = three.formation.moment
    for member in (one, two, three):
        member.formation.receive(one.seat, Expel(moment, THREE))
        member.formation.receive(one.seat, decode(part))
    assert heard(one) == heard(two) == heard(three) == []


def test_frame_of_an_earlier_epoch_is_ignored() -> None:
    group, members = together(1, ONE, TWO)
    one, two = members
    said: list[Frame] = [Expel(one.formation.moment, TWO)]
    three = group.start(TWO)  # a second daemon comes and goes, and each time a new view begins
    group.settle()
    assert three.refusal
    view = last_view(one)
    said += [frame for _, frame in group.heard if isinstance(frame, BeginView | PresenceAnnouncement)]
    for member in members:
        for frame in said:
            member.formation.receive(one.seat, frame)
        member.speak()
    assert not one.unordered
    assert not two.unordered
    assert last_view(one) == last_view(two) == view


def test_a_newcomer_does_not_wait_for_a_daemon_that_others_know_to_hang() -> None:
    group = ProcessGroup(Random(1), 3)
    group.divide([{ONE, TWO, THREE}])
    two, three = group.start(TWO), group.start(THREE)
    group.settle()
    three.is_frozen = True
    for _ in range(TURNS_MISSED_MAX + 2):
        group.beat()
        group.settle()
    one = group.start(ONE)
    group.settle()
    assert last_view(one).members == last_view(two).members == (1, 2)


def test_one_daemon_that_misses_another_is_enough_to_continue_without_it() -> None:
    group, (one, two, three) = together(1, ONE, TWO, THREE)
    three.is_frozen = True
    for _ in range(TURNS_MISSED_MAX + 1):
        two.formation.send_heartbeat_if_due()
        group.settle()
    assert last_view(one).members == last_view(two).members == (1, 2)


def test_a_daemon_that_hangs_while_a_ring_forms_is_not_waited_for_for_ever_and_its_machine_counts_as_gone() -> (
    None
):
    group, (one, two, three) = together(1, ONE, TWO, THREE)
    group.end(three, DepartureReason.LEAVE)
    three = group.start(THREE)
    group.settle()
    three.is_frozen = True
    group.divide(group.parts, failures=1)
    group.settle()
    for _ in range(TURNS_MISSED_MAX + 1):
        group.beat()
        group.settle()
    assert last_view(one) == last_view(two)
    assert last_view(one).left == (Departure(THREE, DepartureReason.NODE_DOWN),)
    assert last_view(one).hosts == (1, 2)


def test_message_from_an_abandoned_view_is_resent_after_the_rejoin() -> None:
    group, (one, two, three) = together(1, ONE, TWO, THREE)
    three.is_frozen = True
    for _ in range(TURNS_MISSED_MAX + 1):
        group.beat()
        group.settle()
    three.send(b"late")
    group.settle()
    assert heard(one) == heard(two) == []
    three.is_frozen = False
    group.settle()
    assert heard(one) == heard(two) == heard(three) == [b"late"]


def test_all_wait_for_a_member_that_is_full_until_it_is_not_or_the_view_is_over() -> None:
    group, (one, two) = together(1, ONE, TWO)
    two.unordered.append(encode(InboxFull(is_full=True)))
    group.settle()
    assert (one.formation.is_sending_blocked, two.formation.is_sending_blocked) == (True, False)
    two.unordered.append(encode(InboxFull(is_full=False)))
    group.settle()
    assert not one.formation.is_sending_blocked
    two.unordered.append(encode(InboxFull(is_full=True)))
    group.settle()
    group.divide(group.parts, failures=1)
    group.settle()
    assert (
        not one.formation.is_sending_blocked
    )  # its word that it has room again may have been lost with the ring


def test_daemon_of_another_version_is_reported_once_and_not_awaited() -> None:
    group, (one, two) = together(1, ONE, TWO)
    stranger = GroupMember(THREE, 7)
    for member in (one, two):
        member.formation.handle_group_change([one.seat, two.seat, stranger], [], [stranger])
        member.formation.handle_version_mismatch(stranger, VERSION + 1)
        member.formation.handle_version_mismatch(stranger, VERSION + 1)
    one.speak()
    two.speak()
    group.settle()
    assert last_view(one).members == last_view(two).members == (1, 2)
    (notice,) = [event for event in one.events() if isinstance(event, Notice)]
    assert "node id 3 uses protocol version 2, but this node uses version 1" in notice.text


def test_a_newcomer_goes_when_all_others_speak_another_version_and_not_before() -> None:
    group = ProcessGroup(Random(1), 3)
    one = group.start(ONE)
    others = [GroupMember(TWO, 7), GroupMember(THREE, 8)]
    one.formation.handle_group_change([*others, one.seat], [], [one.seat])
    one.formation.handle_version_mismatch(others[0], VERSION + 1)
    assert one.refusal == ""
    one.formation.handle_version_mismatch(others[1], VERSION + 1)
    assert "install the same release of standfast on both" in one.refusal
    assert group.members == []


def test_members_stay_when_a_daemon_of_another_version_arrives() -> None:
    group = ProcessGroup(Random(1), 2)
    one = group.start(ONE)
    stranger = GroupMember(TWO, 7)
    one.formation.handle_group_change([one.seat], [], [one.seat])
    one.formation.handle_group_change([one.seat, stranger], [], [stranger])
    one.formation.handle_version_mismatch(stranger, VERSION + 1)
    assert one.refusal == ""


@pytest.mark.parametrize("seed", range(5))
def test_a_second_daemon_of_a_node_is_turned_away_by_name(seed: int) -> None:
    group, (one, two) = together(seed, ONE, TWO)
    second = group.start(TWO)
    group.settle()
    assert f"node id 2 is in use by {two.witness.name}" in second.refusal
    assert second.view() is None
    assert last_view(one).members == last_view(two).members == (1, 2)


@pytest.mark.parametrize("seed", range(5))
def test_a_daemon_started_while_its_predecessor_is_being_buried_takes_its_place(seed: int) -> None:
    group, (one, two) = together(seed, ONE, TWO)
    successor = group.start(TWO)
    group.end(two, DepartureReason.PROCESS_DOWN)
    group.settle()
    assert last_view(successor).members == last_view(one).members == (1, 2)
    assert TWO in last_view(one).joined
    assert broken_promises(m.witness for m in group.everyone if not m.refusal) == []


@pytest.mark.parametrize("seed", range(10))
def test_a_long_message_is_whole_although_its_parts_are_interrupted(seed: int) -> None:
    group, (one, two) = together(seed, ONE, TWO)
    payload = bytes(range(256)) * (7 * PART_BYTES // 256)
    one.send(payload)
    for _ in range(group.rng.randint(0, 30)):
        group.step()
    three = group.start(TWO)
    for _ in range(group.rng.randint(0, 30)):
        group.step()
    if three in group.members:
        group.end(three, DepartureReason.PROCESS_DOWN)
    group.settle()
    assert heard(one) == heard(two) == [payload]


@pytest.mark.parametrize("leaver", [ONE, TWO])
def test_a_daemon_that_restarted_in_its_process_can_leave(leaver: NodeId) -> None:
    group = ProcessGroup(Random(1), 2, keeps_pids=True)
    group.divide([{ONE, TWO}])
    other = group.start(NodeId(3 - leaver))
    for reason in (DepartureReason.PROCESS_DOWN, DepartureReason.PROCESS_DOWN, DepartureReason.LEAVE):
        member = group.start(leaver)
        group.settle()
        assert last_view(other).members == last_view(member).members == (ONE, TWO)
        group.end(member, reason)
        group.settle()
        assert last_view(other).members == (other.seat.nodeid,)
    assert len({member.seat for member in group.everyone}) == 2


@pytest.mark.parametrize("keeps_pids", [False, True])
@pytest.mark.parametrize("seed", [*range(150), *REVEALING])
def test_whatever_happens_the_promises_hold_and_all_meet_again(seed: int, *, keeps_pids: bool) -> None:
    rng = Random(seed)
    group = ProcessGroup(rng, rng.randint(2, 5), keeps_pids=keeps_pids)
    machines = [NodeId(n) for n in range(1, len(group.parts) + 1)]
    for _ in range(rng.choice((5, 20, 60))):
        happen(group, rng, machines)
        for _ in range(rng.choice((0, 1, 5, 40))):
            group.step()
    for member in group.members:
        member.is_frozen = False
    group.divide([set(machines)])
    for _ in range(3 * TURNS_MISSED_MAX):
        group.settle()
        group.beat()
    group.settle()
    assert len({last_view(m).view_id for m in group.members}) <= 1
    assert all(
        last_view(m).members == tuple(sorted(o.seat.nodeid for o in group.members)) for m in group.members
    )
    for member in group.members:
        own = [m.payload for m in member.witness.messages() if m.sender == member.seat.nodeid]
        assert own == member.witness.sent
    assert broken_promises(m.witness for m in group.everyone) == []


def happen(group: ProcessGroup, rng: Random, machines: list[NodeId]) -> None:
    """Let one thing go wrong, or right again, or let somebody say something."""
    act = rng.choice(
        ("start", "start", "end", "divide", "storm", "storm", "say", "say", "freeze", "thaw", "beat", "beat")
    )
    free = [n for n in machines if n not in {m.seat.nodeid for m in group.members}]
    if act == "start" and free:
        group.start(rng.choice(free))
    elif act == "end" and len(group.members) > 1:
        group.end(
            rng.choice(group.members), rng.choice((DepartureReason.LEAVE, DepartureReason.PROCESS_DOWN))
        )
    elif act == "divide":
        drawn: dict[int, set[NodeId]] = {}
        for node in machines:
            drawn.setdefault(rng.randint(1, 2), set()).add(node)
        group.divide(list(drawn.values()), failures=rng.choice((0, 0, 1, 3)))
    elif act == "storm":
        speak(group, rng)
        for _ in range(rng.randint(0, 12)):
            group.step()
        group.divide(group.parts, failures=rng.randint(1, 5))
    elif act == "say":
        speak(group, rng)
    elif act in ("freeze", "thaw") and group.members:
        rng.choice(group.members).is_frozen = act == "freeze"
    elif act == "beat":
        group.beat()


def speak(group: ProcessGroup, rng: Random) -> None:
    """Let some daemons say something."""
    for member in rng.sample(group.members, rng.randint(0, len(group.members))):
        for _ in range(rng.randint(1, 4)):
            member.sent += 1
            member.send(f"{member.witness.name}:{member.sent}".encode())
