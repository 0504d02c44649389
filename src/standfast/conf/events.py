"""Reads <events>: the administrator's scripts that run when a node or a service changes state."""

import ast
from textwrap import dedent

from standfast.conf.model import Arguments, EventScript
from standfast.conf.syntax.document import BLANKS, Element, Text
from standfast.conf.syntax.values import read_integer

PRIORITY_DEFAULT = 99
KINDS = {"": "", "node": "node", "service": "service", "resource": "service", "rg": "service"}
"""Maps each accepted value of `class` to its event kind."""

_FILTERS = (
    *("node", "node_id", "node_state", "node_clean", "node_local"),
    *("service", "service_state", "service_owner"),
)


def read_event_scripts(rm: Element) -> tuple[EventScript, ...]:
    """Return the scripts that can be run, those with the lowest priority number first."""
    found = map(_build_event, rm.find_all("events", "event"))
    return tuple(sorted((event for event in found if event is not None), key=lambda event: event.priority))


def explain_ignored_event(event: Element) -> str | None:
    """Return why an <event> has no effect, as a sentence; None where it has one."""
    name = event.get("name") or ""
    priority = _read_priority(event)
    if not name:
        return "event without name is not run; add a name"
    if (event.get("class") or "").strip(BLANKS).lower() not in KINDS:
        return f'event {name}: unknown class "{event.get("class")}"; use node or service'
    if priority is None:
        return f'event {name}: priority "{event.get("priority")}" must be 1..100; it is not run'
    if not event.get("file") and not _read_inline_script(event):
        return f"event {name} has no script; add a file attribute"
    if (event.get("file") or "").endswith(".sl"):
        return f"event {name}: {event.get('file')} is an S-Lang script and is not run; write it in Python"
    if not event.get("file") and not _is_python(_read_inline_script(event)):
        return (
            f"event {name}: the script is not valid Python and is not run; rewrite S-Lang scripts in Python"
        )
    return None


def _build_event(event: Element) -> EventScript | None:
    priority = _read_priority(event)
    if explain_ignored_event(event) is not None or priority is None:
        return None
    conditions: Arguments = tuple(
        (name, value.strip(BLANKS))
        for name, value in event.attributes
        if name in _FILTERS and value.strip(BLANKS)
    )
    return EventScript(
        name=event.get("name") or "",
        priority=priority,
        kind=KINDS[(event.get("class") or "").strip(BLANKS).lower()],
        conditions=conditions,
        file=event.get("file") or "",
        text="" if event.get("file") else _read_inline_script(event),
    )


def _read_priority(event: Element) -> int | None:
    text = event.get("priority")
    number = PRIORITY_DEFAULT if text is None else read_integer(text)
    return number if number is not None and 1 <= number <= 100 else None


def _is_python(text: str) -> bool:
    try:
        ast.parse(text)
    except SyntaxError, ValueError, RecursionError, MemoryError:
        return False
    return True


def _read_inline_script(event: Element) -> str:
    text = "".join(child.text for child in event.children if isinstance(child, Text))
    return dedent(text).strip("\n") if text.strip(BLANKS) else ""
