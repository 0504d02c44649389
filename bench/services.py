"""Measure start, failover and stop of many script services on three nodes with the embedded engine.

STANDFAST_BENCH_SERVICES sets the number. Fails if a health check is missed, even during failover.
"""

import itertools
import os
import signal
import time
from pathlib import Path

from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

SERVICES = int(os.environ.get("STANDFAST_BENCH_SERVICES", "300"))
INTERVAL_S = 10  # of the status checks, and of the daemon's timer
WATCH_S = 3 * INTERVAL_S + 2  # how long the checks are watched, before a node dies and after it
MISSED_S = (
    2 * INTERVAL_S
)  # a check is due after its interval, and is begun at the next look of the daemon's timer
WAIT_S = 300.0
SCRIPT = """#!/bin/sh
place="$STANDFAST_PREFIX/notes/%(name)s"
case "$1" in
start) date +%%s.%%N >"$place" ;;
stop) rm -f "$place" ;;
status) [ -e "$place" ] && date +%%s.%%N >>"$place" ;;
esac
"""


def services(cluster: Rig) -> str:
    """Return the elements of all services."""
    action = f'<action name="status" interval="{INTERVAL_S}s"/>'
    elements = []
    for number in range(SERVICES):
        name = f"s{number:03}"
        path = cluster.script(name, text=SCRIPT)
        elements.append(
            f'<service name="{name}"><script name="{name}" file="{path}">{action}</script></service>'
        )
    return "\n".join(elements)


def running(node: Node) -> list[Path]:
    """Return the notes of the services that run on a node."""
    return list((node.root / "notes").iterdir())


def count(nodes: list[Node], state: str) -> int:
    """Return how many services are in a state, as the first node sees it."""
    status = nodes[0].status()
    found = () if status is None else status.services or ()
    return sum(service.state == state for service in found)


def pauses_s(nodes: list[Node]) -> list[float]:
    """Return the times between a service's start, its checks, and now."""
    pauses: list[float] = []
    for note in (note for node in nodes for note in running(node)):
        times = [*(float(line) for line in note.read_text().split()), time.time()]
        pauses.extend(later - earlier for earlier, later in itertools.pairwise(times))
    return pauses


def main() -> None:
    """Measure and print one line for each step."""
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        for node in cluster.nodes:
            (node.root / "notes").mkdir()
        conf = cluster.conf(services(cluster), rm=f'status_poll_interval="{INTERVAL_S}"')
        began_s = time.monotonic()
        cluster.start(conf)
        eventually(lambda: count(cluster.nodes, "started") == SERVICES, within_s=WAIT_S)
        print(
            f"{SERVICES} services started          {time.monotonic() - began_s:8.1f} s   including node startup"
        )
        time.sleep(WATCH_S)
        pauses = pauses_s(cluster.nodes)
        lost = cluster.nodes[2]
        moved = len(running(lost))
        began_s = time.monotonic()
        lost.power_off()
        rest = cluster.nodes[:2]
        eventually(lambda: sum(len(running(node)) for node in rest) == SERVICES, within_s=WAIT_S)
        print(f"{moved} services failed over       {time.monotonic() - began_s:8.1f} s   after a node crash")
        time.sleep(WATCH_S)
        pauses += pauses_s(rest)
        missed = sum(pause >= MISSED_S for pause in pauses)
        print(
            f"longest pause between checks   {max(pauses):8.1f} s   of {len(pauses)}, each due after {INTERVAL_S} s"
        )
        began_s = time.monotonic()
        for node in rest:  # at once: what leaves alone hands its services to those that stay
            assert node.daemon is not None
            node.daemon.send_signal(signal.SIGTERM)
        for node in rest:
            assert node.daemon is not None
            node.daemon.wait(WAIT_S)
        print(f"all stopped and left           {time.monotonic() - began_s:8.1f} s")
        assert not any(running(node) for node in rest), "something still runs"
        if missed:
            raise SystemExit(f"{missed} status intervals were missed")


if __name__ == "__main__":
    main()
