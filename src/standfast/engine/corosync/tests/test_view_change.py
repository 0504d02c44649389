"""From one view to the next: who is told to have gone, and who to have come."""

from standfast.engine.corosync.group_frames import BeginView, MembershipEpoch, PresenceAnnouncement
from standfast.engine.corosync.view_change import compute_views_to_deliver, next_view_id
from standfast.ids import NodeId
from standfast.membership.view import Departure, DepartureReason, View

ONE, TWO, THREE, FOUR = NodeId(1), NodeId(2), NodeId(3), NodeId(4)
MOMENT = MembershipEpoch(ring=8)
OLD = next_view_id(
    {ONE: PresenceAnnouncement(moment=MOMENT, name="", pid=5, last_view=0, tally=b"", silent=())}, 4, 0
)


def here(last_view: int = OLD, tally: bytes = b"same", pid: int = 5) -> PresenceAnnouncement:
    return PresenceAnnouncement(
        moment=MOMENT, name="vapp", pid=pid, last_view=last_view, tally=tally, silent=()
    )


def old(*members: NodeId, hosts: tuple[NodeId, ...] = ()) -> View:
    return View(view_id=OLD, members=members, joined=members, left=(), hosts=hosts or members)


def views(
    me: NodeId,
    before: View | None,
    heres: dict[NodeId, PresenceAnnouncement],
    *,
    hosts: tuple[NodeId, ...] = (),
    gone: dict[NodeId, DepartureReason] | None = None,
) -> tuple[View, ...]:
    """What a daemon is told when those who are here begin a view, without ids that would only repeat the input."""
    members = tuple(sorted(heres))
    begin = BeginView(
        moment=MOMENT, view_id=next_view_id(heres, 8, 0), members=members, hosts=hosts or members
    )
    told = compute_views_to_deliver(me, before, begin, heres, gone or {})
    assert told[-1].view_id == begin.view_id
    assert [view.members for view in told[-1:]] == [members]
    assert sorted(view.view_id for view in told) == [view.view_id for view in told]
    return told


def test_a_first_view_has_everyone_joined() -> None:
    (view,) = views(ONE, None, {ONE: here(0), TWO: here()})
    assert (view.joined, view.left) == ((ONE, TWO), ())


def test_those_who_went_on_together_see_who_came_and_who_went_and_why() -> None:
    (view,) = views(
        ONE,
        old(ONE, TWO, THREE),
        {ONE: here(), TWO: here(), FOUR: here(0)},
        gone={THREE: DepartureReason.PROCESS_DOWN},
        hosts=(ONE, TWO, THREE, FOUR),
    )
    assert (view.joined, view.left) == ((FOUR,), (Departure(THREE, DepartureReason.PROCESS_DOWN),))


def test_a_process_whose_machine_is_gone_too_went_with_it_unless_it_said_goodbye() -> None:
    gone = {TWO: DepartureReason.PROCESS_DOWN, THREE: DepartureReason.LEAVE}
    (view,) = views(ONE, old(ONE, TWO, THREE), {ONE: here()}, gone=gone)
    assert view.left == (Departure(TWO, DepartureReason.NODE_DOWN), Departure(THREE, DepartureReason.LEAVE))


def test_member_with_different_final_deliveries_counts_as_absent() -> None:
    heres = {ONE: here(), TWO: here(), THREE: here(tally=b"other")}
    between, view = views(ONE, old(ONE, TWO, THREE), heres)
    assert (between.members, between.hosts, between.joined) == ((ONE, TWO), (ONE, TWO), ())
    assert between.left == (Departure(THREE, DepartureReason.NODE_DOWN),)
    assert (view.joined, view.left) == ((THREE,), ())
    alone, view = views(THREE, old(ONE, TWO, THREE), heres)
    assert (alone.members, [d.nodeid for d in alone.left], view.joined) == ((THREE,), [ONE, TWO], (ONE, TWO))


def test_member_with_its_own_view_counts_as_absent_whatever_its_tally() -> None:
    heres = {ONE: here(), TWO: here(), THREE: here(OLD + (1 << 20))}
    between, view = views(TWO, old(ONE, TWO, THREE), heres)
    assert (between.members, view.joined) == ((ONE, TWO), (THREE,))


def test_isolated_member_sees_all_others_join() -> None:
    heres = {ONE: here(), TWO: here(OLD + (1 << 20)), THREE: here(OLD + (1 << 20))}
    (view,) = views(ONE, old(ONE, TWO, FOUR), heres)
    assert (view.joined, view.left) == ((TWO, THREE), (Departure(FOUR, DepartureReason.NODE_DOWN),))


def test_two_who_were_left_behind_see_the_others_go_and_come() -> None:
    newer = here(OLD + (1 << 20))
    between, view = views(
        ONE, old(ONE, TWO, THREE, FOUR), {ONE: here(), TWO: here(), THREE: newer, FOUR: newer}
    )
    assert (between.members, view.joined) == ((ONE, TWO), (THREE, FOUR))


def test_a_daemon_that_restarted_was_away_and_its_machine_was_not() -> None:
    between, view = views(
        ONE,
        old(ONE, TWO, THREE),
        {ONE: here(), TWO: here(0)},
        gone={TWO: DepartureReason.PROCESS_DOWN},
    )
    assert (between.members, between.hosts) == ((ONE,), (ONE, TWO))
    assert between.left == (
        Departure(TWO, DepartureReason.PROCESS_DOWN),
        Departure(THREE, DepartureReason.NODE_DOWN),
    )
    assert (view.joined, view.left) == ((TWO,), ())


def test_a_views_id_is_above_all_that_its_members_had_and_above_those_of_earlier_rings() -> None:
    first = next_view_id({ONE: here(0)}, 4, 0)
    assert next_view_id({ONE: here(first), TWO: here(0)}, 4, 0) > first
    assert next_view_id({TWO: here(0)}, 8, 0) > next_view_id({ONE: here(first)}, 4, 0)


def test_daemons_that_follow_others_in_one_ring_do_not_use_their_ids_again() -> None:
    assert next_view_id({ONE: here(0, pid=5)}, 4, 0) != next_view_id({ONE: here(0, pid=6)}, 4, 0)


def test_a_machine_that_has_forgotten_everything_gets_higher_ids_than_before() -> None:
    before = next_view_id({ONE: here(0), TWO: here(0)}, 400, 1_800_000_000_000)
    cut_off = next_view_id({TWO: here(before)}, 404, 1_800_000_001_000)
    assert next_view_id({ONE: here(0)}, 4, 1_800_000_030_000) > cut_off
