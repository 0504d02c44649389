"""Locates the fence agents on this machine and reads their metadata."""

import asyncio
import logging
import os
import shutil
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from standfast.conf.checks.findings import Finding
from standfast.conf.fencing.fence_agent_quirks import PREFIX, is_fence_agent
from standfast.conf.fencing.self_fencing import DISK_AGENT, is_self_fencing
from standfast.conf.model import FenceStep
from standfast.conf.syntax.parse import parse_or_report
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.fencing.metadata import AgentMetadata, read_agent_metadata
from standfast.linux.programs import SYSTEM_PATH
from standfast.node.agents import private_hosts
from standfast.node.agents.executor import AgentCommand, AgentExecutor
from standfast.node.files.name_resolver import SLOW_WAIT_S, get_resolver
from standfast.this_machine.site_environment import locate_site_environment
from standfast.wire.agent_calls import SERVED_FENCE_AGENTS
from standfast.wire.paths import PREFIX_VARIABLE

METADATA_MS_MAX = 15_000  # longest wait for an agent's metadata

logger = logging.getLogger(__name__)


class FenceAgentCatalog:
    """Locates fence agents, and caches the metadata of each until its file changes."""

    def __init__(self, executor: AgentExecutor, path: str, prefix: str) -> None:
        """`path` is the search path for fence agents."""
        self.path = path
        self.environment = (("PATH", path), *(((PREFIX_VARIABLE, prefix),) if prefix else ()))
        self.environment_file = locate_site_environment(prefix)
        self._executor = executor
        self._resolver = get_resolver(prefix)
        self._metadata_cache: dict[str, tuple[int, AgentMetadata | None]] = {}
        self._without_metadata: set[str] = set()  # agents whose metadata query has timed out before

    def resolve_agent(self, step: FenceStep) -> str:
        """Return a device's agent. A fence_disk without the built-in agent's settings is the site's own, if there is one."""
        if step.agent == DISK_AGENT and not is_self_fencing(step):
            builtin = Path(sys.executable).with_name(DISK_AGENT).resolve()
            for directory in self.path.split(os.pathsep):
                if (program := shutil.which(DISK_AGENT, path=directory)) and Path(
                    program
                ).resolve() != builtin:
                    return program
        return step.agent

    def find_program(self, agent: str) -> str | None:
        """Return the program to run for an agent, or None if it is not found. A name that contains a slash is a path.

        Programs that are not fence agents are rejected: `true`, for example, would report every fencing as successful.
        """
        if not is_fence_agent(agent):
            return None
        return agent if agent in SERVED_FENCE_AGENTS else shutil.which(agent, path=self.path)

    def explain_missing_agent(self, agent: str) -> str:
        """Return why `find_program` has no program for this agent, and what to do."""
        if not is_fence_agent(agent):
            return (
                f'"{agent}" is not a fence agent: the name must begin with {PREFIX}; correct it in '
                "cluster.conf"
            )
        directories = [""] if "/" in agent else self.path.split(os.pathsep)
        for file in (Path(directory, agent) for directory in directories):
            if file.is_file():
                return f'agent "{agent}" is not executable; run: chmod 755 {file}'
        return f'agent "{agent}" is not installed; install it, or correct its name in cluster.conf'

    async def get_metadata(self, agent: str, cancel: asyncio.Future[None]) -> AgentMetadata | None:
        """Return the agent's metadata, or None if the agent is missing or provides none."""
        program = self.find_program(agent)
        if program is None:
            return None
        changed = 0 if program in SERVED_FENCE_AGENTS else _read_mtime_ns(program)
        if agent not in self._metadata_cache or self._metadata_cache[agent][0] != changed:
            is_final, found = await self._query_metadata(program, cancel)
            if not is_final:
                return found
            self._metadata_cache[agent] = (changed, found)
        return self._metadata_cache[agent][1]

    async def wrap_with_hosts_fallback(
        self, command: AgentCommand, hosts: Sequence[str] = ()
    ) -> AgentCommand:
        """Return the command, wrapped in a private hosts file if DNS does not answer for `hosts` or for this machine."""
        if command.program in SERVED_FENCE_AGENTS:
            return command
        try:
            entries = await call_in_thread_with_timeout(
                partial(self._resolver.find_fallback_hosts_entries, hosts), SLOW_WAIT_S + 1
            )
        except TimeoutError, RuntimeError:  # a hung disk, or no thread: the agent asks DNS itself
            return command
        if not entries:
            return command
        for name in entries.keys() & hosts:
            logger.info("fence.last-known-address", extra={"host": name, "address": entries[name][0]})
        lines = "".join(f"{address} {name}\n" for name, addresses in entries.items() for address in addresses)
        arguments = ("-m", private_hosts.__name__, lines, command.program, *command.arguments)
        return replace(command, program=sys.executable, arguments=arguments)

    async def _query_metadata(
        self, program: str, cancel: asyncio.Future[None]
    ) -> tuple[bool, AgentMetadata | None]:
        """Query an agent's metadata. Return whether the result may be cached, and the metadata."""
        order = AgentCommand(
            program=program,
            arguments=("metadata",) if program in SERVED_FENCE_AGENTS else ("-o", "metadata"),
            environment=self.environment,
            timeout_ms=METADATA_MS_MAX,
            record="fence.metadata",
        )
        outcome = await self._executor.run(await self.wrap_with_hosts_fallback(order), cancel)
        start = outcome.output.find("<resource-agent")  # older agents omit the XML declaration
        end = outcome.output.rfind("</resource-agent>")
        if outcome.exit_code != 0 or start < 0 or end < 0:
            # One timeout may be due to load. After the second, the agent is assumed to have no metadata.
            is_known = outcome.exit_code is not None or program in self._without_metadata
            if outcome.timed_out:
                self._without_metadata.add(program)
            return is_known, None
        document = parse_or_report(outcome.output[start : end + len("</resource-agent>")].encode())
        return True, None if isinstance(document, Finding) else read_agent_metadata(document.root)


def build_agent_search_path(path: str) -> str:
    """Return the search path for fence agents: `path`, the system directories, then Standfast's with its `python3`."""
    return os.pathsep.join(part for part in (path, SYSTEM_PATH, str(Path(sys.executable).parent)) if part)


def _read_mtime_ns(program: str) -> int:
    try:
        return Path(program).stat().st_mtime_ns
    except OSError:
        return 0
