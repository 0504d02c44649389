"""Machines that this system's own systemd boots, in namespaces: what a node's units do there is what they do on a real one.

Each is a copy of this machine, with a disk of its own that outlasts its boots, and without the units that were enabled here.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from subprocess import CompletedProcess

import pytest
from tests.support.lab_logs import report_logs
from tests.support.waiting import eventually

from standfast.lab.realtime_guard import guard_realtime_processes

ROOT = Path(__file__).parents[2]
BOOT = Path(__file__).with_name("booted.sh")
SYSTEMD = Path("/lib/systemd/systemd")
MEMORY = Path("/dev/shm")  # another file system than the one that the machines are copies of
PREFIX = "sf-booted-"
PROGRAMS = ("standfast", "standfastd", "standfast-ricci", "clustat", "clusvcadm", "cman_tool", "ccs_tool")
WAIT_S_MAX = 60.0  # longest wait for what takes seconds on an idle machine
ALONE = ("setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "--cgroup")
ALL = ("--mount", "--pid", "--uts", "--ipc", "--net", "--cgroup", "--root", "--wd")
ENVIRONMENT = (
    "env",
    "-i",
    "PATH=/opt/standfast/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME=/root",
)

CONF = """<?xml version="1.0"?>
<cluster name="booted" config_version="1">
  <cman two_node="1" expected_votes="1"/>
  <totem token="3000"/>
  <fence_daemon clean_start="1"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="human"/></method></fence></clusternode>
    <clusternode name="vapp2" nodeid="2"><fence><method name="1"><device name="human"/></method></fence></clusternode>
  </clusternodes>
  <fencedevices><fencedevice name="human" agent="fence_manual"/></fencedevices>
  <rm><resources/>{services}</rm>
