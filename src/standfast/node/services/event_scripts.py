"""The administrator's event scripts: run one after the other, on the node that decides for the cluster.

A script is a Python program in a process of its own. It gets the event as JSON on its standard input, and acts as an
operator does: by requests, which the cluster may refuse. What it does wrong ends with it. See docs/events.md.
"""

import asyncio
import logging
import sys
from collections import deque
from collections.abc import Callable
from itertools import count

from msgspec import json

from standfast.cluster.participant import Participant
from standfast.cluster.replica import coordinator
from standfast.cluster.script_events import Happening, concerns, happenings
from standfast.cluster.state import ClusterState
from standfast.conf.model import EventScript
from standfast.node.agents.agency import Agency, Order
from standfast.node.agents.output import last_line
from standfast.wire.agent_calls import STOP_PROCESSING
from standfast.wire.paths import PREFIX_VARIABLE

RUN_MS_MAX = 600_000  # longest run of a script; then SIGKILL, and it is noted
QUEUE_MAX = 1000  # events that wait; the oldest are dropped beyond that, and that is noted

logger = logging.getLogger(__name__)


class EventScripts:
    """Takes note of what happens, and runs what wants to know."""

    def __init__(
        self,
        agency: Agency,
        participant: Callable[[], Participant],
        note: Callable[[str, str, str], None],
        *,
        path: str,
        prefix: str,
    ) -> None:
        """`note` takes an event name, a subject and a text for the history; `path` is where scripts find programs."""
        self._agency = agency
        self._participant = participant
        self._note = note
        self._environment = (
            ("PATH", path),
            ("LANG", "C.UTF-8"),
            ("STANDFAST_EVENT", "1"),
            *(((PREFIX_VARIABLE, prefix),) if prefix else ()),
        )
        self._numbers = count(1)
        self._seen: ClusterState | None = None
        self._waiting: deque[tuple[EventScript, Happening]] = deque(maxlen=QUEUE_MAX)
        self._has_work = asyncio.Event()

    def look(self) -> None:
        """The state may be another than before."""
        session = self._participant().session
        before, after = self._seen, session.state
        self._seen = after
        if before is None or after is None or before is after or not after.config.rm.events:
            return
        if session.quorate is not True or coordinator(session) != session.me.nodeid:
            return
        for happening in happenings(before, after):
            for script in after.config.rm.events:
                if concerns(script, happening, session.me.name):
                    if len(self._waiting) == QUEUE_MAX:
                        self._note("script.dropped", self._waiting[0][0].name, "too many events wait")
                    self._waiting.append((script, happening))
                    self._has_work.set()

    async def run(self) -> None:
        """Run scripts as long as the daemon lives."""
        while True:
            await self._has_work.wait()
            script, happening = self._waiting.popleft()
            if await self._run(script, happening) == STOP_PROCESSING:
                while self._waiting and self._waiting[0][1] is happening:
                    self._waiting.popleft()
            if not self._waiting:
                self._has_work.clear()

    async def _run(self, script: EventScript, happening: Happening) -> int | None:
        words = (script.file,) if script.file else ("-c", script.text)
        order = Order(
            program=sys.executable,
            words=("-I", *words),
            environment=self._environment,
            given=json.encode(happening) + b"\n",
            limit_ms=RUN_MS_MAX,
            record=f"event.{next(self._numbers)}",
        )
        never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        outcome = await self._agency.run(order, never)
        said = last_line(outcome.output)
        if outcome.timed_out:
            self._note("script.failed", script.name, f"it was ended after {RUN_MS_MAX // 1000} s")
        elif outcome.exit_code not in (0, STOP_PROCESSING):
            self._note("script.failed", script.name, said or f"exit status {outcome.exit_code}")
        elif said:
            self._note("script.ran", script.name, said)
        else:
            logger.info("script.ran", extra={"script": script.name})
        return outcome.exit_code
