"""Parses the values that earlier releases wrote only into the `text` of an event log line.

Released nodes write and read the same lines, so these layouts of `text` are a stored format and cannot be reworded:

    service.STATE   [on NODE: | from NODE to NODE: ]REASON
    fence.began     attempt NUMBER by NODE
    fence.failed    attempt NUMBER: FAILURE
    fence.done      HOW[ DETAILS]
    storage.STATE   on NODE[: DETAIL]
    daemon.ended    [NODE: ]PROBLEM[; REMEDY], and likewise quorum.lost
    operator.asked  relocate SERVICE[ to NODE] | drain NODE | undrain NODE | ...
    config.activated  version OLD to NEW

`operator` has the layout USER[ ORIGIN][: COMMAND], and a failed agent call that of rgmanager's log line.
Callers go through line_fields.py, which prefers a line's fields.
"""

import re

from standfast.wire.health import split_remedy
from standfast.wire.ledger import LedgerLine, Requester, RequestKind

_PLACE = re.compile(r"(?:on (?P<node>\S+?)|from \S+ to \S+?)(?:: |$)|")
_AGENT_CALL = re.compile(r"^(?:[\w ]+ failed: )?\w+ on .+? returned \d+ \([^)]*\): (?:[\w-]+:[^\s:]+: )?")
_ORIGIN = re.compile(r" (?=(?:from|by the console at) )")
_NEW_VERSION = re.compile(r"version \d+ to (\d{1,18})\b")


def split_service_text(text: str) -> tuple[str, str]:
    """Return the location ("on NODE", "from NODE to NODE" or "") and the reason from the text of a service event."""
    found = _match_service_location(text)
    return found[0].removesuffix(": "), text[found.end() :]


def parse_service_node(text: str) -> str:
    """Return the owner from the text of a service event, or "" if it has none."""
    return _match_service_location(text)["node"] or ""


def parse_fencing_node(text: str) -> str:
    """Return the node from the text of a `fence.began` line."""
    return text.partition(" by ")[2]


def parse_fence_failure(text: str) -> tuple[str, str]:
    """Return "attempt NUMBER" and the failure from the text of a `fence.failed` line."""
    return text.partition(": ")[::2]


def parse_fence_outcome(text: str) -> tuple[str, str]:
    """Return `Fencing.how` and the details from the text of a `fence.done` line."""
    return text.partition(" ")[::2]


def parse_storage_detail(line: LedgerLine) -> str:
    """Return the explanation of a storage event, or "" if it has none."""
    return line.text.partition(": ")[2]


def parse_problem(line: LedgerLine) -> str:
    """Return the problem from a `daemon.ended` or `quorum.lost` line."""
    return split_remedy(line.text.removeprefix(f"{line.subject}: "))[0]


def parse_observation(line: LedgerLine) -> str:
    """Return the text of a line without its observer's name, with which a stored text may begin."""
    return line.text.removeprefix(f"{line.told_by}: ").removeprefix(f"{line.told_by} ")


def parse_request(subject: str, text: str) -> tuple[str, str]:
    """Return `LedgerLine.operation` and `LedgerLine.target` from the text of an `operator.asked` line."""
    if text == f"restart the daemon of {subject}":
        return RequestKind.RESTART_DAEMON, ""
    if text == f"record that {subject} was fenced manually":
        return RequestKind.RECORD_FENCING, ""
    if text == f"record that {subject} could not be fenced manually":
        return RequestKind.RECORD_FAILED_FENCING, ""
    verb, _, rest = text.partition(" ")
    name, _, target = rest.partition(" to ")
    return (verb, target) if name == subject else ("", "")


def is_departure_request(text: str, *, has_left: bool) -> bool:
    """Return whether a request made a node leave, or else fenced it. No release records a kind for these."""
    return ("leave" if has_left else "fence") in text.split()


def parse_refusal_code(refusal: str) -> str:
    """Return the error code of a refusal that was logged without one, if the report needs it; otherwise ""."""
    return "daemon-at-work" if refusal.endswith(" is being started or stopped here") else ""


def is_operator_decision(text: str) -> bool:
    """Return whether a warning only repeats what an operator has decided, such as a ban."""
    return text.endswith(" by an operator")


def parse_attribute_name(text: str) -> str:
    """Return the attribute that an `attribute.changed` line or an unmet requirement is about."""
    return text.removeprefix("health check ").partition(" ")[0]


def parse_requester(operator: str) -> Requester:
    """Return the parts of `LedgerLine.operator`."""
    caller, _, command = operator.partition(": ")
    user, *origin = _ORIGIN.split(caller, maxsplit=1)
    return Requester(user, "".join(origin), command)


def parse_new_version(text: str) -> int:
    """Return the new version from the text of a `config.activated` line, or 0 if it has none."""
    found = _NEW_VERSION.search(text)
    return 0 if found is None else int(found[1])


def parse_fence_agents(text: str) -> str:
    """Return the agents from "method NAME, agent AGENTS", the text of a successful fencing."""
    return text.partition("agent ")[2]


def strip_placement_choice(reason: str) -> str:
    """Return a reason from `not_on` in `standfast why --json` without the choice at the service's start."""
    return reason.partition("; when it started: ")[0]


def strip_agent_call(text: str) -> str:
    """Return an agent's message without the description of the failed call that precedes it."""
    return _AGENT_CALL.sub("", text)


def strip_failed_stop_advice(refusal: str) -> str:
    """Return the text of an `operator.refused` line without the remedies for a failed stop."""
    return refusal.partition("; it is recovered after ")[0]


def _match_service_location(text: str) -> re.Match[str]:
    found = _PLACE.match(text)
    assert found is not None  # the last alternative is empty
    return found
