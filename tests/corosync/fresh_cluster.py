"""Fresh machines with packages, and what is outside their cluster: a client, a webhook and the simulated watchdogs."""

import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tests.corosync.administered import boot_with_ssh, get_ssh_key
from tests.corosync.booted import BootedMachine, some_machines
from tests.corosync.packaged import prepare_machine, type_in
from tests.manual.pages import read_example
from tests.scorecard.failure_lab import run_watchdog
from tests.scorecard.lab import run_in_parallel
from tests.scorecard.outside import WEBHOOK, Alert, Client, receive_alerts, run_client
from tests.scorecard.workloads import WORKLOADS
from tests.support.waiting import eventually

from standfast.linux.watchdog import SIMULATED_VARIABLE

ADDRESS = "10.77.0.150"


class FreshCluster:
    """Booted machines that trust each other by ssh. `resets` names those that a watchdog has reset; they stay off."""

    def __init__(self, nodes: list[BootedMachine], stack: ExitStack) -> None:
        self.nodes = nodes
        self.resets: list[str] = []
        self._stack = stack
        self._switch = nodes[0].switch
        self._directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
        self._watchdogs = {node: stack.enter_context(ExitStack()) for node in nodes}
        for node in nodes:
            node.shared = (self._directory,)
        self.run_outside("ip", "address", "add", f"{WEBHOOK[0]}/24", "dev", "net0")

    def run_outside(self, *command: str) -> str:
        """Run a command that must succeed in the client's network, and return its output."""
        return subprocess.check_output(("nsenter", f"--target={self._switch}", "--net", *command), text=True)

    def run_on_all(self, script: str) -> None:
        run_in_parallel(lambda node: type_in(node, script, "/root"), self.nodes)

    def add_watchdogs(self) -> None:
        """Give each machine a simulated watchdog. The package must be installed."""
        for node in self.nodes:
            self._connect_watchdog(node)
        self.run_on_all(
            f"echo {SIMULATED_VARIABLE}={self._directory}/$(hostname).sock >>/etc/default/standfast"
        )

    def cut_power(self, node: BootedMachine) -> None:
        """Power a machine off, with its watchdog."""
        self._watchdogs[node].close()
        node.cut_power()

    def boot_after_reset(self, node: BootedMachine) -> None:
        self._connect_watchdog(node)
        node.power_on()
        share_mounts(node)

    def _connect_watchdog(self, node: BootedMachine) -> None:
        self._watchdogs[node].close()
        watchdog = run_watchdog(self._directory / f"{node.name}.sock", partial(self._reset, node))
        self._watchdogs[node].enter_context(watchdog)

    def _reset(self, node: BootedMachine) -> None:
        node.cut_power()
        self.resets.append(node.name)

    def add_webhook(self) -> list[Alert]:
        """Make the cluster send its alerts outside, and return their growing list."""
        alerts = self._stack.enter_context(receive_alerts(self._switch))
        type_in(self.nodes[0], "standfast alert add webhook url=http://{}:{}/".format(*WEBHOOK), "/root")
        return alerts

    def start_client(self, server: str) -> Client:
        """Return a client that ADDRESS serves. It speaks the protocol of this workload of the scorecard."""
        (workload,) = (one._replace(address=ADDRESS) for one in WORKLOADS if one.name == server)
        client = self._stack.enter_context(run_client(self._switch, workload))
        await_answers(client)
        return client

    def find_holder(self) -> BootedMachine:
        """Return the only machine that has ADDRESS."""
        (holder,) = (
            node for node in self.nodes if node.is_on and f" {ADDRESS}/" in node.must("ip", "address")
        )
        return holder

    def measure_failover_s(self, client: Client) -> float:
        """Cut the power of the holder, wait until another node serves the client, and return the outage."""
        holder, began_s = self.find_holder(), time.monotonic()
        self.cut_power(holder)
        await_answers(client)
        assert self.find_holder() is not holder
        return client.measure_outage_s(began_s)


@contextmanager
def fresh_cluster(packages: dict[str, Path], count: int) -> Iterator[FreshCluster]:
    """Yield running machines with packages in these directories. Nothing is installed, and the checkout is hidden."""
    with some_machines(count) as nodes, ExitStack() as stack:
        cluster = FreshCluster(nodes, stack)
        for node in nodes:
            prepare_machine(node, packages)
            node.hide_checkout()
            boot_with_ssh(node, get_ssh_key(packages["/root"]))
            share_mounts(node)
        yield cluster


def share_mounts(node: BootedMachine) -> None:
    """Propagate the mounts below /run, as a real machine does. systemd needs that to pass credentials."""
    node.must("mount", "--make-shared", "/run")


def await_answers(client: Client) -> None:
    """Wait until the client has been served three more times in a row."""
    since_s = time.monotonic()
    eventually(lambda: client.is_served(since_s), what="answers to the client")


def read_readme(name: str) -> str:
    """Return an example of the README, with the network of these machines."""
    return read_example(f"readme-{name}").replace("10.1.4.", "10.77.0.")
