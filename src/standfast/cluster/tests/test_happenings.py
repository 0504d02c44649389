"""What event scripts hear, and which of them."""

import pytest

from standfast.cluster.explanation.script_events import (
    NodeScriptEvent,
    ScriptEvent,
    ServiceScriptEvent,
    list_script_events,
    matches_script_filter,
)
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_machine import Machine
from standfast.cluster.tests.story_world import state_of
from standfast.conf.model import Arguments, EventScript
from standfast.ids import NodeId

LOST = NodeScriptEvent(node_name="vapp2", node_id=NodeId(2), node_state="down", node_clean=False)
STARTED = ServiceScriptEvent(
    service_name="service:web",
    service_state="started",
    service_state_before="starting",
    service_owner="vapp1",
    service_last_owner="",
    service_restarts=0,
)


@pytest.mark.parametrize(
    ("happening", "kind", "conditions", "heard"),
    [
        (LOST, "", (), True),
        (LOST, "node", (("node", "VAPP2"), ("node_state", "down")), True),
        (LOST, "node", (("node_id", "1"),), False),
        (LOST, "", (("node_clean", "1"),), False),
        (LOST, "", (("node_clean", "0"), ("node_local", "0")), True),
        (LOST, "", (("node_clean", "no"), ("node_local", "off")), True),
        (LOST, "", (("node_local", "yes"),), False),
        (LOST, "service", (), False),
        (LOST, "", (("service", "web"),), False),
        (STARTED, "", (("service", "web"), ("service_owner", "vapp1")), True),
        (STARTED, "service", (("service", "service:web"), ("service_state", "failed")), False),
        (STARTED, "node", (), False),
        (STARTED, "", (("node_state", "up"),), False),
    ],
)
def test_script_receives_only_events_that_match_its_filters(
    happening: ScriptEvent, kind: str, conditions: Arguments, heard: bool
) -> None:
    script = EventScript(name="x", kind=kind, conditions=conditions, file="/x")
    assert matches_script_filter(script, happening, "vapp1") is heard


def nodes_heard_of(*commands: str) -> list[str]:
    """Return what scripts on node 1 hear of nodes, of three that take part."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    first = story.world.machines[NodeId(1)]
    seen = state_of(first)
    heard: list[NodeScriptEvent] = []

    def look(machine: Machine) -> None:
        nonlocal seen
        before, seen = seen, state_of(first)
        if machine is first and before is not None and seen is not None:
            heard.extend(
                event for event in list_script_events(before, seen) if isinstance(event, NodeScriptEvent)
            )

    story.world.watch = look
    for command in commands:
        story.narrator(command)
    return [f"{event.node_name} {event.node_state}{'' if event.node_clean else ', lost'}" for event in heard]


@pytest.mark.parametrize(
    ("commands", "heard"),
    [
        (("dies 2", "boots 2"), ["node2 down, lost", "node2 up"]),
        (("leave 2", "daemon 2 starts"), ["node2 down", "node2 up"]),
        (("daemon 2 dies", "time 5000", "daemon 2 starts", "time 1000"), []),
        (("daemon 2 dies", "time 5000", "time 5000", "boots 2"), ["node2 down, lost", "node2 up"]),
        (("daemon 2 dies", "daemon 2 starts", "dies 2"), ["node2 down, lost"]),
        (("fencing by hand", "dies 2", "fenced 2 by=1 ok"), ["node2 down, lost"]),
        (
            ("slowly", "daemon 2 dies", "settle", "dies 2", "boots 2", "settle"),
            ["node2 down, lost", "node2 up"],
        ),
    ],
)
def test_scripts_receive_node_events_but_not_daemon_restarts(
    commands: tuple[str, ...], heard: list[str]
) -> None:
    assert nodes_heard_of(*commands) == heard
