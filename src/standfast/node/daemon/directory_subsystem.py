"""Runs the copier while this node keeps a copy of any directory, and connects it to the cluster."""

import asyncio
import logging
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from typing import override

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.directories.ownership import get_directories
from standfast.cluster.directories.records import CopyReport, DirectoriesReported
from standfast.cluster.directories.reports import Progress, build_order, build_report
from standfast.cluster.explanation.cman_status import Addresses
from standfast.cluster.participant import compute_permission
from standfast.conf.directories import DIRECTORY, PORT_OFFSET, Directory
from standfast.decoding import UnreadableError
from standfast.node.corosync.corosync_process import get_key_path
from standfast.node.daemon.exit_reason import ExitReason
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import build_helper_environment
from standfast.node.daemon.subsystem import Subsystem
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.wire.directories import LINE_BYTES_MAX, CopyStatus, DirectoryOrder, Orders, decode_line
from standfast.wire.ledger import CHANGES_MISSING

TICK_S = 1.0
SILENT_S_MAX = 30.0  # a copier that writes nothing for this long is replaced

logger = logging.getLogger(__name__)


class DirectorySubsystem(Subsystem):
    """Gives the copier its orders, and reports its status. The last status stands while it is replaced."""

    def __init__(self, runtime: DaemonRuntime, get_addresses: Callable[[], Addresses]) -> None:
        self._runtime, self._get_addresses = runtime, get_addresses
        self._process: asyncio.subprocess.Process | None = None
        self._is_needed = asyncio.Event()
        self._statuses: dict[str, CopyStatus] = {}
        self._progress: dict[str, Progress] = {}
        self._reports: tuple[CopyReport, ...] = ()
        self._orders: Orders | None = None  # the last that the copier got
        self._inputs: tuple[object, bool] = (None, False)

    @override
    async def run(self) -> None:
        """Keep the copier running while it is needed."""
        while True:
            await self._is_needed.wait()
            try:
                await self._run_copier()
            except (OSError, UnreadableError, ValueError) as error:
                logger.warning("copier.failed", extra={"reason": str(error) or "it does not answer"})
            finally:
                self._end_copier()
            self._update()
            await asyncio.sleep(TICK_S)

    @override
    def handle_state_change(self) -> None:
        """Follow the replicated state."""
        node = self._runtime.get_participant()
        state = node.session.state
        if self._is_needed.is_set() or (state is not None and state.directories):
            may_act = compute_permission(node).may_act
            if state is not self._inputs[0] or may_act != self._inputs[1]:
                self._inputs = state, may_act
                self._update()

    @override
    async def close(self, _exit_reason: ExitReason) -> None:
        """End the copier."""
        self._is_needed.clear()
        self._end_copier()

    async def _run_copier(self) -> None:
        self._process = process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", "standfast.node.directories"),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            env=dict(build_helper_environment(self._runtime.setup)),
            cwd="/",
            limit=LINE_BYTES_MAX,
            start_new_session=True,
        )
        assert process.stdout is not None
        self._orders, silent_s = None, 0.0
        self._statuses = {path: replace(status, revision=-1) for path, status in self._statuses.items()}
        while self._is_needed.is_set():
            self._update()
            try:
                line = await asyncio.wait_for(process.stdout.readline(), TICK_S)
            except TimeoutError:
                if (silent_s := silent_s + TICK_S) > SILENT_S_MAX:
                    raise
                continue
            if not line:
                raise OSError("it has exited")
            silent_s = 0.0
            for status in decode_line(line, tuple[CopyStatus, ...]):
                self._record_events(status, self._statuses.get(status.path, CopyStatus(path=status.path)))
                self._statuses[status.path] = status

    def _end_copier(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            with suppress(ProcessLookupError):
                process.kill()

    def _list_directories(self) -> list[Directory]:
        state, me = self._runtime.get_participant().session.state, self._runtime.setup.me.name
        configured = {} if state is None else get_directories(state.config)
        return [d for d in configured.values() if state and d.path in state.directories and me in d.nodes]

    def _update(self) -> None:
        node, me = self._runtime.get_participant(), self._runtime.setup.me.name
        state, directories = node.session.state, self._list_directories()
        if self._runtime.dispatcher.is_closed:
            return
        if state is None:
            if self._orders is not None:
                paths = (order.path for order in self._orders.directories)
                self._send(
                    replace(self._orders, directories=tuple(DirectoryOrder(path=path) for path in paths))
                )
            return
        if self._runtime.setup.agents.metadata.get(DIRECTORY) != BUILTIN_AGENTS[DIRECTORY]:
            # A site's own agent has this name. Empty copies restrict no placement.
            self._report(tuple(CopyReport(path=directory.path) for directory in directories))
            return
        self._statuses = {d.path: self._statuses[d.path] for d in directories if d.path in self._statuses}
        reports, orders, now_ms = [], [], time.monotonic_ns() // 1_000_000
        may_act = compute_permission(node).may_act
        for directory in directories:
            path, report, order = directory.path, None, DirectoryOrder(path=directory.path)
            if (status := self._statuses.get(path)) is not None:
                progress = self._progress.get(path, Progress())
                report, self._progress[path] = build_report(
                    state, directory, me, status, progress, now_ms=now_ms, may_act=may_act
                )
                reports.append(report)
            if may_act:
                order = replace(
                    build_order(state, directory, me, report), revision=status.revision if status else -1
                )
            orders.append(order)
        self._report(tuple(reports))
        (self._is_needed.set if directories else self._is_needed.clear)()
        self._send(
            Orders(
                cluster=state.config.name,
                node=me,
                key_file=str(get_key_path(state.config)),
                port=state.config.messaging.port + PORT_OFFSET,
                addresses={
                    state.name_of(nodeid): tuple(found) for nodeid, found in self._get_addresses().items()
                },
                directories=tuple(orders),
            )
        )

    def _report(self, reports: tuple[CopyReport, ...]) -> None:
        if reports != self._reports:
            self._reports = reports
            self._runtime.dispatcher.dispatch(DirectoriesReported(reports))

    def _send(self, orders: Orders) -> None:
        process = self._process
        if process is not None and process.stdin is not None and orders != self._orders:
            self._orders = orders
            process.stdin.write(json.encode(orders) + b"\n")

    def _record_events(self, status: CopyStatus, last: CopyStatus) -> None:
        for directory in self._list_directories():
            if directory.path == status.path and status.missing_since_s not in (0, last.missing_since_s):
                since = time.strftime("%Y-%m-%d %H:%M:%S %Z", time.localtime(status.missing_since_s))
                text = f"the changes to {status.path} after {since} may be missing"
                self._runtime.history.add(CHANGES_MISSING, directory.service, text, detail=text)
