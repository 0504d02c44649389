"""Finds the resource and fence agents of this machine by the names that users type, and reads their metadata."""

import subprocess
from collections.abc import Collection, Mapping
from difflib import get_close_matches
from pathlib import Path

from standfast.conf.fencing.fence_agent_quirks import PREFIX as FENCE_PREFIX
from standfast.conf.fencing.fence_agent_quirks import is_fence_agent
from standfast.conf.spelling import LIKENESS_MIN, SERVER_AGENTS
from standfast.errors import AgentMetadataError, ConfError
from standfast.resources.agent import AgentMetadata
from standfast.resources.agent_call import AGENT_DIRECTORY
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.ocf_agents import ROOT as OCF_ROOT
from standfast.resources.ocf_agents import strip_provider
from standfast.this_machine import facts
from standfast.this_machine.agent_descriptions import describe_external_agent
from standfast.this_machine.agent_files import (
    index_agent_files,
    list_fence_programs,
    list_ocf_agent_types,
    may_query_fence_agent,
)


def list_installed_agents(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the kind of each agent by name: builtin, custom, ocf or fence."""
    return list_resource_agent_kinds() | dict.fromkeys(list_fence_agent_names(environ), "fence")


def list_resource_agent_kinds() -> dict[str, str]:
    """Return the kind of each resource agent by its element name in cluster.conf."""
    return (
        dict.fromkeys(BUILTIN_AGENTS, "builtin")
        | dict.fromkeys(
            sorted(index_agent_files(Path(AGENT_DIRECTORY)).keys() - BUILTIN_AGENTS.keys()), "custom"
        )
        | dict.fromkeys(sorted(list_ocf_agent_types(Path(OCF_ROOT))), "ocf")
    )


def list_fence_agent_names(environ: Mapping[str, str]) -> list[str]:
    """Return the names of the installed fence agents."""
    return sorted(set(filter(may_query_fence_agent, list_fence_programs(facts.build_search_path(environ)))))


def resolve_agent_name(typed: str, installed: Collection[str]) -> str:
    """Return the agent that a name selects; the OCF provider and `fence_` are optional. Raises ConfError."""
    name = typed.replace(":", ".")
    short = {agent: strip_provider(agent).removeprefix(FENCE_PREFIX) for agent in installed}
    matches = (
        [agent for agent in installed if agent == name]
        or [agent for agent in installed if short[agent] == name]
        or [agent for agent in installed if name.lower() in {agent.lower(), short[agent].lower()}]
    )
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise ConfError(f'agent "{typed}" is ambiguous; use {" or ".join(matches)}', code="edit-refused")
    wanted = strip_provider(name).removeprefix(FENCE_PREFIX).lower()
    known = {word.lower(): agent for agent, word in reversed(short.items())}
    close = get_close_matches(SERVER_AGENTS.get(wanted, wanted), known, n=1, cutoff=LIKENESS_MIN)
    hint = f'did you mean "{known[close[0]]}"?' if close else "list the agents with: standfast agent list"
    if typed.startswith("systemd:"):
        hint = f'did you mean "systemd unit={typed.partition(":")[2]}"?'
    raise ConfError(f"{typed} is not installed here; {hint}", code="edit-refused")


def load_agent_metadata(name: str, environ: Mapping[str, str]) -> AgentMetadata:
    """Return the metadata of an installed agent. Raises ConfError."""
    if agent := query_agent_metadata(name, environ):
        return agent
    raise ConfError(f"cannot read the metadata of {name}; see its manual page", code="edit-refused")


def query_agent_metadata(name: str, environ: Mapping[str, str]) -> AgentMetadata | None:
    """Return an agent's metadata, or None if it is not installed or provides none."""
    if not is_fence_agent(name):
        return describe_external_agent(name, Path(AGENT_DIRECTORY), Path(OCF_ROOT)) or BUILTIN_AGENTS.get(
            name
        )
    program = facts.find_fence_agent(name, facts.build_search_path(environ))
    try:
        return None if program is None else facts.describe_fence_agent(program, environ)
    except OSError, subprocess.TimeoutExpired, AgentMetadataError:
        return None
