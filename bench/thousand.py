"""Start 1,000 services on three corosync nodes, kill one node, drain another, and measure the last.

Each service is a script with a background process, checked every 30 s; every tenth has a virtual IP.
STANDFAST_BENCH_SERVICES and STANDFAST_BENCH_ADDRESS_EVERY change these numbers. Requires root and two idle
cores. Fails on a missed check, a failed service, two owners or unnecessary fencing.
"""

import os
import re
import resource
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from bench.machines.usage import usage
from msgspec import Struct
from tests.corosync.storm_lab import configuration
from tests.support.daemon_calls import status_at
from tests.support.waiting import eventually

from standfast.lab import address_ownership
from standfast.lab.client_protocol import DaemonAction, PowerState
from standfast.lab.cluster import Lab, LabOptions

SERVICES = int(os.environ.get("STANDFAST_BENCH_SERVICES", "1000"))
WITH_ADDRESS = range(0, SERVICES, int(os.environ.get("STANDFAST_BENCH_ADDRESS_EVERY", "10")))
NAMES = ("vapp1", "vapp2", "vapp3")
INTERVAL_S = 30
MISSED_S = INTERVAL_S + 10  # a whole step of the daemon's timer late
WAIT_S = 300.0
LOOK_S = 1.0  # between two looks at all services, which take CPU time from them
DESCRIPTORS = 1024  # what systemd gives a daemon
CHECKED = f'<action name="status" depth="*" interval="{INTERVAL_S}s"/>'
SCRIPT = """#!/bin/sh
name=${0##*/}
pid=
[ ! -e /run/$name.pid ] || read -r pid </run/$name.pid
case "$1" in
start) sleep 86400 & echo $! >/run/$name.pid ;;
stop) [ -n "$pid" ] || exit 0; kill $pid; rm /run/$name.pid ;;
status) [ -n "$pid" ] && kill -0 $pid || exit 3 ;;
esac
read -r now _ </proc/uptime
read -r node </etc/hostname
echo $now $node $name $1 >>%(calls)s
"""


class Call(Struct, frozen=True):
    """What a service's script has done, where, and when, in seconds since the host's boot."""

    at_s: float
    node: str
    service: str
    action: str


def address(number: int) -> str:
    """Return a service's address."""
    return f"10.2.{1 + number // 250}.{1 + number % 250}"


def cluster_conf(folder: Path) -> str:
    """Return the configuration, with corosync's own token."""
    addresses = {number: f'<ip address="{address(number)}">{CHECKED}</ip>' for number in WITH_ADDRESS}
    services = "".join(
        f'<service name="s{number}">{addresses.get(number, "")}'
        f'<script name="s{number}" file="{folder}/s{number}">{CHECKED}</script></service>\n'
        for number in range(SERVICES)
    )
    return configuration(
        NAMES, str(folder / "lab/power.sock"), fence='action="off"', totem="", service="", more=services
    )


def now_s() -> float:
    """Return the time as the scripts tell it."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def read_calls(path: Path) -> list[Call]:
    """Return what the scripts have done so far."""
    lines = (line.split() for line in path.read_text().splitlines())
    return [Call(float(at), node, service, action) for at, node, service, action in lines]


def pauses_s(calls: list[Call], ends_s: dict[str, float]) -> Iterator[float]:
    """Yield for how long nobody looked at a service that ran: until its next check, its stop, or its node's end or drain."""
    by_place = defaultdict(list)
    for call in calls:
        by_place[call.node, call.service].append(call)
    for (node, service), own in by_place.items():
        for earlier, later in pairwise([*own, Call(ends_s[node], node, service, "end")]):
            if earlier.action != "stop":
                yield min(later.at_s, ends_s[node]) - earlier.at_s


def failures_in_log(lab: Lab) -> list[str]:
    """Return the first lines that tell of a failed agent or start."""
    return re.findall(r" (?:WARNING|ERROR) .*failed.*", lab.place.log("all").read_text())[:10]


