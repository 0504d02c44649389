"""Faults that leave a lab node half working. Each lasts for a `with` block, and affects nothing outside the lab."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from standfast.errors import StandfastError
from standfast.lab.client_protocol import DiskState
from standfast.lab.cluster import Lab
from standfast.lab.remote_command import LOST_POWER
from standfast.linux.process_table import list_other_pids, read_proc_file

CGROUPS = Path("/sys/fs/cgroup")
COROSYNC_QUOTA_US = 40_000  # of each 100 ms, for all nodes together


class Host(NamedTuple):
    """A lab node whose `state_dir` is on a lab disk. `is_daemon` recognizes its cluster manager's command lines."""

    lab: Lab
    name: str
    state_dir: str
    is_daemon: Callable[[str], bool]
    disk: int | None = None  # the number of that disk, if the node uses others too

    def run_shell(self, script: str) -> str:
        """Run a script that must succeed, and return its output."""
        result = self.lab.node(self.name).run(("sh", "-ec", script), timeout_s=120)
        assert result.returncode == 0, result
        return result.stdout

    @contextmanager
    def undo_with(self, script: str) -> Iterator[None]:
        """Run a script after the block, unless the node has lost power meanwhile."""
        self.run_shell("touch /run/impaired")
        yield
        with suppress(StandfastError):  # it is off
            result = self.lab.node(self.name).run(
                ("sh", "-ec", f"rm /run/impaired || exit 0; {script}"), timeout_s=120
            )
            assert result.returncode in (0, LOST_POWER), result

    def find_processes(self, matches: Callable[[str], bool]) -> list[int]:
        """Return the PIDs, as seen outside the lab, of this node's processes with a matching command line."""
        namespace, pids = self.run_shell("readlink /proc/1/ns/pid").strip(), []
        for pid in list_other_pids():
            with suppress(OSError):
                if str(Path(f"/proc/{pid}/ns/pid").readlink()) == namespace:
                    line = read_proc_file(pid, "cmdline").decode().replace("\0", " ")
                    pids += [pid] if line and matches(line) else []
        return pids

    def list_nodes(self) -> list[Host]:
        """Return all nodes of the lab."""
        return [self._replace(name=one.name) for one in self.lab.layout().machines if one.nodeid]


@contextmanager
def break_disk(host: Host, state: DiskState = DiskState.HUNG) -> Iterator[None]:
    """Make the disk hang, fail or be slow."""
    host.lab.set_disk_state(host.name, state, host.disk)
    try:
        yield
    finally:
        host.lab.set_disk_state(host.name, DiskState.HEALTHY, host.disk)


@contextmanager
def fill_disk(host: Host) -> Iterator[None]:
    """Use up all free blocks."""
    assert host.run_shell(f"df --output=source {host.state_dir}").split()[-1].startswith("/dev/loop")
    file = f"{host.state_dir}/ballast"
    host.run_shell(f"fallocate -l 1G {file} || head -c 16M /dev/zero >>{file} || true")
    with host.undo_with(f"rm {file}"):
        yield


@contextmanager
def make_disk_read_only(host: Host) -> Iterator[None]:
    """Cover the state directory with a read-only mount. Files that are already open stay writable."""
    host.run_shell(f"mount --bind -o ro {host.state_dir} {host.state_dir}")
    with host.undo_with(f"umount --lazy {host.state_dir}"):
        yield


@contextmanager
def block_stderr(host: Host) -> Iterator[None]:
    """Stop the log reader of `impairable-daemon`, and fill its pipe."""
    host.run_shell("kill -STOP $(cat /run/stderr.pid); yes '' | dd of=/run/stderr oflag=nonblock || true")
    with host.undo_with(
        "dd if=/run/stderr of=/dev/null bs=64k count=1 iflag=nonblock; kill -CONT $(cat /run/stderr.pid)"
    ):
        yield


@contextmanager
def shift_clock(host: Host, offset_s: int) -> Iterator[None]:
    """Change the wall clock that `impairable-daemon` sees."""
    host.run_shell(f"ln -s -- {offset_s} /run/clock-offset")
    with host.undo_with("rm -f /run/clock-offset"):
        yield


