"""What `standfast status` names although clustat shows nothing."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.status_warnings import (
    format_rough_duration,
    list_device_problems,
    list_status_warnings,
)
from standfast.cluster.health_entries import Remark
from standfast.cluster.replication.replica import Session
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.test_failure_forecast import with_device
from standfast.cluster.tests.test_request_forecast import ONE
from standfast.fencing.device_failures import DeviceFailure
from standfast.ids import NodeId, ServiceName

TWO = NodeId(2)


def session_after(*commands: str) -> Session:
    """What node 1 knows after a story of three nodes."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin", *commands):
        story.narrator(command)
    daemon = story.world.machines[ONE].daemon
    assert daemon is not None
    return daemon.session


def told(session: Session, later_s: int = 0) -> tuple[str, ...]:
    assert session.state is not None
    return tuple(one.problem.text for one in list_status_warnings(session, session.state.wall_s + later_s))


def test_service_that_fails_again_and_again_is_named_for_an_hour() -> None:
    assert told(session_after("check web failed")) == ()
    session = session_after("check web failed", "check web failed")
    (text,) = told(session, 70)
    assert text.startswith(
        "web: it has failed 2 times in 70 s, most recently 70 s ago on node1: status check failed"
    )
    assert told(session, 3700) == ()


def test_operator_who_stops_it_has_taken_notice() -> None:
    failures = ("check web failed", "check web failed")
    assert told(session_after(*failures, "ask -d web by=1", "ask -e web by=1")) == ()


def test_service_warnings_of_other_nodes_are_listed() -> None:
    session = session_after()
    assert session.state is not None
    remarks = (Remark(ServiceName(""), "/ is full"), Remark(ServiceName("web"), "its disk is 97 % full"))
    members = tuple(
        replace(m, remarks=remarks if m.nodeid in (ONE, TWO) else ()) for m in session.state.members
    )
    session = replace(session, state=replace(session.state, members=members))
    assert told(session) == ("web: its disk is 97 % full",)


def test_nodes_of_two_releases_are_named() -> None:
    session = session_after()
    hellos = tuple(replace(h, release="" if h.nodeid == TWO else "0.2") for h in session.hellos)
    assert told(replace(session, hellos=hellos)) == (
        "the nodes run different releases: an earlier one on node2; 0.2 on node1, node3",
    )


def test_device_that_failed_when_it_was_needed_is_named_though_it_answers() -> None:
    state = session_after().state
    assert state is not None
    state = with_device(state, "fence_apc")
    failure = DeviceFailure(nodeid=TWO, device="pdu2", times=3, by=ONE, at_s=0, round=0, said="timed out")
    state = replace(state, fence=replace(state.fence, device_failures=(failure,)))
    (problem,) = list_device_problems(state, (), 7300)
    assert problem.text == (
        'device "pdu2" failed to fence node2 3 times in a row, most recently 2 h ago, from node1: timed out; '
        "fix it, then run: "
        "standfast fence check"
    )
    assert list(list_device_problems(with_device(state, "fence_manual"), (), 7300)) == []


@pytest.mark.parametrize(
    ("seconds", "text"), [(0, "1 s"), (119, "119 s"), (120, "2 min"), (7200, "2 h"), (172_800, "2 days")]
)
def test_length_of_time_is_reported_in_two_units_at_least(seconds: int, text: str) -> None:
    assert format_rough_duration(seconds) == text
