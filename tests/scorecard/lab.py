"""The scorecard's machines: each has systemd, a system disk, shared disks, a cluster link, and a routed service link."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from enum import IntEnum
from pathlib import Path
from typing import Protocol

from tests.contract.agents.power_socket import power_socket
from tests.corosync.booted import MEMORY, PREFIX, BootedMachine, some_machines
from tests.scorecard.outside import WEBHOOK, Alert, Client, receive_alerts, run_client
from tests.scorecard.workloads import Workload
from tests.support.waiting import eventually

from standfast.lab.postgresql import find_version

COMMAND_S_MAX = 300.0
LIBRARY = "/usr/local/lib/server_faults.so"

_SWITCH = f"""
ip link set lo up
ip address add {WEBHOOK[0]}/24 dev net0
ip link add net1 address 02:77:00:00:00:02 up type bridge
ip address add 10.1.4.254/24 dev net1
"""


class Fault(IntEnum):
    """The faults of server_faults.c."""

    NONE = 0
    CRASH = 1
    SLOW_START = 2
    SLOW_ANSWERS = 3
    HANG = 4


class Manager(Protocol):
    """A cluster manager. Its commands are scripts with `{service}` and `{node}`, which wait for the result."""

    name: str
    sends_alerts: bool
    move: str
    restart: str
    standby: str
    unstandby: str
    status: str
    cleanup: str

    def install(self, lab: Lab, node: BootedMachine) -> None:
        """Write the files of a machine before its first boot."""

    def create_services(self, lab: Lab) -> None:
        """Form the cluster, and give it the prepared workloads."""

    def forget_failures(self, lab: Lab) -> None:
        """Reset what would make the cluster treat the next event as a repetition."""

    def is_healthy(self, lab: Lab) -> bool:
        """Whether all nodes are members, and every service runs and could fail over."""

    def list_failed(self, node: BootedMachine) -> str:
        """Return the names of the services for which the status on this node shows a failure."""


class Lab:
    """A cluster in which every workload is a service. Before an event, all of them run on `owner`."""

    def __init__(
        self, manager: Manager, nodes: list[BootedMachine], workloads: Sequence[Workload], directory: Path
    ) -> None:
        self.manager, self.nodes, self.workloads = manager, nodes, workloads
        self.directory = directory  # shared with the nodes
        self.owner = nodes[0]
        self.clients: dict[Workload, Client] = {}
        self.alerts: list[Alert] = []
        self.began_ms = 0  # Unix time; a restarted alert service repeats earlier events
        self.fenced: list[str] = []
        self.failed_commands: dict[Workload, str] = {}
        self.devices: dict[BootedMachine, list[str]] = {node: [] for node in nodes}

    @property
    def spare(self) -> BootedMachine:
        """A node other than the owner."""
        return next(node for node in self.nodes if node is not self.owner)

    def begin_event(self, name: str) -> None:
        """Discard the observations of the previous event, and mark the journal."""
        self.began_ms = (int(time.time()) - 2) * 1000  # the start of an outage is an estimate
        self.alerts.clear()
        self.failed_commands.clear()
        for client in self.clients.values():
            client.lost_writes = 0
        self.owner.must("logger", f"scorecard event: {name}")

    def run_script(self, node: BootedMachine, script: str) -> str:
        """Run a script that must succeed, and return its output."""
        others = ",".join(one.name for one in self.nodes if one is not node)
        variables = (f"PG={find_version()}", f"OTHERS={others}")
        return node.must("env", "--chdir=/", *variables, "sh", "-ec", script, timeout_s=COMMAND_S_MAX)

    def run_for_services(self, command: str, target: BootedMachine) -> None:
        """Run a manager's command for all services at once, and record where it fails."""

        def run(workload: Workload) -> None:
            script = command.format(service=workload.service, node=target.name)
            result = self.spare.run("sh", "-ec", script, timeout_s=COMMAND_S_MAX)
            if result.returncode:
                self.failed_commands[workload] = result.stdout + result.stderr

        run_in_parallel(run, self.workloads)

    def run_on_switch(self, script: str) -> None:
        subprocess.run(("nsenter", f"--target={self.owner.switch}", "--net", "sh", "-ec", script), check=True)

    def attach_hardware(self, stack: ExitStack) -> None:
        """Create what the machines are connected to at each boot. It lasts until `stack` is closed."""
        images = [
            self.directory / f"{workload.name}.img" for workload in self.workloads if workload.mountpoint
        ]
        for node in self.nodes:
            self.devices[node] = [stack.enter_context(_attach_disk(image)) for image in images]

    def boot(self, node: BootedMachine) -> None:
        node.power_on()
        pid = node.init_pid
        self.run_on_switch(f"ip link add port{pid} up master net1 type veth peer name eth1 netns {pid}")
        self.run_script(node, f"ip link set eth1 up; ip address add 10.1.4.{node.name[-1]}/24 dev eth1")
        self.run_script(node, "ip route add default via 10.1.4.254")
        for device in self.devices[node]:
            status = Path(device).stat()
            os.mknod(node.seen(device), status.st_mode, status.st_rdev)
        eventually(lambda: node.unit("basic.target", "ActiveState") == "active", what="the boot")

    def switch_power(self, action: str, name: str) -> str:
        """Answer a request of `fence_lab`. A fenced node stays off."""
        if action == "list":
            return f"ok {','.join(node.name for node in self.nodes)}"
        (node,) = (one for one in self.nodes if one.name == name)
        if action == "off" and node.is_on:
            self.fenced.append(name)
            node.close()
        return "ok on" if node.is_on else "ok off"

    def set_fault(self, fault: Fault) -> None:
        """Give all servers on the owner a fault."""
        for workload in self.workloads:
            with (self.directory / self.owner.name / workload.program).open("r+b") as control:
                control.write(bytes([fault]))

    def count_starts(self, workload: Workload) -> list[int]:
        """Return how often the server has started on each node."""
        return [(self.directory / node.name / workload.program).read_bytes()[1] for node in self.nodes]

    def count_running_nodes(self, workload: Workload) -> int:
        """Return how many nodes have a process of the server. A readiness check runs its program only for a query."""
        outputs = (node.run("pgrep", "-ax", workload.program).stdout for node in self.nodes if node.is_on)
        queries = {"-t", "--help", "--version", "<defunct>"}
        return sum(any(queries.isdisjoint(line.split()) for line in text.splitlines()) for text in outputs)

    def locate_services(self) -> dict[Workload, list[BootedMachine]]:
        """Return the nodes that have each workload's virtual IP."""
        addresses = {node: node.run("ip", "-brief", "address").stdout for node in self.nodes if node.is_on}
        return {
            one: [node for node, text in addresses.items() if f" {one.address}/" in text]
            for one in self.workloads
        }

    def gather_services(self) -> None:
        """Move all services to the node of the last workload, which becomes the owner."""
        locations = self.locate_services()
        self.owner = locations[self.workloads[-1]][0]
        moves = [
            self.manager.move.format(service=workload.service, node=self.owner.name)
            for workload, nodes in locations.items()
            if nodes != [self.owner]
        ]
        run_in_parallel(lambda move: self.run_script(self.owner, move), moves)
        self.wait_until_healthy()

    def wait_until_healthy(self, within_s: float = COMMAND_S_MAX) -> None:
        eventually(
            lambda: (
                all(client.is_served(0) for client in self.clients.values()) and self.manager.is_healthy(self)
            ),
            what="a healthy cluster",
            within_s=within_s,
        )

    def read_logs(self) -> str:
        """Return the alerts, and the status and journal of each running node."""
        journal = f"journalctl --no-pager --output=short-precise --since=@{self.began_ms // 1000}"
        script = f"timeout 20 {self.manager.status} 2>&1; {journal}"
        logs = (node.run("sh", "-c", script).stdout for node in self.nodes if node.is_on)
        return "\n".join((*map(repr, self.alerts), *logs))


