"""Polls the node and sends notifications by email and webhook. Undelivered notifications survive a restart."""

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from email.message import EmailMessage
from functools import partial
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.alerting import delivery_failures
from standfast.alerting.alert_settings import AlertSettings
from standfast.alerting.alerts import News
from standfast.alerting.events import Occurrence
from standfast.alerting.incidents import Incident, add_notifications, is_email_due, mark_emailed
from standfast.alerting.mail_delivery import AGAIN_MS, DeliveryResult, deliver_email
from standfast.alerting.mail_message import build_email, format_body, format_subject
from standfast.alerting.mail_settings import MailSettings
from standfast.alerting.webhook_delivery import HookTarget, post_webhook
from standfast.alerting.webhook_formats import REFRESH_S, HookFormat, format_text, select_notifications
from standfast.alerting.webhook_queue import enqueue_notifications
from standfast.checksums import compute_checksum
from standfast.decoding import UnreadableError
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.linux.file_replacement import remove_file, replace_file, replace_file_durably
from standfast.linux.files import read_typed_json
from standfast.monitoring.background_writer import BackgroundWriter
from standfast.monitoring.daemon_poll import PollResult, now_ms
from standfast.monitoring.node_notifications import NodeAlertState, drop_unsent_alerts, update_alert_state

POLL_INTERVAL_S = 2.0
WEBHOOK_RETRY_S = 10.0  # retry interval after a failed webhook delivery
DELIVERY_S_MAX = 120.0  # overall timeout, for a server that responds very slowly
FLUSH_S_MAX = 10.0  # how long an exit waits for the disk
MEMORY_BYTES_MAX = 16 * 1024 * 1024
_TIMEOUT_MESSAGE = f"timed out after {DELIVERY_S_MAX:g} s"

logger = logging.getLogger(__name__)


class SavedAlertState(Struct, frozen=True, kw_only=True):
    """The alert service's persistent state. `waiting` is keyed by a digest of the webhook URL."""

    known: NodeAlertState
    incident: Incident = Incident()
    waiting: dict[str, tuple[News, ...]] = {}


def load_alert_state(path: Path, hostname: str) -> SavedAlertState:
    """Load the saved state. If it is missing or damaged, ongoing problems are reported again."""
    try:
        saved = read_typed_json(path, SavedAlertState, MEMORY_BYTES_MAX)
    except OSError, UnreadableError:
        return SavedAlertState(known=NodeAlertState(cluster=hostname, node=hostname))
    return replace(saved, known=drop_unsent_alerts(saved.known))


async def send_mail(settings: MailSettings, mail: EmailMessage) -> DeliveryResult:
    """Send an email and return the delivery result."""
    try:
        return await call_in_thread_with_timeout(partial(deliver_email, settings, mail), DELIVERY_S_MAX)
    except TimeoutError:
        return DeliveryResult(is_taken=False, fault=f"{settings.host}: {_TIMEOUT_MESSAGE}")


async def call_webhook(hook: HookTarget, batch: Sequence[News], node: str) -> str:
    """Post notifications to a webhook. Return "" on success, otherwise the error message."""
    try:
        return await call_in_thread_with_timeout(partial(post_webhook, hook, batch, node), DELIVERY_S_MAX)
    except TimeoutError:
        return _TIMEOUT_MESSAGE


