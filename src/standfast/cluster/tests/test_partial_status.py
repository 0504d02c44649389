"""What the status says of a service of which a part is stopped, or was."""

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.wire.control.protocol import ServiceStatus

PARTIAL = ("nodes 1 2 3", "service web", "begin", "check web partial")


def shown_after(*commands: str) -> ServiceStatus:
    """The service, as node 2 shows it."""
    story = ClusterStory()
    for command in commands:
        story.narrator(command)
    daemon = story.world.machines[NodeId(2)].daemon
    assert daemon is not None
    (service,) = build_cluster_status(daemon, 0, addresses={}, clients=0).services or ()
    return service


def test_frozen_service_still_says_why_its_part_is_stopped() -> None:
    service = shown_after(*PARTIAL, "ask -Z web by=1")
    assert (service.frozen, service.partial) == (True, True)
    assert service.because.startswith("a resource is stopped (it does not answer)")


def test_service_that_runs_nowhere_is_not_partial() -> None:
    service = shown_after(*PARTIAL, "lock by=2", "dies 1")
    assert (service.state, service.partial) == ("stopped", False)
    assert "a resource is stopped" not in service.because


def test_partial_service_that_is_being_stopped_says_why_it_is() -> None:
    service = shown_after(*PARTIAL, "agents by hand", "ask -d web by=1")
    assert (service.state, service.partial) == ("stopping", True)
    assert service.because == "an operator asked to disable it"
