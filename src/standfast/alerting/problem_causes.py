"""Separates the root cause of a problem from its subject, so that it can be shown first.

The texts come from nodes of any release. One in an unknown form is kept whole.

Pure.
"""

import re

from msgspec import Struct

from standfast.wire.health import Cause, CauseKind

_AGENT_FAILURE = re.compile(  # the texts of resources.agent_call.describe_exit
    r'\b(?P<action>\w+) on (?P<type>[\w.:-]{1,100}?)(?: "(?P<name>[^"]{0,255})"|:(?P<unquoted>[^ :]{1,255})) '
    r"(?P<result>returned \d+ \([^)]*\)|was ended by a signal|timed out after \d+ seconds)"
    r"(?:, and again on retry)?(?:: (?P<message>.*))?"
)
_ADVICE = re.compile(
    r"; it will be retried|; fix the cause|\) and will not be retried|\), and may still run|\), is no longer running"
    r"|\); (?:start it|stop it|repeat the stop|if this persists)|; it is left untouched|; clear the block"
)


class AgentFailure(Struct, frozen=True, kw_only=True):
    """The failure of a resource's agent. `cause` is the agent's message, or else its result."""

    action: str
    type: str
    name: str
    cause: str


def find_agent_failure(text: str) -> AgentFailure | None:
    """Return the agent failure that a problem or a service's reason quotes, if any."""
    found = _AGENT_FAILURE.search(text)
    if found is None:
        return None
    name = found["name"] or found["unquoted"] or ""
    message = _ADVICE.split(found["message"] or "")[0].removeprefix(f"{found['type']}:{name}: ").strip()
    cause = message or f"{found['action']} of the {found['type']} resource {found['result']}"
    return AgentFailure(action=found["action"], type=found["type"], name=name, cause=cause)


def find_failure_cause(text: str, node: str) -> Cause | None:
    """Return the agent failure on `node` that a text quotes, if any."""
    failure = find_agent_failure(text)
    if failure is None:
        return None
    return Cause(
        kind=CauseKind.FAILURE.value,
        text=failure.cause,
        node=node,
        action=failure.action,
        resource_type=failure.type,
        resource=failure.name,
    )


def find_root_cause(text: str) -> str:
    """Return the cause of the agent failure that a text quotes, or else the whole text."""
    failure = find_agent_failure(text)
    return text if failure is None else failure.cause
