"""Shortens rgmanager's log line for a failed agent call, which the released reasons and refusals must keep.

Only the line's frozen layout (`resources.agent_call.describe_exit`) is matched, never an agent's message. Pure.
"""

import re

from standfast.conf.syntax.element_names import format_resource_type

_BEFORE_MESSAGE = re.compile(r'\b\w+ on (\S+) "([^"]*)" returned \d+ \([^)]*\): (?:\1:\2: )?')
_SILENT_MONITOR = re.compile(r'\bstatus on (\S+) "([^"]*)" returned \d+ \(([^)]*)\)')


def describe_monitor_result(resource_type: str, resource: str, meaning: str) -> str:
    """Return the cause of a failure whose monitor has printed nothing. `meaning` is that of its exit code."""
    return f'the monitor of {format_resource_type(resource_type)} {resource} reported "{meaning}"'


def shorten_agent_calls(text: str) -> str:
    """Return a text in which each failed call is reduced to what `AgentFailure.agent_message` holds."""
    return _SILENT_MONITOR.sub(
        lambda found: describe_monitor_result(*found.groups()), _BEFORE_MESSAGE.sub("", text)
    )
