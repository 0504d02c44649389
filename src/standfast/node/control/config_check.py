"""Validates a cluster.conf against this machine for commands, for which importing the checks costs more than running them.

Validation can hang on a file of a failed server, so it runs in a dedicated thread that the daemon never waits for, even
at exit. If that thread is busy or slow, the command is told to validate the file itself.
"""

import asyncio
import logging
import math
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue
from threading import Thread
from typing import TypeVar

from standfast.conf.redact import contains_secret
from standfast.node.control.control_socket import ReplyCallback
from standfast.this_machine.agent_descriptions import MetadataRunner, capture_output
from standfast.this_machine.facts import load_with_machine_facts
from standfast.wire.config import CHECKED_CHARS_MAX, CheckConfig, ConfigChecked
from standfast.wire.control import Answer, Failure

AGENTS_S_MAX = 2.0  # total timeout for the metadata of all agents of one file
METADATA_CACHE_S = 600.0  # cache lifetime of metadata, which may depend on more than the agent's own files
_BUSY = Failure(
    code="daemon-busy", text="the daemon cannot check this file immediately; use: standfast config check"
)

# Per agent file version: the time of the query and its output.
_MetadataCache = dict[object, tuple[float, bytes]]
_Asked = TypeVar("_Asked")
_Told = TypeVar("_Told")

logger = logging.getLogger(__name__)


class _AgentTimeoutError(Exception):
    """An agent exceeded the metadata timeout. This does not make the file invalid."""


class _CachingMetadataReader(MetadataRunner):
    """Queries agent metadata for one file, without threads. `before` is the cache from the previous file."""

    def __init__(self, previous_cache: _MetadataCache) -> None:
        self.cache: _MetadataCache = {}
        self._previous_cache = previous_cache
        self._began_s = time.monotonic()

    # These methods lack typing.override, which requires Python 3.12.
    def read_output(self, words: Sequence[str], environ: Mapping[str, str]) -> bytes:  # type: ignore[explicit-override]
        """Return an agent's output, from the cache if possible. Raises _AgentTimeoutError on timeout."""
        program = Path(words[0])
        key = (program, _read_ctime_and_size(program), _read_ctime_and_size(program.with_suffix(".metadata")))
        asked_s, text = self._previous_cache.get(key, (-math.inf, b""))
        if asked_s + METADATA_CACHE_S < self._began_s:
            asked_s, left_s = self._began_s, self._began_s + AGENTS_S_MAX - time.monotonic()
            try:
                text = capture_output(words, environ, left_s, _reset_oom_score)
            except subprocess.TimeoutExpired:
                raise _AgentTimeoutError from None
        if b"</resource-agent>" in text:
            self.cache[key] = (asked_s, text)
        return text

    def map_agents(self, ask: Callable[[_Asked], _Told], asked: Sequence[_Asked]) -> list[_Told]:  # type: ignore[explicit-override]
        """Run the queries sequentially, because a thread pool would delay the daemon's exit."""
        return [ask(one) for one in asked]


class BackgroundConfigValidator:
    """Validates one configuration file at a time in a background thread."""

    def __init__(self, path: str) -> None:
        """`path` is the search path for fence agents."""
        self._environ = {"PATH": path}
        self._loop = asyncio.get_running_loop()
        self._calls: SimpleQueue[tuple[CheckConfig, ReplyCallback]] = SimpleQueue()
        self._is_busy = False
        self._metadata_reader = _CachingMetadataReader({})
        Thread(target=self._run_validation_loop, name="checks", daemon=True).start()

    def handle_call(self, call: CheckConfig, reply: ReplyCallback) -> None:
        """Start validating a file and reply later. Refuses at once if busy or if the file is too large."""
        if self._is_busy or len(call.document) > CHECKED_CHARS_MAX:
            reply(_BUSY)
            return
        self._is_busy = True
        self._calls.put((call, reply))

    def _run_validation_loop(self) -> None:
        while True:
            call, reply = self._calls.get()
            answer: Answer = _BUSY
            try:
                answer = self._validate_config(call)
            except _AgentTimeoutError:
                pass
            except Exception as failure:  # noqa: BLE001 - such as a thread limit; a bug recurs in the command
                logger.warning("config.not-checked", extra={"reason": type(failure).__name__})
            with suppress(RuntimeError):  # the event loop is already closed
                self._loop.call_soon_threadsafe(self._send_result, reply, answer)

    def _send_result(self, reply: ReplyCallback, answer: Answer) -> None:
        self._is_busy = False
        reply(answer)

    def _validate_config(self, call: CheckConfig) -> ConfigChecked:
        self._metadata_reader = _CachingMetadataReader(self._metadata_reader.cache)
        loaded = load_with_machine_facts(
            call.name, call.document.encode(), self._environ, self._metadata_reader
        )
        has_secrets = contains_secret(call.document)
        return ConfigChecked(valid=loaded.cluster is not None, secrets=has_secrets, findings=loaded.lines)


def _read_ctime_and_size(file: Path) -> tuple[int, int] | None:
    """Return the ctime and size, which reveal a replaced file, or None if stat fails."""
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_ctime_ns, status.st_size


def _reset_oom_score(pid: int) -> None:
    """Remove the OOM killer protection that a child process inherits from the daemon."""
    with suppress(OSError):
        Path(f"/proc/{pid}/oom_score_adj").write_text("0")
