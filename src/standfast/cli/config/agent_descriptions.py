"""What programs of others say of themselves: fence agents, and the resource agents that a cluster.conf names."""

import os
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from threading import Timer

from standfast.conf.document import Element, walk
from standfast.errors import AgentError
from standfast.resources.agent import AgentMetadata
from standfast.resources.agent_call import AGENT_PATH
from standfast.resources.builtin import CERTAIN_AGENTS
from standfast.resources.metadata import METADATA_BYTES_MAX, parse_metadata
from standfast.resources.ocf_agents import PREFIX, as_resource

METADATA_S_MAX = 20.0  # longest run of an agent that describes itself
ASKED_MAX = 32  # agents of one kind that are asked; a file with more of them is not from the field
AT_ONCE = 4


def what_it_prints(words: Sequence[str], environ: Mapping[str, str]) -> bytes:
    """Return what a program prints, of what never ends the beginning. Raises OSError, TimeoutExpired."""
    with subprocess.Popen(
        words,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=environ,
        start_new_session=True,
    ) as child:
        assert child.stdout is not None
        limit = Timer(METADATA_S_MAX, _end, (child,))
        limit.start()
        text = child.stdout.read(METADATA_BYTES_MAX + 1)
        is_late = not limit.is_alive()
        limit.cancel()
        _end(child)
    if is_late:
        raise subprocess.TimeoutExpired(child.args, METADATA_S_MAX)
    return text


def resource_agents_of_others(root: Element, folder: Path, ocf_root: Path) -> Mapping[str, AgentMetadata]:
    """Return what the agents say that a cluster.conf names and that are not ours, by type in lower case.

    `folder` has rgmanager's, each named for its type. Those that are not here, or say nothing, are left out.
    """
    kinds = {element.name for rm in root.elements("rm") for element in walk(rm)}
    files = sorted(_files(kinds, folder, ocf_root))[:ASKED_MAX]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        found = list(pool.map(lambda one: _ask(one[0], one[1], ocf_root), files)) if files else []
    return {agent.type.lower(): agent for agent in found if agent is not None}


def resource_agent_of_others(kind: str, folder: Path, ocf_root: Path) -> AgentMetadata | None:
    """Return what an agent says that is not ours; None where it is not here, or says nothing."""
    said = (_ask(name, file, ocf_root) for name, file in _files({kind}, folder, ocf_root))
    return next((agent for agent in said if agent is not None), None)


def _files(kinds: set[str], folder: Path, ocf_root: Path) -> Iterator[tuple[str, Path]]:
    for kind in kinds:
        if kind.startswith(PREFIX) and kind.count(".") >= 2:
            _, provider, name = kind.split(".", 2)
            yield kind, ocf_root / "resource.d" / provider / name
        elif kind.lower() not in CERTAIN_AGENTS:
            yield from ((kind, folder / name) for name in (kind, f"{kind}.sh"))


def _ask(kind: str, file: Path, ocf_root: Path) -> AgentMetadata | None:
    if not file.is_file() or not os.access(file, os.X_OK):
        return None
    is_ocf = kind.startswith(PREFIX)
    environ = {"PATH": AGENT_PATH, "OCF_ROOT": str(ocf_root if is_ocf else file.parent)}
    try:
        agent = parse_metadata(what_it_prints((str(file), "meta-data"), environ))
    except (OSError, subprocess.TimeoutExpired, AgentError):
        return None
    return as_resource(agent, *kind.split(".", 2)[1:]) if is_ocf else agent


def _end(child: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGKILL)
