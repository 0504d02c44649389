"""The hardware around a lab's nodes, as an ordinary site has it: a router, slow BMCs, and cables that lose packets.

It also does what systemd does for a node: it restarts a failed daemon, and shuts the machine down in order.
The nodes' cables keep their faults across a boot.
"""

import os
import re
import shutil
import signal
import socket
import struct
import subprocess
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from threading import Event

from tests.corosync.storm_lab import ask_power_switch
from tests.fencing.grid import ClientSite
from tests.fencing.rack import Rack, get_bmc_address, run_bmcs
from tests.support.waiting import eventually

from standfast.errors import StandfastError
from standfast.lab import channel
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab

SHUTDOWN_S_MAX = 15 * 60
COMMAND_S_MAX = 120.0
RESTART_S = 1.0  # RestartSec of standfastd.service
_PROGRAMS = {"ipmi_sim": "openipmi", "fence_ipmilan": "fence-agents", "nft": "nftables"}
_FINAL_EXIT = re.compile(r"exited with status [0234]$")  # standfastd.service does not restart after these


def find_missing_packages() -> list[str]:
    return [package for program, package in _PROGRAMS.items() if shutil.which(program) is None]


class OrdinarySite:
    """The hardware of a lab that was started with `router=True`. `rack` has the delays and the record of its BMCs."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self._ports = {machine.name: f"port{machine.index}" for machine in lab.layout().machines}
        self.names = tuple(self._ports)
        self.rack = Rack(self.names, partial(ask_power_switch, lab.place.power_socket))
        self._losses: dict[str, int] = {}  # by switch port

    def unplug(self, node: str) -> None:
        """Take the power from a server and its BMC."""
        self.set_bmc_reachable(node, is_reachable=False)
        self.rack.switch_by_hand("off", node)

    def plug_in(self, node: str) -> None:
        """Give the BMC its power back. The server stays off."""
        self.set_bmc_reachable(node, is_reachable=True)

    def set_bmc_reachable(self, node: str, *, is_reachable: bool) -> None:
        address = f"{get_bmc_address(node)}/24 dev eth0"
        script = f"ip address replace {address}" + ("" if is_reachable else f"; ip address delete {address}")
        self.lab.core.run(("sh", "-ec", script), check=True)

    def set_loss(self, node: str, percent: int) -> None:
        """Let a node's cable lose this share of all frames in each direction. No sender gets an error."""
        self._losses[self._ports[node]] = percent
        self._apply_losses()

    def repair_cables(self) -> None:
        """End all packet loss, and restore the links that the lab has cut."""
        self._losses.clear()
        self._apply_losses()
        self.lab.heal()

    def list_resets(self) -> list[str]:
        """Return the node of each reset by a watchdog so far, in order."""
        return re.findall(r"lab: (\S+) is reset: ", self.lab.place.log("all").read_text(errors="replace"))

    def shut_down(self, node: str) -> bool:
        """Stop the daemon, then corosync, and switch the machine off. Return False if a reset or a fencing came first."""
        boot_file = self.lab.place.get_machine_root(node) / "boot_id"
        boot_id, resets = boot_file.read_text(), self.list_resets().count(node)
        with suppress(ConnectionError, FileNotFoundError, ProcessLookupError):  # it has no daemon
            _terminate_listener(self.lab.place.control_socket(node))
        try:
            self.lab.node(node).run(("corosync-cfgtool", "-H", "--force"), timeout_s=COMMAND_S_MAX)
        except StandfastError:
            return False
        if (boot_id, resets) != (boot_file.read_text(), self.list_resets().count(node)):
            return False
        self.rack.switch_by_hand("off", node)
        return True

    @contextmanager
    def supervise_daemons(self) -> Iterator[None]:
        """Within the block, restart each daemon that the lab has started and that fails."""
        is_over = Event()

        def supervise(handled: set[tuple[str, str]]) -> None:
            while not is_over.wait(RESTART_S):
                for node, line in self._find_daemon_failures() - handled:
                    handled.add((node, line))
                    with suppress(StandfastError):  # it is off, or the lab waits for a link and tries again
                        self.lab.operate_daemon(node, DaemonAction.START)

        with ThreadPoolExecutor(1) as executor:
            supervising = executor.submit(supervise, self._find_daemon_failures())
            try:
                yield
            finally:
                is_over.set()
        supervising.result()

    def _apply_losses(self) -> None:
        with closing(channel.connect(self.lab.place.supervisor_socket)) as connection:
            drop_frames(_read_peer_pid(connection), self._losses)

    def _find_daemon_failures(self) -> set[tuple[str, str]]:
        """Return the node and the log line of each failure of a daemon in a node's current boot."""
        failures = set()
        for node in self.names:
            log = self.lab.place.log(node).read_text(errors="replace").rpartition(" is booting, ")[2]
            lines = re.findall(r"(?m)^.* lab: the daemon \(pid.*", log)
            failures |= {(node, line) for line in lines if not _FINAL_EXIT.search(line)}
        return failures


@contextmanager
def equip_site(lab: Lab, *, has_bmcs: bool = True) -> Iterator[OrdinarySite]:
    """Yield the hardware of a lab. The BMCs run on its client machine."""
    site = OrdinarySite(lab)
    with ExitStack() as stack:
        if has_bmcs:
            places = {node: ClientSite(lab, get_bmc_address(node)) for node in site.names}
            stack.enter_context(run_bmcs(site.rack, places, lab.place.directory / "bmcs"))
        yield site


def drop_frames(pid: int, percents: Mapping[str, int]) -> None:
    """Let exactly these bridge ports, in the network of a process, lose a share of their frames in each direction."""
    rules = [
        f"add rule bridge site loss {side} {port} numgen random mod 100 <= {percent - 1} drop"
        for port, percent in percents.items()
        for side in ("iifname", "oifname")
        if percent
    ]
    chain = "add chain bridge site loss { type filter hook forward priority 0; }"
    script = "\n".join(("add table bridge site", "flush table bridge site", chain, *rules))
    subprocess.run(
        ("nsenter", f"--target={pid}", "--net", "nft", "--file=-"), input=script, text=True, check=True
    )


def _terminate_listener(path: Path) -> None:
    """Send SIGTERM to the process that listens on this socket, and wait until it has exited."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(path))
        pid = _read_peer_pid(connection)
    os.kill(pid, signal.SIGTERM)
    eventually(lambda: not Path(f"/proc/{pid}").exists(), what="the daemon's exit", within_s=SHUTDOWN_S_MAX)


def _read_peer_pid(connection: socket.socket) -> int:
    return int(struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0])
