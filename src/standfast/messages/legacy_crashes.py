"""Rewords for display a crash as protocols 1 to 5 report it. No current agent writes these words."""

import re

_OUTPUT_FILE = r" is not running; its output is in \S+\.log"
_CRASH = re.compile(
    rf'{_OUTPUT_FILE}(?: \(last line: (?P<line>".*?")\)(?=[;,)]|$))?'
    r"(?P<leftovers>; it left behind [^;]*(?:; if it daemonizes[^;]*)?)?"
    r"(?:; its process (?P<exit>exited with status \d+|was killed by signal \d+ \([^)]*\)))?",
    re.MULTILINE,
)


def reword_crashes(text: str) -> str:
    """Return a text in which each crash of a program has its exit status and last line, but not its output file."""
    return _CRASH.sub(_describe_crash, text)


def _describe_crash(found: re.Match[str]) -> str:
    line = f" after {found['line']}" if found["line"] else ""
    return f" {found['exit'] or ('exited' if line else 'is not running')}{line}{found['leftovers'] or ''}"
