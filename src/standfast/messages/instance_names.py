"""Names the copies and primary roles of a clone after the service that the user created."""

import re
from collections.abc import Callable

from standfast.conf.instances import get_configured_name, get_copy_node, is_primary
from standfast.ids import ServiceName
from standfast.messages.agent_call_line import shorten_agent_calls

_COMMAND = r"\b(?:standfast|clusvcadm) [^;,)\n]*"
_COPY_WITH_NODE = r"copy:(?P<clone>[\w.-]+)@(?P<node>[\w.-]+)(?= (?:\w+ ){0,4}on (?P=node)\b)"
_INSTANCE = r"(?P<name>(?:service:|copy:(?=\S+@)|primary\d*:(?!\d+\b))[\w@.-]*\w)"
_NAME = re.compile(rf"{_COMMAND}|(?<![^\s(])(?:{_COPY_WITH_NODE}|{_INSTANCE})")


def describe_instance(name: str) -> str:
    """Return a name such as "the primary of service:db". Anything but an instance of a clone is unchanged."""
    clone = get_configured_name(ServiceName(name))
    if node := get_copy_node(name):
        return f"the copy of {clone} on {node}"
    if not is_primary(name) or ":" not in name:
        return name
    number = name.partition(":")[0].removeprefix("primary")
    return f"primary {number} of {clone}" if number else f"the primary of {clone}"


def replace_instance_names(text: str, describe: Callable[[str], str] = describe_instance) -> str:
    """Return a text for display, with each internal name described. Commands in it stay as they can be typed."""

    def substitute(found: re.Match[str]) -> str:
        if found["clone"]:
            return f"a copy of {describe('service:' + found['clone'])}"
        return describe(found["name"]) if found["name"] else found[0]

    return _NAME.sub(substitute, text)


def label_instance(name: str) -> str:
    """Return the name that the user chose, or a phrase such as "the primary of db"."""
    return describe_instance(name).replace("service:", "", 1)


def label_instance_on_node(name: str) -> str:
    """Like `label_instance`, for a sentence that names the node itself."""
    is_copy = get_copy_node(name) is not None
    return (
        f"a copy of {label_instance(get_configured_name(ServiceName(name)))}"
        if is_copy
        else label_instance(name)
    )


def is_named_in(name: str, text: str) -> bool:
    """Return True if a command or a list of differences has the name of a service or node as a word."""
    return re.search(rf"(?<![\w./-]){re.escape(name.split(':', 1)[-1])}(?![\w.-])", text) is not None


def render_message(text: str, label: Callable[[str], str]) -> str:
    """Return a message as terminals, pages and alerts show it, with `label` applied to each internal name."""
    return replace_instance_names(shorten_agent_calls(text), label)


def shorten_names(text: str) -> str:
    """Return a message in plain words, with `label_instance` applied to each name, and without "service:" in its commands.

    Reasons contain full names, because every release must compute the same replicated text.
    """
    return re.sub(
        r"(?:(?<= )|(?<=service \"))service:(?=\w[\w.-]*(?![\w.:-]))",
        "",
        render_message(text, label_instance),
    )
