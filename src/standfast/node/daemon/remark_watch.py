"""This node's warnings for operators: full disks, an unreachable root, a configuration only in RAM, agents' warnings."""

import asyncio
import re
from collections.abc import Callable, Iterator

from standfast.cluster.participant_events import Event, Noticed
from standfast.cluster.remarks import Remark
from standfast.decoding import one_line
from standfast.disk_room import Disk, see_disks
from standfast.ids import ServiceName
from standfast.node.daemon.drift_watch import DriftWatch
from standfast.node.daemon.shared_root_watch import SharedRootWatch, own_mounts
from standfast.node.files.boot_server_copy import BootServerCopy
from standfast.node.services.resource_warnings import ResourceWarnings
from standfast.node.stall_detection import clock_ms
from standfast.wire.paths import paths_under

EVERY_S = 10  # a disk that fills up makes no event
AGAIN_MS = 600_000  # after which the words are told anew, where only numbers in them have changed
REMARKS_MAX = 16  # of one node: they are part of the state that every joiner gets
CHARS_MAX = 300  # of one


class RemarkWatch:
    """Looks again and again."""

    def __init__(
        self,
        prefix: str,
        warnings: ResourceWarnings,
        tell: Callable[[Event], None],
        *sources: BootServerCopy | DriftWatch,
    ) -> None:
        """`prefix` is where this node's files are. Each of `sources` may have a warning of its own."""
        self._paths = paths_under(prefix)
        self._warnings = warnings
        self._tell = tell
        self._root = SharedRootWatch(own_mounts())
        self._told: tuple[frozenset[tuple[str, str]], int] | None = None
        self._disks: list[Disk] = []
        self._sources = sources
        for source in sources:
            source.on_change = lambda: self.look(self._disks)

    async def run(self) -> None:
        """Tell what is news, until cancelled."""
        while True:
            disks = await asyncio.to_thread(see_disks, self._paths)
            self.look([disk for disk in disks if disk.is_scarce])
            await asyncio.sleep(EVERY_S)

    def look(self, disks: list[Disk]) -> None:
        """Tell what is news now; `disks` are those of the node's own that have little room."""
        self._disks = disks
        services = self._warnings.remarks()
        now_ms = clock_ms()
        alarms = [alarm] if (alarm := self._root.alarm(now_ms)) else []
        alarms += [source.warning for source in self._sources if source.warning]
        subjects = frozenset(
            {
                *((disk.mount_point, str(disk.is_full)) for disk in disks),
                *((name, re.sub(r"\d+", "", text)) for name, text in services.items()),
                *((alarm, "") for alarm in alarms),
            }
        )
        if self._told is not None and self._told[0] == subjects and now_ms - self._told[1] < AGAIN_MS:
            return
        self._told = subjects, now_ms
        remarks = [
            *(Remark(ServiceName(""), text) for text in (*alarms, *_sentences(disks))),
            *(Remark(name, one_line(text, CHARS_MAX)) for name, text in sorted(services.items())),
        ]
        self._tell(Noticed(remarks=tuple(remarks[:REMARKS_MAX])))


def _sentences(disks: list[Disk]) -> Iterator[str]:
    for disk in disks:
        if disk.is_full:
            yield f"{disk.mount_point} is full: {disk.needs}; make room there"
        else:
            free = disk.free_bytes // 1024 // 1024
            yield f"{disk.mount_point} is almost full, {free} MB are free; when it is full, {disk.needs}; make room there"
