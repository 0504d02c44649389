"""Entries of the fencing history: the reason, the fencing node, agent output, timing and delayed services."""

from msgspec import Struct

from standfast.decoding import collapse_to_line
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.wire.control.fencing import AgentRun
from standfast.wire.reasons import NO_REASON, Reason

RUNS_MAX = 16  # agent runs kept per attempt
AGENT_OUTPUT_CHARS_MAX = 240  # characters of agent output kept per run


class Fencing(Struct, frozen=True, kw_only=True):
    """A completed fencing operation. `how` is agent, member, override, external or left.

    Fields ending in `_ms` are cluster time; those ending in `_s` are Unix time, for display. `heard_s` is when the
    node was last seen (0: never), and `told` is its last report. `waited` lists the services that were blocked
    until it was fenced. `incarnation` and `boot_id` identify the fenced instance of the node, and are None if it
    was never seen. `giving_back` means that node `by` has yet to restore power.
    """

    nodeid: NodeId
    at_ms: int
    how: str
    by: NodeId | None = None
    text: str = ""
    generation: int = 0
    reason: Reason = NO_REASON
    view_id: int = 0
    since_ms: int = 0
    since_s: int = 0
    ended_s: int = 0
    heard_s: int = 0
    attempts: int = 0
    last_failure: str = ""
    runs: tuple[AgentRun, ...] = ()
    waited: tuple[ServiceName, ...] = ()
    told: Reason = NO_REASON
    incarnation: Incarnation | None = None
    boot_id: BootId | None = None
    giving_back: bool = False


def trim_agent_runs(runs: tuple[AgentRun, ...]) -> tuple[AgentRun, ...]:
    """Return the last RUNS_MAX agent runs."""
    return runs[-RUNS_MAX:]


def shorten_agent_output(text: str) -> str:
    """Return agent output as a single line of at most `AGENT_OUTPUT_CHARS_MAX` characters."""
    return collapse_to_line(text, AGENT_OUTPUT_CHARS_MAX)
