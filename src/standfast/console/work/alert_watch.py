"""Monitors the clusters in the background and sends notifications about persistent problems and events."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.alerts import Alert, News, update_alerts
from standfast.alerting.events import track_reported_outages
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.status_source import NodeObservation
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records, pin_released_name
from standfast.console.work.alert_routing import AlertRouter, Claim, find_served_receivers
from standfast.console.work.event_watch import EventPoller
from standfast.console.work.hooks import WebhookManager
from standfast.console.work.mail import EmailNotifier
from standfast.disclosure.public_status import make_problem_public
from standfast.wire.health import Severity

LOOK_S = 5.0
_CLAIMS_KEY = "claims"  # the key of the one record


@pin_released_name("Told")
class SentAlert(Struct, frozen=True):
    """The stored notification state of one problem, which prevents duplicates after a console restart."""

    alert: Alert


class ClaimedIncidents(Struct, frozen=True):
    """The incidents that the console sends, stored so that it also sends their all-clears after a restart."""

    claims: frozenset[Claim] = frozenset()


class AlertNotifier:
    """Sends alerts to the webhooks and email recipients that a cluster does not notify itself."""

    def __init__(
        self,
        database: Database,
        look: Callable[[], Sequence[ClusterPicture]],
        clock_ms: Callable[[], int],
        told: tuple[WebhookManager, EmailNotifier],
        events: EventPoller,
        *,
        list_nodes: Callable[[str], Sequence[NodeObservation]],
    ) -> None:
        """`look` returns the current status of all clusters, and `list_nodes` the reports of one cluster's nodes."""
        self._told = Records(database, SentAlert)
        self._look = look
        self._clock_ms = clock_ms
        self._hooks, self._mail = told
        self._events = events
        self._list_nodes = list_nodes
        self._claim_records = Records(database, ClaimedIncidents)
        self._saved_claims = (self._claim_records.get(_CLAIMS_KEY) or ClaimedIncidents()).claims
        self._router = AlertRouter(self._saved_claims, clock_ms())
        self._new_events: list[News] = []
        self._reported_ms: dict[str, dict[str, int]] = {}  # by cluster
        self._known = {key: sent.alert for key, sent in self._told.all().items()}

    async def run(self) -> None:
        """Check for problems and events, and send notifications until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._collect_events())
            while True:
                await asyncio.sleep(LOOK_S)
                await self.notify()

    async def notify(self) -> None:
        """Send the notifications that are due."""
        before, now_ms = self._known, self._clock_ms()
        clusters = {cluster.id: _make_problems_public(cluster) for cluster in self._look()}
        # A problem is not resolved just because its cluster was removed or has stopped reporting it.
        # One that was never sent expires, or its time before a planned stop would count after the next start.
        kept = {
            key: replace(alert, seen_ms=now_ms)
            if alert.is_told and not _is_observable(key, clusters[cluster])
            else alert
            for key, alert in before.items()
            if (cluster := key.partition("\n")[0]) in clusters
        }
        self._known, changes = update_alerts(kept, clusters.values(), now_ms)
        news, self._new_events = [*changes, *self._new_events], []
        with suppress(StoreError):  # at worst, a restart repeats the notification
            self._save_sent_alerts(before, self._known)
            for removed in {before[key].cluster_id for key in before.keys() - kept.keys()}:
                self._mail.forget_cluster(removed)
        firing = [alert for alert in self._known.values() if alert.is_told]
        self._reported_ms = {
            key: track_reported_outages(
                self._reported_ms.get(key, {}), (alert for alert in firing if alert.cluster_id == key), now_ms
            )
            for key in clusters
        }
        served = {key: find_served_receivers(self._list_nodes(key), now_ms) for key in clusters}
        self._router.update(served, self._known.values(), now_ms)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._hooks.send_notifications(news, firing, self._router))
            tasks.create_task(self._mail.send_notifications(news, self._router))
        if (claims := self._router.claims) != self._saved_claims:
            with suppress(StoreError):
                self._claim_records.put(_CLAIMS_KEY, ClaimedIncidents(claims))
                self._saved_claims = claims

    async def _collect_events(self) -> None:
        """Poll for events separately, so that a slow node delays no other notification."""
        while True:
            has_receivers = bool(self._hooks.all() or self._mail.settings)
            found = await self._events.poll([*self._look()] if has_receivers else [], self._reported_ms)
            self._new_events += found
            await asyncio.sleep(LOOK_S)

    def _save_sent_alerts(self, before: dict[str, Alert], known: dict[str, Alert]) -> None:
        for key, alert in before.items():
            if alert.is_told and not (key in known and known[key].is_told):
                self._told.remove(key)
        for key, alert in known.items():
            old = before.get(key)
            if alert.is_told and (old is None or not old.is_told or old.reported != alert.reported):
                self._told.put(key, SentAlert(alert))


def _make_problems_public(cluster: ClusterPicture) -> ClusterPicture:
    """Return a cluster without the private texts of the problems that its nodes report. Receivers may not read those."""
    reported = {problem.key for problem in (cluster.status and cluster.status.problems) or ()}
    problems = (
        make_problem_public(problem) if problem.key in reported else problem for problem in cluster.problems
    )
    return replace(cluster, problems=tuple(problems))


def _is_observable(key: str, cluster: ClusterPicture) -> bool:
    """Whether the cluster's status would show the problem with this alert key if it still existed."""
    _, severity, page, *_ = key.split("\n")
    if cluster.status is None:
        return False
    if page == "fencing" and severity != Severity.DOWN.name and cluster.fencing is None:
        return False
    return page != "services" or cluster.status.services is not None
