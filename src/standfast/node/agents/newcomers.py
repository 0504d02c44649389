"""Resource agents that a running daemon learns of: installed meanwhile, or first named by a new configuration."""

import asyncio
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from standfast.conf.load import Loaded, load
from standfast.node.agents.installed_agents import Agents, find_agents, unknown_ocf_agents, with_ocf_agents
from standfast.node.agents.metadata_query import Inquiry
from standfast.node.event_loop_yielding import aside_if_long


def checker_of(release: str) -> str:
    """Return what the checks of a cluster.conf depend on, beside agents: each Python knows other characters."""
    return release and f"{release} on Python {sys.version_info.major}.{sys.version_info.minor}"


class Newcomers:
    """Adds to the daemon's agents; those that it knows stay as they are, since services run by them."""

    def __init__(
        self, agents: Agents, folders: Sequence[Path], notes: Path, changed: Callable[[], None]
    ) -> None:
        """`notes` is the file with what agents said in this boot; `changed` is called when there are more."""
        self._agents = agents
        self._folders = folders
        self._notes = notes
        self._changed = changed
        self._proposal: tuple[str, Loaded] | None = None

    async def read_proposal(self, document: str) -> Loaded:
        """Read and check a cluster.conf by the agents of this node, which may have to take it in a moment."""
        loaded, known = await self.read(document), len(self._agents.programs)
        if loaded.lacks_agents:  # one may be there by now, and have the next daemon refuse the file
            await self.look_again(document)
            loaded = loaded if len(self._agents.programs) == known else await self.read(document)
        self._proposal = (document, loaded)
        return loaded

    async def read(self, document: str) -> Loaded:
        """Read and check a cluster.conf by the agents of this node, unless it has just been proposed here."""
        proposal, self._proposal = self._proposal, None
        if proposal is not None and proposal[0] == document:
            return proposal[1]
        await self.learn(document)
        return await asyncio.to_thread(load, "cluster.conf", document.encode(), self._agents.metadata)

    async def take_unread(self, document: str) -> None:
        """Be ready for a cluster.conf that needs no check here."""
        self._proposal = None
        await self.learn(document)

    async def learn(self, document: str) -> None:
        """Find the agents that a configuration names and this daemon does not know yet."""
        known = self._agents
        if await aside_if_long(document, lambda: unknown_ocf_agents(known, document)):
            self._take(
                await asyncio.to_thread(lambda: with_ocf_agents(known, document, Inquiry(self._notes)))
            )

    async def look_again(self, document: str) -> None:
        """Look once more for those that a service lacks."""
        self._take(await asyncio.to_thread(lambda: find_agents(self._folders, Inquiry(self._notes))))
        await self.learn(document)

    def _take(self, found: Agents) -> None:
        new = found.programs.keys() - self._agents.programs.keys()
        if new:
            self._agents.metadata.update((kind, found.metadata[kind]) for kind in new)
            self._agents.programs.update((kind, found.programs[kind]) for kind in new)
            self._changed()
