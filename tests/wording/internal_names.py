"""What must not appear on a terminal."""

import re

PATTERNS = {
    "a full service name": r"(?<!=)\bservice:\w",
    "the name of an instance": r"\b(?:copy:\S+@|primary\d*:\w)",
    "a path in the XML": r"\b(?:rm|clusternodes|fencedevices)/\w|\w/@\w",
    "an XML element": r"<(?:rm|cman|totem|clone|colocate|separate|after|resources|clusternode)\b",
    "the code of a finding": r"\[I\d+\]",
    "a view or incarnation": r"\b(?:view \d{4}|incarnation \w)",
    "the position of a fence device": r"\bdev(?:ice)? +\d\.\d\b",
    "an RHCS program": r"\b(?:clusvcadm|clustat|cman_tool|ccs_tool|rg_test|fence_ack_manual|fence_node)\b",
    "an RHCS message": r"Trying to relocate|Operation violates|Aborted; |Failure: |Invalid operation|\[  OK  \]|\[FAILED\]",
    "the log line of an agent call": r'\w on \S+ "[^"]*" returned \d+ \(',
    "a log record": r"\d (?:INFO|WARNING) \w+\.\w",
    "the element of an OCF agent": r"\bocf\.\w+\.",
    "the output file of a program": r"is not running; its output is in",
    "an agent's own node": r"does not exist on this node",
    "a nested reason": r"\bbecause\b[^\n.]*\bbecause\b",
    "a temporary state called permanent": r"\b(?:frozen|enabled|disabled) permanently",
    "a comparison of masks": r"\*\*\*\* becomes",
    "a traceback": r"Traceback \(most recent",
}
VERBATIM = ("config show", "config example", "config diff", "config check", "report --events", "service logs")
"""The commands that print a file or a log as it is, or that point into a file."""

_INSTANCE_IN_COMMAND = re.compile(r"(standfast\s+(?:[a-z-]+\s+)+)(?:copy|primary\d*):")


def find_internal_names(text: str) -> list[str]:
    """Return each kind of internal name in a text, with its line. A quoted command may name a copy or a primary."""
    return [
        f"{kind}: {line}"
        for line in _INSTANCE_IN_COMMAND.sub(r"\1", text).splitlines()
        for kind, pattern in PATTERNS.items()
        if re.search(pattern, line)
    ]
