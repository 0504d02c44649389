"""Finds fencings and unplanned failovers in the clusters' event logs, however briefly they lasted."""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.alerts import News
from standfast.alerting.events import Occurrence, build_event, describe_outage, list_due_groups
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.http_errors import RequestError
from standfast.console.nodes.connection import OUTPUT_CHARS_MAX
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records
from standfast.console.work.commands import CommandRunner, Requester
from standfast.decoding import UnreadableError, from_json
from standfast.ledger.incidents import build_incidents
from standfast.ledger.report import Report
from standfast.wire.management.ricci import Right

INTERVAL_MS = 20_000  # minimum time between two reports of a cluster
OVERLAP_MS = 10 * 60_000  # consecutive reports overlap, because nodes can learn of an event late
BACK_MS_MAX = 24 * 60 * 60_000
SAME_MS = 3000  # maximum difference between two nodes' timestamps for one event
RECENT_MS = 2 * 60_000  # a cluster's first report is history, except for events this recent
ANSWER_S = 60.0
_POLLS_PER_CHANGE = 2  # the first report may come before the event is logged
_REQUESTER = Requester(account="the console", host="", rights=frozenset({Right.VIEW}))


class ReportedEvents(Struct, frozen=True, kw_only=True):
    """When a cluster's report was last read, and the end times of its recent events by node or service."""

    polled_ms: int
    ended_ms: dict[str, list[int]]


class EventPoller:
    """Reads a cluster's report after its nodes or services have changed."""

    def __init__(self, database: Database, commands: CommandRunner, clock_ms: Callable[[], int]) -> None:
        """Remember the reported events in `database`, so that a restart neither repeats nor misses one."""
        self._reported = Records(database, ReportedEvents)
        self._commands = commands
        self._clock_ms = clock_ms
        self._states: dict[str, object] = {}
        self._polls_due: dict[str, int] = {}
        self._next_poll_ms: dict[str, int] = {}

    async def poll(
        self, clusters: list[ClusterPicture], reported_ms: Mapping[str, Mapping[str, int]]
    ) -> list[News]:
        """Return the new events of these clusters, and forget all other clusters.

        `reported_ms` has the result of `track_reported_outages` for each cluster.
        """
        for key in self._reported.all().keys() - {cluster.id for cluster in clusters}:
            with suppress(StoreError):
                self._reported.remove(key)
            self._states.pop(key, None)
        polls = (
            self._poll_cluster(cluster, reported_ms.get(cluster.id, {}))
            for cluster in clusters
            if self._is_due(cluster)
        )
        return [event for events in await asyncio.gather(*polls) for event in events]

    def _is_due(self, cluster: ClusterPicture) -> bool:
        if (status := cluster.status) is None:
            return False
        state = (
            status.view_id,
            bool(status.fencing),
            [(service.owner, service.transition_s, service.down_since_s) for service in cluster.services],
        )
        if state != self._states.get(cluster.id):
            self._states[cluster.id], self._polls_due[cluster.id] = state, _POLLS_PER_CHANGE
        return self._polls_due[cluster.id] > 0 and self._clock_ms() >= self._next_poll_ms.get(cluster.id, 0)

    async def _poll_cluster(self, cluster: ClusterPicture, reported_ms: Mapping[str, int]) -> list[News]:
        """Return the events that are due and were not reported yet."""
        before, now_ms = self._reported.get(cluster.id), self._clock_ms()
        self._next_poll_ms[cluster.id] = now_ms + INTERVAL_MS
        elapsed_ms = min(BACK_MS_MAX, max(0, now_ms - before.polled_ms)) if before else 0
        # The first report covers more, so that the rounding of later ones uncovers no older event.
        minutes = (elapsed_ms + OVERLAP_MS) // 60_000 + (0 if before else 1)
        command = ("standfast", "report", "--json", "--since", f"{minutes}m")
        try:
            output, _, _ = await self._commands.run(cluster.id, command, _REQUESTER, within_s=ANSWER_S)
            report = from_json(output, Report, bytes_max=4 * OUTPUT_CHARS_MAX)
        except RequestError, UnreadableError:
            return []  # retried after the interval
        known = {
            subject: recent
            for subject, times in (before.ended_ms if before else {}).items()
            if (recent := [at_ms for at_ms in times if at_ms >= report.since_ms - OVERLAP_MS])
        }
        new = [
            occurrence
            for occurrence in _list_occurrences(report, cluster.id)
            if not _is_known(occurrence, known)
        ]
        # The first report may follow a failure that occurred just after the receivers were set up.
        wanted = [
            occurrence for occurrence in new if before or (occurrence.until_ms or now_ms) > now_ms - RECENT_MS
        ]
        groups = list_due_groups(wanted, report.until_ms)
        held = set(wanted).difference(*groups)
        for occurrence in new:
            if occurrence.until_ms is not None and occurrence not in held:
                known.setdefault(occurrence.subject, []).append(occurrence.until_ms)
        if all(occurrence.until_ms is None for occurrence in held):
            self._polls_due[cluster.id] -= 1
        with suppress(StoreError):  # with a full disk, repeating an event is better than missing it
            self._reported.put(cluster.id, ReportedEvents(polled_ms=now_ms, ended_ms=known))
        events = (build_event(group, cluster.name, reported_ms) for group in groups)
        return [replace(event, alert=replace(event.alert, cluster_id=cluster.id)) for event in events]


