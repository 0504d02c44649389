"""Queries the metadata of resource agents in parallel, with timeouts.

A restarting daemon must not wait for a hung agent, because its node is fenced if it rejoins late. Metadata is therefore
cached for the current boot, and the cache is used for agents that time out.
"""

import logging
import subprocess
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from msgspec import Struct, json

from standfast.decoding import UnreadableError
from standfast.errors import AgentMetadataError
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_typed_json
from standfast.resources.agent import AgentMetadata
from standfast.resources.metadata import parse_metadata
from standfast.this_machine.agent_descriptions import build_metadata_call, capture_output

METADATA_S_MAX = 10.0  # longest run of `FILE meta-data`
# total timeout after a daemon restart, whose grace period is 10 s
ALL_S_MAX = 4.0
CACHE_BYTES_MAX = 64 * 1024 * 1024  # enough for several hundred agents with long metadata
_AT_ONCE = 4
_ROOT_ELEMENT = b"<resource-agent"

logger = logging.getLogger(__name__)


class _CachedMetadata(Struct, frozen=True, kw_only=True):
    """The cached metadata output of one agent. It is valid while the file's modification time and size are unchanged."""

    file: str
    changed_ns: int
    size: int
    text: bytes


class MetadataQuery:
    """The metadata queries for one daemon start or one new configuration."""

    def __init__(
        self,
        cache_file: Path | None = None,
        *,
        agent_timeout_s: float = METADATA_S_MAX,
        all_s_max: float | None = None,
    ) -> None:
        """`cache_file` is the metadata cache file of this boot. `all_s_max` limits the total time, counted from now."""
        self._cache_file = cache_file
        self._agent_timeout_s = agent_timeout_s
        self._cache = {} if cache_file is None else _load_cache(cache_file)
        self._deadline_s = None if all_s_max is None else time.monotonic() + all_s_max

    def query_metadata(
        self, files: Sequence[Path], *, root: Path | None = None
    ) -> list[AgentMetadata | None]:
        """Return the metadata of each file, or None for a file that is not an agent. `root` is their OCF_ROOT."""
        try:
            with ThreadPoolExecutor(_AT_ONCE) as pool:
                found = list(pool.map(lambda file: self._query_agent(file, root or file.parent), files))
        except RuntimeError:  # no thread is available
            found = [self._query_agent(file, root or file.parent) for file in files]
        self._save_cache()
        return found

    def _query_agent(self, file: Path, root: Path) -> AgentMetadata | None:
        limit_s = self._agent_timeout_s
        if self._deadline_s is not None:
            limit_s = min(limit_s, self._deadline_s - time.monotonic())
        text = _run_metadata_action(file, limit_s, root) if limit_s > 0 else None
        stamp = _read_mtime_and_size(file)
        if text is None:
            before = self._cache.get(str(file))
            reason = (
                f"its metadata query timed out after {max(0.0, limit_s):.1f} s; run it with the argument "
                "meta-data"
            )
            if before is None or (before.changed_ns, before.size) != stamp:
                logger.warning("agent.unusable", extra={"file": str(file), "reason": reason})
                return None
            logger.warning(
                "agent.late", extra={"file": str(file), "reason": f"{reason}; using its previous metadata"}
            )
            text = before.text
        agent = _parse_agent_metadata(file, text)
        if agent is not None:
            self._cache[str(file)] = _CachedMetadata(
                file=str(file), changed_ns=stamp[0], size=stamp[1], text=text
            )
        return agent

    def _save_cache(self) -> None:
        if self._cache_file is None:
            return
        try:
            replace_file(self._cache_file, json.encode(list(self._cache.values())))
        except OSError as failure:
            fields = {"file": str(self._cache_file), "reason": failure.strerror}
            logger.warning("agents.not-noted", extra=fields)


def create_startup_query(cache_file: Path) -> MetadataQuery:
    """Create the metadata query for daemon startup. Only the first daemon of a boot has no total timeout."""
    return MetadataQuery(cache_file, all_s_max=ALL_S_MAX if cache_file.exists() else None)


def _load_cache(cache_file: Path) -> dict[str, _CachedMetadata]:
    try:
        return {
            metadata.file: metadata
            for metadata in read_typed_json(cache_file, list[_CachedMetadata], CACHE_BYTES_MAX)
        }
    except OSError, UnreadableError:
        return {}  # no cache yet in this boot, or written by another release


def _read_mtime_and_size(file: Path) -> tuple[int, int]:
    try:
        found = file.stat()
    except OSError:
        return 0, 0
    return found.st_mtime_ns, found.st_size


def _run_metadata_action(file: Path, limit_s: float, root: Path) -> bytes | None:
    """Return the output of `FILE meta-data`, or None on timeout."""
    try:
        return capture_output(*build_metadata_call(file, root), limit_s)
    except subprocess.TimeoutExpired:
        return None
    except OSError:
        return b""


def _parse_agent_metadata(file: Path, text: bytes) -> AgentMetadata | None:
    if not text.strip():
        return None
    try:
        return parse_metadata(text)
    except AgentMetadataError as failure:
        level = logging.WARNING if _ROOT_ELEMENT in text else logging.INFO  # else it is some other program
        logger.log(level, "agent.unusable", extra={"file": str(file), "reason": str(failure)})
        return None
