"""What programs of others say of themselves: fence agents, and the resource agents that a cluster.conf names."""

import os
import re
import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from threading import Timer

from standfast.conf.document import Element
from standfast.conf.fencing.fence_agent_quirks import PREFIX as FENCE_PREFIX
from standfast.errors import AgentError
from standfast.resources.agent import AgentMetadata
from standfast.resources.agent_call import AGENT_PATH, OWN_AGENT
from standfast.resources.builtin import CERTAIN_AGENTS
from standfast.resources.metadata import METADATA_BYTES_MAX, parse_metadata
from standfast.resources.ocf_agents import PREFIX, as_resource

METADATA_S_MAX = 20.0  # longest run of an agent that describes itself
ASKED_MAX = 32  # agents of one kind that are asked; a file with more of them is not from the field
AT_ONCE = 4
AGENT_BYTES_MAX = 1024 * 1024  # how much of a resource agent is read; the longest known has 90 KB
_TYPE = re.compile(r"""<resource-agent\b[^<>]*?\sname=\\?["']([\w.-]+)\\?["']""")


Prints = Callable[[Sequence[str], Mapping[str, str]], bytes]
"""`what_it_prints`, or what remembers that."""


def what_it_prints(
    words: Sequence[str], environ: Mapping[str, str], limit_s: float = METADATA_S_MAX
) -> bytes:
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
        limit = Timer(limit_s, _end, (child,))
        limit.start()
        text = child.stdout.read(METADATA_BYTES_MAX + 1)
        is_late = not limit.is_alive()
        limit.cancel()
        _end(child)
    if is_late:
        raise subprocess.TimeoutExpired(child.args, limit_s)
    return text


def resource_agents_of_others(
    of_rm: Iterable[Element], folder: Path, ocf_root: Path, prints: Prints = what_it_prints
) -> Mapping[str, AgentMetadata]:
    """Return what the agents say that a cluster.conf names and that are not ours, by type in lower case.

    `of_rm` are all elements of its <rm>, `folder` has rgmanager's. Those that are not here, or say nothing, are left out.
    """
    kinds = {element.name for element in of_rm}
    files = sorted(_files(kinds, folder, ocf_root))[:ASKED_MAX]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        found = list(pool.map(lambda one: _ask(one[0], one[1], ocf_root, prints), files)) if files else []
    return {agent.type.lower(): agent for agent in found if agent is not None}


def resource_agent_of_others(kind: str, folder: Path, ocf_root: Path) -> AgentMetadata | None:
    """Return what an agent says that is not ours; None where it is not here, or says nothing."""
    said = (_ask(name, file, ocf_root, what_it_prints) for name, file in _files({kind}, folder, ocf_root))
    return next((agent for agent in said if agent is not None), None)


def types_in(folder: Path) -> Mapping[str, Path]:
    """Return the agents in a folder of rgmanager's by type in lower case, of each the first; none is run for it.

    The daemon goes by their metadata, which stand in the agent or beside it. Where they do not, the file's name has to do.
    """
    try:
        files = sorted(filter(_is_agent, folder.iterdir()), reverse=True)
    except OSError:
        return {}  # most machines have no such folder
    return {_type_of(file).lower(): file for file in files}


def beginning(file: Path) -> str:
    """Return an agent's text; "" where it cannot be read."""
    try:
        with file.open("rb") as stream:
            return stream.read(AGENT_BYTES_MAX).decode(errors="replace")
    except OSError:
        return ""


def _is_agent(file: Path) -> bool:
    """Whether the daemon would ask this file: not a backup, nor one of fence-agents, nor a link to ours."""
    if (
        file.name.startswith(FENCE_PREFIX)
        or file.name.endswith("~")
        or file.suffix.lower().startswith(".rpm")
    ):
        return False
    is_ours = file.is_symlink() and file.readlink() == Path(OWN_AGENT)
    return not is_ours and file.suffix != ".metadata" and file.is_file() and os.access(file, os.X_OK)


def _type_of(file: Path) -> str:
    texts = (beginning(one) for one in (file, file.with_suffix(".metadata")) if one.is_file())
    return next((found[1] for found in map(_TYPE.search, texts) if found), file.stem)


def _files(kinds: set[str], folder: Path, ocf_root: Path) -> Iterator[tuple[str, Path]]:
    installed = types_in(folder)
    for kind in kinds:
        if kind.startswith(PREFIX) and kind.count(".") >= 2:
            _, provider, name = kind.split(".", 2)
            yield kind, ocf_root / "resource.d" / provider / name
        elif kind.lower() not in CERTAIN_AGENTS and kind.lower() in installed:
            yield kind, installed[kind.lower()]


def _ask(kind: str, file: Path, ocf_root: Path, prints: Prints) -> AgentMetadata | None:
    if not file.is_file() or not os.access(file, os.X_OK):
        return None
    is_ocf = kind.startswith(PREFIX)
    environ = {"PATH": AGENT_PATH, "OCF_ROOT": str(ocf_root if is_ocf else file.parent)}
    try:
        agent = parse_metadata(prints((str(file), "meta-data"), environ))
    except (OSError, subprocess.TimeoutExpired, AgentError):
        return None
    return as_resource(agent, *kind.split(".", 2)[1:]) if is_ocf else agent


def _end(child: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGKILL)
