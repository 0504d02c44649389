"""What is foretold of a failure: who goes where, what stays down and why, and what must not fail next."""

import pytest
from msgspec.structs import replace

from standfast.cluster.forecast.failure_forecast import forecast_failures, forecast_node_failure
from standfast.cluster.state import ClusterState
from standfast.cluster.tests.test_request_forecast import ONE, known_after
from standfast.conf.corosync.timers import compute_detection_delay
from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.messaging import Messaging, QuorumDevice
from standfast.conf.model import Altname, FenceMethod, FenceStep
from standfast.fencing.device_checks import CheckReport
from standfast.ids import NodeId
from standfast.membership.quorum import Ballot, MembersChanged, apply_quorum_event
from standfast.membership.votes import build_vote_table
from standfast.wire.control.fencing import FencePath, Proof
from standfast.wire.control.forecast import FailureForecast, FailureKind

TWO = NodeId(2)


def told(state: ClusterState, nodeid: int) -> list[tuple[str, str | None, str]]:
    """What becomes of each service when a node dies."""
    (failure,) = forecast_node_failure(state, NodeId(nodeid), missed_ms=0).failures
    return [(fate.service, fate.target, fate.because) for fate in failure.fates]


def with_device(state: ClusterState, agent: str, *arguments: tuple[str, str]) -> ClusterState:
    """The state, with a device of its own for each node; `arguments` are those of the first one."""
    nodes = tuple(
        replace(
            node,
            methods=(
                FenceMethod(
                    name="power",
                    steps=(
                        FenceStep(
                            device=f"pdu{node.nodeid}",
                            agent=agent,
                            arguments=arguments if node.nodeid == ONE else (),
                        ),
                    ),
                ),
            ),
        )
        for node in state.config.nodes
    )
    return replace(state, config=replace(state.config, nodes=nodes))


def with_messaging(state: ClusterState, messaging: Messaging) -> ClusterState:
    config = replace(state.config, messaging=messaging)
    present = tuple(node.nodeid for node in config.nodes)
    return replace(
        state,
        config=config,
        ballot=apply_quorum_event(Ballot(table=build_vote_table(config)), MembersChanged(present)),
    )


def of_kind(state: ClusterState, kind: FailureKind) -> list[FailureForecast]:
    return [f for f in forecast_failures(state, missed_ms=0).failures if f.kind is kind]


def test_services_of_a_dead_node_go_elsewhere_and_those_that_cannot_say_why() -> None:
    state = known_after("domain one 1:1", "service db domain=one", "service mail", "service web", "begin")
    domain = replace(state.config.rm.domains[0], restricted=True)
    rm = replace(state.config.rm, domains=(domain,))
    state = with_device(replace(state, config=replace(state.config, rm=rm)), "fence_apc")
    assert told(state, 1) == [
        ("db", None, 'its node was fenced; no member of failover domain "one" is online; start node1')
    ]
    assert told(state, 2) == [("mail", "node1", "")]
    first = forecast_failures(state, missed_ms=0).failures[0]
    assert (first.kind, first.subject) == (FailureKind.NODE, "node1")


def test_time_until_a_service_is_back_counts_from_the_silence() -> None:
    state = with_device(known_after("service web", "begin"), "fence_apc")
    measured = tuple(replace(record, start_ms=4000) for record in state.services)
    fence_daemon = replace(state.config.fence_daemon, post_fail_delay_s=2)
    state = replace(state, services=measured, config=replace(state.config, fence_daemon=fence_daemon))
    (failure,) = forecast_node_failure(state, ONE, missed_ms=6600).failures
    (fate,) = failure.fates
    assert (fate.after_ms, fate.is_bound) == (12_600, True)  # no fencing was ever measured


def test_without_quorum_all_services_stop() -> None:
    state = known_after("service db", "service web", "begin", "dies 3")
    assert [(name, target) for name, target, _ in told(state, 2)] == [("db", None), ("web", None)]


def test_node_whose_device_fails_keeps_its_services_down() -> None:
    state = with_device(known_after("service web", "begin"), "fence_apc")
    path = FencePath(
        victim=ONE, method="power", device="pdu1", agent="fence_apc", proof=Proof.FAILED, text="no answer"
    )
    reports = tuple(CheckReport(by=NodeId(n), round=0, version=1, at_s=1, paths=(path,)) for n in (2, 3))
    fence = replace(state.fence, reports=reports)
    assert told(replace(state, fence=fence), 1) == [
        ("web", None, 'its node could not be fenced: device "pdu1" fails: no answer')
    ]
    seen_by_one = replace(state.fence, reports=reports[:1])  # then the other node fences
    assert told(replace(state, fence=seen_by_one), 1) == [("web", "node2", "")]


