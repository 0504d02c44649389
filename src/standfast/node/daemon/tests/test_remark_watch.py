"""The other nodes hear at once when what an agent warns of has changed, unless only its numbers have."""

from standfast.cluster.participant_events import Event, HealthChecked
from standfast.ids import ServiceName
from standfast.node.daemon.health.health_subsystem import WarningReporter
from standfast.node.services.resource_warnings import ResourceWarnings
from standfast.resources.agent_call import AgentOperation
from standfast.resources.resource import ResourceKey
from standfast.resources.walk import RunAgent

CHECK = RunAgent(
    key=ResourceKey("fs:data"), agent="fs", name="data", operation=AgentOperation.STATUS, timeout_s=60
)


def told(*texts: str) -> list[str]:
    """What the others hear, when one check after the other warns in these words."""
    events: list[Event] = []
    warnings = ResourceWarnings()
    watch = WarningReporter(warnings, events.append)
    for text in texts:
        warnings.record_outcome(ServiceName("web"), CHECK, 0, None, (text,))
        watch.report_changes()
    return [remark.text for event in events if isinstance(event, HealthChecked) for remark in event.remarks]


def test_disk_that_was_nearly_full_is_told_again_when_it_is_full() -> None:
    assert told("/srv is 97 % full", "/srv is full") == ["/srv is 97 % full", "/srv is full"]


def test_other_numbers_are_no_news() -> None:
    first = "/srv is 96 % full (9 % 5 min ago)"
    assert told(first, "/srv is 97 % full (10 % 15 min ago)") == [first]
