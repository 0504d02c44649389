"""Parses the few texts that every release writes in a fixed layout, without a field for their parts.

Files store these texts and other nodes send them, so they cannot be reworded.
"""

import re

from standfast.wire.ledger import Requester

_LOCATION = re.compile(r"(?:on (?P<owner>\S+?)|from (?P<source>\S+) to (?P<target>\S+?))(?:: |$)|")
_ORIGIN = re.compile(r" (?=(?:from|by the console at) )")


def parse_service_text(text: str) -> tuple[str, str, str]:
    """Return the source of a migration, the node and the reason from "[on NODE: | from SOURCE to NODE: ]REASON"."""
    found = _LOCATION.match(text)
    assert found is not None  # the last alternative is empty
    return found["source"] or "", found["owner"] or found["target"] or "", text[found.end() :]


def parse_fence_outcome(text: str) -> tuple[str, str]:
    """Return `Fencing.how` and the details from "HOW[ DETAILS]", the text of a `fence.done` event."""
    return text.partition(" ")[::2]


def parse_fence_agents(text: str) -> str:
    """Return the agents from "method NAME, agent AGENTS", the text of a successful fencing."""
    return text.partition("agent ")[2]


def parse_requester(operator: str) -> Requester:
    """Return the parts of "USER[ ORIGIN][: COMMAND]", the layout of `LedgerLine.operator`."""
    caller, _, command = operator.partition(": ")
    user, *origin = _ORIGIN.split(caller, maxsplit=1)
    return Requester(user, "".join(origin), command)


def parse_attribute_name(text: str) -> str:
    """Return the attribute that an `attribute.changed` line or an unmet requirement is about."""
    return text.removeprefix("health check ").partition(" ")[0]


def is_departure_request(text: str, *, has_left: bool) -> bool:
    """Return whether a request made a node leave, or else fenced it."""
    return ("leave" if has_left else "fence") in text.split()


def is_operator_decision(text: str) -> bool:
    """Return whether a warning only repeats what an operator has decided, such as a ban."""
    return text.endswith(" by an operator")
