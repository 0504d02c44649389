"""The simulated boot server: diskless machines lose their files at power-off and fetch cluster.conf at boot."""

from standfast.cluster.fencing.fence_race_history import FenceRaceHistories
from standfast.conf.model import Cluster
from standfast.devtools.simulation.chronicle import BootConfigFetched, DisklessFilesLost, Step
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.timeline import Timeline


class BootServer:
    """Serves cluster.conf to diskless machines. It receives a new version `late_ms` after the cluster."""

    def __init__(self, time: Timeline, chronicle: list[Step], copy: Cluster, late_ms: int | None) -> None:
        """If `late_ms` is None, the server's copy is never updated."""
        self._time = time
        self._chronicle = chronicle
        self._copy = copy
        self._late_ms = late_ms

    def record_activation(self, machine: Machine, cluster: Cluster) -> None:
        """Handle the activation of a version on a machine, which reports it as long as it runs."""
        boots = machine.boots

        def store() -> None:
            if (
                machine.powered
                and machine.boots == boots
                and cluster.config_version > self._copy.config_version
            ):
                self._copy = cluster

        if self._late_ms is not None:
            self._time.call_in(self._late_ms, store)

    def discard_diskless_files(self, machine: Machine) -> None:
        """Discard all files of a diskless machine."""
        if machine.diskless:
            machine.memory = FenceRaceHistories()
            machine.staged = None
            machine.blank = True
            self._chronicle.append(DisklessFilesLost(self._time.now_ms, machine.nodeid))

    def boot(self, machine: Machine) -> None:
        """Provide a diskless machine with its files."""
        if machine.blank:
            machine.blank = False
            machine.disk = self._copy
            version = self._copy.config_version
            self._chronicle.append(BootConfigFetched(self._time.now_ms, machine.nodeid, version))