def test_node_that_a_person_has_to_switch_off_is_reported_to_wait_for_him() -> None:
    state = with_device(known_after("service web", "begin"), "fence_manual")
    ((_, target, because),) = told(state, 1)
    assert (target, because.endswith("standfast fence confirm node1")) == (None, True)


def test_broken_fence_device_names_the_node_that_must_not_fail_then() -> None:
    state = with_device(known_after("service web", "begin"), "fence_apc")
    devices = {failure.subject: failure for failure in of_kind(state, FailureKind.FENCE_DEVICE)}
    assert devices["pdu1"].exposed == ("web",)
    assert "node1 then fails" in devices["pdu1"].text
    assert devices["pdu3"].exposed == ()


def test_board_without_power_is_named_beside_the_fates() -> None:
    state = with_device(known_after("service web", "begin"), "fence_ipmilan")
    (failure,) = forecast_node_failure(state, ONE, missed_ms=0).failures
    assert "node1 loses all power" in failure.text
    assert failure.text.endswith("may not stop node1; prove it with: standfast fence drill node1")


@pytest.mark.parametrize(
    ("agent", "when"),
    [
        ("fence_watchdog", "after about {reset_s} s"),
        ("fence_apc", "after 6 s plus the first method's timeout"),
    ],
)
def test_fallback_of_a_board_has_its_own_time(agent: str, when: str) -> None:
    state = with_device(known_after("service web", "begin"), "fence_ipmilan")
    step = FenceStep(device="other", agent=agent, arguments=(("lease", "1"), ("lease_margin", "auto")))
    fallback = FenceMethod(name="second", steps=(step,))
    nodes = tuple(replace(node, methods=(*node.methods, fallback)) for node in state.config.nodes)
    state = replace(state, config=replace(state.config, nodes=nodes))
    missed_ms = compute_detection_delay(state.config).ms if agent == "fence_watchdog" else 6000
    (failure,) = forecast_node_failure(state, ONE, missed_ms=missed_ms).failures
    if plan := find_plan(state.config, ONE):  # as long as with the watchdog alone
        when = when.format(reset_s=round(plan.reset_ms / 1000))
    assert f'if node1 loses all power, method "second" fences it {when}' in failure.text
    pair = replace(state, config=replace(state.config, two_node=True))
    (in_pair,) = forecast_node_failure(pair, ONE, missed_ms=missed_ms).failures
    assert ["its turn" in found.text for found in (failure, in_pair)] == [False, agent == "fence_apc"]


def test_of_two_nodes_that_lose_each_other_the_one_with_services_continues() -> None:
    commands = ("two_node", "service web", "begin 1 2")
    state = known_after(*commands)
    pair = tuple(node for node in state.config.nodes if node.nodeid != NodeId(3))
    state = with_device(replace(state, config=replace(state.config, nodes=pair)), "fence_apc")
    (link,) = of_kind(state, FailureKind.LINK)
    assert (link.subject, link.fates) == ("node1,node2", ())
    assert "node2 loses" in link.text
    (raced,) = of_kind(with_device(state, "fence_apc", ("delay", "0")), FailureKind.LINK)
    assert "fence race is unpredictable" in raced.text
    (decided,) = of_kind(with_device(state, "fence_apc", ("delay", "5")), FailureKind.LINK)
    assert "node2 loses" in decided.text
    spare = tuple(replace(node, altnames=(Altname(name="other"),)) for node in state.config.nodes)
    assert of_kind(replace(state, config=replace(state.config, nodes=spare)), FailureKind.LINK) == []


def test_quorum_device_that_fails_stops_nothing_while_all_nodes_are_there() -> None:
    state = known_after("service web", "begin")
    state = with_messaging(state, Messaging(device=QuorumDevice(host="arbiter")))
    (device,) = of_kind(state, FailureKind.QUORUM_DEVICE)
    assert (device.subject, device.fates, device.exposed) == ("arbiter", (), ("web",))
    assert "if node1 or node2 or node3 then fails, all services stop" in device.text


def test_frozen_service_stays_down_because_it_is_frozen():
    state = with_device(known_after("service db", "begin", "ask -Z db by=1"), "fence_apc")
    assert told(state, 1) == [("db", None, "it is frozen, so it does not fail over")]


def test_failover_of_two_nodes_names_the_head_start() -> None:
    state = with_device(known_after("nodes 1 2", "two_node", "service web", "begin"), "fence_apc")
    (failure,) = forecast_node_failure(state, ONE, missed_ms=0).failures
    assert state.config.token_ms == 10_000  # which the head start must exceed
    assert "its fencing takes 12 s longer unless a device reports it as off" in failure.text
