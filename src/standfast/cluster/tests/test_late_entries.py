"""What comes late, twice, or from somebody who has no say: `apply` counts it as an entry and changes nothing else."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from standfast.cluster import apply as folding
from standfast.cluster.entry import (
    ConfigStaged,
    ConfigWritten,
    Decision,
    EpochPersisted,
    Fact,
    FenceResult,
    Inventory,
    NodeVacated,
    Observation,
    Request,
)
from standfast.cluster.proposal import (
    ActivateConfig,
    BeginEpoch,
    BeginHalt,
    BeginStaging,
    DeclareVictim,
    Evict,
    FinishDistribution,
    Kill,
    Override,
    Proposal,
    RejectConfig,
    RemoveVotes,
)
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.state import ClusterState, ConfigRequest, MemberStatus
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_configs import plain_node
from standfast.fencing.domain import BeginFencing
from standfast.ids import Incarnation, NodeId, ServiceName
from standfast.services.state.proposal import (
    Answer,
    FinishOperation,
    ForgetService,
    Freeze,
    ServiceMissing,
    ServiceRequest,
    Start,
    StartStopFinished,
    Stop,
)
from standfast.services.state.record import Goal, Intent
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
WEB = ServiceName("web")
LIFE = {n: Incarnation(f"life-{n}-1") for n in (ONE, TWO, THREE)}


def state_after(*commands: str) -> ClusterState:
    """What node 1 knows after a story."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin", *commands):
        story.narrator(command)
    daemon = story.world.machines[ONE].daemon
    assert daemon is not None
    assert daemon.session.state is not None
    return daemon.session.state


def decided(state: ClusterState, *proposals: Proposal) -> ClusterState:
    """The state after the coordinator decided so, at the same time."""
    decision = Decision(
        view_id=state.begun_view, now_ms=state.now_ms, wall_s=state.wall_s, proposals=proposals
    )
    return folding.apply_decision(state, decision, ONE)


def observed(state: ClusterState, fact: Fact, sender: NodeId = ONE) -> ClusterState:
    """The state after a node saw something."""
    seen = Observation(incarnation=LIFE[sender], fact=fact)
    return folding.apply_observation(state, seen, sender)


def one_later(state: ClusterState) -> ClusterState:
    return replace(state, index=state.index + 1)


def silent(state: ClusterState) -> ClusterState:
    """The state without what each member told last."""
    return replace(state, members=tuple(replace(member, last_report="") for member in state.members))


def started() -> ClusterState:
    return state_after()


def generation(state: ClusterState) -> int:
    record = state.service(WEB)
    assert record is not None
    return record.generation


INTENT = Intent(goal=Goal.STOP)
STALE: dict[str, Callable[[int], Proposal]] = {
    "a start": lambda g: Start(service=WEB, generation=g, owner=TWO, intent=INTENT, because=NO_REASON),
    "a stop": lambda g: Stop(service=WEB, generation=g, intent=INTENT, because=NO_REASON, superseded="r9"),
    "an end": lambda g: FinishOperation(
        service=WEB, generation=g, because=NO_REASON, request="r9", superseded="r8"
    ),
    "a freeze": lambda g: Freeze(service=WEB, generation=g, frozen=True, request="r9", because=NO_REASON),
    "a removal": lambda g: ForgetService(service=WEB, generation=g, because=NO_REASON),
}


@pytest.mark.parametrize("what", STALE)
@pytest.mark.parametrize("off", [-1, 1])
def test_decision_for_another_generation_of_a_service_changes_nothing(what: str, off: int) -> None:
    state = started()
    assert decided(state, STALE[what](generation(state) + off)) == one_later(state)


def test_decision_about_a_service_that_is_unknown_changes_nothing() -> None:
    state = started()
    unknown = ForgetService(service=ServiceName("ftp"), generation=0, because=NO_REASON)
    assert decided(state, unknown) == one_later(state)


