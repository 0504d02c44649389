"""Tracks agents that survive SIGKILL because they hang in the kernel, where their blocked call may still succeed.

Like all running agents they have PID files, so the next daemon also finds them.
"""

import logging
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.linux.file_replacement import remove_file
from standfast.linux.process_table import describe_process
from standfast.node.agents.process import Process, has_group_exited, list_group_members
from standfast.node.agents.running_agents import find_recorded_process, record_surviving_process
from standfast.resources.agent_call import AgentOperation
from standfast.wire.paths import quote_file_name

_ACTING = frozenset(AgentOperation) - {AgentOperation.STATUS}  # operations with side effects

logger = logging.getLogger(__name__)


class _HungAgent(Struct, frozen=True, kw_only=True):
    record: str
    process: Process
    marker_file: Path


class HungAgents:
    """The agents on this node that were killed but still hang in the kernel."""

    def __init__(self, directory: Path) -> None:
        """`directory` holds the PID files of running agents, each named SERVICE.OPERATION.PID.NUMBER."""
        self._directory = directory
        self._agents: list[_HungAgent] = []

    def add(self, record: str, process: Process, marker_file: Path) -> str:
        """Record an agent that has survived SIGKILL, and return a message that describes it."""
        self._agents.append(_HungAgent(record=record, process=process, marker_file=marker_file))
        members = [] if process.pid is None else list_group_members(process.pid)
        if process.ended.done() and process.pid is not None:
            record_surviving_process(marker_file, process.pid)
        text = f"{', '.join(map(describe_process, members)) or 'it'} hangs in the kernel"
        logger.error("agent.hangs", extra={"agent": marker_file.name, "text": text})
        return text

    def describe_for_service(self, service: ServiceName) -> list[str]:
        """Describe the hung agents of a service that may still have side effects.

        No other agent of the service may be running during the call. Raises OSError if the PID files are unreadable.
        """
        self._drop_exited()
        prefix = quote_file_name(service)
        records = frozenset(f"{prefix}.{operation}" for operation in _ACTING)
        found = {agent.marker_file.name: "" for agent in self._agents if agent.record in records}
        marker_files = [note for note in self._directory.glob("*") if _parse_record_name(note) in records]
        for note in marker_files:
            with suppress(FileNotFoundError):
                pid = find_recorded_process(note)
                if pid is not None:
                    found[note.name] = describe_process(pid)
        return [text or name for name, text in sorted(found.items())]

    def _drop_exited(self) -> None:
        """Drop the agents that have exited, and remove their PID files."""
        for agent in tuple(self._agents):
            pid = agent.process.pid
            if agent.process.ended.done() and (pid is None or has_group_exited(pid)):
                self._agents.remove(agent)
                remove_file(agent.marker_file)


def _parse_record_name(marker_file: Path) -> str:
    return marker_file.name.rpartition(".")[0].rpartition(".")[0]
