"""<events>: which scripts are run, in which order, and why others are not."""

import pytest

from standfast.conf.events import explain_ignored_event, read_event_scripts
from standfast.conf.model import EventScript
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report


def events(*elements: str) -> tuple[tuple[EventScript, ...], list[str | None]]:
    """Return the scripts, and of each element why it is not run."""
    document = parse_or_report(f"<cluster><rm><events>{''.join(elements)}</events></rm></cluster>".encode())
    assert isinstance(document, Document)
    rm = document.root.find_child("rm")
    assert rm is not None
    section = rm.find_child("events")
    assert section is not None
    return read_event_scripts(rm), [explain_ignored_event(event) for event in section.elements("event")]


def test_scripts_come_by_priority_and_then_as_written() -> None:
    found, _ = events(
        '<event name="a" file="/a" node_clean=""/>',
        '<event name="b" file="/b" priority="1" class="rg" service="web" service_state="started"/>',
        '<event name="c" class="node" priority="99">\n    print(1)\n  </event>',
    )
    assert found == (
        EventScript(
            name="b",
            priority=1,
            kind="service",
            conditions=(("service", "web"), ("service_state", "started")),
            file="/b",
        ),
        EventScript(name="a", file="/a"),
        EventScript(name="c", kind="node", text="print(1)"),
    )


@pytest.mark.parametrize(
    ("element", "text"),
    [
        ('<event file="/a"/>', "event without name"),
        ('<event name="a" class="config" file="/a"/>', "use node or service"),
        ('<event name="a" priority="0" file="/a"/>', "must be 1..100"),
        ('<event name="a"/>', "has no script"),
        ('<event name="a">if (event_type == EVENT_NODE) { notice("x"); }</event>', "is not valid Python"),
        ('<event name="a" file="/usr/share/cluster/my.sl"/>', "is an S-Lang script and is not run"),
    ],
)
def test_event_without_effect_is_left_out_and_reported(element: str, text: str) -> None:
    found, (why,) = events(element)
    assert (found, text in (why or "")) == ((), True)