def run_in_parallel[T](function: Callable[[T], object], values: Iterable[T]) -> None:
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(function, values))


@contextmanager
def open_lab(
    manager: Manager,
    count: int,
    workloads: Sequence[Workload],
    build_lab: Callable[[Manager, list[BootedMachine], Sequence[Workload], Path], Lab] = Lab,
) -> Iterator[Lab]:
    """Yield booted machines with prepared workloads and running clients, but without services."""
    with ExitStack() as stack:
        directory = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix=f"{PREFIX}{os.getpid()}-", dir=MEMORY))
        )
        directory.chmod(0o755)
        lab = build_lab(manager, stack.enter_context(some_machines(count)), workloads, directory)
        lab.run_on_switch(_SWITCH)
        lab.alerts = stack.enter_context(receive_alerts(lab.owner.switch))
        stack.enter_context(power_socket(directory / "power")).answer = lab.switch_power
        source = Path(__file__).with_name("server_faults.c")
        subprocess.run(("cc", "-shared", "-fPIC", "-o", directory / "library", source), check=True)
        disks = [one for one in workloads if one.mountpoint]
        lab.attach_hardware(stack)
        for node in lab.nodes:
            _install_node(lab, node)
            lab.boot(node)  # not in a thread, whose end would power the machine off
        script = (
            "".join(one.prepare for one in workloads) + "rm -f /usr/sbin/policy-rc.d; systemctl daemon-reload"
        )
        run_in_parallel(
            lambda node: lab.run_script(node, f"ln -s {directory}/{node.name} /faults\n{script}"), lab.nodes
        )
        for one, device in zip(disks, lab.devices[lab.owner], strict=True):
            copy = f"mount {device} /mnt; rmdir /mnt/lost+found; cp -a {one.mountpoint}/. /mnt; umount /mnt"
            lab.run_script(lab.owner, f"mkfs.ext4 -q -L {one.service} {device}; {copy}")
        lab.clients = {one: stack.enter_context(run_client(lab.owner.switch, one)) for one in workloads}
        yield lab


def _install_node(lab: Lab, node: BootedMachine) -> None:
    lab.manager.install(lab, node)
    node.shared = (lab.directory,)
    node.put("/usr/sbin/fence_lab", Path(sys.prefix, "bin/fence_lab").read_bytes(), 0o755)
    node.put(LIBRARY, (lab.directory / "library").read_bytes())
    node.put("/etc/ld.so.preload", f"{LIBRARY}\n")
    node.add_system_disk()
    (lab.directory / node.name).mkdir()
    for workload in lab.workloads:
        control = lab.directory / node.name / workload.program
        control.write_bytes(bytes(2))
        control.chmod(0o666)


@contextmanager
def _attach_disk(image: Path) -> Iterator[str]:
    subprocess.run(("truncate", "--size=512M", image), check=True)
    device = subprocess.check_output(("losetup", "--find", "--show", image), text=True).strip()
    try:
        yield device
    finally:
        subprocess.run(("losetup", "--detach", device), check=True)