class AlertDispatcher:
    """Runs one polling task and one delivery task per receiver, so that a slow receiver does not delay others."""

    def __init__(
        self,
        settings: AlertSettings,
        path: Path,
        memory: SavedAlertState,
        look: Callable[[], tuple[PollResult, Sequence[Occurrence]]],
    ) -> None:
        """`memory` is saved at `path`. `look` may block, and returns the poll result and the recent occurrences."""
        self._mail = settings.mail
        self._hooks = {
            compute_checksum(h.url.encode(), size=8): (f"hook {number}", h)
            for number, h in enumerate(settings.hook, 1)
        }
        self._path = path
        self._poll = look
        self._known = memory.known
        self._incident = memory.incident
        self._in_flight: list[News] | None = None  # notifications that arrive while an email is sent
        self._waiting = {key: [*memory.waiting.get(key, ())] for key in self._hooks}
        self._faults: dict[str, str] = {}
        self._failures: dict[str, str] = {}
        self._failures_file = path.with_name(delivery_failures.FILE_NAME)
        self._writer = BackgroundWriter()

    async def run(self, ready: Callable[[], None]) -> None:
        """Poll and send notifications forever."""
        self._publish_failures({})
        try:
            async with asyncio.TaskGroup() as tasks:
                if self._mail is not None:
                    tasks.create_task(self._send_mails(self._mail))
                for key, (name, hook) in self._hooks.items():
                    tasks.create_task(self._send_webhooks(key, name, hook))
                ready()
                while True:
                    self._process_poll(*await asyncio.to_thread(self._poll))
                    await asyncio.sleep(POLL_INTERVAL_S)
        finally:
            self._publish_failures({})
            self._writer.flush(FLUSH_S_MAX)

    def _process_poll(self, look: PollResult, events: Sequence[Occurrence]) -> None:
        before = self._known
        self._known, news = update_alert_state(before, look, events, now_ms())
        for item in select_notifications(HookFormat.JSON, news):
            logger.info("alerts.news", extra={"text": format_text(item)})
        for key, (_, hook) in self._hooks.items():
            waiting = self._waiting[key]
            waiting[:] = enqueue_notifications(waiting, select_notifications(hook.effective_format, news))
        if news and self._mail is not None:
            self._incident = add_notifications(self._incident, news, now_ms())
            if self._in_flight is not None:
                self._in_flight += news
        self._incident = replace(self._incident, lasting=self._incident.lasting & self._known.ongoing_alerts)
        if before.is_teller != self._known.is_teller:
            logger.info("alerts.teller", extra={"is_teller": self._known.is_teller})
        known = self._known
        if news or (before.is_teller, before.cluster, before.peers) != (
            known.is_teller,
            known.cluster,
            known.peers,
        ):
            self._save_state()

    async def _send_mails(self, settings: MailSettings) -> None:
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            incident = self._incident
            if not is_email_due(incident, now_ms()):
                continue
            last_line = (
                f"Reported by {self._known.node}. For details, run on any node: standfast status; standfast "
                "report"
            )
            subject = format_subject(incident.news, len(incident.lasting))
            mail = build_email(settings, subject, format_body(incident.news, last_line))
            self._in_flight = []
            sent = await send_mail(settings, mail)
            later, self._in_flight = self._in_flight, None
            self._record_delivery_result("mail", sent.fault)
            if sent.is_taken:
                logger.info("alerts.delivered", extra={"receiver": "mail", "text": subject})
                self._incident = add_notifications(mark_emailed(incident, now_ms()), later, now_ms())
                self._save_state()
            else:
                await asyncio.sleep(AGAIN_MS / 1000)

    async def _send_webhooks(self, key: str, name: str, hook: HookTarget) -> None:
        waiting, refresh_at = self._waiting[key], time.monotonic() + POLL_INTERVAL_S
        while True:
            is_refresh = not waiting
            if is_refresh and (
                hook.effective_format is not HookFormat.ALERTMANAGER or time.monotonic() < refresh_at
            ):
                await asyncio.sleep(POLL_INTERVAL_S)
                continue
            batch = self._list_firing() if is_refresh else waiting[:1]
            fault = await call_webhook(hook, batch, self._known.node)
            self._record_delivery_result(name, fault)
            if not (fault or is_refresh):
                logger.info("alerts.delivered", extra={"receiver": name, "text": format_text(batch[0])})
            if fault:
                await asyncio.sleep(WEBHOOK_RETRY_S)
            elif is_refresh:
                refresh_at = time.monotonic() + REFRESH_S
            elif batch[0] in waiting:
                waiting.remove(batch[0])
                self._save_state()

    def _list_firing(self) -> list[News]:
        """Return the ongoing problems that this node has reported."""
        known = self._known
        alerts = {**known.own, **known.links, **known.shared}
        return [
            News(alerts[key], is_over=False) for key in sorted(known.ongoing_alerts) if alerts[key].is_told
        ]

    def _record_delivery_result(self, receiver: str, fault: str) -> None:
        """Log the result of a delivery, and publish the failing receivers for `standfast status`."""
        self._log_failure_change(receiver, fault)
        self._failures = {name: text for name, text in {**self._failures, receiver: fault}.items() if text}
        self._publish_failures(self._failures)

    def _publish_failures(self, failures: dict[str, str]) -> None:
        self._writer.submit(self._failures_file, partial(self._write_failures, failures))

    def _write_failures(self, failures: dict[str, str]) -> None:
        if not failures:
            remove_file(self._failures_file)
            return
        with suppress(OSError):  # the daemon reports a full or read-only disk itself
            replace_file(self._failures_file, json.encode(failures))

    def _save_state(self) -> None:
        waiting = {key: tuple(news) for key, news in self._waiting.items()}
        memory = SavedAlertState(known=self._known, incident=self._incident, waiting=waiting)
        self._writer.submit(self._path, partial(self._write_state, memory))

    def _write_state(self, memory: SavedAlertState) -> None:
        try:
            replace_file_durably(self._path, json.encode(memory))
        except OSError as failure:  # keep alerting even if the disk is full
            self._log_failure_change(
                str(self._path), f"{failure.strerror}; notifications may be lost or repeated after a restart"
            )
        else:
            self._log_failure_change(str(self._path), "")

    def _log_failure_change(self, what: str, fault: str) -> None:
        """Log a failure once when it begins and once when it is resolved."""
        if fault != self._faults.get(what, ""):
            self._faults[what] = fault
            if fault:
                logger.warning("alerts.failing", extra={"what": what, "text": fault})
            else:
                logger.info("alerts.mended", extra={"what": what})