@pytest.mark.parametrize(
    "proposal",
    [
        Answer(request="r9", code=Code.SUCCESS, because=NO_REASON),
        RejectConfig(request="r9", reason="lost-race", because=NO_REASON),
        ActivateConfig(request="r9", because=NO_REASON),
        FinishDistribution(version=1, because=NO_REASON),
        Override(request="r9", victim=TWO, because=NO_REASON),
        DeclareVictim(nodeid=TWO, incarnation=LIFE[TWO], because=NO_REASON),
        DeclareVictim(nodeid=NodeId(9), incarnation=LIFE[TWO], because=NO_REASON),
        Evict(nodeid=TWO, incarnation=LIFE[TWO], because=NO_REASON),
        BeginFencing(nodeid=TWO, generation=1, number=1, by=ONE, because=NO_REASON),
        BeginEpoch(synced=(ONE,), hosts=(ONE,), because=NO_REASON),
        BeginHalt(request="r9", because=NO_REASON),
        RemoveVotes(nodeid=TWO, because=NO_REASON),
        RemoveVotes(nodeid=NodeId(9), because=NO_REASON),
        Kill(request="r9", nodeid=TWO, incarnation=Incarnation("life-2-0"), because=NO_REASON),
    ],
    ids=lambda p: type(p).__name__,
)
def test_decision_about_what_is_over_changes_nothing(proposal: Proposal) -> None:
    state = started()
    assert decided(state, proposal) == one_later(state)


def test_daemon_that_came_back_with_another_life_is_not_declared_a_victim() -> None:
    state = state_after("daemon 3 dies")
    assert state.member(THREE) is not None
    declared = DeclareVictim(nodeid=THREE, incarnation=Incarnation("life-3-0"), because=NO_REASON)
    assert decided(state, declared) == one_later(state)


@pytest.mark.parametrize(
    "fact",
    [
        StartStopFinished(service=WEB, generation=0, start=True, ok=True),
        ServiceMissing(service=WEB, generation=0),
        ServiceMissing(service=ServiceName("ftp"), generation=0),
        ConfigWritten(version=1, ok=True),
        EpochPersisted(epoch=Epoch(number=1, view=1)),
        EpochPersisted(epoch=Epoch(number=1, view=2)),
        NodeVacated(),
    ],
    ids=lambda f: type(f).__name__,
)
def test_report_about_what_is_over_changes_nothing(fact: Fact) -> None:
    state = started()
    assert silent(observed(state, fact)) == silent(one_later(state))


@pytest.mark.parametrize("sender", [TWO, NodeId(9)])
def test_report_of_another_life_or_of_a_stranger_changes_nothing(sender: NodeId) -> None:
    state = started()
    seen = Observation(
        incarnation=Incarnation("life-2-0"), fact=ServiceMissing(service=WEB, generation=generation(state))
    )
    assert folding.apply_observation(state, seen, sender) == one_later(state)


def test_report_of_a_daemon_that_is_away_changes_nothing() -> None:
    state = state_after("ask -r web by=1 on=3", "daemon 3 dies")
    assert [m.status for m in state.members if m.nodeid == THREE] == [MemberStatus.AWAY]
    assert observed(state, ServiceMissing(service=WEB, generation=generation(state)), THREE) == one_later(
        state
    )


@pytest.mark.parametrize("life", ["life-2-0", "life-2-1"])
def test_second_inventory_or_that_of_another_life_changes_nothing(life: str) -> None:
    state = started()
    inventory = Inventory(incarnation=Incarnation(life), running=(WEB,))
    assert folding.apply_inventory(state, inventory, TWO) == one_later(state)


def test_request_that_is_known_or_answered_is_no_news() -> None:
    state = state_after("ask -Z web by=2")
    ask = ServiceRequest(id="r1", operation=Operation.FREEZE, service=WEB, asked_by=TWO)
    answered = folding.enqueue_operator_request(state, Request(view_id=state.begun_view, request=ask))
    assert answered == one_later(state)
    fresh = Request(view_id=state.begun_view, request=replace(ask, id="r2"))
    once = folding.enqueue_operator_request(state, fresh)
    assert [r.id for r in once.requests] == ["r2"]
    assert folding.enqueue_operator_request(once, fresh) == one_later(once)


