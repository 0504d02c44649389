"""The fence race of two nodes: who fences, after what wait, and what a node remembers when it loses power."""

import pytest
from msgspec.structs import replace

from standfast.cluster.fencing.fence_deferral import find_reported_deferral
from standfast.cluster.fencing.fence_race import decide_fence_race
from standfast.cluster.fencing.fence_race_history import (
    FenceRaceHistories,
    record_clean_shutdown,
    record_responding_router,
    resume_history,
    update_fence_race_history,
)
from standfast.cluster.fencing.method_drills import record_drill_result
from standfast.cluster.replication.initial_state import create_initial_state
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.fencing.drill_result import DrillResult, compute_method_digest
from standfast.conf.load import load
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.domain import FenceDomain, add_victim
from standfast.fencing.two_node_race import Connectivity, RaceAction, RaceHistory, RouterStatus, Turn
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.quorum import Ballot
from standfast.membership.votes import build_vote_table
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.control.fencing import FencePath, Proof
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

FIRST, SECOND = NodeId(1), NodeId(2)
ROUTED = Connectivity(router=RouterStatus.ANSWERS)
SERVING = replace(ROUTED, other_may_serve=True)
DEFERS = None
UNRESPONSIVE = ReasonCode.UNRESPONSIVE()


class Node:
    """One node of a pair, with its state and its race history."""

    def __init__(
        self,
        me: NodeId,
        *,
        bmc: tuple[str, str] = ("", ""),
        pdu: str = "",
        is_diskless: bool = False,
        is_manual: bool = False,
    ) -> None:
        nodes = "".join(
            f"""<clusternode name="n{n}" nodeid="{n}"><fence>
            <method name="1"><device name="bmc" ip="10.0.0.{n}" {bmc[n - 1]}/></method>
            <method name="2"><device name="pdu" plug="{n}" {pdu}/></method></fence></clusternode>"""
            for n in (FIRST, SECOND)
        )
        text = f"""<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes>
            <cman two_node="1" expected_votes="1"/><fencedevices><fencedevice name="bmc" agent="fence_ipmilan"/>
            <fencedevice name="pdu" agent="fence_apc"/></fencedevices></cluster>"""
        if is_manual:
            text = text.replace("fence_ipmilan", "fence_manual").replace("fence_apc", "fence_manual")
        config = load("cluster.conf", text.encode()).cluster
        ballot = Ballot(table=build_vote_table(config))
        self.state = create_initial_state(
            config, "", epoch=1, by=me, view_id=1, present=frozenset((me,)), ballot=ballot, wall_s=0
        )
        self.me, self.peer, self.boots, self.is_diskless = me, NodeId(3 - me), 0, is_diskless
        self.memory = FenceRaceHistories()
        self.boot()

    def boot(self) -> Node:
        self.boots += 1
        if self.is_diskless:
            self.memory = FenceRaceHistories()
        return self.restart_daemon()

    def restart_daemon(self) -> Node:
        self.memory = resume_history(self.memory.now, can_store=not self.is_diskless)
        return self._miss_peer(None)

    def meet(self, **peer) -> Node:
        return self._change(FenceDomain(), self._member(self.me), self._member(self.peer, **peer))

    def lose_peer(self, reason: Reason = UNRESPONSIVE) -> Node:
        return self._miss_peer(Incarnation("lost"), reason)

    def run(self, state: ServiceState, owner: NodeId) -> Node:
        self.state = replace(
            self.state, services=(ServiceRecord(name="service:web", state=state, owner=owner),)
        )
        return self

    def win(self) -> Node:
        return self._change(FenceDomain(), self._member(self.me))

    def leave(self) -> Node:
        self._change(self.state.fence, self._member(self.me, leaving=True), *self.state.members[1:])
        self.memory = record_clean_shutdown(self.memory, self.state)
        return self

    def decide(self, seen: Connectivity):
        return decide_fence_race(self.state, self.me, self.state.fence.victims[0], self.memory, seen)

    def wait_ms(self, seen: Connectivity = ROUTED) -> int | None:
        decision = self.decide(seen)
        if decision.turn and decision.turn.is_required and self.state.fence.victims[0].incarnation:
            return decision.turn.compute_wait_ms(0)
        return DEFERS if decision.stance is RaceAction.STAND_BACK else decision.head_start_ms

    def _miss_peer(self, incarnation: Incarnation | None, reason: Reason = NO_REASON) -> Node:
        fence = add_victim(
            FenceDomain(),
            self.peer,
            reason=reason,
            now_ms=0,
            hold_until_ms=0,
            incarnation=incarnation,
            boot_id=None,
        )
        return self._change(fence, self._member(self.me))

    def _member(self, nodeid: NodeId, **fields) -> Member:
        boot_id = BootId(f"boot {self.boots}")
        return Member(nodeid=nodeid, incarnation="x", boot_id=boot_id, status=MemberStatus.ONLINE, **fields)

    def _change(self, fence: FenceDomain, *members: Member) -> Node:
        self.state: ClusterState = replace(self.state, fence=fence, members=members)
        self.memory = update_fence_race_history(self.memory, self.state, self.me)
        return self


