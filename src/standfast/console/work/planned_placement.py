"""Checks that a task has left its services on the nodes that its confirmation showed.

A command succeeds if the cluster has found any node for a service, which may not be the one that the user accepted.
"""

from collections.abc import Mapping
from time import monotonic, time

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.console.changes import ChangeNotifier
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.work.task import TaskState
from standfast.console.work.tasks import NAMES_SHOWN, RunningTask, TaskOutcome
from standfast.operations.services.selection import is_progressing
from standfast.wire.control.protocol import ServiceStatus

QUIET_MS = 2000  # covers the delay of a node's report, and the gap between two steps of the scheduler
WAIT_S_MAX = 300.0  # for services that are still starting when the command has ended
REPORT_S_MAX = 6.0  # after a failed command, whose result is known already
POLL_S = 0.5


class PlannedPlacement(Struct, eq=False):
    """The planned node of each service, by short name."""

    _clusters: ClusterRegistry
    _changes: ChangeNotifier
    _nodes: Mapping[str, str]

    async def check(self, progress: RunningTask, outcome: TaskOutcome) -> TaskOutcome:
        """Return a failure that names each service that has settled elsewhere, or else `outcome`. Raises NotFoundError."""
        if outcome.state is TaskState.LOST:
            return outcome
        is_done = outcome.state is TaskState.DONE
        missed = await self._await_result(progress, WAIT_S_MAX if is_done else REPORT_S_MAX)
        if missed is None:
            text = "the command has ended, but not all services are known to run as planned"
            return replace(outcome, state=TaskState.LOST, text=text) if is_done else outcome
        if not missed:
            return outcome
        texts: dict[str, str] = {row.name: self._describe_deviation(row) for row in missed}
        steps = tuple(
            replace(step, state=TaskState.FAILED, text=texts[step.subjects[0]])
            if step.state is TaskState.DONE and step.subjects and step.subjects[0] in texts
            else step
            for step in progress.task.steps
        )
        await progress.update(replace(progress.task, steps=steps))
        shown = list(texts.values())[:NAMES_SHOWN]
        more = (
            f"{len(texts) - len(shown)} more services do not run as planned"
            if len(texts) > len(shown)
            else ""
        )
        return replace(
            outcome, state=TaskState.FAILED, text="; ".join(filter(None, (outcome.text, *shown, more)))
        )

    async def _await_result(self, progress: RunningTask, within_s: float) -> list[ServiceStatus] | None:
        """Return the services that have settled elsewhere than planned; None after a timeout or a cancellation."""
        deadline_s, busy_ms = monotonic() + within_s, time() * 1000
        with self._changes.listen() as listener:
            while True:
                cluster = self._clusters.get_status(progress.task.cluster)
                missed = self._list_missed(cluster)
                if missed is None or any(map(is_progressing, missed)):
                    busy_ms = time() * 1000
                elif not missed or cluster.seen_ms >= busy_ms + QUIET_MS:
                    return missed
                if monotonic() >= deadline_s or progress.cancelled.is_set():
                    return None
                await listener.wait(POLL_S)

    def _list_missed(self, cluster: ClusterPicture) -> list[ServiceStatus] | None:
        """Return the services that do not run on their planned nodes, or None while no node reports services."""
        if cluster.status is None or cluster.status.services is None:
            return None
        return [
            row
            for row in cluster.services
            if (node := self._nodes.get(shorten_service_name(row.name)))
            and (row.state, row.owner) != ("started", node)
        ]

    def _describe_deviation(self, row: ServiceStatus) -> str:
        name = shorten_service_name(row.name)
        if row.state == "started":
            return f"{name} runs on {row.owner} instead of {self._nodes[name]}"
        return f"{name} is {row.state}, and does not run on {self._nodes[name]}"