def wait_until_all_run(lab: Lab, on: tuple[str, ...]) -> None:
    """Wait until the first node says that every service is started on one of these."""

    def all_run() -> bool:
        time.sleep(LOOK_S)
        status = status_at(lab.place.control_socket(NAMES[0]))
        found = (status and status.services) or ()
        if failures := failures_in_log(lab):
            raise SystemExit("\n".join(failures))
        return (
            sum(s.state == "started" and s.owner in on and s.name.startswith("service:s") for s in found)
            == SERVICES
        )

    eventually(all_run, what=f"the start of all services on {', '.join(on)}", within_s=WAIT_S)


def play(lab: Lab) -> dict[str, float]:
    """Take the three steps, and let the checks go on; return until when each node was to check its services."""
    first, drained, lost = NAMES
    for number, name in enumerate(NAMES, 1):
        lab.node(name).run(["ip", "address", "add", f"10.2.0.{number}/16", "dev", "eth0"], check=True)
    began_s = now_s()
    for name in NAMES:
        lab.operate_daemon(name, DaemonAction.START)
    wait_until_all_run(lab, NAMES)
    lost_s = now_s()
    print(f"{SERVICES} services have started with their nodes after {lost_s - began_s:.0f} s", flush=True)
    lab.kill(lost)
    wait_until_all_run(lab, (first, drained))
    drained_s = now_s()
    print(f"a node is lost: all run again after {drained_s - lost_s:.0f} s", flush=True)
    lab.node(first).run(["standfast", "node", "standby", drained, "--yes"], check=True, timeout_s=WAIT_S)
    wait_until_all_run(lab, (first,))
    print(f"another is drained: all run again after {now_s() - drained_s:.0f} s", flush=True)
    watch(lab, first)
    return {first: now_s(), drained: drained_s, lost: lost_s}


def watch(lab: Lab, name: str) -> None:
    """Let every check come due once more, and print what a node's daemon takes meanwhile, without its agents."""
    (daemon,) = (machine.daemon_pid for machine in lab.status().machines if machine.name == name)
    assert daemon is not None
    time.sleep(MISSED_S - INTERVAL_S)
    before = usage(lab.node(name), [daemon])
    time.sleep(INTERVAL_S)
    after = usage(lab.node(name), [daemon])
    print(f"the last daemon uses {after.memory_mb:.0f} MB and {after.share_since(before):.1f} % of a core")


def faults(lab: Lab, calls: list[Call], pauses: list[float]) -> Iterator[str]:
    """Yield what must not have happened."""
    if missed := sum(pause >= MISSED_S for pause in pauses):
        yield f"{missed} checks were missed"
    starts = Counter((call.node, call.service) for call in calls if call.action == "start")
    if again := sum(count > 1 for count in starts.values()):
        yield f"{again} services were restarted"
    if sum(m.name in NAMES and m.power is PowerState.ON for m in lab.status().machines) != len(NAMES) - 1:
        yield "a node was fenced unnecessarily"
    events = lab.address_events()
    judged = (address_ownership.check_single_owner(events, address(number)) for number in WITH_ADDRESS)
    yield from {one.because for one in judged if one.verdict is not address_ownership.Verdict.KEPT}
    yield from failures_in_log(lab)


def main() -> int:
    """Measure and print; 1 where something went wrong."""
    if os.geteuid() != 0:
        print("1,000 services on corosync: skipped, requires root")
        return 0
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS, hard))
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as name:
        folder = Path(name)
        (folder / "script").write_text(SCRIPT % {"calls": folder / "calls"})
        (folder / "script").chmod(0o755)
        for number in range(SERVICES):
            (folder / f"s{number}").symlink_to("script")
        (folder / "cluster.conf").write_text(cluster_conf(folder))
        wanted = LabOptions(
            directory=folder / "lab", config=folder / "cluster.conf", corosync=True, start_daemons=False
        )
        with Lab.up(wanted) as lab:
            ends_s = play(lab)
            calls = read_calls(folder / "calls")
            pauses = list(pauses_s(calls, ends_s))
            checks = sum(call.action == "status" for call in calls)
            print(
                f"{checks} checks, each due after {INTERVAL_S} s; the longest pause was {max(pauses):.1f} s"
            )
            found = list(faults(lab, calls, pauses))
    print("\n".join(found) or "no check was missed, no service failed, and no address was on two nodes")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