@pytest.mark.parametrize(
    ("seen", "waits_ms"),
    [
        (Connectivity(has_link=False, other_is_off=True), [0, 0]),
        (Connectivity(has_link=False), [DEFERS, DEFERS]),
        (Connectivity(router=RouterStatus.LOST), [DEFERS, DEFERS]),
        (Connectivity(router=RouterStatus.LOST, other_answers=False), [DEFERS, DEFERS]),
        (Connectivity(router=RouterStatus.LOST, other_answers=True), [0, 10_000]),  # both have lost it
        (Connectivity(router=RouterStatus.SILENT, other_answers=False), [0, 10_000]),
        (ROUTED, [0, 10_000]),
        (SERVING, [0, 10_000]),
        (Connectivity(), [0, 10_000]),
    ],
)
def test_split_is_decided_by_connectivity_and_then_by_priority(seen, waits_ms) -> None:
    assert [Node(me).meet().lose_peer().wait_ms(seen) for me in (FIRST, SECOND)] == waits_ms


def test_node_that_has_just_started_defers_only_if_a_device_could_fence_its_peer() -> None:
    assert Node(FIRST).wait_ms(SERVING) is DEFERS
    assert Node(FIRST, is_manual=True).wait_ms(SERVING) == 0


def test_delay_replaces_the_head_start_only_in_a_first_method() -> None:
    assert Node(SECOND, bmc=('delay="15"', "")).meet().lose_peer().wait_ms() == 0
    assert Node(SECOND, bmc=('delay="0"', 'delay="0"')).meet().lose_peer().wait_ms() == 0
    assert Node(SECOND, pdu='delay="15"').meet().lose_peer().wait_ms() == 10_000


def test_same_delay_on_both_nodes_leaves_the_head_start() -> None:
    assert Node(SECOND, bmc=('delay="5"', 'delay="5"')).meet().lose_peer().wait_ms() == 10_000


@pytest.mark.parametrize(
    ("bmc", "firsts_ms"),
    [
        (("", ""), [25_000, 40_000]),
        (("", 'delay="20"'), [50_000, 35_000]),
        (('delay="15"', 'delay="15"'), [40_000, 55_000]),
    ],
)
def test_late_nodes_take_turns_after_a_punctual_fencing_has_ended(bmc, firsts_ms) -> None:
    turns = [Node(me, bmc=bmc).meet().lose_peer().decide(ROUTED).turn for me in (FIRST, SECOND)]
    assert turns == [Turn(first_ms, 30_000) for first_ms in firsts_ms]


@pytest.mark.parametrize(
    ("took_ms", "proof", "wait_ms"),
    [(500, Proof.UNPROVEN, 10_000), (3_200, Proof.UNPROVEN, 19_000), (20_000, Proof.FAILED, 10_000)],
)
def test_undrilled_device_that_answers_slower_than_the_peers_lengthens_the_head_start(
    took_ms: int, proof: Proof, wait_ms: int
) -> None:
    node = Node(SECOND).meet().lose_peer()
    prompt = FencePath(victim=FIRST, method="1", device="bmc", agent="", proof=Proof.UNPROVEN, ms=200)
    paths = {SECOND: prompt, FIRST: replace(prompt, victim=SECOND, proof=proof, ms=took_ms)}
    reports = tuple(CheckReport(by=by, round=0, version=1, at_s=0, paths=(paths[by],)) for by in paths)
    node.state = replace(node.state, fence=replace(node.state.fence, reports=reports))
    assert node.wait_ms() == wait_ms


@pytest.mark.parametrize(("cut_ms", "wait_ms"), [(500, 10_000), (5_000, 10_000), (8_000, 13_000)])
def test_drill_of_a_slow_device_lengthens_the_head_start(cut_ms: int, wait_ms: int) -> None:
    node = Node(SECOND)
    result = DrillResult(digest=compute_method_digest(node.state.node(SECOND).methods[1]), cut_ms=cut_ms)
    node.state = record_drill_result(node.state, SECOND, result)
    assert node.meet().lose_peer().wait_ms() == wait_ms


