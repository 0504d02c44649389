"""Signs of life: as few as possible, and nobody who hangs is noticed any later for it, nor any sooner."""

from collections.abc import Callable

import pytest

from standfast.engine.corosync.heartbeats import REST_TURNS, TURNS_MISSED_MAX, HeartbeatTracker
from standfast.ids import NodeId

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
ALL = {ONE, TWO, THREE}


class Wire:
    """What the daemons of a few nodes say; each sign of life reaches all that do not hang, in one order."""

    def __init__(self) -> None:
        self.daemons = {nodeid: HeartbeatTracker() for nodeid in ALL}
        self.hanging: set[NodeId] = set()
        self.given: list[NodeId] = []
        self.silent: set[NodeId] = set()

    def turn(self, *, rests: Callable[[NodeId], bool] = lambda _: True) -> list[NodeId]:
        """Let each daemon begin a turn, unless it has just given a sign of life with another; return who has given one."""
        self.given = []
        for nodeid in sorted(ALL - self.hanging):
            if nodeid not in self.given and self.daemons[nodeid].tick_and_start_if_due(ALL - {nodeid}):
                self._give(nodeid, rests)
        return self.given

    def _give(self, giver: NodeId, rests: Callable[[NodeId], bool]) -> None:
        self.given.append(giver)
        for nodeid in sorted(ALL - self.hanging):
            beats = self.daemons[nodeid]
            beats.record_activity(giver)
            if nodeid == giver:
                self.silent |= set(beats.confirm_and_list_silent(ALL - {nodeid}))
            else:
                beats.record_peer_heartbeat(giver, rests=rests(giver))
        for nodeid in sorted(ALL - self.hanging):
            if self.daemons[nodeid].start_reply_if_due():
                self._give(nodeid, rests)


def test_all_give_their_sign_of_life_with_the_first_one_and_then_rest() -> None:
    wire = Wire()
    turns = [sorted(wire.turn()) for _ in range(4 * REST_TURNS)]
    assert turns == [[], sorted(ALL)] * (2 * REST_TURNS)


@pytest.mark.parametrize("turns_before", range(1, 2 * REST_TURNS + 1))
def test_heartbeat_pauses_do_not_delay_the_detection_of_a_hang(turns_before: int) -> None:
    wire = Wire()
    heard_ago = 0
    for _ in range(turns_before + REST_TURNS):
        heard_ago = 0 if THREE in wire.turn() else heard_ago + 1
    wire.hanging = {THREE}
    for _ in range(TURNS_MISSED_MAX - heard_ago):
        wire.turn()
        assert wire.silent == set()
    wire.turn()
    assert wire.silent == {THREE}


def test_nobody_rests_while_one_is_missed() -> None:
    wire = Wire()
    for _ in range(REST_TURNS):
        wire.turn()
    wire.hanging = {THREE}
    turns = [sorted(wire.turn()) for _ in range(TURNS_MISSED_MAX)]
    assert turns == [[], *[[ONE, TWO]] * (TURNS_MISSED_MAX - 1)]


def test_nobody_rests_beside_a_daemon_of_an_earlier_release() -> None:
    wire = Wire()
    for _ in range(REST_TURNS):
        wire.turn(rests=lambda nodeid: nodeid != TWO)
    assert [sorted(wire.turn(rests=lambda nodeid: nodeid != TWO)) for _ in range(3)] == [sorted(ALL)] * 3


def test_one_sign_of_life_is_under_way_at_a_time() -> None:
    beats = HeartbeatTracker()
    given = [beats.tick_and_start_if_due({TWO}) for _ in range(3 * REST_TURNS)]
    assert given.count(True) == 1
    beats.record_peer_heartbeat(TWO, rests=True)
    assert not beats.start_reply_if_due()
    assert beats.confirm_and_list_silent({TWO}) == []
