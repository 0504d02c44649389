"""The power of servers behind their BMCs, which take time to cut it and have no supply of their own."""

import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from enum import StrEnum
from pathlib import Path
from threading import RLock, Timer
from typing import NamedTuple

from tests.contract.agents.power_socket import power_socket
from tests.fencing.bmc import board
from tests.fencing.sites import Site

OFF_DELAY_S = 4.0
OFF_DELAY_S_MAX = 8.0
BOOT_S = 3.0
PASSWORD = "secret"
# Without a cipher suite, ipmitool waits 10 s in each call for a list that ipmi_sim does not have.
SETTINGS = ("lanplus=1", "username=admin", f"password={PASSWORD}", "cipher=3")


class PowerChange(StrEnum):
    """What a BMC did. A command that changes nothing is not recorded."""

    ACCEPTED_OFF = "accepted-off"
    CUT = "cut"
    SWITCHED_ON = "switched-on"
    BOOTED = "booted"


class PowerEvent(NamedTuple):
    time_s: float  # monotonic
    change: PowerChange
    node: str


class Rack:
    """Delays the commands of the BMCs before they reach the machines.

    A BMC reports "on" until `off_delay_s` after an off command, and nothing takes that command back.
    After an on command it reports "on" at once, and the operating system starts `boot_s` later, unless the node is `stuck`.
    """

    def __init__(self, names: Sequence[str], switch: Callable[[str, str], str]) -> None:
        """`switch(action, node)` acts at once, and answers as the lab's power controller does."""
        self.off_delay_s = dict.fromkeys(names, OFF_DELAY_S)
        self.boot_s = BOOT_S
        self.stuck: set[str] = set()  # they stay in their firmware until they are switched off
        self.events: list[PowerEvent] = []
        self.listener: Callable[[PowerEvent], None] = lambda _event: None  # called before each change
        self.is_failing: Callable[[], bool] = lambda: False  # the BMCs then reject every request
        self.reported_on_s = dict.fromkeys(names, -math.inf)  # when each BMC last said so
        self._switch = switch
        self._lock = RLock()
        self._cuts: dict[str, Timer] = {}
        self._boots: dict[str, Timer] = {}
        self._is_closed = False

    def is_on(self, node: str) -> bool:
        with self._lock:
            return node in self._boots or self._switch("status", node) == "ok on"

    def list_pending_cuts(self) -> list[str]:
        """Return the nodes whose BMC has accepted an off command, and has yet to cut the power."""
        with self._lock:
            return sorted(self._cuts)

    def list_nodes(self, change: PowerChange, since_s: float = 0) -> list[str]:
        """Return the node of each such event since that monotonic time."""
        return [event.node for event in self.events if event.change is change and event.time_s >= since_s]

    def switch_by_hand(self, action: str, node: str) -> str:
        """Perform on, off, reboot or status at once, and without the BMC."""
        with self._lock:
            if action == "status":
                return "ok on" if self.is_on(node) else "ok off"
            self._boots.pop(node, None)
            if action != "on":
                self._cuts.pop(node, None)
            return self._switch(action, node)

    def answer_bmc(self, action: str, node: str) -> str:
        """Perform a request of a node's BMC."""
        if self.is_failing():
            return "error the BMC has failed"
        with self._lock:
            if is_on := self.is_on(node):
                self.reported_on_s[node] = time.monotonic()
            if action == "off" and is_on and node not in self._cuts:
                self._record(PowerChange.ACCEPTED_OFF, node)
                self._schedule(self._cuts, node, self.off_delay_s[node], self._cut)
            elif action == "on" and not is_on:
                self._record(PowerChange.SWITCHED_ON, node)
                self._schedule(self._boots, node, self.boot_s, self._boot)
            return "ok on" if is_on or action == "on" else "ok off"

    def close(self) -> None:
        """Drop the pending changes."""
        with self._lock:
            self._is_closed = True

    def _schedule(
        self, timers: dict[str, Timer], node: str, delay_s: float, act: Callable[[str], None]
    ) -> None:
        def fire() -> None:
            with self._lock:
                if timers.get(node) is timer and not self._is_closed:
                    act(node)

        timer = timers[node] = Timer(delay_s, fire)
        timer.daemon = True
        timer.start()

    def _cut(self, node: str) -> None:
        self._record(PowerChange.CUT, node)
        self.switch_by_hand("off", node)

    def _boot(self, node: str) -> None:
        if node not in self.stuck:
            self._record(PowerChange.BOOTED, node)
            self.switch_by_hand("on", node)

    def _record(self, change: PowerChange, node: str) -> None:
        event = PowerEvent(time.monotonic(), change, node)
        self.events.append(event)
        self.listener(event)


def get_bmc_address(node: str) -> str:
    return f"10.1.4.1{node[-1]}"


def build_device_command(names: Sequence[str]) -> list[str]:
    """Return the manual's command that adds the BMCs of these nodes as the fence device "bmc"."""
    words = ["standfast", "fence", "device", "add", "bmc", "fence_ipmilan", *SETTINGS]
    for node in names:
        words += ["--node", node, f"ip={get_bmc_address(node)}"]
    return [*words, "--yes"]


@contextmanager
def run_bmcs(rack: Rack, places: Mapping[str, Site], folder: Path) -> Iterator[None]:
    """Run ipmi_sim for each node, at its place. `folder` is created, and must be visible there."""
    folder.mkdir()
    with ExitStack() as stack:
        controller = stack.enter_context(power_socket(folder / "rack.sock"))
        controller.answer = rack.answer_bmc
        stack.callback(rack.close)
        for node, place in places.items():
            stack.enter_context(board(place, folder / node, controller.path, node, PASSWORD))
        yield
