"""Extracts the cause of a failure from a program's output. Pure.

Servers usually print the cause first and a generic message, such as "Aborting", last.

Source: the severities of PostgreSQL's, MariaDB's, Apache's, nginx's and Redis's logs; strerror(3).
"""

import re
from collections.abc import Sequence

_FRAME = re.compile(r"\t+(at |\.\.\. )")  # Java stack frames give the location, not the cause
_TRACE = re.compile(r"Caused by: |Traceback \(most recent call last\)")  # these end with the cause
_SEVERE = re.compile(r"\b(FATAL|PANIC): |\[ERROR\]|[\[:](emerg|alert|crit)\]|\bFATAL CONFIG")
# Redis marks errors with "#", as it does some routine lines.
_REDIS_ERROR = re.compile(
    r"^\d+:[MSCX] [^#]{20,30} # .*?\b(?i:error|fail(ed|ure)?|short read|can't|cannot|unable|bad|wrong|unexpected)\b"
)
_HARMLESS = re.compile(
    r"\bwarn(ing)?\b|\[Note\]|the database system is (starting|shutting|not yet)", re.IGNORECASE
)
_OF_SYSTEM = re.compile(
    "Address already in use|Cannot assign requested address|Permission denied|No space left on device"
    "|No such file or directory|Read-only file system|Cannot allocate memory|Too many open files"
)
_POSTGRES_UP = re.compile("starting PostgreSQL|database system is ready to accept")
_POSTGRES_CRASH = re.compile(r"\bPANIC: |\(PID \d+\) was terminated by signal")
_POSTGRES_REPLAY_FAILURE = re.compile(r"startup process \(PID \d+\) exited")


def extract_failure_reason(lines: Sequence[str]) -> str:
    """Return the first system error and the first severe line, or else the last line, or ""."""
    said = [line.strip() for line in lines if line.strip() and not _FRAME.match(line)]
    if not said:
        return ""
    if any(map(_TRACE.match, said)):
        return said[-1]
    grave = [line for line in said if not _HARMLESS.search(line)]
    firsts = {next(filter(pattern.search, grave), "") for pattern in (_OF_SYSTEM, _SEVERE, _REDIS_ERROR)}
    return "; ".join(line for line in dict.fromkeys(grave) if line in firsts) or said[-1]


def extract_exit_reason(lines: Sequence[str]) -> str:
    """Return the last line of a program that has run for a while, or ""; for PostgreSQL, the line about its crash.

    Other severe lines are ignored, because they may be old or concern a single client.
    """
    last = lines[-1] if lines else ""
    if not last.endswith("database system is shut down"):
        return last
    began = max((number for number, line in enumerate(lines) if _POSTGRES_UP.search(line)), default=0)
    severe = ""
    for line in lines[began:]:
        if _POSTGRES_CRASH.search(line):
            return line
        if _POSTGRES_REPLAY_FAILURE.search(line):
            return severe or line
        if _SEVERE.search(line) and not _HARMLESS.search(line):
            severe = line
    return last
