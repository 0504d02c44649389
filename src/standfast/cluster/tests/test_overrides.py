"""The status repeats an override for as long as it matters, on the complete state machine of each node."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.membership.quorum import build_votequorum_table
from standfast.messages.overrides import DEBUG_START_PREFIX
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.health import ProblemKind, Severity

THREE = ("nodes 1 2 3", "service web", "begin")
FIVE = ("nodes 1 2 3 4 5", "service web", "begin")


def tell(story, *commands):
    for command in commands:
        story.narrator(command)
    return story


def read_status(story, node=1):
    return build_cluster_status(story.world.machines[node].daemon, 0, addresses={}, clients=0)


def list_overrides(story, node=1):
    return [problem for problem in read_status(story, node).problems if problem.kind == ProblemKind.OVERRIDE]


@pytest.mark.parametrize(
    ("commands", "nodes"),
    [
        ((*THREE, "dies 2", "dies 3", "expected 1 by=1"), ("node2", "node3")),
        ((*THREE, "leave 3 how=remove", "leave 2 how=remove"), ("node2", "node3")),
        # The two cannot form a cluster alone, but can with a member that the others lose.
        ((*FIVE, "dies 4", "dies 5", "expected 3 by=1"), ("node4", "node5")),
        ((*THREE, "votes 1 3 by=1"), ()),
        ((*THREE, "votes 1 3 by=1", "dies 3"), ("node3",)),
        ((*FIVE, "votes 1 9 by=1", "dies 5"), ()),
    ],
)
def test_votes_that_allow_two_quorums_are_shown(commands, nodes):
    (problem,) = list_overrides(tell(ClusterStory(), *commands))
    assert (problem.key, problem.subjects, problem.severity) == (
        "override:lowered-votes",
        nodes,
        Severity.HINT,
    )


@pytest.mark.parametrize(
    "commands",
    [
        (*THREE, "dies 3"),
        (*THREE, "expected 1 by=1"),  # quorum remains a majority of the members
        (*THREE, "expected 5 by=1"),
        (*THREE, "leave 3 how=remove"),
        (*THREE, "votes 1 2 by=1"),
        (*FIVE, "dies 5", "expected 4 by=1"),
        ("nodes 1 2", "two_node", "begin", "leave 2 how=remove"),
    ],
)
def test_votes_that_allow_only_one_quorum_are_not_shown(commands):
    assert list_overrides(tell(ClusterStory(), *commands)) == []


@pytest.mark.parametrize(
    ("commands", "members", "quorum"),
    [
        ((*THREE, "dies 2", "dies 3", "expected 1 by=1"), (1,), 1),
        ((*THREE, "dies 2", "dies 3", "expected 1 by=1", "boots 2", "boots 3"), (1,), 2),
        ((*THREE, "leave 3 how=remove", "leave 2 how=remove", "boots 2", "boots 3"), (1,), 2),
        ((*THREE, "expected 1 by=1"), (1,), 2),
        ((*FIVE, "dies 4", "dies 5", "expected 3 by=1", "boots 4", "dies 4"), (1, 2), 3),
    ],
)
def test_partition_does_not_lower_the_quorum_that_corosync_is_given(commands, members, quorum):
    table = tell(ClusterStory(), *commands).world.machines[1].daemon.engine_votes
    assert build_votequorum_table(table, members).expected_votes // 2 + 1 == quorum


def test_lowered_votes_are_shown_until_a_node_has_rejoined():
    story = tell(ClusterStory(), *THREE, "dies 2", "dies 3", "expected 1 by=1")
    assert "unless you keep each absent node (node2, node3) off until" in list_overrides(story)[0].risk
    offline = [problem for problem in read_status(story).problems if problem.kind == ProblemKind.NODE_OFFLINE]
    assert [problem.advice.partition(",")[0] for problem in offline] == ["its votes are overridden"] * 2
    assert list_overrides(tell(story, "boots 2")) == []


def test_lowered_votes_are_not_shown_where_no_partition_can_start_alone():
    story = tell(ClusterStory(), "nodes 1 2 3")
    config = story.world.cluster
    story.world.cluster = replace(config, messaging=replace(config.messaging, wait_for_all=True))
    tell(story, "begin", "dies 2", "dies 3", "expected 1 by=1")
    assert (read_status(story).quorate, list_overrides(story)) == (True, [])


def test_setting_is_a_notice_that_the_piped_status_omits():
    story = tell(ClusterStory(), "nodes 1 2 3", "service web")
    config = story.world.cluster
    story.world.cluster = replace(config, fence_daemon=replace(config.fence_daemon, clean_start=True))
    (problem,) = list_overrides(tell(story, "begin"))
    assert (problem.key, problem.severity) == ("override:clean-start", Severity.HINT)
    assert read_status(story).worries == ()


def test_forced_start_is_shown_on_all_nodes_unless_the_cluster_runs_the_service_there():
    story = tell(ClusterStory(), *THREE, "ask -r web by=1 on=2")
    name = story.world.cluster.rm.services[0].name
    mark = NodeAttribute("node3", DEBUG_START_PREFIX + name, "1", AttributeKind.PRIVATE)
    story.world.feed(story.world.machines[3], AttributeSubmitted(mark))
    tell(story, "settle")
    assert [problem.subjects for problem in list_overrides(story, 2)] == [("node3",)]
    assert list_overrides(tell(story, "ask -r web by=1 on=3")) == []
