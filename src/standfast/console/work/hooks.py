"""Tells other programs of problems, such as a chat: each gets a POST with JSON, whose `text` is for people."""

import asyncio
import secrets
from collections.abc import Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.alerts import News
from standfast.alerting.hook_delivery import HOOKS_MAX, WAITING_MAX, is_address, message, post
from standfast.console.refusals import NodeError, RequestError, UnknownError
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records

AT_ONCE = 5


class Hook(Struct, frozen=True, kw_only=True):
    """Somebody who wants to know. `fault` is why the last news did not arrive, "" if it did."""

    id: str
    url: str  # often a secret by itself
    fault: str = ""


class Hooks:
    """All hooks."""

    def __init__(self, database: Database) -> None:
        """Those of this database."""
        self._hooks = Records(database, Hook)
        self._waiting: dict[str, list[News]] = {}

    def all(self) -> tuple[Hook, ...]:
        """Return them."""
        return tuple(self._hooks.all().values())

    def add(self, url: str) -> Hook:
        """Tell this address from now on; raises RequestError."""
        if not is_address(url):
            raise RequestError(
                "this is no address of a program; it begins with https://", code="hook-address"
            )
        if len(self.all()) >= HOOKS_MAX:
            raise RequestError(f"there are {HOOKS_MAX} hooks already; remove one", code="hook-many")
        hook = Hook(id=secrets.token_hex(6), url=url)
        self._hooks.put(hook.id, hook)
        return hook

    def remove(self, key: str) -> None:
        """Tell it no more; raises UnknownError."""
        if not self._hooks.remove(key):
            raise UnknownError(f'there is no hook "{key}"; see the list', code="hook-unknown")

    async def test(self, key: str) -> None:
        """Send a hook something that is no problem; raises UnknownError, and NodeError where it is not taken."""
        hook = self._hooks.get(key)
        if hook is None:
            raise UnknownError(f'there is no hook "{key}"; see the list', code="hook-unknown")
        fault = await asyncio.to_thread(post, hook.url, {"text": "This is a test of Standfast's console."})
        self._note(hook, fault)
        if fault:
            raise NodeError(f"the test was not taken: {fault}", code="hook-refused")

    async def tell(self, news: Sequence[News]) -> None:
        """Tell all hooks, and those that have missed something that as well."""
        hooks = self.all()
        for hook in hooks:
            self._waiting[hook.id] = [*self._waiting.get(hook.id, []), *news][-WAITING_MAX:]
        async with asyncio.TaskGroup() as tasks:
            for hook in hooks:
                if self._waiting[hook.id]:
                    tasks.create_task(self._send(hook))

    async def _send(self, hook: Hook) -> None:
        """Send what waits for a hook, the oldest first, until one does not arrive; the rest waits for the next turn."""
        waiting = self._waiting[hook.id]
        fault = ""
        for news in waiting[:AT_ONCE]:
            if fault := await asyncio.to_thread(post, hook.url, message(news)):
                break
            waiting.remove(news)
        self._note(hook, fault)

    def _note(self, hook: Hook, fault: str) -> None:
        if fault != hook.fault and self._hooks.get(hook.id) is not None:
            with suppress(StoreError):
                self._hooks.put(hook.id, replace(hook, fault=fault))
