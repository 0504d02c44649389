"""What the console says of a cluster follows from what its nodes report, whatever that is."""

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.alerting.alerts import LASTING_MS, update_alerts
from standfast.alerting.tests.assessment import assess_status
from standfast.console.api.metrics import render_metrics
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.cluster_view import build_cluster_status_view
from standfast.console.status_source import NodeObservation
from standfast.ids import NodeId, ServiceName
from standfast.wire.control.protocol import Election, Membership, NodeState, NodeStatus, ServiceStatus, Status
from standfast.wire.health import Severity
from standfast.wire.management.ricci import Daemon, NodeReport

NOW_MS = 1_800_000_000_000


def node(name: str, nodeid: int, *, online: bool = True, **more: object) -> NodeStatus:
    found = NodeStatus(
        name=name,
        nodeid=NodeId(nodeid),
        online=online,
        local=False,
        estranged=False,
        manager=online,
        membership=Membership(state=NodeState.MEMBER if online else NodeState.DEAD, votes=1),
    )
    return replace(found, **more)


def service(name: str, state: str = "started", **more: object) -> ServiceStatus:
    found = ServiceStatus(
        name=ServiceName(name), state=state, owner="a", last_owner=None, restarts=0, transition_s=0
    )
    return replace(found, **more)


def status(**more: object) -> Status:
    election = Election(
        generation=1,
        joining=False,
        leaving=False,
        expected_votes=3,
        total_votes=3,
        quorum=2,
        two_node=False,
        dirty=False,
        managing=True,
    )
    found = Status(
        cluster="votus",
        cluster_id=1,
        config_version=4,
        view_id=7,
        quorate=True,
        synced=True,
        local=NodeId(1),
        nodes=(node("a", 1), node("b", 2), node("c", 3)),
        services=(service("service:web"),),
        election=election,
    )
    return replace(found, **more)


def heard(name: str, said: Status | None, **more: object) -> NodeObservation:
    report = NodeReport(
        nodename=name,
        cluster="votus",
        config_version=4,
        daemon=Daemon.RUNNING if said else Daemon.DOWN,
        status=said and assess_status(said),
        because="" if said else "no daemon runs",
        time_ms=NOW_MS,
    )
    return replace(NodeObservation(name=name, report=report, heard_ms=NOW_MS), **more)


def shown(*nodes: NodeObservation) -> ClusterPicture:
    return build_cluster_status_view("votus", "votus", nodes, None, NOW_MS)


def problems(*nodes: NodeObservation) -> list[tuple[Severity, str]]:
    return [(problem.severity, problem.text) for problem in shown(*nodes).problems]


def test_well_cluster_has_no_problems() -> None:
    assert problems(heard("a", status()), heard("b", status())) == []


def test_status_of_a_quorate_node_is_preferred_to_a_newer_view() -> None:
    picture = shown(heard("a", status(quorate=False, view_id=9)), heard("b", status()))
    assert (picture.spokesman, picture.quorate) == ("b", True)


def test_stale_status_is_used_only_without_a_current_one() -> None:
    old = heard("a", status(view_id=9), heard_ms=NOW_MS - 60_000, fault="nothing answers")
    assert shown(old, heard("b", status())).spokesman == "b"
    assert shown(old).spokesman == "a"
    assert problems(old)[0] == (
        Severity.DOWN,
        "no node is responding (showing the last known state): nothing answers",
    )


def test_status_of_a_disconnected_node_is_not_used() -> None:
    lost = heard("a", status(view_id=9), fault="it has hung up")
    assert shown(lost, heard("b", status())).spokesman == "b"


def test_worst_comes_first() -> None:
    said = status(
        services=(
            service("service:a", "disabled"),
            service("service:b", frozen=True),
            service("service:c", "failed", because="its stop failed"),
        )
    )
    assert problems(heard("a", said), heard("b", said)) == [
        (Severity.DOWN, "service:c could not be stopped and cannot start on any node: its stop failed"),
        (Severity.HINT, "service:a is disabled"),
        (Severity.HINT, "service:b is frozen and will not be recovered if it fails"),
    ]


def test_last_vote_before_the_loss_of_quorum_is_reported() -> None:
    said = status(nodes=(node("a", 1), node("b", 2), node("c", 3, online=False)))
    assert said.election is not None
    said = replace(said, election=replace(said.election, total_votes=2))
    found = shown(heard("a", said), heard("b", said)).problems
    assert [problem.text for problem in found] == [
        "c is down: it was stopped, or is rebooting; one more node failure would lose quorum and stop all services"
    ]
    assert (found[0].cure, found[0].cure_node) == (("standfast", "node", "start"), "c")


def test_cluster_without_daemons_says_how_to_start_them() -> None:
    picture = shown(heard("a", None), heard("b", None))
    assert [problem.cure_node for problem in picture.problems] == ["a", "b"]
    assert [(one.name, one.state) for one in picture.nodes] == [("a", "down"), ("b", "down")]


def test_metrics_have_names_of_any_kind() -> None:
    said = status(services=(service('service:a"b\\', "failed"),))
    text = render_metrics([shown(heard("a", said), heard("b", said))])
    assert 'standfast_service_started{cluster="votus",service="service:a\\"b\\\\"} 0\n' in text
    assert 'standfast_cluster_problems{cluster="votus",severity="down"} 1\n' in text


@pytest.mark.computing
@settings(max_examples=60, suppress_health_check=list(HealthCheck))
@given(st.lists(st.tuples(st.from_type(Status) | st.none(), st.integers(), st.text()), max_size=4))
def test_any_report_is_shown(said: list[tuple[Status | None, int, str]]) -> None:
    nodes = [
        heard(str(number), one, heard_ms=at, fault=fault) for number, (one, at, fault) in enumerate(said)
    ]
    picture = shown(*nodes)
    assert len(picture.nodes) >= len({one.name for one in picture.nodes})
    assert list(picture.problems) == sorted(picture.problems, key=lambda problem: problem.severity)


def stopped(name: str, **more: object) -> NodeObservation:
    down = heard(name, None, **more)
    assert down.report is not None
    return replace(down, report=replace(down.report, is_planned_stop=True))


@pytest.mark.parametrize(
    ("nodes", "is_sent"),
    [
        pytest.param((stopped("a"), stopped("b")), False, id="stopped"),
        pytest.param((stopped("a"), stopped("b", fault="timed out")), False, id="one is then powered off"),
        pytest.param((heard("a", None), heard("b", None)), True, id="crashed"),
        pytest.param((stopped("a"), heard("b", None)), True, id="the last one crashed"),
        pytest.param((stopped("a"), NodeObservation(name="b", fault="timed out")), True, id="one is lost"),
        pytest.param((stopped("b"),), True, id="an unpaired node had a service"),
    ],
)
def test_only_a_requested_stop_of_all_nodes_raises_no_alert(
    nodes: tuple[NodeObservation, ...], is_sent: bool
) -> None:
    picture = build_cluster_status_view("votus", "votus", nodes, None, NOW_MS, last=status())
    known, _ = update_alerts({}, [picture], NOW_MS)
    assert bool(update_alerts(known, [picture], NOW_MS + LASTING_MS)[1]) == is_sent
