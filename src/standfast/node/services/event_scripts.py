"""Runs the administrator's event scripts sequentially on the coordinator node.

A script runs in its own process, so its errors do not affect the daemon. It receives the event
as JSON on standard input. Like an operator, it acts through requests that the cluster may refuse.
See docs/operate/automation.md.
"""

import asyncio
import logging
import os
import re
import sys
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path

from msgspec import json

from standfast.cluster.explanation.script_events import ScriptEvent, list_script_events, matches_script_filter
from standfast.cluster.participant import Participant
from standfast.cluster.replication.replica import get_coordinator
from standfast.cluster.state import ClusterState
from standfast.conf.model import EventScript
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.node.agents.executor import AgentCommand, AgentExecutor
from standfast.node.agents.output import extract_last_line
from standfast.wire.agent_calls import STOP_PROCESSING
from standfast.wire.paths import PREFIX_VARIABLE

RUN_MS_MAX = 600_000  # script timeout; the script is then killed, and the failure is logged
QUEUE_MAX = 1000  # queued events; beyond this, the oldest are dropped and that is logged
READ_S_MAX = 10.0  # time limit for reading a script's first lines
HEAD_BYTES_MAX = 1024 * 1024
_INTERPRETER_LINE = re.compile(rb"#![ \t]*([^\s\0]+)[ \t]*([^\r\n\0]*)")
_OWN_IMPORT = re.compile(rb"\b(?:from|import)\s+standfast\b(?!\.client\b)")

logger = logging.getLogger(__name__)


class EventScriptRunner:
    """Derives events from changes of the cluster state, and runs the scripts that match them."""

    def __init__(
        self,
        executor: AgentExecutor,
        get_participant: Callable[[], Participant],
        record_event: Callable[[str, str, str], None],
        *,
        path: str,
        prefix: str,
    ) -> None:
        """`record_event` adds an event name, subject and text to the history. `path` is the PATH of the scripts."""
        self._executor = executor
        self._get_participant = get_participant
        self._record_event = record_event
        self._environment = (
            ("PATH", path),
            ("LANG", "C.UTF-8"),
            ("STANDFAST_EVENT", "1"),
            *(((PREFIX_VARIABLE, prefix),) if prefix else ()),
        )
        self._numbers = count(1)
        self._last_state: ClusterState | None = None
        self._waiting: deque[tuple[EventScript, ScriptEvent]] = deque(maxlen=QUEUE_MAX)
        self._has_work = asyncio.Event()

    def queue_matching_scripts(self) -> None:
        """Queue the scripts that match the changes of the cluster state since the previous call."""
        session = self._get_participant().session
        before, after = self._last_state, session.state
        self._last_state = after
        if before is None or after is None or before is after or not after.config.rm.events:
            return
        if session.quorate is not True or get_coordinator(session) != session.me.nodeid:
            return
        for script_event in list_script_events(before, after):
            for script in after.config.rm.events:
                if matches_script_filter(script, script_event, session.me.name):
                    if len(self._waiting) == QUEUE_MAX:
                        self._record_event(
                            "script.dropped", self._waiting[0][0].name, "too many events are queued"
                        )
                    self._waiting.append((script, script_event))
                    self._has_work.set()

    async def run(self) -> None:
        """Run queued scripts one at a time, until cancelled."""
        while True:
            await self._has_work.wait()
            script, script_event = self._waiting.popleft()
            if await self._run_script(script, script_event) == STOP_PROCESSING:
                while self._waiting and self._waiting[0][1] is script_event:
                    self._waiting.popleft()
            if not self._waiting:
                self._has_work.clear()

    async def _run_script(self, script: EventScript, script_event: ScriptEvent) -> int | None:
        program, *arguments = await _build_command(script)
        order = AgentCommand(
            program=program,
            arguments=tuple(arguments),
            environment=self._environment,
            stdin=json.encode(script_event) + b"\n",
            timeout_ms=RUN_MS_MAX,
            record=f"event.{next(self._numbers)}",
        )
        never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        outcome = await self._executor.run(order, never)
        message = extract_last_line(outcome.output)
        if outcome.timed_out:
            self._record_event("script.failed", script.name, f"timed out after {RUN_MS_MAX // 1000} s")
        elif outcome.exit_code not in (0, STOP_PROCESSING):
            self._record_event("script.failed", script.name, message or f"exit status {outcome.exit_code}")
        elif message:
            self._record_event("script.ran", script.name, message)
        else:
            logger.info("script.ran", extra={"script": script.name})
        return outcome.exit_code


async def _build_command(script: EventScript) -> tuple[str, ...]:
    """Return the command of a script: with the interpreter of its #! line, if it has one, or else with ours.

    A script that imports more of Standfast than `standfast.client` always gets ours, since no other can load that.
    """
    own = (sys.executable, "-I")
    if not script.file:
        return (*own, "-c", script.text)
    try:
        head = await call_in_thread_with_timeout(partial(_read_head, script.file), READ_S_MAX)
    except OSError, RuntimeError:  # the interpreter reports an unreadable file
        head = b""
    if (named := _INTERPRETER_LINE.match(head)) and not _OWN_IMPORT.search(head):
        return (*(os.fsdecode(word.strip()) for word in named.groups() if word), script.file)
    return (*own, script.file)


def _read_head(file: str) -> bytes:
    with Path(file).open("rb") as stream:
        return stream.read(HEAD_BYTES_MAX)
