"""Two nodes in namespaces, each with a libvirtd of its own, whose guests' disks are shared."""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from subprocess import CompletedProcess
from uuid import uuid4

from tests.processes.agents import small_guest
from tests.processes.agents.shared_disk_pair import FIRST, SECOND, START_S_MAX, Shelter, configuration
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction, PowerState
from standfast.lab.cluster import Lab, LabOptions

# A host_uuid for each host: those of the machine would be the same, and a guest does not migrate to its own host.
LIBVIRTD = 'listen_tls = 0\nlisten_tcp = 1\nauth_tcp = "none"\nauth_unix_rw = "none"\nhost_uuid = "{}"'
QEMU = 'user = "root"\ngroup = "root"\nstdio_handler = "file"\nnamespaces = []\ncgroup_controllers = []'

START = "setsid libvirtd --listen </dev/null >/var/log/libvirt/log 2>&1 &"


class Hosts(Shelter):
    """The running hosts. `disks` is the folder with all that the guests consist of."""

    def __init__(self, lab: Lab, disks: Path) -> None:
        super().__init__(lab)
        self.disks = disks

    def equip(self, host: str, *setup: str) -> None:
        """Give a host its own files for libvirt, run `setup`, and start its libvirtd, which does not answer yet."""
        self.shell(
            host,
            "rm -f /etc/libvirt /var/lib/libvirt /var/log/libvirt /etc/passwd /etc/group",
            "mkdir /etc/libvirt /var/lib/libvirt /var/log/libvirt",
            "mount -t tmpfs tmpfs /var/cache",
            "cp /run/host/etc/passwd /run/host/etc/group /etc/",
            "echo libvirt-qemu:x:64055:0::/:/bin/false >>/etc/passwd",  # Debian's libvirtd wants to know it
            "echo libvirt-qemu:x:64055: >>/etc/group",
            f"echo '{LIBVIRTD.format(uuid4())}' >/etc/libvirt/libvirtd.conf",
            f"echo '{QEMU}' >/etc/libvirt/qemu.conf",
            *setup,
            START,
        )

    def start_libvirtd(self, host: str) -> None:
        """Start libvirtd again, and wait until it answers."""
        self.shell(host, START)
        self.wait_for_libvirtd(host)

    def wait_for_libvirtd(self, host: str) -> None:
        """Wait until libvirtd answers."""
        eventually(
            lambda: self.command(host, "virsh", "--connect", "qemu:///system", "list").returncode == 0,
            within_s=START_S_MAX,
        )

    def kill_libvirtd(self, host: str) -> None:
        """Kill libvirtd, which leaves the guests running."""
        self.shell(
            host,
            "for p in $(pidof libvirtd); do kill -9 $p; while [ -e /proc/$p ]; do sleep 0.02; done; done",
        )

    def set_guests_service(self, host: str, settings: str) -> None:
        """Give libvirt-guests its settings on a host; the machine's own folder stays as it is."""
        self.shell(
            host,
            "if test -L /etc/default; then rm /etc/default; mkdir /etc/default; fi",
            f"echo '{settings}' >/etc/default/libvirt-guests",
        )

    def command(self, on: str, *words: str) -> CompletedProcess[str]:
        """Run a command on a node to its end, whatever it says."""
        return self.lab.node(on).run(words, timeout_s=100)

    def virsh(self, on: str, *words: str) -> str:
        """What virsh says on a host."""
        return self.shell(on, f"virsh --connect qemu:///system {' '.join(words)}")

    def begin(self, on: str, guest: str) -> None:
        """Start a guest by hand."""
        self.virsh(on, "create", f"{self.disks}/{guest}.xml")

    def signal(self, on: str, name: str, guest: str) -> None:
        """Send a signal to the emulator of a guest."""
        self.shell(on, f'kill -{name} "$(cat /run/libvirt/qemu/{guest}.pid)"')

    def boots(self, guest: str) -> list[int]:
        """How far the guest has counted in each of its boots; fails where it ever ran twice at the same time."""
        return small_guest.boots(self.disks, guest)

    def host(self, guest: str, *, boots: int) -> str:
        """Wait until the guest counts in its so manieth boot, and return where it runs."""

        def is_counting() -> bool:
            now = self.boots(guest)
            return len(now) == boots and now[-1] > seen[-1]

        seen = self.boots(guest) if len(self.boots(guest)) == boots else [0]
        eventually(is_counting, within_s=START_S_MAX)
        machines = self.lab.status().machines
        powered = [m.name for m in machines if m.name in (FIRST, SECOND) and m.power is PowerState.ON]
        names = {on: self.command(on, "virsh", "list", "--name").stdout.split() for on in powered}
        running = [on for on in names if guest in names[on]]
        assert len(running) == 1, f"{guest} runs on {running}"
        return running[0]


@contextmanager
def hosts(rm: str, *guests: str, running: tuple[str, str] | None = None) -> Iterator[Hosts]:
    """Make the cluster with these elements below <rm>, and wait until its nodes are there.

    In `rm`, DISKS is the folder with the guests. `running` is a guest that somebody has started on a host before the
    cluster. Everything goes away with the block.
    """
    with libvirts(rm, *guests) as made:
        if running is not None:
            made.begin(running[1], running[0])
        for name in (FIRST, SECOND):
            made.lab.operate_daemon(name, DaemonAction.START)
        eventually(lambda: all(made.states(name) for name in (FIRST, SECOND)), within_s=START_S_MAX)
        yield made


@contextmanager
def libvirts(rm: str, *guests: str) -> Iterator[Hosts]:
    """Make both hosts without starting the cluster."""
    folder = Path(tempfile.mkdtemp(prefix="sf-hosts-", dir="/tmp"))
    folder.chmod(0o755)
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        for guest in guests:
            small_guest.define(folder, guest)
        config = folder / "cluster.conf"
        config.write_text(configuration(folder / "lab/power.sock", rm.replace("DISKS", str(folder))))
        wanted = LabOptions(directory=folder / "lab", config=config, start_daemons=False)
        made = Hosts(stack.enter_context(Lab.up(wanted)), folder)
        with report_lab_logs(wanted.directory):
            for name in (FIRST, SECOND):
                made.equip(name)
            for name in (FIRST, SECOND):
                made.wait_for_libvirtd(name)
            yield made
