"""Rewords for display the messages of agents and daemons that every release stores and sends only as text."""

import re

from standfast.conf.syntax.element_names import format_resource_type

_OUTPUT_FILE = r" is not running; its output is in \S+\.log"
_CRASH = re.compile(
    rf'{_OUTPUT_FILE}(?: \(last line: (?P<line>".*?")\)(?=[;,)]|$))?'
    r"(?P<leftovers>; it left behind [^;]*(?:; if it daemonizes[^;]*)?)?"
    r"(?:; its process (?P<exit>exited with status \d+|was killed by signal \d+ \([^)]*\)))?",
    re.MULTILINE,
)
_AGENT_CALL = re.compile(r'\b\w+ on (\S+) "([^"]*)" returned \d+ \([^)]*\): (?:\1:\2: )?')
_SILENT_MONITOR = re.compile(r'\bstatus on (\S+) "([^"]*)" returned \d+ \(([^)]*)\)')
_THIS_NODE = re.compile(
    r'(does not exist|is masked|is not-found|is not (?:a directory|a file|an executable)|no (?:user|resource) "[^"]*")'
    r" on this node\b"
)


def reword_messages(text: str) -> str:
    """Return a text without agent calls, paths of output files, and an agent's "this node", which is not the reader's."""
    text = reword_crashes(_AGENT_CALL.sub("", text))
    text = _SILENT_MONITOR.sub(_describe_monitor_result, text)
    return _THIS_NODE.sub(r"\1", text).replace("; drain it first with: ", "; first run: ")


def reword_crashes(text: str) -> str:
    """Return a text in which each crash of a program has its exit status and last line, but not its output file."""
    return _CRASH.sub(_describe_crash, text)


def strip_resource_failure(cause: str, node: str) -> str:
    """Return the cause of an outage without its introduction, for a sentence that says what failed on `node`."""
    return cause.removeprefix(f"a resource failed on {node}: ")


def is_restart_deferral(refusal: str) -> bool:
    """Return True for the refusal after which `standfast node restart-daemon` waits and asks again."""
    return refusal.endswith(" is being started or stopped here")


def name_agent_node(message: str, node: str) -> str:
    """Return an agent's message with the name of the node on which it ran, if that is known, in place of "this node"."""
    return message.replace(" on this node", f" on {node}") if node else message


def has_output_file(message: str) -> bool:
    """Return True if an agent's message refers to a file that `standfast service logs` shows."""
    return re.search(_OUTPUT_FILE, message) is not None


def _describe_monitor_result(found: re.Match[str]) -> str:
    return f'the monitor of {format_resource_type(found[1])} {found[2]} reported "{found[3]}"'


def _describe_crash(found: re.Match[str]) -> str:
    line = f" after {found['line']}" if found["line"] else ""
    return f" {found['exit'] or ('exited' if line else 'is not running')}{line}{found['leftovers'] or ''}"
