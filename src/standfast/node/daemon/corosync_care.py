"""What a daemon does for its corosync, beside talking through it: its settings, its timeouts, and whom it hears."""

import asyncio
from collections.abc import Callable
from pathlib import Path

from standfast.cluster.participant import Participant
from standfast.cluster.replica import Identity
from standfast.engine.corosync.corosync import CorosyncEngine
from standfast.node.corosync.corosync_process import CONF
from standfast.node.corosync.knet_links import Earshot
from standfast.node.corosync.live_corosync_conf import CorosyncFile
from standfast.node.corosync.live_reload import Follower
from standfast.node.corosync.redundant_links import RedundantLinks
from standfast.node.daemon.end_reason import Ending, GaveWay
from standfast.node.files.event_history import NodeHistory
from standfast.node.ledger.lost_links import LINKS_LOST
from standfast.node.stall_detection import Guard, longest_silence_ms


class CorosyncCare:
    """Keeps corosync as cluster.conf wants it, and the daemon as corosync is."""

    def __init__(
        self,
        engine: CorosyncEngine,
        guard: Guard,
        me: Identity,
        *,
        cluster_conf: Path,
        participant: Callable[[], Participant],
        history: NodeHistory,
        is_confused: Callable[[], bool],
        end: Callable[[Ending], None],
    ) -> None:
        """`is_confused`: the daemon cannot follow what the engine delivers. `end` ends the daemon."""
        self._engine = engine
        self._guard = guard
        self._participant = participant
        self._is_confused = is_confused
        self.follower = Follower(
            CorosyncFile(CONF, cluster_conf, me.nodeid),
            nodeid=me.nodeid,
            participant=participant,
            refresh=self._refresh,
            note=lambda event, text: history.add(event, me.name, text),
        )
        self._links = RedundantLinks(
            me.nodeid,
            lambda: participant().session.config,
            lambda event, text: history.add(event, me.name, text),
        )
        self._earshot = Earshot(
            me.nodeid,
            lambda: participant().session.config,
            where=str(cluster_conf),
            token_ms=lambda: engine.token_ms,
            has_trouble=lambda: self._lacks_quorum() or is_confused(),
            lacks_quorum=self._lacks_quorum,
            give_way=lambda because: end(GaveWay(because)),
            note=lambda text: history.add(LINKS_LOST, me.name, text),
        )

    def start(self, tasks: asyncio.TaskGroup) -> None:
        """Look after it from now on."""
        tasks.create_task(self.follower.run())
        tasks.create_task(self._earshot.run())
        tasks.create_task(self._links.run())

    def device_votes(self) -> int:
        """The votes that a quorum device gives this node's part."""
        return self._engine.device_votes

    def complaints(self) -> tuple[str, ...]:
        """What is not as it should be, for a person."""
        return self.follower.complaint, self._earshot.complaint, *self._links.complaints

    async def vouch(self) -> None:
        """An operator expects no other nodes than those that are there: corosync waits for none any more."""
        if self._participant().session.config.messaging.wait_for_all and self._lacks_quorum():
            await self.follower.wait_for_none()

    def _lacks_quorum(self) -> bool:
        return self._participant().session.quorate is False

    async def _refresh(self) -> None:
        """corosync has read its file anew: what the daemon took from it is read again."""
        await self._engine.refresh()
        self._guard.allow(longest_silence_ms(self._engine.token_ms))
