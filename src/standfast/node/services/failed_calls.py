"""Remembers each service's latest failed agent calls, so that a report which quotes one can carry its fields."""

from msgspec.structs import replace

from standfast.cluster.node_work import REASON_CHARS_MAX
from standfast.conf.instances import get_configured_name
from standfast.decoding import collapse_to_line
from standfast.ids import ServiceName
from standfast.resources.agent_call import describe_result
from standfast.resources.walk import Failure, RunAgent
from standfast.wire.health import AgentFailure

CALLS_MAX = 16  # per service


class FailedCalls:
    """The latest failed agent calls. A copy and its primary share theirs."""

    def __init__(self) -> None:
        self._calls: dict[str, list[AgentFailure]] = {}  # oldest first; `text` is the call's log message

    def record(self, service: ServiceName, call: RunAgent, failure: Failure, *, timed_out: bool) -> None:
        """Remember a failed call."""
        new = AgentFailure(
            text=collapse_to_line(failure.text, REASON_CHARS_MAX),
            action=call.operation.value,
            resource_type=call.agent,
            resource=call.name,
            result=describe_result(call.agent, failure.exit_code, call.timeout_s if timed_out else None),
            agent_message="",
        )
        name = get_configured_name(service)
        self._calls[name] = [*(one for one in self._calls.get(name, ()) if one != new), new][-CALLS_MAX:]

    def find_quoted(self, service: ServiceName, report: str) -> AgentFailure | None:
        """Return the first call that a report quotes, if any.

        The message is the part of the report that follows the call, so it is masked and truncated as the report is.
        """
        calls = self._calls.get(get_configured_name(service), ()) if report else ()
        text = collapse_to_line(report, REASON_CHARS_MAX) if calls else ""
        quoted = (one for one in calls if one.text in text)
        first = min(quoted, key=lambda one: (text.index(one.text), -len(one.text)), default=None)
        if first is None:
            return None
        rest = text.partition(first.text)[2]
        message = rest.removeprefix(": ") if rest.startswith(": ") else ""
        message = message.removeprefix(f"{first.resource_type}:{first.resource}: ")
        return replace(first, text=text, agent_message=message)
