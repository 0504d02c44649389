"""A lab of emulated Debian machines with shared disks and watchdog devices, for the storage demo and tests."""

import io
import os
import secrets
import shlex
import subprocess
import tarfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path

from msgspec import structs

from standfast.devtools.demos.demo_output import wait_until
from standfast.devtools.emulated import command_ports, debian_system, disk_server
from standfast.devtools.emulated.acceleration import has_kvm
from standfast.devtools.emulated.boot_site import BOOT_S, CONF, TOKEN_MS, build_rack_hardware
from standfast.devtools.emulated.disk_server import DiskState
from standfast.devtools.emulated.emulated_lab import EmulatedLab
from standfast.devtools.emulated.hardware import Hardware, Rack, SharedDisk, Watchdog
from standfast.devtools.emulated.kernel_package import get_cache_directory
from standfast.errors import StandfastError
from standfast.lab.layout import CLUSTER_NAME
from standfast.linux.waiting import pause

TIMEOUT_S = 600.0  # default for a command or a wait
DISK = "/dev/disk/shared{}"  # a link to the shared disk with this index
_POLL_S = 1.0
_REST_S_MAX = 8.0


class Machine:
    """One machine of the lab. Methods raise StandfastError if it is off, goes down or does not reply in time."""

    def __init__(self, rack: Rack, hardware: Hardware) -> None:
        self.name = hardware.name
        self.hardware = hardware
        self._rack = rack

    def run(
        self, arguments: str | Sequence[str], *, data: bytes = b"", timeout_s: float | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a command, or a script under `sh -e`, with `data` as its input."""
        script = arguments if isinstance(arguments, str) else shlex.join(arguments)
        return command_ports.run(
            self._rack.list_command_sockets(self.name), script, data, timeout_s or TIMEOUT_S
        )

    def shell(self, script: str, *, data: bytes = b"", timeout_s: float | None = None) -> str:
        """Run a script that must succeed, and return its stripped output."""
        done = self.run(script, data=data, timeout_s=timeout_s)
        if done.returncode != 0:
            text = f"{self.name}: {script}: exit status {done.returncode}: {done.stdout}{done.stderr}"
            raise StandfastError(text.strip(), code="lab-no-command")
        return done.stdout.strip()

    def write_file(self, path: str, text: str, mode: int = 0o644) -> None:
        """Write a file so that it survives a power loss."""
        self.shell(f"install -D -m {mode:o} /dev/stdin {shlex.quote(path)}; sync -f /", data=text.encode())

    def wait_until(self, script: str, *, timeout_s: float = TIMEOUT_S) -> None:
        """Repeat a script until it succeeds. The machine may be off or restart meanwhile."""

        def succeeds() -> bool:
            began = time.monotonic()
            try:
                if self.run(script, timeout_s=timeout_s).returncode == 0:
                    return True
            except StandfastError:
                return False
            # An emulated machine needs seconds for one command, so constant polling would starve what is awaited.
            pause(min(2 * (time.monotonic() - began), _REST_S_MAX))
            return False

        wait_until(f"this succeeds on {self.name}: {script}", succeeds, timeout_s=timeout_s, pause_s=_POLL_S)

    def wait_for_boot(self) -> None:
        """Wait until the machine runs commands and has detected its shared disks."""
        self.wait_until("; ".join(f"test -b {DISK.format(n)}" for n in range(len(self.hardware.disks))))

    def set_disk_state(self, state: DiskState, *indexes: int) -> None:
        """Make the given shared disks, or all of them, hang, fail or work for this machine only."""
        for index in indexes or range(len(self.hardware.disks)):
            disk_server.set_state(self._rack.get_disk_socket(self.name, index), state)

    def set_services_frozen(self, *, frozen: bool) -> None:
        """Freeze or resume systemd and all services. The kernel and the watchdog keep running."""
        self.shell(
            f"cd /sys/fs/cgroup; for g in init.scope system.slice; do echo {frozen:d} >$g/cgroup.freeze; done"
        )


class StorageLab(EmulatedLab):
    """A running lab with the machines vapp1, vapp2 and so on. Methods raise StandfastError."""

    @property
    def machines(self) -> list[Machine]:
        """The machines, in order."""
        return [Machine(self.rack, hardware) for hardware in self.rack.machines]

    def shell_on_all(self, script: str, *, data: bytes = b"") -> list[str]:
        """Run a script that must succeed on all powered machines in parallel, and return their outputs."""
        powered = [machine for machine in self.machines if self.is_on(machine.name)]
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda machine: machine.shell(script, data=data), powered))

    def start_cluster(self, conf: str | None = None) -> None:
        """Start Standfast on all powered machines, now and at each boot, optionally with another cluster.conf."""
        if conf is not None:
            self.shell_on_all(f"cat >{CONF}", data=conf.encode())
        self.shell_on_all("systemctl --no-reload enable standfastd; sync -f /; standfast node start")

    def refresh_code(self) -> None:
        """Copy the code and units that changed since the lab started to all powered machines. Restarts nothing."""
        since = min(
            Path(machine.system.layers[-1]).stat().st_mtime
            for machine in self.rack.machines
            if machine.system
        )
        archive = io.BytesIO()
        with (
            debian_system.update_standfast_tree(get_cache_directory(os.environ)) as tree,
            tarfile.open(fileobj=archive, mode="w") as tar,
        ):
            changed = [
                path for path in debian_system.list_files(tree) if (tree / path).lstat().st_ctime > since
            ]
            for path in changed:
                tar.add(tree / path, path)
        reload = "; systemctl daemon-reload" if any("systemd" in path.parts for path in changed) else ""
        self.shell_on_all(f"tar -C / -x; sync -f /{reload}", data=archive.getvalue())


def build_cluster_conf(nodes: int, elements: str = "") -> str:
    """Return a cluster.conf with power fencing and additional top-level `elements`. vapp1 wins a fence race."""
    members = "".join(
        f"""    <clusternode name="vapp{n}" nodeid="{n}">
      <fence><method name="power"><device name="power" port="vapp{n}"{' delay="5"' * (n == 1)}/></method></fence>
    </clusternode>
"""
        for n in range(1, nodes + 1)
    )
    return f"""<?xml version="1.0"?>
<cluster name="{CLUSTER_NAME}" config_version="1">
  <cman{' expected_votes="1" two_node="1"' * (nodes == 2)}/>
  <totem token="{TOKEN_MS}"/>
  <fence_daemon post_join_delay="{BOOT_S}"/>
  <clusternodes>
{members}  </clusternodes>
  <fencedevices>
    <fencedevice name="power" agent="fence_lab" ipaddr="{debian_system.POWER_SOCKET}"/>
  </fencedevices>
{elements}</cluster>
"""


@contextmanager
def create_storage_lab(
    directory: Path,
    nodes: int = 2,
    disks_mib: Sequence[int] = (1024,),
    progress: Callable[[str], None] = print,
    guard: Callable[[Path], AbstractContextManager[object]] = nullcontext,
    *,
    watchdog: Watchdog | tuple[Watchdog, ...] = Watchdog.I6300ESB,
) -> Iterator[StorageLab]:
    """Boot machines that share empty disks of the given sizes, and power them off on exit.

    Each has an authentication key and the file from `build_cluster_conf`, but the cluster is not started.
    `watchdog` is the model for all machines, or one for each.
    `guard` receives the directory with the logs, and its context is exited while they still exist.
    The caller removes `directory`. Raises StandfastError or OSError.
    """
    if os.geteuid() != 0:
        raise StandfastError("building the machines' system requires root", code="lab-not-started")
    cache, files = get_cache_directory(os.environ), directory.absolute() / "disks"
    files.mkdir(parents=True)
    systems = debian_system.install_systems(cache, files, nodes, progress)
    disks = tuple(SharedDisk(file=str(files / f"shared{index}")) for index in range(len(disks_mib)))
    for disk, size in zip(disks, disks_mib, strict=True):
        with Path(disk.file).open("wb") as file:
            file.truncate(size * 1024 * 1024)
    watchdogs = watchdog if isinstance(watchdog, tuple) else (watchdog,) * nodes
    hardware = [
        structs.replace(machine, system=system, disks=disks, watchdog=model, has_ipxe=False)
        for machine, system, model in zip(build_rack_hardware(nodes), systems, watchdogs, strict=True)
    ]
    kvm = has_kvm(cache, progress)
    with StorageLab.up(directory / "lab", hardware, kvm=kvm, shared=[files]) as lab, guard(directory / "lab"):
        progress(
            f"booting with {'KVM acceleration' if kvm else 'slow software emulation; KVM is not available'}"
        )
        for machine in lab.machines:
            lab.switch_on(machine.name)
        for machine in lab.machines:
            machine.wait_for_boot()
        key = f"umask 077; printf {secrets.token_hex(128)} >/etc/cluster/authkey"
        lab.shell_on_all(f"{key}; cat >{CONF}; sync -f /", data=build_cluster_conf(nodes).encode())
        yield lab
