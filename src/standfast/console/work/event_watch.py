"""Finds fencings and unplanned failovers in the clusters' event logs, however briefly they lasted."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress

from msgspec import Struct

from standfast.alerting.alerts import Alert, News
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.http_errors import RequestError
from standfast.console.nodes.connection import OUTPUT_CHARS_MAX
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records
from standfast.console.work.commands import CommandRunner, Requester
from standfast.decoding import UnreadableError, from_json
from standfast.ledger.report import Fencing, Outage
from standfast.wire.health import Severity
from standfast.wire.ricci import Right

INTERVAL_MS = 20_000  # minimum time between two reports of a cluster
OVERLAP_MS = 10 * 60_000  # consecutive reports overlap, because nodes can learn of an event late
BACK_MS_MAX = 24 * 60 * 60_000
SAME_MS = 3000  # maximum difference between two nodes' timestamps for one event
RECENT_MS = 2 * 60_000  # a cluster's first report is history, except for events this recent
ANSWER_S = 60.0
_POLLS_PER_CHANGE = 2  # the first report may come before the event is logged
_REQUESTER = Requester(account="the console", host="", rights=frozenset({Right.VIEW}))


class _Report(Struct, frozen=True, kw_only=True):
    """The relevant fields of `standfast report --json`."""

    since_ms: int
    outages: tuple[Outage, ...] = ()
    fencings: tuple[Fencing, ...] = ()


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

    async def poll(self, clusters: list[ClusterPicture]) -> list[News]:
        """Return the new events of these clusters, and forget all other clusters."""
        for key in self._reported.all().keys() - {cluster.id for cluster in clusters}:
            with suppress(StoreError):
                self._reported.remove(key)
            self._states.pop(key, None)
        found = await asyncio.gather(*(self._poll_cluster(one) for one in clusters if self._is_due(one)))
        return [News(alert, is_over=True, is_event=True) for alerts in found for alert in alerts]

    def _is_due(self, cluster: ClusterPicture) -> bool:
        if (status := cluster.status) is None:
            return False
        state = (
            status.view_id,
            bool(status.fencing),
            [(one.owner, one.transition_s) for one in cluster.services],
        )
        if state != self._states.get(cluster.id):
            self._states[cluster.id], self._polls_due[cluster.id] = state, _POLLS_PER_CHANGE
        return self._polls_due[cluster.id] > 0 and self._clock_ms() >= self._next_poll_ms.get(cluster.id, 0)

    async def _poll_cluster(self, cluster: ClusterPicture) -> list[Alert]:
        """Return the events that were not reported yet."""
        before, now_ms = self._reported.get(cluster.id), self._clock_ms()
        self._next_poll_ms[cluster.id] = now_ms + INTERVAL_MS
        elapsed_ms = min(BACK_MS_MAX, max(0, now_ms - before.polled_ms)) if before else 0
        # The first report covers more, so that the rounding of later ones uncovers no older event.
        minutes = (elapsed_ms + OVERLAP_MS) // 60_000 + (0 if before else 1)
        command = ("standfast", "report", "--json", "--since", f"{minutes}m")
        try:
            output, _, _ = await self._commands.run(cluster.id, command, _REQUESTER, within_s=ANSWER_S)
            report = from_json(output, _Report, bytes_max=4 * OUTPUT_CHARS_MAX)
        except (RequestError, UnreadableError):
            return []  # retried after the interval
        self._polls_due[cluster.id] -= 1
        known = {
            subject: recent
            for subject, times in (before.ended_ms if before else {}).items()
            if (recent := [at_ms for at_ms in times if at_ms >= report.since_ms - OVERLAP_MS])
        }
        new = [
            event
            for event in _list_events(report)
            if all(abs(event.ended_ms - at_ms) > SAME_MS for at_ms in known.get(event.subject, ()))
        ]
        for event in new:
            known.setdefault(event.subject, []).append(event.ended_ms)
        with suppress(StoreError):  # with a full disk, repeating an event is better than missing it
            self._reported.put(cluster.id, ReportedEvents(polled_ms=now_ms, ended_ms=known))
        # The first report may follow a failure that occurred just after the receivers were set up.
        return [
            _build_alert(cluster, event) for event in new if before or event.ended_ms > now_ms - RECENT_MS
        ]


class _Event(Struct, frozen=True):
    subject: str
    text: str
    began_ms: int
    ended_ms: int


def _list_events(report: _Report) -> Iterator[_Event]:
    """Yield the completed fencings, and the outages that a failure caused and a failover ended."""
    for fencing in report.fencings:
        if fencing.ended_ms is not None and not fencing.is_cancelled:
            yield _Event(fencing.node, f"{fencing.how} ({fencing.why})", fencing.from_ms, fencing.ended_ms)
    for outage in report.outages:
        if outage.until_ms is None or not outage.target or outage.is_planned:
            continue
        lost_its_node = any(
            one.node == outage.source
            and one.from_ms <= outage.until_ms
            and (one.ended_ms is None or outage.from_ms <= one.ended_ms)
            for one in report.fencings
        )
        if lost_its_node or (outage.is_failure and outage.target != outage.source):
            text = (
                f"{outage.service} was down for {outage.ms / 1000:.1f} s and started again on {outage.target}: "
                f"{outage.why}"
            )
            yield _Event(outage.service, text, outage.from_ms, outage.until_ms)


def _build_alert(cluster: ClusterPicture, event: _Event) -> Alert:
    return Alert(
        cluster=cluster.name,
        cluster_id=cluster.id,
        key=f"{cluster.id}\n{event.subject}\n{event.ended_ms}",
        severity=Severity.DANGER,
        text=event.text,
        since_ms=event.began_ms,
        seen_ms=event.ended_ms,
        problem=event.subject,
    )
