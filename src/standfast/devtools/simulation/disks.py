"""Simulated disks, on which a write completes after a delay or fails."""

import os
import shutil
from collections.abc import Callable
from random import Random
from tempfile import TemporaryDirectory

from standfast.cluster import participant_events
from standfast.cluster.participant_effects import WriteStore
from standfast.cluster.replication.epoch import Epoch
from standfast.conf.model import Cluster
from standfast.devtools.simulation.agents import Feed
from standfast.devtools.simulation.chronicle import ConfigStagedOnDisk, ConfigWrittenToDisk, Step
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.node.files.boot_and_epoch import write_epoch
from standfast.node.files.node_paths import create_node_directories
from standfast.node.files.store_files import write_persistent_store, write_volatile_store

WRITE_MS = (1, 60)
TELL_MS = (0, 10)  # from the disk to the daemon that waits for it
IN_MEMORY = "/dev/shm"
NO_SPACE = "no space left on device"


def create_storage_root() -> TemporaryDirectory[str]:
    """Return a directory for the files of all machines; in memory if possible, where fsync costs nothing."""
    return TemporaryDirectory(
        prefix="standfast-sim-", dir=IN_MEMORY if os.access(IN_MEMORY, os.W_OK) else None
    )


class Disks:
    """The disks of all machines."""

    def __init__(self, time: Timeline, chronicle: list[Step], *, seed: int, feed: Feed) -> None:
        self._rng: Random = derive_rng(seed, "disks")
        self._time = time
        self._chronicle = chronicle
        self._feed = feed

    def create_daemon_directories(self, machine: Machine) -> None:
        """Create the directories for a daemon that starts."""
        if machine.notes_lost:
            shutil.rmtree(machine.place.running_trees, ignore_errors=True)
        machine.notes_lost = False
        machine.staged = None  # a new daemon knows nothing of it, and removes it
        create_node_directories(machine.place)

    def discard_volatile_files(self, machine: Machine) -> None:
        """Remove the files that a machine has in memory only."""
        shutil.rmtree(machine.place.prefix if machine.diskless else machine.place.run_dir, ignore_errors=True)

    def write_config(self, machine: Machine, daemon: Daemon, cluster: Cluster) -> None:
        """Replace the configuration on a machine's disk."""
        version = cluster.config_version

        def put() -> None:
            machine.disk = cluster
            machine.staged = None
            self._chronicle.append(ConfigWrittenToDisk(self._time.now_ms, machine.nodeid, version))

        def told(ok: bool) -> participant_events.Event:
            return participant_events.ConfigStored(version=version, ok=ok, text="" if ok else NO_SPACE)

        is_there = machine.staged == cluster  # a rename needs no free space
        self._write_atomically(machine, daemon, put, told, needs_room=not is_there)

    def stage_config(self, machine: Machine, daemon: Daemon, request: str, cluster: Cluster) -> None:
        """Stage a proposed configuration on a machine's disk."""

        def put() -> None:
            machine.staged = cluster
            version, content = cluster.config_version, hash(cluster)
            self._chronicle.append(ConfigStagedOnDisk(self._time.now_ms, machine.nodeid, version, content))

        def told(ok: bool) -> participant_events.Event:
            return participant_events.StagingFinished(request=request, ok=ok, text="" if ok else NO_SPACE)

        self._write_atomically(machine, daemon, put, told)

    def write_epoch(self, machine: Machine, daemon: Daemon, epoch: Epoch) -> None:
        """Put the epoch on a machine's disk."""

        def put() -> None:
            write_epoch(machine.place.epoch, epoch)

        def told(ok: bool) -> participant_events.Event:
            return participant_events.EpochStored(epoch=epoch, ok=ok, text="" if ok else NO_SPACE)

        self._write_atomically(machine, daemon, put, told)

    def write_store(self, machine: Machine, daemon: Daemon, task: WriteStore) -> None:
        """Write the store's boot copy now, and its disk copy after those that are queued."""
        daemon.store_writes.append((task, write_volatile_store(machine.place, machine.boot_id, task.records)))

        def write_oldest() -> None:
            if machine.daemon is not daemon or machine.defer_if_frozen(write_oldest):
                return
            oldest, boot_error = daemon.store_writes.popleft()
            is_full = machine.disk_full_until > self._time.now_ms
            error = NO_SPACE if is_full else write_persistent_store(machine.place, oldest)
            self._feed(
                machine,
                daemon.incarnation,
                participant_events.StoreWritten(number=oldest.number, error=error or boot_error),
            )

        self._time.call_in(self._rng.randint(*WRITE_MS), write_oldest)

    def replace_config_manually(self, machine: Machine, cluster: Cluster) -> None:
        """Write a configuration file manually, bypassing the daemon."""
        machine.disk = cluster
        self._chronicle.append(
            ConfigWrittenToDisk(self._time.now_ms, machine.nodeid, cluster.config_version, by_hand=True)
        )

    def _write_atomically(
        self,
        machine: Machine,
        daemon: Daemon,
        put: Callable[[], None],
        told: Callable[[bool], participant_events.Event],
        *,
        needs_room: bool = True,
    ) -> None:
        """Write atomically. The daemon may die before the write, or before it learns the result."""
        tell_ms = self._rng.randint(*TELL_MS)

        def written() -> None:
            if machine.daemon is not daemon or machine.defer_if_frozen(written):
                return
            ok = machine.disk_full_until <= self._time.now_ms or not needs_room
            if ok:
                put()
            self._time.call_in(tell_ms, lambda: self._feed(machine, daemon.incarnation, told(ok)))

        self._time.call_in(self._rng.randint(*WRITE_MS), written)
