"""Reads how many packets corosync has received from each node, and makes it form a ring without a dead one at once.

A write to `runtime.force_gather` acts as an expired timer. In a working ring it begins the exchange of join messages.
During that exchange it ends the consensus wait, and expels every node whose join message has not arrived. The second
effect is not documented; tests/corosync/test_power_probe.py pins it.

Every call here can block while corosync hangs. Source: cmap_keys(7); exec/totemsrp.c of corosync 3.1.7 to 3.1.10.
"""

import time
from collections.abc import Callable, Collection
from contextlib import closing

from msgspec import Struct

from standfast.engine.corosync.corosync_settings import SETTINGS, STATISTICS, CmapConnection
from standfast.ids import NodeId
from standfast.linux.waiting import pause

STEP_S = 0.005  # between two readings while a join message is awaited
JOIN_MESSAGES = 2  # from each survivor; the first may have been sent before the exchange began
_FORCE_GATHER = "runtime.force_gather"
_JOINS = "stats.srp.memb_join_tx"
_GATHERS = "stats.srp.gather_entered"


class DeadNode(Struct, frozen=True, kw_only=True):
    """A node that is known to be off, with the counters from the time of its last packet.

    `survivors` are the other nodes of the ring, without this one. Times are those of `time.monotonic`: corosync's token
    timeout cannot expire before `token_valid_s`, and its consensus timeout expires at about `give_up_s`.
    """

    nodeid: NodeId
    packets: int
    joins: int
    survivors: tuple[NodeId, ...]
    token_valid_s: float
    give_up_s: float


class RingControl:
    """A connection to corosync's statistics, for one thread at a time. Every method raises CorosyncError."""

    def __init__(self, links: int) -> None:
        self.links = links
        self._statistics = CmapConnection(STATISTICS)

    def close(self) -> None:
        """Disconnect from corosync."""
        self._statistics.close()

    def read_counters(self, nodeids: Collection[NodeId]) -> tuple[dict[NodeId, int], int]:
        """Return the packets received from each of these nodes on all links, and the join messages sent."""
        joins = self._read(_JOINS)  # first, so that no later join message can go unnoticed
        return {nodeid: self._count_packets(nodeid, "total") for nodeid in nodeids}, joins

    def expel(self, dead: DeadNode) -> bool:
        """Make corosync form a ring of the survivors. Return False if that is left to its timers."""
        with closing(CmapConnection(SETTINGS)) as settings:
            status = f"runtime.members.{dead.nodeid}.status"

            def is_pending() -> bool:
                is_silent = self._count_packets(dead.nodeid, "total") == dead.packets
                is_joined = settings.read((status,)).get(status) == "joined"
                return is_silent and is_joined and time.monotonic() < dead.give_up_s

            def has_begun() -> bool:
                return self._read(_JOINS) != dead.joins

            # The first write starts the consensus timeout, which a stalled survivor would have to beat.
            if not (self._await_packets(dead.survivors, is_pending) and is_pending()):
                return False
            # Just after the token timeout, a write would expel the survivors, whose join messages are under way.
            if not has_begun() and (not dead.survivors or time.monotonic() < dead.token_valid_s):
                settings.write(_FORCE_GATHER, "yes")
            if not (_wait_for(has_begun, is_pending) and self._await_survivors(dead.survivors, is_pending)):
                return False
            settings.write(_FORCE_GATHER, "yes")
            return True

    def _await_packets(self, survivors: Collection[NodeId], is_pending: Callable[[], bool]) -> bool:
        """Wait for a new packet from each survivor."""
        before = {nodeid: self._count_packets(nodeid, "total") for nodeid in survivors}
        return _wait_for(
            lambda: all(self._count_packets(nodeid, "total") > count for nodeid, count in before.items()),
            is_pending,
        )

    def _await_survivors(self, survivors: Collection[NodeId], is_pending: Callable[[], bool]) -> bool:
        """Wait until corosync has a join message from each survivor. It forgets them whenever it begins again."""
        gathers = self._read(_GATHERS)
        # In active link mode, each message arrives on every link.
        wanted = {
            nodeid: [count + JOIN_MESSAGES for count in self._list_packets(nodeid, "data")]
            for nodeid in survivors
        }

        def have_answered() -> bool:
            return all(
                any(now >= least for now, least in zip(self._list_packets(nodeid, "data"), own, strict=True))
                for nodeid, own in wanted.items()
            )

        return _wait_for(have_answered, is_pending) and is_pending() and self._read(_GATHERS) == gathers

    def _count_packets(self, nodeid: NodeId, kind: str) -> int:
        return sum(self._list_packets(nodeid, kind))

    def _list_packets(self, nodeid: NodeId, kind: str) -> list[int]:
        return [self._read(f"stats.knet.node{nodeid}.link{n}.rx_{kind}_packets") for n in range(self.links)]

    def _read(self, key: str) -> int:
        return int(self._statistics.read((key,)).get(key, 0))


def _wait_for(condition: Callable[[], bool], is_pending: Callable[[], bool]) -> bool:
    """Poll a condition as long as the dead node remains to be expelled; corosync's statistics have no events."""
    while not condition():
        if not is_pending():
            return False
        pause(STEP_S)
    return True
