"""Measure the idle cost of endpoints on three nodes, and how soon a blocked service is reported.

Each idle service has no resource but an HTTP endpoint with the default settings, which all three nodes check.
STANDFAST_BENCH_SERVICES (two sizes, "100 1000") and STANDFAST_BENCH_SECONDS change the run. Requires root. Fails if a
target is missed.
"""

import os
import sys
import tempfile
import time
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.machines.usage import usage
from tests.corosync.storm_lab import ADDRESS, configuration
from tests.support.daemon_calls import status_at
from tests.support.waiting import eventually

from standfast.cluster.participant_events import EntryDelivered
from standfast.cluster.replication.releases import get_record_name
from standfast.lab.cluster import Lab, LabOptions
from standfast.node.files.recorder import list_segment_files
from standfast.wire.control.protocol import ServiceStatus
from standfast.wire.endpoints import EndpointCondition

SMALL, LARGE = map(int, os.environ.get("STANDFAST_BENCH_SERVICES", "100 1000").split())
IDLE_S = float(os.environ.get("STANDFAST_BENCH_SECONDS", "16"))
NAMES = ("vapp1", "vapp2", "vapp3")
DETECTION_S_MAX = 7.0
PERCENT_MAX = {SMALL: 2.0, LARGE: 20.0}
SERVER_ADDRESS = "10.1.4.160"
SERVER = """
import contextlib, os, socket
listener = socket.create_server(("", 8080), backlog=4096)
if not os.fork():
    os.setsid()
    os.closerange(0, 3)
    while True:
        with contextlib.suppress(OSError), listener.accept()[0] as peer:
            peer.recv(4096)
            peer.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Type: text/plain\\r\\nContent-Length: 2\\r\\n\\r\\nok")
"""


def list_services(lab: Lab) -> tuple[ServiceStatus, ...]:
    """Return the services as the first node sees them."""
    status = status_at(lab.place.control_socket(NAMES[0]))
    return (status and status.services) or ()


def wait_until_served(lab: Lab) -> None:
    """Wait until every service has started and every check passes."""

    def is_served() -> bool:
        time.sleep(0.5)
        rows = list_services(lab)
        outcomes = {check.outcome for row in rows for one in row.endpoints for check in one.checks}
        return {row.state for row in rows} == {"started"} and outcomes <= {"passed"}

    eventually(is_served, what="the start of all services", within_s=200)


@contextmanager
def run_cluster(count: int, *, has_endpoints: bool) -> Iterator[Lab]:
    """Run a web server with a virtual IP, and idle services up to a total of `count`."""

    def write_endpoint(name: str, host: str) -> str:
        return f'<endpoint name="{name}" url="http://{host}/"/>' if has_endpoints else ""

    idle = "".join(
        f'<service name="s{n}">{write_endpoint(f"e{n}", f"{SERVER_ADDRESS}:8080")}</service>'
        for n in range(1, count)
    )
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as name:
        folder = Path(name)
        text = configuration(NAMES, str(folder / "lab/power.sock"), totem="", more=idle)
        (folder / "cluster.conf").write_text(
            text.replace("</service>", f"{write_endpoint('web', ADDRESS)}</service>", 1)
        )
        with Lab.up(LabOptions(directory=folder / "lab", config=folder / "cluster.conf")) as lab:
            lab.core.run(["ip", "address", "add", f"{SERVER_ADDRESS}/24", "dev", "eth0"], check=True)
            lab.core.run([sys.executable, "-c", SERVER], check=True)
            wait_until_served(lab)
            yield lab


def count_log_entries(lab: Lab) -> int:
    """Return the number of log entries in the first node's recording."""
    files = list_segment_files(lab.place.get_machine_root(NAMES[0]) / "var/lib/standfast/record")
    tag = f'"event":{{"type":"{get_record_name(EntryDelivered)}"'.encode()
    count = sum(
        zlib.decompressobj(zlib.MAX_WBITS | 16).decompress(one.read_bytes()).count(tag) for one in files
    )
    assert count
    return count


def measure_idle(lab: Lab) -> tuple[float, int]:
    """Return the CPU use of the busiest daemon in percent of a core, and the number of new log entries."""
    daemons = [(lab.node(one.name), [one.daemon_pid]) for one in lab.status().machines if one.daemon_pid]
    time.sleep(4)  # for the last reports and writes of the start
    entries, before = count_log_entries(lab), [usage(*daemon) for daemon in daemons]
    time.sleep(IDLE_S)
    shares = [usage(*daemon).share_since(earlier) for daemon, earlier in zip(daemons, before, strict=True)]
    return max(shares), count_log_entries(lab) - entries


def measure_detection_s(lab: Lab, phase_s: float) -> float:
    """Drop the web server's replies to other machines, `phase_s` into an interval. Return when the status shows it."""

    def find_web() -> ServiceStatus:
        time.sleep(0.05)
        return next(row for row in list_services(lab) if row.endpoints[0].name == "web")

    owner, rule = lab.node(find_web().owner or ""), ["sport", "80", "blackhole"]
    time.sleep((phase_s - time.time()) % 2)
    began_s = time.monotonic()
    owner.run(["ip", "rule", "add", *rule], check=True)
    eventually(lambda: find_web().endpoints[0].condition == EndpointCondition.LOCAL_ONLY, within_s=60)
    took_s = time.monotonic() - began_s
    owner.run(["ip", "rule", "delete", *rule], check=True)
    wait_until_served(lab)
    return took_s


def main() -> int:
    """Measure and print. Return 1 if a target is missed."""
    if os.geteuid() != 0:
        print("endpoints: skipped, requires root")
        return 0
    is_met = True
    for count, percent_max in PERCENT_MAX.items():
        with run_cluster(count, has_endpoints=False) as lab:
            base, base_entries = measure_idle(lab)
        with run_cluster(count, has_endpoints=True) as lab:
            percent, entries = measure_idle(lab)
            print(
                f"{count} idle services, without and with endpoints: {base:.1f} and {percent:.1f} % of a core on a node "
                f"(target: under {percent_max:g} more), {base_entries} and {entries} log entries in {IDLE_S:g} s",
                flush=True,
            )
            is_met &= percent - base < percent_max and entries <= base_entries
            if count == SMALL:
                times = [measure_detection_s(lab, phase_s) for phase_s in (0.05, 0.55, 1.05, 1.55)]
                print(
                    f"a block is reported after {min(times):.1f} to {max(times):.1f} s (target: {DETECTION_S_MAX:g})"
                )
                is_met &= max(times) <= DETECTION_S_MAX
    print("all targets are met" if is_met else "a target is missed")
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
