"""Answers GetMonitoring. Anybody may ask, and corosync may hang: so one thread asks it, at most once a second."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from standfast.cluster.participant import Participant
from standfast.conf.corosync.ports import link_ports
from standfast.engine.corosync.blocking import leave_behind
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import link_figures
from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.node.control.control_socket import Reply
from standfast.wire.monitoring import ConfiguredService, Link, Monitoring

FRESH_S = 1.0  # so long after corosync has told its links, it is not asked again
WAIT_S_MAX = 0.5  # for corosync; then the answer has no links


class MonitoringDesk:
    """What corosync said last, and who waits for its next word."""

    def __init__(self, participant: Callable[[], Participant]) -> None:
        self._participant = participant
        self._links: tuple[Link, ...] = ()
        self._fresh_until_s = 0.0
        self._is_looking = False
        self._waiting: list[Reply] = []

    def ask(self, engine: str, reply: Reply) -> None:
        """Answer now, or when corosync has; `engine` is as for --engine."""
        loop = asyncio.get_running_loop()
        if engine != "corosync" or loop.time() < self._fresh_until_s:
            reply(self._answer())
            return
        if not self._waiting:
            loop.call_later(WAIT_S_MAX, self._tell)
        self._waiting.append(reply)
        if not self._is_looking:
            self._links = ()
            session = self._participant().session
            others = {n.nodeid: n.name for n in session.config.nodes if n.nodeid != session.me.nodeid}
            with suppress(RuntimeError):  # no thread is to be had: the answer has no links
                leave_behind(partial(self._look, loop, others, len(link_ports(session.config))))
                self._is_looking = True

    def _look(self, loop: asyncio.AbstractEventLoop, others: Mapping[NodeId, str], count: int) -> None:
        """Runs in the thread."""
        links: tuple[Link, ...] = ()
        try:
            with suppress(StandfastError, CorosyncError):  # that corosync is gone is told by the engine
                links = tuple(
                    Link(node=others[nodeid], number=number, connected=bool(up), latency_us=us, downs=downs)
                    for (nodeid, number), (up, us, downs) in link_figures(others, count).items()
                )
        finally:
            with suppress(RuntimeError):  # the daemon has ended meanwhile
                loop.call_soon_threadsafe(self._found, links)

    def _found(self, links: tuple[Link, ...]) -> None:
        self._links, self._is_looking = links, False
        self._fresh_until_s = asyncio.get_running_loop().time() + FRESH_S
        self._tell()

    def _tell(self) -> None:
        waiting, self._waiting = self._waiting, []
        for reply in waiting:
            reply(self._answer())

    def _answer(self) -> Monitoring:
        services = self._participant().session.config.rm.services
        return Monitoring(
            links=self._links, services=tuple(ConfiguredService(s.name, s.autostart) for s in services)
        )