def proposed(state: ClusterState, version: int) -> ClusterState:
    """The state with an update in it that nobody has decided yet."""
    cluster = replace(
        state.config, config_version=version, nodes=(*state.config.nodes, plain_node(NodeId(4)))
    )
    request = ConfigRequest(id=f"u{version}", asked_by=ONE, document="", cluster=cluster)
    return folding.enqueue_operator_request(state, Request(view_id=state.begun_view, request=request))


def staged(state: ClusterState, request: str) -> ClusterState:
    """The state when every member has the configuration of this request beside the active one."""
    state = decided(state, BeginStaging(request=request, because=NO_REASON))
    for nodeid in LIFE:
        state = observed(state, ConfigStaged(request=request, ok=True), nodeid)
    return state


def active(version: int) -> ClusterState:
    """The state when this version is the active one, and is not everywhere yet."""
    request = f"u{version}"
    return decided(
        staged(proposed(started(), version), request), ActivateConfig(request=request, because=NO_REASON)
    )


def test_update_that_is_not_newer_is_not_activated_even_if_it_was_decided() -> None:
    state = staged(proposed(started(), 1), "u1")
    assert decided(state, ActivateConfig(request="u1", because=NO_REASON)) == one_later(state)


def test_update_is_neither_begun_nor_activated_while_another_one_is_written() -> None:
    state = proposed(active(2), 3)
    assert state.config.config_version == 2
    assert decided(state, BeginStaging(request="u3", because=NO_REASON)) == one_later(state)
    assert decided(state, ActivateConfig(request="u3", because=NO_REASON)) == one_later(state)


def test_update_that_one_member_has_not_got_is_not_activated_even_if_it_was_decided() -> None:
    state = decided(proposed(started(), 2), BeginStaging(request="u2", because=NO_REASON))
    state = observed(state, ConfigStaged(request="u2", ok=True))
    state = observed(state, ConfigStaged(request="u2", ok=False, text="full"), TWO)
    assert state.staging is not None
    assert (state.staging.waiting, state.staging.failures) == ((TWO, THREE), ((TWO, "full"),))
    assert decided(state, ActivateConfig(request="u2", because=NO_REASON)) == one_later(state)
    assert observed(state, ConfigStaged(request="u2", ok=True)) == one_later(state)
    assert observed(state, ConfigStaged(request="u1", ok=True), TWO) == one_later(state)


def test_second_update_does_not_disturb_the_one_that_the_members_are_checking() -> None:
    state = decided(proposed(started(), 2), BeginStaging(request="u2", because=NO_REASON))
    state = proposed(state, 3)
    assert decided(state, BeginStaging(request="u3", because=NO_REASON)) == one_later(state)
    refused = decided(state, RejectConfig(request="u3", reason="lost-race", because=NO_REASON))
    assert refused.staging == state.staging


def test_update_does_not_end_before_everybody_has_answered() -> None:
    state = active(2)
    assert decided(state, FinishDistribution(version=2, because=NO_REASON)) == one_later(state)
    assert decided(state, FinishDistribution(version=3, because=NO_REASON)) == one_later(state)


def test_member_that_wrote_an_update_is_not_heard_again() -> None:
    state = active(2)
    state = observed(state, ConfigWritten(version=2, ok=True))
    assert observed(state, ConfigWritten(version=2, ok=False, text="full")) == one_later(state)


def test_fencing_took_as_long_as_its_node_says_although_nothing_was_decided_meanwhile() -> None:
    state = state_after("fencing by hand", "dies 3")
    victim = state.fence.victims[0]
    result = FenceResult(
        victim=THREE, generation=victim.generation, number=1, fenced=True, text="", took_ms=90_000
    )
    done = observed(state, result).fence.history[-1]
    assert (done.at_ms - done.since_ms, done.ended_s - done.since_s) == (90_000, 90)
