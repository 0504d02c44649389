"""The console's webhooks: their settings, queues and last errors."""

import asyncio
import secrets
import time
from collections.abc import Sequence
from contextlib import suppress

from msgspec.structs import replace

from standfast.alerting import webhook_delivery
from standfast.alerting.alerts import Alert, News
from standfast.alerting.receivers import make_webhook_key
from standfast.alerting.webhook_formats import (
    REFRESH_S,
    HookFormat,
    make_test_notification,
    select_notifications,
)
from standfast.alerting.webhook_queue import enqueue_notifications
from standfast.console.http_errors import NodeError, NotFoundError, RequestError
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records
from standfast.console.work.alert_routing import AlertRouter

AT_ONCE = 5


class Hook(webhook_delivery.HookTarget, frozen=True, kw_only=True):
    """A webhook. `fault` is the last delivery error, or ""."""

    id: str
    fault: str = ""


class WebhookManager:
    """Manages the webhooks and delivers their notifications."""

    def __init__(self, database: Database) -> None:
        """Store webhooks in `database`."""
        self._hooks = Records(database, Hook)
        self._waiting: dict[str, list[News]] = {}
        self._refresh_at: dict[str, float] = {}

    def all(self) -> tuple[Hook, ...]:
        """Return all webhooks."""
        return tuple(self._hooks.all().values())

    def get(self, key: str) -> Hook:
        """Return a webhook; raises NotFoundError."""
        if (hook := self._hooks.get(key)) is None:
            raise NotFoundError(f'unknown webhook "{key}"', code="hook-unknown")
        return hook

    def add(self, url: str, kind: str = HookFormat.AUTO, proxy: str = "") -> Hook:
        """Add a webhook, or return an identical one that exists; raises RequestError."""
        if not webhook_delivery.is_webhook_url(url):
            raise RequestError("invalid webhook URL; use the form https://HOST/PATH", code="hook-address")
        if kind not in tuple(HookFormat):
            raise RequestError(f"the format must be one of: {', '.join(HookFormat)}", code="hook-address")
        if proxy and not webhook_delivery.is_proxy_url(proxy):
            raise RequestError(f"the proxy must be {webhook_delivery.PROXY_FORM}", code="hook-address")
        if same := [hook for hook in self.all() if (hook.url, hook.format, hook.proxy) == (url, kind, proxy)]:
            return same[0]
        if len(self.all()) >= webhook_delivery.HOOKS_MAX:
            raise RequestError(
                f"limit of {webhook_delivery.HOOKS_MAX} webhooks reached; remove one", code="hook-many"
            )
        hook = Hook(id=secrets.token_hex(6), url=url, format=HookFormat(kind), proxy=proxy)
        self._hooks.put(hook.id, hook)
        return hook

    def remove(self, key: str) -> None:
        """Remove a webhook; raises NotFoundError."""
        self._hooks.remove(self.get(key).id)

    async def send_test(self, key: str) -> None:
        """Send a test notification to a webhook; raises NotFoundError, or NodeError if delivery fails."""
        hook = self.get(key)
        news = make_test_notification("This is a test of Standfast's console.", time.time_ns() // 1_000_000)
        fault = await asyncio.to_thread(webhook_delivery.post_webhook, hook, [news])
        self._record_delivery_result(hook, fault)
        if fault:
            raise NodeError(f"the test notification failed: {fault}", code="hook-refused")

    async def send_notifications(
        self, news: Sequence[News], firing: Sequence[Alert] = (), router: AlertRouter | None = None
    ) -> None:
        """Send new and queued notifications to all hooks, and repeat the `firing` alerts for Alertmanager.

        A hook gets only the alerts that `router` assigns to the console.
        """
        hooks, router = self.all(), router or AlertRouter()
        keys = {hook.id: make_webhook_key(hook.url) for hook in hooks}
        own = {key: router.route(key, news) for key in set(keys.values())}
        for hook in hooks:
            wanted = select_notifications(hook.effective_format, own[keys[hook.id]])
            self._waiting[hook.id] = enqueue_notifications(self._waiting.get(hook.id, []), wanted)
        async with asyncio.TaskGroup() as tasks:
            for hook in hooks:
                if self._waiting[hook.id]:
                    tasks.create_task(self._send_queued(hook))
                elif hook.effective_format is HookFormat.ALERTMANAGER:
                    alerts = [alert for alert in firing if router.claim(keys[hook.id], alert)]
                    tasks.create_task(self._resend_firing_alerts(hook, alerts))

    async def _resend_firing_alerts(self, hook: Hook, firing: Sequence[Alert]) -> None:
        if time.monotonic() >= self._refresh_at.get(hook.id, 0):
            self._refresh_at[hook.id] = time.monotonic() + REFRESH_S
            batch = [News(alert, is_over=False) for alert in firing]
            self._record_delivery_result(
                hook, await asyncio.to_thread(webhook_delivery.post_webhook, hook, batch)
            )

    async def _send_queued(self, hook: Hook) -> None:
        """Send a webhook's queued notifications, oldest first. After a failure, the rest wait for the next attempt."""
        waiting = self._waiting[hook.id]
        fault = ""
        for news in waiting[:AT_ONCE]:
            if fault := await asyncio.to_thread(webhook_delivery.post_webhook, hook, [news]):
                break
            waiting.remove(news)
        self._record_delivery_result(hook, fault)

    def _record_delivery_result(self, hook: Hook, fault: str) -> None:
        if fault != hook.fault and self._hooks.get(hook.id) is not None:
            with suppress(StoreError):
                self._hooks.put(hook.id, replace(hook, fault=fault))
