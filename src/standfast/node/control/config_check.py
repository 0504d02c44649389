"""The checks of a cluster.conf against this machine, for a command that would take longer to load them than they run.

The daemon's own work must not depend on it. So it has a thread of its own, which may hang at a file of a dead server, and
for which the daemon's end does not wait. Whenever it is busy or slow, the command is told to check the file itself.
"""

import asyncio
import logging
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue
from threading import Thread

from standfast.conf.redact import SECRET_NEARBY
from standfast.node.control.control_socket import Reply
from standfast.this_machine.agent_descriptions import what_it_prints
from standfast.this_machine.facts import load_here
from standfast.wire.config import CHECKED_CHARS_MAX, CheckConfig, ConfigChecked
from standfast.wire.control import Answer, Failure

AGENTS_S_MAX = 2.0  # for all agents of a file together to describe themselves
_NOT_NOW = Failure(code="daemon-busy", text="the daemon cannot check this file at once; use: standfast check")

_Stamp = tuple[str, int, int]  # a program, when its file was changed (ns), and its size

logger = logging.getLogger(__name__)


class _LateError(Exception):
    """An agent takes its time, which is no fault of the file's."""


class ConfigCheck:
    """Checks one file at a time."""

    def __init__(self, path: str) -> None:
        """`path` is where fence agents are looked for."""
        self._environ = {"PATH": path}
        self._loop = asyncio.get_running_loop()
        self._calls: SimpleQueue[tuple[CheckConfig, Reply]] = SimpleQueue()
        self._is_busy = False
        self._said: dict[_Stamp, bytes] = {}  # by the agents of the last file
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
        deadline_s = time.monotonic() + AGENTS_S_MAX
        before, self._said = self._said, {}

        def prints(words: Sequence[str], environ: Mapping[str, str]) -> bytes:
            status = Path(words[0]).stat()
            stamp = (words[0], status.st_ctime_ns, status.st_size)
            text = self._said[stamp] = before.get(stamp) or _in_time(words, environ, deadline_s)
            return text

        loaded = load_here(call.name, call.document.encode(), self._environ, prints)
        has_secrets = SECRET_NEARBY.search(call.document) is not None
        return ConfigChecked(valid=loaded.cluster is not None, secrets=has_secrets, findings=loaded.lines)


def _in_time(words: Sequence[str], environ: Mapping[str, str], deadline_s: float) -> bytes:
    left_s = deadline_s - time.monotonic()
    if left_s <= 0:
        raise _LateError
    try:
        return what_it_prints(words, environ, left_s)
    except subprocess.TimeoutExpired:
        raise _LateError from None
