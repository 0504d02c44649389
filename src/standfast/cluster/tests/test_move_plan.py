"""What is said of services before an operator's request is carried out, against what then becomes of them."""

import pytest
from msgspec.structs import replace

from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.state import DrainRequest
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_request_forecast import ONE, known_after
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.protocol import Move, Moves
from standfast.wire.operations import Operation


def drained(nodeid: int, *, drained: bool = True) -> DrainRequest:
    return DrainRequest(id=f"plan {nodeid}", asked_by=ONE, nodeid=NodeId(nodeid), drained=drained)


def relocated(service: str, target: int | None = None) -> ServiceRequest:
    return ServiceRequest(
        id="plan",
        operation=Operation.RELOCATE,
        service=ServiceName(service),
        asked_by=ONE,
        target=None if target is None else NodeId(target),
    )


SOFT = ("service db", "service web depend=db depend_mode=soft", "begin")
HARD = ("domain two 2:1 1:2", "service db domain=two", "service web depend=db", "service mail", "begin")
CHAIN = (
    "service db",
    "service web depend=db",
    "service mail depend=web",
    "service soft depend=db depend_mode=soft",
    "begin",
    *(
        f"ask -r {name} by=1 on={nodeid}"
        for name, nodeid in (("db", 1), ("web", 2), ("mail", 2), ("soft", 2))
    ),
)
BOUND = ("domain only 1:1", "service db domain=only", "service web depend=db", "service vm:guest1", "begin")


@pytest.mark.parametrize(
    "story", [SOFT, (*SOFT, "ask -d db by=1"), HARD, CHAIN, BOUND, (*BOUND, "drain 1 by=1")]
)
@pytest.mark.parametrize(
    ("command", "request_"),
    [
        ("drain 1 by=1", drained(1)),
        ("drain 2 by=1", drained(2)),
        ("undrain 1 by=1", drained(1, drained=False)),
        ("ask -r db by=1", relocated("db")),
        ("ask -r web by=1 on=3", relocated("web", 3)),
    ],
)
def test_plan_matches_what_is_done(
    story: tuple[str, ...], command: str, request_: DrainRequest | ServiceRequest
) -> None:
    state, after = known_after(*story), known_after(*story, command)
    said = {move.service: (move.source, move.target) for move in forecast_moves(state, request_).moves}
    owners = {
        old.name: tuple(None if r.owner is None else state.name_of(r.owner) for r in (old, new))
        for old, new in zip(state.services, after.services, strict=True)
        if old.generation != new.generation
    }
    assert said == owners


def test_joint_drain_moves_every_service_to_the_remaining_node() -> None:
    state = known_after("service a", "service b", "service c", "begin")
    moves = forecast_moves(state, (drained(1), drained(2))).moves
    assert sorted((move.source, move.target) for move in moves) == [("node1", "node3"), ("node2", "node3")]


def test_reasons_are_given_for_what_does_not_simply_move() -> None:
    soft = known_after(*SOFT, "ask -d db by=1")
    (stopped,) = (m for m in forecast_moves(soft, drained(2)).moves if m.service == "web")
    assert stopped.because == "it will remain stopped: db is not started"
    hard = forecast_moves(known_after(*HARD), relocated("db", 3)).moves
    assert [(m.service, m.because) for m in hard] == [("web", "since it depends on db"), ("db", "")]
    assert forecast_moves(soft, relocated("web")) == Moves((), "db is not started")
    (guest,) = (m for m in forecast_moves(known_after("service vm:guest1", "begin"), drained(1)).moves)
    assert (guest.target, guest.because) == ("node2", "while it runs")


def test_frozen_or_locked_service_is_predicted_to_stay() -> None:
    story = ("service web", "service mail", "begin")
    (frozen,) = forecast_moves(known_after(*story, "ask -Z mail by=1"), drained(1)).moves
    assert (frozen.service, frozen.target, "standfast service unfreeze" in frozen.because) == (
        "mail",
        "node1",
        True,
    )
    (locked,) = forecast_moves(known_after(*story, "lock by=1"), drained(1)).moves
    assert locked == Move(
        service=ServiceName("mail"),
        source="node1",
        target="node1",
        because=locked.because,
        keeps_running=True,
    )
    assert "standfast service unlock" in locked.because


def test_lock_is_not_reported_to_prevent_a_stop() -> None:
    story = ("service web", "begin", "lock by=1")
    request = replace(relocated("web"), operation=Operation.DISABLE)
    (move,) = forecast_moves(known_after(*story), request).moves
    assert (move.target, move.keeps_running) == (None, False)
    assert [record.state for record in known_after(*story, "ask -d web by=1").services] == ["disabled"]


def test_service_stays_on_a_drained_node_whose_daemon_is_down():
    state = known_after("service db", "service web", "begin", "daemon 2 dies")
    (move,) = forecast_moves(state, drained(2)).moves
    assert (move.target, move.because) == ("node2", "it stays until the daemon of node2 is running again")


@pytest.mark.parametrize(
    ("story", "operation"),
    [((), Operation.RESTART), ((), Operation.RELOCATE), (("ask -d web by=1",), Operation.ENABLE)],
)
def test_plan_of_a_request_that_the_lock_refuses_is_the_refusal(story, operation):
    state = known_after("service web", "begin", *story, "lock by=1")
    plan = forecast_moves(state, replace(relocated("web"), operation=operation))
    assert plan.moves == ()
    assert "the services are locked" in plan.refusal


def test_end_of_a_standby_under_the_lock_affects_no_service_that_has_stayed():
    state = known_after("service web", "begin", "lock by=1", "drain 1 by=1")
    assert state.service("web").owner == 1
    assert forecast_moves(state, drained(1, drained=False)) == Moves(())


@pytest.mark.parametrize(
    ("story", "requests"),
    [
        ([f"drain {n} by=1" for n in (1, 2, 3)], [drained(n, drained=False) for n in (1, 2, 3)]),
        ([], [drained(1), drained(2)]),
    ],
)
def test_plan_for_several_nodes_comes_true(story, requests):
    cluster = ConstrainedCluster(
        '<service name="db"/><service name="web"/><service name="app" depend="service:db"/>'
    )
    cluster.tell(*story)
    planned = {move.service: move.target for move in forecast_moves(cluster.state, tuple(requests)).moves}
    before = cluster.placed
    for request in requests:
        cluster.world.open_requests[request.id] = 1
        cluster.world.feed(cluster.world.machines[1], RequestSubmitted(request))
    cluster.tell("settle")
    placed = {f"service:{name}": f"node{nodeid}" for name, nodeid in cluster.placed.items()}
    assert placed == {f"service:{name}": f"node{nodeid}" for name, nodeid in before.items()} | planned