@contextmanager
def forbid_new_tasks(host: Host) -> Iterator[None]:
    """Keep the daemons from starting processes and threads."""
    with _confine_processes("pids", host.find_processes(host.is_daemon)) as group:
        (group / "pids.max").write_text("1")
        yield


@contextmanager
def exhaust_descriptors(host: Host, limit: int = 0) -> Iterator[None]:
    """Keep the daemons from opening files and sockets. By default, they can reuse those that they close."""
    with ExitStack() as undo:
        for pid in host.find_processes(host.is_daemon):
            lowest_free = next(n for n in count() if not os.path.lexists(f"/proc/{pid}/fd/{n}"))
            undo.callback(_set_descriptor_limit, pid, _set_descriptor_limit(pid, limit or lowest_free))
        yield


@contextmanager
def drop_packets(host: Host, match: str) -> Iterator[None]:
    """Silently drop the packets between this node and the others that match an nftables expression."""
    nodes = host.list_nodes()
    chains = "add table ip sick; add chain ip sick in { type filter hook prerouting priority -450; }"
    with _throttle_corosync(nodes):
        for node in nodes:
            side = "daddr" if node == host else "saddr"
            rule = f"add rule ip sick in iifname != lo ip {side} {host.name} {match} drop"
            node.run_shell(f"nft '{chains}; {rule}'")
        try:
            yield
        finally:
            for node in nodes:
                with suppress(StandfastError):  # it has been fenced
                    node.run_shell("nft 'add table ip sick; delete table ip sick'")


@contextmanager
def _throttle_corosync(nodes: Sequence[Host]) -> Iterator[None]:
    """On a faulty network corosync can spin at real-time priority, and several of them would starve the machine."""
    pids = [pid for node in nodes for pid in node.find_processes(lambda line: "corosync -f" in line)]
    with ExitStack() as undo:
        for thread in (int(task.name) for pid in pids for task in Path(f"/proc/{pid}/task").iterdir()):
            before = os.sched_getscheduler(thread), os.sched_getparam(thread)
            undo.callback(_call_unless_exited, os.sched_setscheduler, thread, *before)
            os.sched_setscheduler(thread, os.SCHED_OTHER, os.sched_param(0))
        group = undo.enter_context(_confine_processes("cpu", pids))
        (group / ("cpu.max" if group.parent == CGROUPS else "cpu.cfs_quota_us")).write_text(
            f"{COROSYNC_QUOTA_US}"
        )
        yield


@contextmanager
def _confine_processes(controller: str, pids: Sequence[int]) -> Iterator[Path]:
    """Yield a new control group with these processes, and afterwards return them to the group of this process."""
    assert pids
    hierarchy = controller if (CGROUPS / controller).is_dir() else ""  # cgroup v2 has only one
    rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    own = next(path for _, names, path in rows if hierarchy in names.split(","))
    origin = CGROUPS / hierarchy / own.lstrip("/")
    group = Path(tempfile.mkdtemp(prefix="standfast-lab-", dir=CGROUPS / hierarchy))
    try:
        for pid in pids:
            _call_unless_exited((group / "cgroup.procs").write_text, str(pid))
        yield group
    finally:
        while members := (group / "cgroup.procs").read_text().split():
            _call_unless_exited((origin / "cgroup.procs").write_text, members[0])
        group.rmdir()


def _set_descriptor_limit(pid: int, limit: int) -> int:
    """Set the soft limit as the process's user, which needs no capability. Return the old one, or 0 after its exit."""
    try:
        status, limits = (Path(f"/proc/{pid}/{name}").read_text() for name in ("status", "limits"))
    except OSError:
        return 0
    user, group = (int(status.partition(key)[2].split()[0]) for key in ("Uid:", "Gid:"))
    result = subprocess.run(
        ("prlimit", f"--pid={pid}", f"--nofile={limit}:"), user=user, group=group, check=False
    )
    assert result.returncode == 0 or not Path(f"/proc/{pid}").exists()
    return int(limits.partition("Max open files")[2].split()[0])


def _call_unless_exited(function: Callable[..., object], *arguments: object) -> None:
    with suppress(ProcessLookupError):
        function(*arguments)
