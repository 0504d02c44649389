"""Partition two corosync nodes repeatedly, and check that the one that clients can reach survives.

Eight cases alternate: the owner or its peer is isolated, with its link down or up, and with or without access
to the power switch. Fails if the wrong node is fenced or both hold the virtual IP. Requires root.
STANDFAST_BENCH_CUTS sets the number of partitions (default 16).
"""

import os
import sys
from collections.abc import Callable
from itertools import cycle, islice, product
from statistics import median

from msgspec import Struct
from tests.corosync.storm_lab import storm_rig
from tests.corosync.storm_rig import Rig, now_ms
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction
from standfast.lab.layout import CORE

CUTS = int(os.environ.get("STANDFAST_BENCH_CUTS", "16"))
TOTEM = os.environ.get("STANDFAST_BENCH_TOTEM", "")  # such as <totem token="1000"/>; else the default timers
ROUTER = "10.1.4.1"  # the client's machine


class Kind(Struct, frozen=True):
    """Who is cut off, and how."""

    is_owner: bool
    loses_link: bool
    reaches_switch: bool

    @property
    def text(self) -> str:
        """As it is printed."""
        who = "the owner" if self.is_owner else "the peer"
        how = "loses its link" if self.loses_link else "is isolated"
        return f"{who} {how}, {'with' if self.reaches_switch else 'without'} the power switch"


class PowerSwitch:
    """The lab's, which does not hear what is asked about the node `spared`: who asks that is cut off from it."""

    def __init__(self) -> None:
        self.spared = ""

    def answer(self, action: str, name: str, lab: Callable[[str, str], str]) -> str:
        """Answer a request about a node."""
        return "error no route to the power switch" if name == self.spared else lab(action, name)


def bring_up(rig: Rig) -> None:
    """Restore the network, start what is off, and wait until both nodes take part and know their router."""
    rig.lab.heal()
    for machine in rig.lab.status().machines:
        if machine.name in rig.names and machine.daemon_pid is None:
            if machine.name not in rig.powered():
                rig.lab.power_on(machine.name)
            rig.shell(machine.name, f"ip route add default via {ROUTER}")
            rig.lab.operate_daemon(machine.name, DaemonAction.START)
    memories = [rig.lab.place.get_machine_root(name) / "var/lib/standfast/race.json" for name in rig.names]
    eventually(lambda: all(map(rig.takes_part, rig.names)), what="both nodes to join")
    eventually(
        lambda: all(file.exists() and ROUTER in file.read_text() for file in memories), what="the router"
    )


def has_victim(rig: Rig, on: str) -> bool:
    """Whether a node that is on still wants to fence."""
    status = rig.status(on)
    return on in rig.powered() and (status is None or any(node.victim for node in status.nodes))


def cut(rig: Rig, switch: PowerSwitch, kind: Kind) -> float | None:
    """Cut a node off, and return after how many seconds the other serves alone; None where that one was switched off."""
    owner = rig.owner()
    victim = owner if kind.is_owner else rig.others(owner)[0]
    (reachable,) = rig.others(victim)
    switch.spared = "" if kind.reaches_switch else reachable
    began_ms = now_ms()
    if kind.loses_link:
        rig.shell(victim, "ip link set eth0 down")
    else:
        rig.lab.cut(victim, CORE)
        rig.lab.cut(victim, reachable)
    eventually(lambda: rig.powered() != rig.names, what="a fencing")
    if reachable not in rig.powered():
        return None
    served_ms = rig.answers(reachable)
    eventually(lambda: not has_victim(rig, reachable), what="the end of the fencing")
    switch.spared = ""
    return (served_ms - began_ms) / 1000 if rig.powered() == (reachable,) else None


def main() -> int:
    """Cut, and print what came of each kind; ends at the first cut that goes wrong, with the nodes' logs."""
    if os.geteuid() != 0:
        print("two-node partitions: skipped, requires root")
        return 0
    kinds = [Kind(*choice) for choice in product((True, False), repeat=3)]
    times_s: dict[Kind, list[float]] = {}
    switch = PowerSwitch()
    with storm_rig(2, fence='action="off"', switch=switch.answer, totem=TOTEM, start=False) as rig:
        for number, kind in enumerate(islice(cycle(kinds), CUTS), 1):
            bring_up(rig)
            took_s = cut(rig.begin(), switch, kind)
            if took_s is None:
                print(f"{rig.log()}cut {number}: {kind.text}; only these are on: {rig.powered()}")
                return 1
            times_s.setdefault(kind, []).append(took_s)
            print(f"cut {number}: {kind.text}: {took_s:.1f} s", flush=True)
        rig.check_address()
    print(
        f"in {CUTS} of {CUTS} partitions, only the reachable node ran the service, after (median, longest):"
    )
    for kind, found in times_s.items():
        print(f"  {kind.text:52}{median(found):5.1f} s{max(found):5.1f} s")
    return 0


if __name__ == "__main__":
    sys.exit(main())
