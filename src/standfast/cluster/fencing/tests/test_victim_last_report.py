"""What people are told of a lost node: until when it was heard, and what it told last."""

import pytest

from standfast.cluster.entry import (
    ConfigWritten,
    EpochPersisted,
    Fact,
    FenceChecked,
    FenceResult,
    NodeVacated,
)
from standfast.cluster.fencing.victim_last_report import describe_last_report
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.record import Fencing
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import (
    CleanupFailed,
    ConfirmedStopped,
    DefinitionApplied,
    FoundRunning,
    PartiallyStopped,
    RepairFinished,
    ServiceMissing,
    StartStopFinished,
    StatusCheckFailed,
)

WEB = ServiceName("web")
TWO = NodeId(2)


def last_fencing(*commands: str) -> Fencing:
    """What node 1 remembers of the last fencing of a story."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin", *commands):
        story.narrator(command)
    daemon = story.world.machines[NodeId(1)].daemon
    assert daemon is not None
    assert daemon.session.state is not None
    return daemon.session.state.fence.history[-1]


def test_member_that_was_quiet_for_minutes_was_heard_until_its_loss() -> None:
    done = last_fencing("ask -r web by=1 on=3", "time 600000", "dies 3")
    assert (done.heard_s, str(done.told)) == (done.since_s, "web had started there")


def test_node_whose_daemon_stayed_away_was_heard_until_it_went() -> None:
    done = last_fencing("time 600000", "daemon 3 dies", "time 12000")
    assert (str(done.reason), done.since_s - done.heard_s) == ("its daemon did not restart in time", 10)


@pytest.mark.parametrize(
    ("fact", "words"),
    [
        (
            StartStopFinished(service=WEB, generation=1, start=True, ok=False),
            "web could not be started there",
        ),
        (StartStopFinished(service=WEB, generation=1, start=False, ok=True), "web had stopped there"),
        (
            StartStopFinished(service=WEB, generation=1, start=False, ok=False),
            "web could not be stopped there",
        ),
        (DefinitionApplied(service=WEB, generation=1, definition=2), "web had been reconfigured there"),
        (StatusCheckFailed(service=WEB, generation=1), "web had failed its check there"),
        (FoundRunning(service=WEB, generation=1), "web had been found running there"),
        (ServiceMissing(service=WEB, generation=1), "web was not running there"),
        (ConfirmedStopped(service=WEB, generation=1), "web was not running there"),
        (CleanupFailed(service=WEB, generation=1), "web could not be stopped there"),
        (
            PartiallyStopped(service=WEB, generation=1, text="a"),
            "web was running there without a failed resource",
        ),
        (PartiallyStopped(service=WEB, generation=1), "web was fully running there again"),
        (RepairFinished(service=WEB, generation=1, ok=True), "web had been repaired there"),
        (RepairFinished(service=WEB, generation=1, ok=False), "web could not be repaired there"),
        (FenceResult(victim=TWO, generation=1, number=1, fenced=True, text=""), "it had fenced node 2"),
        (
            FenceChecked(report=CheckReport(by=TWO, round=0, version=1, at_s=0)),
            "it had checked its fence devices",
        ),
        (ConfigWritten(version=2, ok=True), "it had received a new cluster.conf"),
        (EpochPersisted(epoch=Epoch(number=1, view=1)), "it had stored the membership"),
        (NodeVacated(), "it was no longer running any service"),
    ],
)
def test_last_report_has_a_description(fact: Fact, words: str) -> None:
    assert str(describe_last_report(fact)) == words
