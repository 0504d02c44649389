"""The checks of a cluster.conf against this machine, for a command that would take longer to load them than they run.

The daemon's own work must not depend on it. So it has a thread of its own, which may hang at a file of a dead server, and
for which the daemon's end does not wait. Whenever it is busy or slow, the command is told to check the file itself.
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
from standfast.node.control.control_socket import Reply
from standfast.this_machine.agent_descriptions import Asker, what_it_prints
from standfast.this_machine.facts import load_here
from standfast.wire.config import CHECKED_CHARS_MAX, CheckConfig, ConfigChecked
from standfast.wire.control import Answer, Failure

AGENTS_S_MAX = 2.0  # for all agents of a file together to describe themselves
KEPT_S = 600.0  # how long that counts for the next files; it may depend on more than the agent's own files
_NOT_NOW = Failure(code="daemon-busy", text="the daemon cannot check this file at once; use: standfast check")

_Said = dict[
    object, tuple[float, bytes]
]  # for a program as it is now: when it was asked, and what it has printed
_Asked = TypeVar("_Asked")
_Told = TypeVar("_Told")

logger = logging.getLogger(__name__)


class _LateError(Exception):
    """An agent takes its time, which is no fault of the file's."""


class _HastyAsker(Asker):
    """Asks for one file, without threads; `before` is what was said for the last one."""

    def __init__(self, before: _Said) -> None:
        self.said: _Said = {}
        self._before = before
        self._began_s = time.monotonic()

    # typing.override, which these would carry, comes with Python 3.12.
    def prints(self, words: Sequence[str], environ: Mapping[str, str]) -> bytes:  # type: ignore[explicit-override]
        """Raises _LateError, too."""
        program = Path(words[0])
        key = (program, _stamp(program), _stamp(program.with_suffix(".metadata")))
        asked_s, text = self._before.get(key, (-math.inf, b""))
        if asked_s + KEPT_S < self._began_s:
            asked_s, left_s = self._began_s, self._began_s + AGENTS_S_MAX - time.monotonic()
            try:
                text = what_it_prints(words, environ, left_s, _make_ordinary)
            except subprocess.TimeoutExpired:
                raise _LateError from None
        if b"</resource-agent>" in text:
            self.said[key] = (asked_s, text)
        return text

    def each(self, ask: Callable[[_Asked], _Told], asked: Sequence[_Asked]) -> list[_Told]:  # type: ignore[explicit-override]
        """One after the other: the daemon's end would wait for the threads of a pool."""
        return [ask(one) for one in asked]


class ConfigCheck:
    """Checks one file at a time."""

    def __init__(self, path: str) -> None:
        """`path` is where fence agents are looked for."""
        self._environ = {"PATH": path}
        self._loop = asyncio.get_running_loop()
        self._calls: SimpleQueue[tuple[CheckConfig, Reply]] = SimpleQueue()
        self._is_busy = False
        self._asker = _HastyAsker({})
        Thread(target=self._serve, name="checks", daemon=True).start()

    def take_call(self, call: CheckConfig, reply: Reply) -> None:
        """Begin to check; the answer comes later."""
        if self._is_busy or len(call.document) > CHECKED_CHARS_MAX:
            reply(_NOT_NOW)
            return
        self._is_busy = True
        self._calls.put((call, reply))

    def _serve(self) -> None:
        while True:
            call, reply = self._calls.get()
            answer: Answer = _NOT_NOW
            try:
                answer = self._check(call)
            except _LateError:
                pass
            except Exception as failure:  # noqa: BLE001 - such as want of threads; the command meets a defect again
                logger.warning("config.not-checked", extra={"reason": type(failure).__name__})
            with suppress(RuntimeError):  # the daemon has ended meanwhile
                self._loop.call_soon_threadsafe(self._answer, reply, answer)

    def _answer(self, reply: Reply, answer: Answer) -> None:
        self._is_busy = False
        reply(answer)

    def _check(self, call: CheckConfig) -> ConfigChecked:
        self._asker = _HastyAsker(self._asker.said)
        loaded = load_here(call.name, call.document.encode(), self._environ, self._asker)
        has_secrets = contains_secret(call.document)
        return ConfigChecked(valid=loaded.cluster is not None, secrets=has_secrets, findings=loaded.lines)


def _stamp(file: Path) -> tuple[int, int] | None:
    """Return what tells a file from another one in its place."""
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_ctime_ns, status.st_size


def _make_ordinary(pid: int) -> None:
    """The daemon is spared when memory is short; what it starts is not."""
    with suppress(OSError):
        Path(f"/proc/{pid}/oom_score_adj").write_text("0")
