"""Starts qdiskd, passes it the active settings, and reports its state."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from msgspec import json

from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import StandfastError
from standfast.linux.file_replacement import remove_file, replace_file
from standfast.linux.systemd import START_S_MAX, find_systemd
from standfast.node.daemon.health.health_probes import ProbeContext
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.quorum_disk.run_files import SETTINGS_FILE, STATE_FILE, Settings, State, read_run_file
from standfast.node.quorum_disk.status import build_storage_item
from standfast.node.stall_detection import read_boottime_ms
from standfast.node.startstop.launcher import build_daemon_environment
from standfast.wire.paths import paths_under
from standfast.wire.storage import Condition, StorageItem, StorageKind

UNIT = "qdiskd.service"
RETRY_S = 15.0
STARTUP_GRACE_MS = 30_000


class QuorumDiskSubsystem:
    """Starts qdiskd when the daemon starts or the disk is enabled. One that an operator has stopped stays stopped."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        self._runtime = runtime
        self._settings: Settings | None = None
        self._changed = asyncio.Event()

    def handle_state_change(self) -> None:
        """Schedule an update of qdiskd's settings if they have changed."""
        session, settings = self._runtime.get_participant().session, None
        if (disk := session.config.messaging.disk) is not None:
            services = () if session.state is None else session.state.services
            settings = Settings(
                cluster=session.config.name,
                nodeid=session.me.nodeid,
                disk=disk,
                daemon_pid=os.getpid(),
                services=sum(record.owner == session.me.nodeid for record in services),
            )
        if settings != self._settings:
            self._settings = settings
            self._changed.set()

    async def run(self) -> None:
        """Apply each change until cancelled."""
        path, is_started = self._runtime.setup.paths.run_dir / SETTINGS_FILE, False
        self.handle_state_change()
        self._changed.set()  # also without a disk: it may have been disabled while no daemon ran
        while await self._changed.wait():
            self._changed.clear()
            try:
                if self._settings is None:
                    remove_file(path)
                    is_started = False
                    continue
                replace_file(path, json.encode(self._settings))
                if not is_started:
                    await call_in_thread_with_timeout(self._start_qdiskd, START_S_MAX)
                    is_started = True
            except (StandfastError, OSError, subprocess.SubprocessError) as error:
                self._runtime.record_event("qdiskd.not-started", f"{error}; retrying")
                await asyncio.sleep(RETRY_S)
                self._changed.set()

    def _start_qdiskd(self) -> None:
        systemd = None if self._runtime.setup.paths.prefix else find_systemd()
        if systemd is not None and systemd.is_installed(UNIT):
            systemd.start(UNIT)
        else:
            command = (sys.executable, "-m", "standfast.node.quorum_disk")
            environment = build_daemon_environment(os.environ)
            # It detaches and keeps the standard error, so that cannot be a pipe.
            if status := subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL).wait():
                raise subprocess.CalledProcessError(status, command)


class QuorumDiskProbe:
    """Supplies the quorum disk's part of the storage report."""

    def __init__(self) -> None:
        self._starting_until_ms = read_boottime_ms() + STARTUP_GRACE_MS

    def __call__(self, context: ProbeContext) -> Iterator[StorageItem]:
        """Yield the state that qdiskd last saved, unless it is outdated."""
        disk, now_ms = context.cluster.messaging.disk, read_boottime_ms()
        if disk is None:
            return
        state = read_run_file(Path(paths_under(context.prefix).run_dir, STATE_FILE), State)
        if state is not None and now_ms - state.updated_ms < disk.vote_timeout_ms:
            self._starting_until_ms = 0
            yield build_storage_item(disk, state)
            return
        if not context.has_corosync:
            condition, detail, remedy = Condition.FAILED, "it requires the corosync engine", ""
        elif now_ms < self._starting_until_ms:
            condition, detail, remedy = Condition.INACTIVE, "starting", ""
        else:
            condition, detail, remedy = (
                Condition.FAILED,
                "qdiskd is not running",
                "run: service qdiskd restart",
            )
        yield StorageItem(
            kind=StorageKind.QUORUM_DISK, name=disk.name, condition=condition, detail=detail, remedy=remedy
        )