def _is_known(occurrence: Occurrence, ended_ms: Mapping[str, Sequence[int]]) -> bool:
    return occurrence.until_ms is not None and any(
        abs(occurrence.until_ms - at_ms) <= SAME_MS for at_ms in ended_ms.get(occurrence.subject, ())
    )


def _list_occurrences(report: Report, cluster_id: str) -> Iterator[Occurrence]:
    """Yield the completed fencings and the unplanned outages of each incident with a lost node or a failover."""
    latest_ms = {outage.service: outage.from_ms for outage in report.outages}
    for number, incident in enumerate(build_incidents(report)):
        for fencing in incident.fencings:
            if fencing.ended_ms is not None and not fencing.is_cancelled:
                yield Occurrence(
                    key=f"{cluster_id}\n{fencing.node}\n{fencing.ended_ms}",
                    incident=number,
                    subject=fencing.node,
                    origin=fencing.node,
                    from_ms=fencing.from_ms,
                    until_ms=fencing.ended_ms,
                    text=f"{fencing.how} ({fencing.why})",
                    is_fencing=True,
                )
        unplanned = [
            outage
            for outage in incident.outages
            if not outage.is_planned and (outage.target or outage.until_ms is None)
        ]
        restarts = {
            outage.root_id for outage in unplanned if outage.is_failure and outage.target == outage.source
        } - {""}
        absent = {absence.node for absence in incident.absences} | {
            fencing.node for fencing in incident.fencings
        }
        has_lost_node = any(not absence.is_planned for absence in incident.absences)
        if not incident.fencings and not any(
            (outage.is_failure or has_lost_node) and outage.target != outage.source for outage in unplanned
        ):
            continue
        for outage in (outage for outage in unplanned if outage.root_id not in restarts):
            node = outage.target if latest_ms[outage.service] == outage.from_ms else ""
            origin = outage.origin or incident.origin
            yield Occurrence(
                key=f"{cluster_id}\n{outage.service}\n{outage.recovered_ms}",
                incident=number,
                subject=outage.service,
                origin=origin,
                from_ms=outage.from_ms,
                until_ms=outage.recovered_ms,
                text=describe_outage(outage.service, f"{outage.ms / 1000:.1f} s", node),
                # Any other cause may quote a program, which receivers may not read.
                cause=outage.why if origin in absent else f"{origin} failed",
            )