@pytest.mark.parametrize("reason", [ReasonCode.DAEMON_TIMED_OUT(), ReasonCode.KILLED(node="n2")])
def test_peer_whose_daemon_has_exited_gets_no_head_start(reason: Reason) -> None:
    assert Node(SECOND).meet().lose_peer(reason).wait_ms() == 0


def test_peer_with_the_previous_release_goes_first() -> None:
    assert Node(FIRST).meet(protocol=7).lose_peer().wait_ms() == 13_000


@pytest.mark.parametrize("is_diskless", [False, True])
def test_loser_does_not_fence_the_winner_however_often_it_boots(is_diskless: bool) -> None:
    node = Node(FIRST, is_diskless=is_diskless).meet().lose_peer()
    waits_ms = [node.boot().wait_ms(), node.boot().wait_ms(), node.leave().boot().wait_ms()]
    assert waits_ms == [DEFERS] * 3
    assert node.wait_ms(replace(ROUTED, other_is_off=True)) == 0


def test_node_that_starts_does_not_fence_a_peer_that_may_be_serving() -> None:
    node = Node(FIRST).meet().leave()
    assert (node.restart_daemon().wait_ms(SERVING), node.leave().boot().wait_ms(SERVING)) == (DEFERS, DEFERS)


def test_silent_peer_is_fenced_once_after_a_cold_start() -> None:
    node = Node(FIRST).meet().boot()
    assert (node.wait_ms(), node.win().boot().wait_ms()) == (0, DEFERS)


def test_second_node_allows_for_a_later_boot_of_its_peer() -> None:
    assert Node(SECOND).meet().boot().wait_ms() == 55_000


def test_winner_may_fence_a_silent_peer_after_its_own_reboot() -> None:
    assert Node(FIRST).meet().lose_peer().win().boot().wait_ms() == 0
    assert Node(FIRST).win().leave().boot().wait_ms() == 0


def test_daemon_restart_does_not_end_a_race() -> None:
    assert Node(FIRST).meet().lose_peer().restart_daemon().wait_ms(SERVING) == 0
    assert Node(FIRST).meet().restart_daemon().wait_ms(SERVING) == 0


def test_history_keeps_only_the_router_and_the_boot_once_the_nodes_have_met() -> None:
    node = Node(FIRST).meet().lose_peer()
    node.memory = record_responding_router(node.memory, "10.0.0.254")
    assert node.boot().meet().memory == FenceRaceHistories(
        RaceHistory(router="10.0.0.254", settled_boot="boot 2")
    )


@pytest.mark.parametrize("seen", [ROUTED, SERVING])
def test_status_repeats_the_deferral_of_a_node_that_has_just_started(seen: Connectivity) -> None:
    node = Node(FIRST).meet().lose_peer().boot()
    decision = node.decide(seen)
    victim = replace(node.state.fence.victims[0], deferral=decision.deferral)
    assert find_reported_deferral(node.state, victim) == decision
    assert decision.command == "standfast fence node n2"


def test_nodes_that_start_apart_take_turns_by_the_clock() -> None:
    turns = [Node(me).decide(ROUTED).turn for me in (FIRST, SECOND)]
    assert [turn.compute_wait_ms(61_000) for turn in turns] == [24_000, 9_000]
    assert all(turn.is_required for turn in turns)


def test_services_that_nodes_have_started_apart_give_no_priority() -> None:
    assert Node(SECOND).run(ServiceState.STARTED, SECOND).wait_ms() == 55_000


@pytest.mark.parametrize(
    ("state", "owner", "waits_ms"),
    [
        (ServiceState.STARTED, SECOND, [10_000, 0]),
        (ServiceState.STARTING, SECOND, [25_000, 40_000]),
        (ServiceState.STOPPING, SECOND, [25_000, 40_000]),
        (ServiceState.MIGRATING, FIRST, [25_000, 40_000]),
        (ServiceState.STOPPING, FIRST, [0, 10_000]),  # it also wins the tie that follows
    ],
)
def test_priority_that_is_changing_makes_both_nodes_wait(state, owner, waits_ms) -> None:
    assert [Node(me).run(state, owner).meet().lose_peer().wait_ms() for me in (FIRST, SECOND)] == waits_ms
