"""Deletes expired bans. Only the coordinator does so, which makes a ban end on all nodes at once."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress

from standfast.cluster.participant import Participant
from standfast.cluster.replication.replica import get_coordinator
from standfast.errors import RefusedError
from standfast.node.attributes.writer import AttributeWriter
from standfast.wire.bans import build_ban_write, list_bans

CHECK_S = 1.0  # polling follows changes of the clock and of the coordinator


class BanExpiry:
    """Checks the bans after each change of the durable store, and periodically while one has an expiry time."""

    def __init__(self, writer: AttributeWriter, get_participant: Callable[[], Participant]) -> None:
        self._writer, self._get_participant = writer, get_participant
        self._store: object = None
        self._timer: asyncio.TimerHandle | None = None

    def handle_state_change(self) -> None:
        """Schedule a check if the store has changed."""
        state = self._get_participant().session.state
        if state is not None and state.store is not self._store:
            self._store = state.store
            self._schedule_check()

    def _schedule_check(self) -> None:
        self._timer = self._timer or asyncio.get_running_loop().call_later(CHECK_S, self._delete_expired_bans)

    def _delete_expired_bans(self) -> None:
        self._timer, session = None, self._get_participant().session
        may_write = get_coordinator(session) == session.me.nodeid and not self._writer.describe_obstacle()
        for ban in list_bans(self._writer.list_attributes()):
            if ban.until_s:
                self._schedule_check()
                if may_write and ban.until_s <= time.time():
                    with suppress(RefusedError):  # the next check retries
                        self._writer.submit(build_ban_write(ban, is_cleared=True))
