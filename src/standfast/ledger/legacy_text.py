"""Parses the values that earlier releases wrote only into the `text` of an event log line.

Released nodes write and read the same lines, so these layouts of `text` are a stored format and cannot be reworded:

    service.STATE   [on NODE: | from NODE to NODE: ]REASON
    fence.began     attempt NUMBER by NODE
    fence.failed    attempt NUMBER: FAILURE
    fence.done      HOW[ DETAILS]
    storage.STATE   on NODE[: DETAIL]
    daemon.ended    [NODE: ]PROBLEM[; REMEDY], and likewise quorum.lost
    operator.asked  relocate SERVICE[ to NODE] | drain NODE | undrain NODE | ...

The last three also come from this release, because they are copied from the daemon's history, which has only texts.
"""

import re

from standfast.wire.health import split_remedy
from standfast.wire.ledger import LedgerLine

_PLACE = re.compile(r"(?:on (?P<node>\S+?)|from \S+ to \S+?)(?:: |$)|")
_OPERATIONS = {
    "drain": "put {} in standby",
    "undrain": "take {} out of standby",
    "relocate": "move {}",
    "convalesce": "repair {}",
}


def split_service_text(text: str) -> tuple[str, str]:
    """Return the location ("on NODE", "from NODE to NODE" or "") and the reason from the text of a service event."""
    found = _match_service_location(text)
    return found[0].removesuffix(": "), text[found.end() :]


def get_service_node(text: str) -> str:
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


def get_storage_detail(line: LedgerLine) -> str:
    """Return the explanation of a storage event, or "" if it has none."""
    return line.text.partition(": ")[2]


def get_problem(line: LedgerLine) -> str:
    """Return the problem from a `daemon.ended` or `quorum.lost` line."""
    return split_remedy(line.text.removeprefix(f"{line.subject}: "))[0]


def get_observation(line: LedgerLine) -> str:
    """Return the text of a line without its observer's name, with which a stored text may begin."""
    return line.text.removeprefix(f"{line.told_by}: ").removeprefix(f"{line.told_by} ")


def rename_operation(text: str) -> str:
    """Return the text of an `operator.asked` line in the words of today's commands."""
    verb, _, rest = text.partition(" ")
    if verb == "record":  # the result of a fence agent that an operator ran, as in a drill
        return text.removesuffix(" manually")
    return _OPERATIONS[verb].format(rest) if verb in _OPERATIONS else text


def get_request_target(line: LedgerLine) -> str:
    """Return the node to which an `operator.asked` line sends a service, or "" if it names none."""
    return line.text.partition(f" {line.subject} to ")[2]


def is_daemon_restart(line: LedgerLine) -> bool:
    """Return True for an operator's request to restart the daemon of the line's subject."""
    return line.event == "operator.asked" and line.text == f"restart the daemon of {line.subject}"


def strip_failed_stop_advice(refusal: str) -> str:
    """Return the text of an `operator.refused` line without the remedies for a failed stop."""
    return refusal.partition("; it is recovered after ")[0]


def _match_service_location(text: str) -> re.Match[str]:
    found = _PLACE.match(text)
    assert found is not None  # the last alternative is empty
    return found
