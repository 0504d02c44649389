"""The other nodes hear at once when what an agent warns of has changed, unless only its numbers have."""

from msgspec.structs import replace

from standfast.cluster.participant_events import Event, HealthChecked
from standfast.ids import ServiceName
from standfast.node.daemon.health.health_subsystem import WarningReporter
from standfast.node.services.resource_warnings import ResourceWarnings
from standfast.resources.agent_call import AgentOperation
from standfast.resources.resource import ResourceKey
from standfast.resources.walk import RunAgent
from standfast.wire.resource_state import ResourceState, format_resource_state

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


def test_disk_that_was_nearly_full_is_reported_again_when_it_is_full() -> None:
    assert told("/srv is 97 % full", "/srv is full") == ["/srv is 97 % full", "/srv is full"]


def test_other_numbers_are_no_news() -> None:
    first = "/srv is 96 % full (9 % 5 min ago)"
    assert told(first, "/srv is 97 % full (10 % 15 min ago)") == [first]


def test_own_state_is_reported_when_it_changes_and_ends_with_the_stop() -> None:
    events: list[Event] = []
    history: list[str] = []
    warnings = ResourceWarnings()
    reporter = WarningReporter(warnings, events.append)
    first, second = (format_resource_state(ResourceState(problem=f"path {n} is down")) for n in (1, 2))
    stop = replace(CHECK, operation=AgentOperation.STOP)
    for call, output in ((CHECK, first), (CHECK, first), (CHECK, "state: ?"), (CHECK, second), (stop, "")):
        warnings.record_state(ServiceName("web"), call, 0, lambda *note: history.append(note[2]), output)
        reporter.report_changes()
    reports = [[one.problem for one in e.resources] for e in events if isinstance(e, HealthChecked)]
    assert reports == [["path 1 is down"], ["path 2 is down"], []]
    assert history == ["path 1 is down", "path 2 is down"]
