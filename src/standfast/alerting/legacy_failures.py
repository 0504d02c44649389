"""Reads an agent's failure from the sentence that describes it.

Protocols 1 to 3 replicate only this sentence, and earlier releases send it within longer texts.
It is parsed only if no `AgentFailure` comes with it.

Pure.
"""

import re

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


def find_failure_cause(text: str, node: str) -> Cause | None:
    """Return the agent failure on `node` that a text quotes, if any, with the agent's message or else its result."""
    found = _AGENT_FAILURE.search(text)
    if found is None:
        return None
    name = found["name"] or found["unquoted"] or ""
    message = _ADVICE.split(found["message"] or "")[0].removeprefix(f"{found['type']}:{name}: ").strip()
    return Cause(
        kind=CauseKind.FAILURE.value,
        text=message or f"{found['action']} of the {found['type']} resource {found['result']}",
        node=node,
        action=found["action"],
        resource_type=found["type"],
        resource=name,
    )
