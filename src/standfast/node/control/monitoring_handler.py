"""Answers GetMonitoring. Any user may call it and corosync may hang, so one thread queries at most once a second."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from standfast.cluster.participant import Participant
from standfast.conf.corosync.ports import list_link_ports
from standfast.engine.corosync.blocking import call_in_background
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import read_link_statistics
from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.node.control.control_socket import ReplyCallback
from standfast.wire.control.monitoring import ConfiguredService, GetMonitoring, Link, Monitoring

FRESH_S = 1.0  # cache lifetime of corosync's link statistics
WAIT_S_MAX = 0.5  # timeout for corosync, after which the answer omits the links


class LinkStatisticsHandler:
    """Caches corosync's link statistics and queues the clients that wait for a refresh."""

    def __init__(
        self, get_participant: Callable[[], Participant], record_alert_heartbeat: Callable[[], None]
    ) -> None:
        self._record_alert_heartbeat = record_alert_heartbeat
        self._get_participant = get_participant
        self._links: tuple[Link, ...] = ()
        self._fresh_until_s = 0.0
        self._is_querying = False
        self._waiting: list[ReplyCallback] = []

    def handle_call(self, call: GetMonitoring, engine: str, reply: ReplyCallback) -> None:
        """Reply from the cache, or after querying corosync. `engine` is the value of --engine."""
        if call.sends_alerts:
            self._record_alert_heartbeat()
        loop = asyncio.get_running_loop()
        if engine != "corosync" or loop.time() < self._fresh_until_s:
            reply(self._build_answer())
            return
        if not self._waiting:
            loop.call_later(WAIT_S_MAX, self._answer_waiting_clients)
        self._waiting.append(reply)
        if not self._is_querying:
            self._links = ()
            session = self._get_participant().session
            others = {n.nodeid: n.name for n in session.config.nodes if n.nodeid != session.me.nodeid}
            call_in_background(partial(self._query_links, loop, others, len(list_link_ports(session.config))))
            self._is_querying = True

    def _query_links(self, loop: asyncio.AbstractEventLoop, others: Mapping[NodeId, str], count: int) -> None:
        """Query corosync's link statistics. Runs in a background thread."""
        links: tuple[Link, ...] = ()
        try:
            with suppress(StandfastError, CorosyncError):  # the engine reports the loss of corosync
                links = tuple(
                    Link(node=others[nodeid], number=number, connected=bool(up), latency_us=us, downs=downs)
                    for (nodeid, number), (up, us, downs) in read_link_statistics(others, count).items()
                )
        finally:
            with suppress(RuntimeError):  # the event loop is already closed
                loop.call_soon_threadsafe(self._cache_link_statistics, links)

    def _cache_link_statistics(self, links: tuple[Link, ...]) -> None:
        self._links, self._is_querying = links, False
        self._fresh_until_s = asyncio.get_running_loop().time() + FRESH_S
        self._answer_waiting_clients()

    def _answer_waiting_clients(self) -> None:
        waiting, self._waiting = self._waiting, []
        for reply in waiting:
            reply(self._build_answer())

    def _build_answer(self) -> Monitoring:
        services = self._get_participant().session.config.rm.services
        return Monitoring(
            links=self._links, services=tuple(ConfiguredService(s.name, s.autostart) for s in services)
        )
