"""Runs agents for their metadata, on behalf of the daemon and the commands."""

import os
import select
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from standfast.conf.syntax.document import Element
from standfast.errors import AgentMetadataError
from standfast.resources.agent import AgentMetadata
from standfast.resources.agent_call import AGENT_PATH
from standfast.resources.builtin import NON_OVERRIDABLE_AGENTS
from standfast.resources.metadata import METADATA_BYTES_MAX, parse_metadata
from standfast.resources.ocf_agents import LOCAL_PATH, PREFIX, adapt_ocf_metadata
from standfast.resources.pacemaker_only import explain_pacemaker_dependency
from standfast.this_machine.agent_files import (
    get_ocf_agent_file,
    index_agent_files,
    may_be_resource_agent,
    read_agent_source,
)

METADATA_S_MAX = 20.0  # longest run of an agent that describes itself
ASKED_MAX = 32  # maximum number of agents of one kind to query
AT_ONCE = 4


def map_agents[Item, Result](ask: Callable[[Item], Result], asked: Sequence[Item]) -> list[Result]:
    """Return the result of `ask` for each item of `asked`, querying several agents in parallel."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return list(pool.map(ask, asked))


def capture_output(
    words: Sequence[str], environ: Mapping[str, str], limit_s: float = METADATA_S_MAX
) -> bytes:
    """Return a program's output, truncated if it is endless. Raises OSError, TimeoutExpired.

    Descendants that keep the output open do not extend the wait.
    """
    deadline_s, text = time.monotonic() + limit_s, bytearray()
    with subprocess.Popen(
        (Path(words[0]).absolute(), *words[1:]),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=environ,
        cwd="/",
        umask=0o022,
        start_new_session=True,
    ) as child:
        assert child.stdout is not None
        readable = select.poll()
        readable.register(child.stdout, select.POLLIN)
        try:
            while len(text) <= METADATA_BYTES_MAX:
                left_s = deadline_s - time.monotonic()
                if left_s <= 0 or not readable.poll(left_s * 1000):
                    raise subprocess.TimeoutExpired(child.args, limit_s)
                if not (piece := os.read(child.stdout.fileno(), METADATA_BYTES_MAX + 1 - len(text))):
                    break
                text += piece
        finally:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
    return bytes(text)


def build_metadata_call(file: Path, root: Path) -> tuple[tuple[str, ...], dict[str, str]]:
    """Return the command and the environment with which a resource agent describes itself. `root` is its OCF_ROOT."""
    return (str(file), "meta-data"), {"PATH": f"{AGENT_PATH}:{LOCAL_PATH}", "OCF_ROOT": str(root)}


def adapt_installed_ocf_agent(agent: AgentMetadata, file: Path, provider: str, name: str) -> AgentMetadata:
    """Return an OCF agent's metadata as that of a cluster.conf element, with the reason if it needs Pacemaker."""
    refusal = explain_pacemaker_dependency(read_agent_source(file), f"{PREFIX}{provider}.{name}")
    return adapt_ocf_metadata(agent, provider, name, refusal=refusal)


def describe_external_agents(
    of_rm: Iterable[Element], directory: Path, ocf_root: Path
) -> Mapping[str, AgentMetadata]:
    """Return the metadata of the third-party agents that cluster.conf uses, by lower-case type.

    `of_rm` lists all elements of <rm>, and `directory` is rgmanager's agent directory. Agents that are not installed or
    provide no metadata are omitted.
    """
    kinds = {element.name for element in of_rm}
    files = sorted(_find_agent_files(kinds, directory, ocf_root))[:ASKED_MAX]
    found = map_agents(lambda named_agent: _query_metadata(named_agent[0], named_agent[1], ocf_root), files)
    return {agent.type.lower(): agent for agent in found if agent is not None}


def describe_external_agent(kind: str, directory: Path, ocf_root: Path) -> AgentMetadata | None:
    """Return a third-party agent's metadata, or None if it is not installed or provides none."""
    said = (
        _query_metadata(name, file, ocf_root) for name, file in _find_agent_files({kind}, directory, ocf_root)
    )
    return next((agent for agent in said if agent is not None), None)


def _find_agent_files(kinds: set[str], directory: Path, ocf_root: Path) -> Iterator[tuple[str, Path]]:
    installed = index_agent_files(directory)
    for kind in kinds:
        if kind.startswith(PREFIX) and kind.count(".") >= 2:
            _, provider, name = kind.split(".", 2)
            yield kind, get_ocf_agent_file(ocf_root, provider, name)
        elif kind.lower() not in NON_OVERRIDABLE_AGENTS and kind.lower() in installed:
            yield kind, installed[kind.lower()]


def _query_metadata(kind: str, file: Path, ocf_root: Path) -> AgentMetadata | None:
    if not may_be_resource_agent(file):
        return None
    is_ocf = kind.startswith(PREFIX)
    try:
        agent = parse_metadata(
            capture_output(*build_metadata_call(file, ocf_root if is_ocf else file.parent))
        )
    except OSError, subprocess.TimeoutExpired, AgentMetadataError:
        return None
    return adapt_installed_ocf_agent(agent, file, *kind.split(".", 2)[1:]) if is_ocf else agent