</cluster>
"""
"""Two nodes; nobody fences in these tests, and one that starts alone takes the other for switched off."""

HOSTS = "127.0.0.1 localhost\n10.77.0.1 vapp1\n10.77.0.2 vapp2\n10.77.0.3 vapp3\n10.77.0.4 vapp4\n"
KEY = bytes(range(256))


def reason_against() -> str:
    """Why there can be no such machine here, "" where there can."""
    if os.geteuid() != 0:
        return "only root can boot a machine with systemd"
    return "" if SYSTEMD.exists() else "the package systemd is not installed"


class BootedMachine:
    """One machine; switched off until `power_on`."""

    def __init__(self, folder: Path, number: int, switch: int) -> None:
        """`switch`: a process in whose network the cables end."""
        self.switch = switch
        self.shown: tuple[Path, ...] = ()  # folders of this machine that it sees, too, and cannot change
        self.shared: tuple[Path, ...] = ()  # directories of the host that it can write to
        self._checkout = {ROOT, Path(sys.prefix), Path(sys.base_prefix)} - {Path("/usr")}
        self.name = f"vapp{number}"
        self.address = f"10.77.0.{number}"
        self._folder = folder / self.name
        self._disk = self._folder / "disk"
        self._process: subprocess.Popen[str] | None = None
        self._boots = 0
        self._first = 0  # its first process, as this machine counts

    @property
    def has_disk(self) -> bool:
        """Whether anything was installed."""
        return self._disk.exists()

    @property
    def is_on(self) -> bool:
        """Whether it is switched on."""
        return self._process is not None and self._process.poll() is None

    def put(self, path: str, text: str | bytes, mode: int = 0o644) -> None:
        """Write a file on the disk of a machine that is switched off."""
        file = self._disk / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text.encode() if isinstance(text, str) else text)
        file.chmod(mode)

    def put_folder(self, path: str, folder: Path) -> None:
        """Copy a folder to the disk of a machine that is switched off."""
        shutil.copytree(folder, self._disk / path.lstrip("/"))

    def hide_host_files(self, directory: str) -> None:
        """Let a directory on the machine's disk contain only what was put there."""
        os.setxattr(self._disk / directory.lstrip("/"), "trusted.overlay.opaque", b"y")

    def install_system(self) -> None:
        """Make it a machine as Debian has set it up with its package corosync, whose example runs."""
        units = self._disk / "etc/systemd/system"
        units.mkdir(parents=True)
        self.hide_host_files("/etc/systemd/system")  # what was enabled here is not enabled there
        wants = units / "multi-user.target.wants"
        wants.mkdir()
        (wants / "corosync.service").symlink_to("/lib/systemd/system/corosync.service")
        generators = self._disk / "etc/systemd/system-generators"
        generators.mkdir()
        (generators / "systemd-sysv-generator").symlink_to("/dev/null")  # nor what init would start
        # Each SSH command runs these files. The host's may wait for a lock, as pyenv does, and an overlay goes on
        # showing a lock file that the host has removed.
        for name in (".bashrc", ".profile", ".bash_profile"):
            self.put(f"/root/{name}", "")
        # It stands for a physical server, even if the host is a guest.
        detection = '#!/bin/sh\ncase "$1" in --vm) exit 1 ;; esac\nexec /usr/lib/systemd-detect-virt "$@"\n'
        self.put("/usr/lib/systemd-detect-virt", Path("/usr/bin/systemd-detect-virt").read_bytes(), 0o755)
        self.put("/usr/bin/systemd-detect-virt", detection, 0o755)
        self.put("/etc/fstab", "")
        self.put("/etc/hostname", f"{self.name}\n")
        self.put("/etc/hosts", HOSTS)
        self.put("/etc/machine-id", f"{os.urandom(16).hex()}\n")
        # The checkout may be below /tmp, where systemd cleans up, and which corosync's unit does not see.
        self.put("/etc/tmpfiles.d/tmp.conf", "")
        for name in ("corosync", "corosync-qdevice"):
            self.put(f"/etc/systemd/system/{name}.service.d/tmp.conf", "[Service]\nPrivateTmp=no\n")
        # A user that systemd makes up sees neither that nor anybody's home.
        shown = f"[Service]\nProtectHome=tmpfs\nBindReadOnlyPaths={ROOT} {sys.prefix}\n"
        self.put("/etc/systemd/system/standfast-console.service.d/checkout.conf", shown)
        (self._disk / "var/log/journal").mkdir(parents=True)  # the journal outlasts a boot

    def hide_checkout(self) -> None:
        """Undo what `install_system` does for the checkout, and let its directory appear empty."""
        for drop_ins in (self._disk / "etc/systemd/system").glob("*.service.d"):
            shutil.rmtree(drop_ins)
        (self._disk / ROOT.relative_to("/")).mkdir(parents=True)
        self.hide_host_files(str(ROOT))
        self._checkout = set()

    def install(self, services: str = "", conf: str = CONF) -> None:
        """Make it a node of the cluster, as docs/start/installation.md says, whose daemon starts at boot."""
        self.install_system()
        units = self._disk / "etc/systemd/system"
        shutil.copytree(ROOT / "systemd", units, dirs_exist_ok=True)
        shutil.move(units / "logind.conf.d", units.parent)
        (units / "multi-user.target.wants/standfastd.service").symlink_to(
            "/etc/systemd/system/standfastd.service"
        )
        programs = self._disk / "usr/local/bin"
        programs.mkdir(parents=True)
        for name in PROGRAMS:
            (programs / name).symlink_to(Path(sys.prefix) / "bin" / name)
        self.put("/etc/cluster/cluster.conf", conf.format(services=services))
        self.put("/etc/cluster/authkey", KEY, 0o600)

    def install_free(self) -> None:
        """Make it a machine with Standfast that belongs to no cluster yet."""
        self.install_system()
        units = self._disk / "etc/systemd/system"
        (units / "multi-user.target.wants/corosync.service").unlink()
        shutil.copytree(ROOT / "systemd", units, dirs_exist_ok=True)
        shutil.move(units / "logind.conf.d", units.parent)
        programs = self._disk / "usr/local/bin"
        programs.mkdir(parents=True)
        for name in PROGRAMS:
            (programs / name).symlink_to(Path(sys.prefix) / "bin" / name)

    def add_system_disk(self) -> None:
        """Make it write to an ext4 file system of its own, which can be frozen. Call this before the first boot."""
        _do("truncate", "--size=2G", f"{self._folder}/system.img")
        _do("mkfs.ext4", "-q", f"{self._folder}/system.img")

    @property
    def system_disk(self) -> Path:
        """The mount point of that file system, while the machine is on."""
        assert self._process is not None
        return Path(f"/proc/{self._process.pid}/root{self._folder}/system")

    def power_on(self, *, with_address: bool = True) -> None:
        """Switch it on and let systemd begin. `with_address`: its network is there from the start."""
        shown = {*map(str, (*self._checkout, *self.shown)), *(f"{path}/" for path in self.shared)}
        self._process = subprocess.Popen(
            (*ALONE, str(BOOT), str(self._folder), self.name, *sorted(shown)),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert self._process.stdout is not None
        said = self._process.stdout.readline()
        assert said == "ready\n", said + self._process.stdout.read()
        self._first = _youngest(self._process.pid)
        cable = ("ip", "link", "add", "eth0", "netns", str(self._first), "type", "veth")
        self._boots += 1
        port = f"{self.name}-{self._boots}"  # the kernel removes that of the last boot when it gets to it
        _do(*cable, "peer", "name", port, "netns", str(self.switch))
        _do(*_network(self.switch), "ip", "link", "set", port, "master", "net0", "up")
        _do(*_network(self._first), "ip", "link", "set", "eth0", "up")
        if with_address:
            self.take_address()
        assert self._process.stdin is not None
        self._process.stdin.write("go\n")
        self._process.stdin.flush()
        # Until systemd has taken its place, the first process has this machine's disk, and so would commands.
        eventually(
            lambda: Path(f"/proc/{self._first}/comm").read_text() == "systemd\n",
            what="it has a disk of its own",
        )

    @property
    def within_network(self) -> tuple[str, ...]:
        """The words before a command of this machine that is to use the other one's network."""
        return _network(self._first)

    def take_address(self) -> None:
        """Its network is there."""
        _do(*_network(self._first), "ip", "address", "add", f"{self.address}/24", "dev", "eth0")

    @property
    def within(self) -> tuple[str, ...]:
        """The prefix of a command that is to run on this machine as root."""
        return ("nsenter", "--target", str(self._first), *ALL, *ENVIRONMENT)

    @property
    def init_pid(self) -> int:
        """The host's PID of the machine's systemd. Killing it powers the machine off."""
        return self._first

    def unplug(self) -> None:
        """Disconnect the network cable until the next boot."""
        _do(*_network(self.switch), "ip", "link", "set", f"{self.name}-{self._boots}", "down")

    def cut_power(self) -> None:
        """Power off without closing any connection."""
        self.unplug()
        self.close()

    def erase_disk(self) -> None:
        """Power off and discard everything that was installed."""
        self.close()
        shutil.rmtree(self._folder)

    def run(self, *arguments: str, timeout_s: float = WAIT_S_MAX) -> CompletedProcess[str]:
        """Run a command there."""
        words = (*self.within, *arguments)
        return subprocess.run(words, capture_output=True, check=False, text=True, timeout=timeout_s)

    def must(self, *arguments: str, timeout_s: float = WAIT_S_MAX) -> str:
        """Run a command that has to succeed, and return what it prints."""
        result = self.run(*arguments, timeout_s=timeout_s)
        assert result.returncode == 0, f"{self.name}: {' '.join(arguments)}\n{result.stdout}{result.stderr}"
        return result.stdout

    def write(self, path: str, text: str | bytes, mode: int = 0o644) -> None:
        """Write a file there while it is on."""
        words = 'mkdir -p "$(dirname "$1")"; (umask 077; cat >"$1"); chmod "$2" "$1"'
        data = text.encode() if isinstance(text, str) else text
        subprocess.run((*self.within, "sh", "-ec", words, "sh", path, f"{mode:o}"), input=data, check=True)

    def seen(self, path: str) -> Path:
        """Where a path of the machine is to be found from here while it is on."""
        return Path(f"/proc/{self._first}/root{path}")

    def unit(self, name: str, what: str) -> str:
        """What systemd says of a unit, such as its ActiveState."""
        return self.run("systemctl", "show", "--value", "--property", what, name).stdout.strip()

    def journal(self, unit: str = "standfastd") -> str:
        """What a unit has logged in this boot."""
        self.run("journalctl", "--sync")
        return self.must("journalctl", "--boot", "--no-pager", "--output", "short-precise", "--unit", unit)

    def read_stored_journal(self, *units: str) -> str:
        """Return what units have logged in all boots; the machine may be off."""
        directory = self._disk / "var/log/journal"
        words = (
            "journalctl",
            f"--directory={directory}",
            "--output=short-precise",
            *(f"--unit={u}" for u in units),
        )
        return subprocess.run(words, capture_output=True, check=False, text=True, errors="replace").stdout

    def await_end(self) -> None:
        """Wait until the machine is off."""
        assert self._process is not None
        self._process.wait(WAIT_S_MAX)
        self._process = None

    def close(self) -> None:
        """Switch it off as it is."""
        if self._process is not None:
            if self._first and self.is_on:
                with suppress(ProcessLookupError):  # it has just switched itself off
                    os.kill(self._first, signal.SIGKILL)
            self._process.wait(WAIT_S_MAX)
            self._process = None


@contextmanager
def two_machines() -> Iterator[tuple[BootedMachine, BootedMachine]]:
    """Two machines that are switched off, and empty; skips the test where they cannot be."""
    with some_machines(2) as (first, second):
        yield first, second


@contextmanager
def some_machines(count: int) -> Iterator[list[BootedMachine]]:
    """As many machines, switched off and empty; skips the test where they cannot be."""
    if reason := reason_against():
        pytest.skip(reason)
    for old in MEMORY.glob(f"{PREFIX}*"):
        if not Path(f"/proc/{old.name.split('-')[2]}/exe").exists():
            shutil.rmtree(old, ignore_errors=True)  # of a run that was killed
    folder = Path(tempfile.mkdtemp(prefix=f"{PREFIX}{os.getpid()}-", dir=MEMORY))
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder)
        stack.enter_context(guard_realtime_processes())
        switch = stack.enter_context(_switch())
        machines = [BootedMachine(folder, number, switch) for number in range(1, count + 1)]
        for machine in machines:
            stack.callback(machine.close)
        with report_logs(lambda: {machine.name: machine.read_stored_journal() for machine in machines}):
            yield machines


@contextmanager
def _switch() -> Iterator[int]:
    """A network in which cables can end; yields the process that keeps it."""
    words = "ip link add net0 address 02:77:00:00:00:01 type bridge && ip link set net0 up && echo ready && exec cat"
    with subprocess.Popen(
        ("unshare", "--net", "sh", "-c", words), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as keeper:
        assert keeper.stdout is not None
        assert keeper.stdout.readline() == "ready\n", "no switch can be made"
        yield keeper.pid
        keeper.kill()


def _network(pid: int) -> tuple[str, ...]:
    """Return how a command is run in a process's network."""
    return ("nsenter", "--target", str(pid), "--net")


def _do(*words: str) -> None:
    subprocess.run(words, check=True)


def _youngest(pid: int) -> int:
    """Return the last in the line of a process's descendants."""
    while children := Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        pid = int(children[-1])
    return pid
