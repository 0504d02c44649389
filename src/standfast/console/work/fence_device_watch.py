"""Polls each cluster for the state of its fence devices, because node reports include only the failing ones."""

import asyncio
from collections.abc import Callable

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.console.http_errors import RequestError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.work.commands import CommandRunner, Requester
from standfast.console.work.tasks import TaskManager
from standfast.decoding import UnreadableError, from_json
from standfast.wire.control.fencing import FenceReport
from standfast.wire.management.ricci import Right

EVERY_MS = 5 * 60 * 1000
AGAIN_MS = (
    30 * 1000
)  # after a failed poll, and once more after a change, since the nodes check in the background
CHANGED_MS = 4 * 1000  # minimum interval while the cluster changes
ANSWER_S = 20.0
AT_ONCE = 4
HISTORY_MAX = 50  # fencings that are kept here; the nodes have all
_LOOK_S = 2.0
_BYTES_MAX = 8 * 1024 * 1024

_COMMAND = ("standfast", "fence", "check", "--last", "--json")
_ASKER = Requester(account="the console", host="", rights=frozenset({Right.VIEW, Right.NODE_CMD}))


class _LastPoll(Struct, frozen=True):
    state: tuple[int, ...] = ()
    at_ms: int = 0
    answers: int = 0  # complete ones in this state


class FenceReportPoller(Struct, eq=False):
    """Keeps every cluster's fence report fresh."""

    _clusters: ClusterRegistry
    _commands: CommandRunner
    _tasks: TaskManager
    _clock_ms: Callable[[], int]
    _last: dict[str, _LastPoll] = field(default_factory=dict)

    async def run(self) -> None:
        """Poll the fence reports until cancelled."""
        while True:
            await self.poll_due_clusters()
            await asyncio.sleep(_LOOK_S)

    async def poll_due_clusters(self) -> None:
        """Poll the clusters whose report is old, or may have been changed by a fencing, an activation or a task."""
        ended_ms = {
            task.cluster: task.ended_ms for task in sorted(self._tasks.all(), key=lambda task: task.ended_ms)
        }
        due = []
        for key in self._clusters.ids():
            status = self._clusters.get_status(key).status
            if status is not None and status.quorate and status.synced:
                counts = len(status.fencing), len(status.alarms)
                state = (status.view_id, status.config_version, *counts, ended_ms.get(key, 0))
                if self._is_due(key, state):
                    due.append((key, state))
        for begin in range(0, len(due), AT_ONCE):
            async with asyncio.TaskGroup() as tasks:
                for key, state in due[begin : begin + AT_ONCE]:
                    tasks.create_task(self._poll_fence_report(key, state))

    def _is_due(self, key: str, state: tuple[int, ...]) -> bool:
        last = self._last.get(key, _LastPoll())
        interval_ms = CHANGED_MS if state != last.state else EVERY_MS if last.answers > 1 else AGAIN_MS
        return self._clock_ms() - last.at_ms >= interval_ms

    async def _poll_fence_report(self, key: str, state: tuple[int, ...]) -> None:
        last = self._last.get(key, _LastPoll())
        self._last[key] = poll = _LastPoll(
            state, self._clock_ms(), last.answers if state == last.state else 0
        )
        try:
            out, _, _ = await self._commands.run(key, _COMMAND, _ASKER, within_s=ANSWER_S)
            report = from_json(out, FenceReport, bytes_max=_BYTES_MAX)
            self._clusters.update_fence_report(key, replace(report, history=report.history[-HISTORY_MAX:]))
        except RequestError, UnreadableError:
            return  # what is known stays; a node that does not answer is shown as such anyway
        if not report.missing:
            self._last[key] = replace(poll, answers=poll.answers + 1)
