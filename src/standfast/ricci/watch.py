"""Monitors the local node while any console is subscribed. All consoles share one watcher.

The daemon reports each change through AwaitStatus.
"""

import asyncio
import os
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.alerting.receivers import ReceiverReader
from standfast.errors import UnreachableError
from standfast.node.directory_events import open_directory_events, watch_directory
from standfast.node.files.node_paths import build_node_paths
from standfast.operations.status_incidents import IncidentReader, is_service_fault
from standfast.ricci.daemon import ask_daemon
from standfast.steps.local_node import LocalNode
from standfast.wire.control.protocol import AwaitStatus, Failure, Status, StatusUpdate
from standfast.wire.management.machine_load import MachineLoad
from standfast.wire.management.ricci import HEARTBEAT_S, Daemon, NodeReport
from standfast.wire.steps.node_steps import ALERTS_FILE

WITHIN_S = 2.0  # the daemon responds at least this often
SILENT_S = 3.0  # further delay after which the daemon counts as unresponsive
PAUSE_S = 1.0  # polling interval when there are no change notifications
INCIDENTS_S = 0.1  # longest delay of a report for reading the event log; a later one has the result
BEAT_S = 0.75 * HEARTBEAT_S  # so that it comes in time


class NodeStatusWatcher:
    """Holds the current node report and notifies subscribers of changes."""

    def __init__(self, socket: Path, cluster_conf: Path, own: Callable[[], LocalNode], prefix: str) -> None:
        """`own` returns the contents of `cluster_conf`, which are used while no daemon listens on the socket."""
        self._socket = socket
        self._cluster_conf = cluster_conf
        self._own = own
        self._paths = build_node_paths(prefix)
        self._incidents = IncidentReader(prefix, INCIDENTS_S)
        self._receivers = ReceiverReader(Path(prefix or "/", ALERTS_FILE))
        self._followers = 0
        self._is_wanted = asyncio.Event()
        self._news = asyncio.Condition()
        self._report: NodeReport | None = None
        self._changes = 0
        self._mark = ""  # identifies the last status received

    async def run(self) -> None:
        """Monitor the node whenever there are subscribers."""
        while True:
            await self._is_wanted.wait()
            while self._followers:
                await self._poll_node()
            self._report, self._mark = None, ""

    async def reports(self) -> AsyncGenerator[NodeReport]:
        """Yield the report now, at each change, and every HEARTBEAT_S."""
        self._followers += 1
        self._is_wanted.set()
        try:
            changes = -1 if self._report else self._changes
            while True:
                report, changes = await self._await_next_report(changes)
                yield replace(report, time_ms=time.time_ns() // 1_000_000, load=measure_machine_load())
        finally:
            self._followers -= 1
            if not self._followers:
                self._is_wanted.clear()

    async def _await_next_report(self, changes: int) -> tuple[NodeReport, int]:
        """Return the report once it has changed since the counter value `changes`, or after a timeout."""
        async with self._news:
            with suppress(TimeoutError):
                async with asyncio.timeout(None if self._report is None else BEAT_S):
                    await self._news.wait_for(lambda: self._changes != changes)
            assert self._report is not None
            return self._report, self._changes

    async def _poll_node(self) -> None:
        """Check the node's state, then wait until it may have changed."""
        own = self._own()
        try:
            await self._query_daemon(own)
        except TimeoutError, UnreachableError:
            self._mark = ""
            because = f"the daemon has not responded for {WITHIN_S + SILENT_S:g} s; check its log"
            await self._publish_report(_build_unavailable_report(own, Daemon.SILENT, because))
        except OSError:
            self._mark = ""
            because = own.fault or (
                "the daemon is not running" if own.cluster else "this node does not belong to a cluster"
            )
            report = _build_unavailable_report(own, Daemon.DOWN, because)
            await self._publish_report(
                replace(report, is_planned_stop=os.access(self._paths.planned_stop, os.F_OK))
            )
            await _await_directory_change(self._socket.parent, self._cluster_conf.parent)

    async def _query_daemon(self, own: LocalNode) -> None:
        """Query the daemon and publish its response. Errors of `ask_daemon` propagate."""
        answer = await ask_daemon(self._socket, AwaitStatus(self._mark, WITHIN_S), WITHIN_S + SILENT_S)
        if isinstance(answer, StatusUpdate):
            self._mark = answer.mark
            await self._publish_report(
                _build_status_report(own, await self._add_incident_details(answer.status))
            )
        else:
            text = (
                answer.text
                if isinstance(answer, Failure)
                else "unexpected response from the daemon; restart it"
            )
            await self._publish_report(_build_unavailable_report(own, Daemon.RUNNING, text))
            await asyncio.sleep(PAUSE_S)

    async def _add_incident_details(self, status: Status) -> Status:
        if any(map(is_service_fault, status.problems or ())):
            return await asyncio.to_thread(self._incidents.add_details, status)
        return status

    def _read_departure_id(self) -> str:
        try:
            return self._paths.departure_id.read_text(encoding="ascii", errors="replace")
        except OSError:
            return ""

    async def _publish_report(self, report: NodeReport) -> None:
        report = replace(
            report, alert_receivers=self._receivers.read_current(), departure_id=self._read_departure_id()
        )
        async with self._news:
            is_news = self._report is None or _strip_volatile_fields(report) != _strip_volatile_fields(
                self._report
            )
            self._report = report
            if is_news:
                self._changes += 1
                self._news.notify_all()


def measure_machine_load() -> MachineLoad | None:
    """Return this machine's load, or None if /proc does not provide it."""
    try:
        lines = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
        memory = {name: int(kib) * 1024 for name, kib, *_ in map(str.split, lines)}
        return MachineLoad(
            average=round(os.getloadavg()[0], 2),
            cpus=os.cpu_count() or 1,
            memory_used=memory["MemTotal:"] - memory["MemAvailable:"],
            memory_total=memory["MemTotal:"],
        )
    except OSError, ValueError, KeyError:
        return None


async def _await_directory_change(*directories: Path) -> None:
    """Wait for a file to be created or removed in a watched directory, or for a timeout."""
    loop, came = asyncio.get_running_loop(), asyncio.Event()
    events = open_directory_events()
    try:
        loop.add_reader(events, came.set)
        for directory in directories:
            with suppress(OSError):  # the directory is missing until a daemon has run
                watch_directory(events, directory)
        with suppress(TimeoutError):
            async with asyncio.timeout(PAUSE_S):
                await came.wait()
    finally:
        loop.remove_reader(events)
        os.close(events)


def _build_status_report(own: LocalNode, status: Status) -> NodeReport:
    names = [node.name for node in status.nodes if node.local]
    return NodeReport(
        nodename=names[0] if names else own.nodename,
        cluster=status.cluster,
        config_version=status.config_version,
        daemon=Daemon.RUNNING,
        status=status,
        time_ms=0,
    )


def _build_unavailable_report(own: LocalNode, daemon: Daemon, because: str) -> NodeReport:
    return NodeReport(
        nodename=own.nodename,
        cluster=own.cluster,
        config_version=own.config_version,
        daemon=daemon,
        because=because,
        time_ms=0,
    )


def _strip_volatile_fields(report: NodeReport) -> NodeReport:
    """Return the report without the fields that differ every time."""
    if report.status is None:
        return report
    election = report.status.election
    kept = None if election is None else replace(election, clients=0)
    return replace(report, status=replace(report.status, time_s=0, election=kept))
