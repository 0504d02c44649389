"""The paths of the daemon's files: per-boot data in the run directory, and persistent data in the state directory."""

import os
import sys
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.checksums import compute_checksum
from standfast.wire.ledger import PART_SUFFIX, STATES_FILE
from standfast.wire.paths import AGENT_OUTPUT, RUNNING_TREES, paths_under

OUTPUT_MODE = 0o1755


class NodePaths(Struct, frozen=True, kw_only=True):
    """The paths of one node; `prefix` is "" for the machine itself."""

    prefix: str
    cluster_conf: Path
    control_socket: Path
    run_dir: Path
    state_dir: Path

    @property
    def lock(self) -> Path:
        """The lock file that a running daemon holds."""
        return self.run_dir / "daemon.lock"

    @property
    def boot_marker(self) -> Path:
        """The file that records the boot in which this node's services had their initial stop."""
        return self.run_dir / "booted"

    @property
    def manager_stopped(self) -> Path:
        """Exists while the service manager is stopped, so that a restarted daemon leaves it stopped."""
        return self.run_dir / "rgmanager.stopped"

    @property
    def planned_stop(self) -> Path:
        """Exists while the daemon is stopped on request, so that its absence raises no alert."""
        return Path(paths_under(self.prefix).planned_stop)

    @property
    def departure_id(self) -> Path:
        """A random value that is replaced when the node leaves a cluster for good, so that consoles can tell."""
        return self.state_dir / "ricci" / "departure"

    @property
    def grace_period_file(self) -> Path:
        """The file that records since when the node has been unhealthy. It exists only then, and only with a watchdog."""
        return self.run_dir / "disorder"

    def get_watcher_socket(self, boot_id: str) -> Path:
        """Return the watcher's socket. It is removed only when the watchdog is disarmed."""
        return self.run_dir / f"wd-{compute_checksum(boot_id.encode(), size=4)}"

    @property
    def decisions(self) -> Path:
        """The copy of the durable store that lasts for this boot."""
        return self.run_dir / "decisions.json"

    @property
    def attributes(self) -> Path:
        """The file with this node's transient attributes."""
        return self.run_dir / "attributes.json"

    @property
    def pacemaker_commands(self) -> Path:
        """The directory with the emulated Pacemaker commands, next to the control socket."""
        return self.run_dir / "pacemaker"

    @property
    def last_status(self) -> Path:
        """The file with the daemon's last known cluster status, for clustat."""
        return self.run_dir / "status.json"

    @property
    def agents(self) -> Path:
        """The directory with one PID file per running agent."""
        return self.run_dir / "agents"

    @property
    def lock_holders(self) -> Path:
        """The directory with one file per local holder of an application lock."""
        return self.run_dir / "locks"

    @property
    def metadata_cache(self) -> Path:
        """The cache of resource agent metadata for this boot."""
        return self.run_dir / "descriptions.json"

    @property
    def output(self) -> Path:
        """The directory for the output of third-party resource agents."""
        return self.run_dir / AGENT_OUTPUT

    @property
    def running_trees(self) -> Path:
        """The directory for the trees of possibly running services.

        It is under /run, so that a start needs no disk space.
        """
        return self.run_dir / RUNNING_TREES

    @property
    def legacy_running_trees(self) -> Path:
        """The directory in which earlier releases stored the trees of running services."""
        return self.state_dir / "running"

    @property
    def epoch(self) -> Path:
        """The file with the last epoch in which this node was a member."""
        return self.state_dir / "epoch"

    @property
    def store(self) -> Path:
        """The copy of the durable store that survives a power loss."""
        return self.state_dir / "store.json"

    @property
    def store_mirror(self) -> Path:
        """A duplicate of `store`, which is read only if that file is damaged."""
        return self.state_dir / ".store.json.mirror"

    @property
    def watchdog_timers_checked(self) -> Path:
        """Exists once this release has had its chance to replace the watchdog timers of an earlier one."""
        return self.state_dir / "watchdog-timers.checked"

    @property
    def race_history(self) -> Path:
        """The file with the fence race history of a two-node cluster, which survives a power-off."""
        return self.state_dir / "race.json"

    @property
    def switched_outlets(self) -> Path:
        """The journal of the outlets that this node has switched off, and has yet to switch on again."""
        return self.state_dir / "outlets.json"

    @property
    def versions(self) -> Path:
        """The directory that archives the versions of cluster.conf that have been active."""
        return Path(paths_under(self.prefix).versions)

    @property
    def history(self) -> Path:
        """The node's history file, with one JSON object per line."""
        return self.state_dir / "history.log"

    @property
    def ledger(self) -> Path:
        """The directory of the cluster's event log."""
        return Path(paths_under(self.prefix).ledger)

    @property
    def fencings(self) -> Path:
        """The log of all fencings known to this node, with one JSON object per line."""
        return self.state_dir / "fencings.log"

    @property
    def record(self) -> Path:
        """The directory with the recording of the daemon's input events, for `standfast replay`."""
        return self.state_dir / "record"


def build_node_paths(prefix: str) -> NodePaths:
    """Return the paths of the node whose files are under `prefix`."""
    paths = paths_under(prefix)
    return NodePaths(
        prefix=prefix.rstrip("/"),
        cluster_conf=Path(paths.cluster_conf),
        control_socket=Path(paths.control_socket),
        run_dir=Path(paths.run_dir),
        state_dir=Path(paths.state_dir),
    )


def create_node_directories(paths: NodePaths) -> None:
    """Create the daemon's directories if they are missing. Raises OSError."""
    for directory in (paths.run_dir, paths.state_dir):
        directory.mkdir(mode=0o755, parents=True, exist_ok=True)
    for directory in (paths.agents, paths.lock_holders, paths.running_trees):
        directory.mkdir(mode=0o700, exist_ok=True)
    prepare_output_directory(paths.output)
    _restrict_event_files(paths)


def _restrict_event_files(paths: NodePaths) -> None:
    """Make the files private that quote commands and programs. Release 0.4.0 has left them readable for all."""
    files = (paths.history, paths.history.with_name(f"{paths.history.name}.1"), paths.fencings)
    for file in (*files, paths.ledger / STATES_FILE, *paths.ledger.glob(f"*{PART_SUFFIX}")):
        with suppress(OSError):  # it is missing, or the disk is read-only
            file.chmod(0o600)


def prepare_output_directory(directory: Path) -> None:
    """Create the agents' output directory, and make it accessible to the users that services run as. Raises OSError.

    OCF agents keep PID files there (HA_RSCTMP), and the resource-agents package uses the same mode for its directory.
    Files from an earlier release were protected by the directory's mode, so they are made private first.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    if directory.stat().st_mode & 0o7777 == OUTPUT_MODE:
        return
    for file in directory.iterdir():
        if file.is_file() and not file.is_symlink():
            file.chmod(0o600)
    directory.chmod(OUTPUT_MODE)


def append_own_bin_directory(path: str) -> str:
    """Return a search path with Standfast's program directory appended, since agent scripts call clulog and clustat."""
    own = str(Path(sys.executable).parent)
    return path if own in path.split(os.pathsep) else f"{path}{os.pathsep}{own}"
